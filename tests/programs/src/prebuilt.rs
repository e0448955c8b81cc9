//! Gets the prebuilt control plane, on which the demo and CI run.
//!
//! The sources are tried in this order: `KUBEBUILDER_ASSETS`, an earlier download, conda-forge, upstream releases.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, ensure};

use super::go_builder::{GoBuilder, error_tail};
use super::{Need, Programs, SOURCES, cache_dir, control_plane, lock, which};
use crate::process;

/// The environment variable for a directory of prebuilt programs, as in the Kubernetes test tooling.
const ASSETS: &str = "KUBEBUILDER_ASSETS";

/// The pinned versions. conda-forge must have them.
const KUBERNETES: &str = "1.34.3";
const HELM: &str = "4.2.0";

/// The oldest version on which the CLI is tested. conda-forge has no Kubernetes 1.28.
pub const OLDEST_KUBERNETES: &str = "1.29.4";

/// conda-forge has only etcd 3.4, whose upstream release does not support Arm. A download from upstream therefore uses
/// the etcd of `tests/go/control-plane`.
const CONDA_ETCD: &str = "3.4.16";

/// The base URLs of the upstream releases.
struct ReleaseUrls<'a> {
    kubernetes: &'a str,
    etcd: &'a str,
    helm: &'a str,
}

const RELEASE_URLS: ReleaseUrls<'static> = ReleaseUrls {
    kubernetes: "https://dl.k8s.io/release",
    etcd: "https://github.com/etcd-io/etcd/releases/download",
    helm: "https://get.helm.sh",
};

/// A file of a release.
struct Download {
    program: &'static str,
    url: String,
    /// The URL of the checksum file. It contains either only the SHA-256, or lines of a SHA-256 and a file name.
    checksum_url: String,
    /// The program's path within the download, if that is an archive.
    member: Option<String>,
}

/// Finds the programs, or installs them. Blocks, and reports each attempt and failure on standard error.
pub(super) fn ensure() -> anyhow::Result<Programs> {
    if let Some(assets) = std::env::var_os(ASSETS).filter(|assets| !assets.is_empty()) {
        let context = || {
            format!(
                "{ASSETS} must have all of {}; unset it to download them",
                names()
            )
        };
        return in_directory(Path::new(&assets)).with_context(context);
    }
    let _lock = lock("prebuilt")?;
    let cache = cache_dir()?.join(format!("kubernetes-{KUBERNETES}-helm-{HELM}"));
    let (conda, releases) = (
        cache.join(format!("conda-etcd-{CONDA_ETCD}")),
        cache.join("releases"),
    );
    if let Ok(programs) = in_directory(&conda.join("bin")).or_else(|_| in_directory(&releases)) {
        return Ok(programs);
    }
    if let Some(micromamba) = which("micromamba") {
        eprintln!("installing Kubernetes {KUBERNETES}, etcd and Helm from conda-forge (once)");
        let packages = [
            format!("kubernetes-server={KUBERNETES}"),
            format!("kubernetes-client={KUBERNETES}"),
            format!("etcd={CONDA_ETCD}"),
            format!("kubernetes-helm={HELM}"),
        ];
        match install(
            &micromamba,
            &conda,
            &packages.each_ref().map(String::as_str),
        ) {
            Ok(()) => return in_directory(&conda.join("bin")),
            Err(error) => eprintln!("{error:#}"),
        }
    }
    eprintln!("downloading the releases of Kubernetes {KUBERNETES}, etcd and Helm (once)");
    let files = downloads(&control_plane()?, &RELEASE_URLS)?;
    files.iter().try_for_each(|file| file.fetch(&releases)).with_context(|| {
        format!("cannot get a control plane; install micromamba, or set {ASSETS} to a directory with {}", names())
    })?;
    in_directory(&releases)
}

/// Returns the control plane of [`OLDEST_KUBERNETES`], with the usual etcd, kubectl and Helm. Blocks to install it.
pub(super) fn oldest() -> anyhow::Result<Programs> {
    let usual = ensure()?;
    let bin = conda_bin(
        &format!("kubernetes-server-{OLDEST_KUBERNETES}"),
        &[&format!("kubernetes-server={OLDEST_KUBERNETES}")],
        &[
            "kube-apiserver",
            "kube-controller-manager",
            "kube-scheduler",
        ],
    )?;
    Ok(Programs {
        kube_apiserver: bin.join("kube-apiserver"),
        kube_controller_manager: bin.join("kube-controller-manager"),
        kube_scheduler: bin.join("kube-scheduler"),
        ..usual
    })
}

/// Returns the directory with `argocd`, `redis-server` and the `helm` that Argo CD ships. Blocks to install them.
///
/// # Errors
/// Fails if the stage does not declare them, or if micromamba is missing or fails.
pub fn argo_cd() -> anyhow::Result<PathBuf> {
    const PACKAGES: [&str; 3] = ["argocd-cli=3.4.3", "kubernetes-helm=3.19", "redis-server"];
    Need::ArgoCd.ensure_allowed("Argo CD")?;
    conda_bin(
        &PACKAGES[0].replace('=', "-"),
        &PACKAGES,
        &["argocd", "helm", "redis-server"],
    )
}

/// Returns the `bin` directory of the conda-forge prefix `name` in the cache. Blocks to install the packages if any of
/// the programs is missing.
fn conda_bin(name: &str, packages: &[&str], programs: &[&str]) -> anyhow::Result<PathBuf> {
    let _lock = lock(name)?;
    let prefix = cache_dir()?.join(name);
    let bin = prefix.join("bin");
    if programs.iter().all(|program| bin.join(program).is_file()) {
        return Ok(bin);
    }

    let micromamba = which("micromamba")
        .with_context(|| format!("{name} comes from conda-forge; install micromamba"))?;
    eprintln!("installing {name} from conda-forge (once)");
    install(&micromamba, &prefix, packages)?;
    Ok(bin)
}

/// Returns the directory with `prometheus` and `promtool`. conda-forge lacks the latter. Debian's package is only
/// unpacked, because its installation would start a server.
///
/// # Errors
/// Fails if the stage does not declare them, or if they are neither in `$PATH` nor available from `apt-get`.
pub fn prometheus() -> anyhow::Result<PathBuf> {
    // A distribution can have a separate package for promtool.
    const UNPACK: &str = r#"get() { apt-get download "$1" && dpkg-deb --extract "./$1"_*.deb .; }
        rm -rf "$0.new" && mkdir -p "$0.new" && cd "$0.new" && get prometheus &&
        { test -f usr/bin/promtool || get promtool; } && mv usr/bin "$0" && rm -r "$0.new""#;
    Need::Prometheus.ensure_allowed("Prometheus")?;
    let installed = which("promtool").map(|path| path.with_file_name(""));
    if let Some(directory) = installed.filter(|directory| directory.join("prometheus").is_file()) {
        return Ok(directory);
    }
    let _lock = lock("prometheus")?;
    let directory = cache_dir()?.join("prometheus");
    if !directory.is_dir() {
        run_tool("sh", &["-c", UNPACK, path_str(&directory)?]).context(
            "cannot get Prometheus; run `apt-get update`, or put prometheus and promtool in $PATH",
        )?;
    }
    Ok(directory)
}

fn names() -> String {
    SOURCES.map(|source| source.program).join(", ")
}

/// Fails unless the directory has every program.
fn in_directory(directory: &Path) -> anyhow::Result<Programs> {
    Programs::from_paths(|name| {
        let path = directory.join(name);
        ensure!(path.is_file(), "{} does not exist", path.display());
        Ok(path)
    })
}

fn run(program: &Path, args: &[&str]) -> anyhow::Result<String> {
    let output = process::guarded(program)
        .args(args)
        .stdin(Stdio::null())
        .output()
        .map_err(process::explain_spawn_error)?;
    ensure!(
        output.status.success(),
        "{} failed: {}",
        program.display(),
        error_tail(&output.stderr)
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn run_tool(name: &str, args: &[&str]) -> anyhow::Result<String> {
    run(
        &which(name).with_context(|| format!("{name} is missing"))?,
        args,
    )
}

fn path_str(path: &Path) -> anyhow::Result<&str> {
    path.to_str()
        .with_context(|| format!("{} is not UTF-8", path.display()))
}

fn install(micromamba: &Path, prefix: &Path, packages: &[&str]) -> anyhow::Result<()> {
    // micromamba rejects the directory that an interrupted installation leaves behind.
    if prefix.exists() {
        std::fs::remove_dir_all(prefix)
            .with_context(|| format!("cannot remove {}", prefix.display()))?;
    }
    let create = [
        "create",
        "--yes",
        "--quiet",
        "--override-channels",
        "--channel=conda-forge",
        "--prefix",
        path_str(prefix)?,
    ];
    run(micromamba, &[&create[..], packages].concat()).map(drop)
}

/// Returns the release downloads for the versions that the tests pin.
fn downloads(builder: &GoBuilder, release_urls: &ReleaseUrls<'_>) -> anyhow::Result<Vec<Download>> {
    let arch = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let download = |source: &super::Source| {
        let program = source.program;
        let version = match program {
            "etcd" => builder.version_of(source.module)?,
            "helm" => format!("v{HELM}"),
            _ => format!("v{KUBERNETES}"),
        };
        let name = format!("{program}-{version}-linux-{arch}");
        Ok(match program {
            "etcd" => {
                let release = format!("{}/{version}", release_urls.etcd);
                let (url, sums) = (
                    format!("{release}/{name}.tar.gz"),
                    format!("{release}/SHA256SUMS"),
                );
                Download {
                    program,
                    url,
                    checksum_url: sums,
                    member: Some(format!("{name}/etcd")),
                }
            }
            "helm" => {
                let url = format!("{}/{name}.tar.gz", release_urls.helm);
                Download {
                    program,
                    checksum_url: format!("{url}.sha256sum"),
                    url,
                    member: Some(format!("linux-{arch}/helm")),
                }
            }
            _ => {
                let url = format!(
                    "{}/{version}/bin/linux/{arch}/{program}",
                    release_urls.kubernetes
                );
                Download {
                    program,
                    checksum_url: format!("{url}.sha256"),
                    url,
                    member: None,
                }
            }
        })
    };
    SOURCES.iter().map(download).collect()
}

impl Download {
    /// Downloads and verifies the program, then moves it into the directory atomically.
    fn fetch(&self, folder: &Path) -> anyhow::Result<()> {
        let path = folder.join(self.program);
        if path.is_file() {
            return Ok(());
        }
        let work_dir = folder.join(format!(".{}.{}", self.program, std::process::id()));
        std::fs::create_dir_all(&work_dir)
            .with_context(|| format!("cannot create {}", work_dir.display()))?;
        let fetched = self
            .fetch_into(&work_dir)
            .and_then(|program| Ok(std::fs::rename(program, path)?));
        std::fs::remove_dir_all(&work_dir)
            .with_context(|| format!("cannot remove {}", work_dir.display()))?;
        fetched.with_context(|| format!("cannot download {}", self.url))
    }

    fn fetch_into(&self, work_dir: &Path) -> anyhow::Result<PathBuf> {
        let curl = |args: &[&str]| {
            let timeouts = ["--connect-timeout", "10", "--speed-time", "30"];
            run_tool(
                "curl",
                &[
                    &["--fail", "--location", "--silent", "--show-error"],
                    &timeouts[..],
                    args,
                ]
                .concat(),
            )
        };
        let (sums, name) = (
            curl(&[&self.checksum_url])?,
            self.url.rsplit('/').next().unwrap_or_default(),
        );
        let mut lines = sums
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>());
        let line = lines.find(|fields| fields.len() == 1 || fields.get(1) == Some(&name));
        let expected =
            line.with_context(|| format!("{} has no checksum for {name}", self.checksum_url))?[0];
        let file = work_dir.join("download");
        curl(&["--output", path_str(&file)?, &self.url])?;
        let actual = run_tool("sha256sum", &[path_str(&file)?])?;
        ensure!(
            actual.split_whitespace().next() == Some(expected),
            "checksum mismatch: expected SHA-256 {expected} from {}",
            self.checksum_url
        );
        let Some(member) = &self.member else {
            std::fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
            return Ok(file);
        };
        run_tool(
            "tar",
            &[
                "--extract",
                "--gzip",
                "--no-same-owner",
                "--file",
                path_str(&file)?,
                "--directory",
                path_str(work_dir)?,
                member,
            ],
        )?;
        Ok(work_dir.join(member))
    }
}

#[cfg(test)]
mod tests;
