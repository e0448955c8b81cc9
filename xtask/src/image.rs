//! The `image` test stage: builds the Dockerfile's last stage offline from the release binary, and inspects the image.
//!
//! The binary and root filesystem come from the scripts that the Dockerfile's first stage calls. The Dockerfile is used
//! from its last `FROM` on. So the test covers the shipped image, except for the first stage's base image.
//!
//! Only a full release build shows the binary's size and that it links statically. The build is cached in the target
//! directory, so later runs recompile only what changed.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail, ensure};
use belay_test_programs::which;
use serde_json::{Value, json};

use crate::workspace;

/// Largest size of the image, uncompressed, in bytes: what a node has to unpack before a webhook replica starts.
const MAX_BYTES: u64 = 60 << 20;

/// Every file in the image, with its permissions.
const FILES: [(&str, u32); 2] = [
    ("etc/ssl/certs/ca-certificates.crt", 0o644),
    ("usr/local/bin/belay", 0o755),
];

/// Builds and checks the image, and returns its version and size.
pub(crate) fn run() -> anyhow::Result<String> {
    let target = workspace::target_dir()?;
    let work_dir = target.join("xtask/image");
    // Remove the containers of an earlier run. The directory is quick to recreate.
    if work_dir.exists() {
        fs::remove_dir_all(&work_dir)
            .with_context(|| format!("cannot remove {}", work_dir.display()))?;
    }
    let context = work_dir.join("context");
    let layout = context.join("rootfs");
    fs::create_dir_all(&layout).with_context(|| format!("cannot create {}", layout.display()))?;
    let script = |name: &str| Command::new(workspace::root_dir().join("image").join(name));
    let binary = stdout_of(script("build.sh").env("CARGO_TARGET_DIR", &target))?;
    stdout_of(script("rootfs.sh").arg(&binary).arg(&layout))?;
    let buildah = which("buildah").context("buildah is not in $PATH")?;
    fs::write(context.join("Dockerfile"), last_stage(&dockerfile()?)?)?;
    let builder = Builder {
        program: buildah,
        work_dir: &work_dir,
    };
    // chroot isolation needs no namespaces, so it works in an unprivileged container.
    builder.run(&[
        "build",
        "--isolation",
        "chroot",
        "--timestamp",
        "0",
        "--tag",
        "belay",
        "context",
    ])?;
    check_config(&serde_json::from_str(
        &builder.run(&["inspect", "--type", "image", "belay"])?,
    )?)?;
    let container = builder.run(&["from", "belay"])?;
    let root = PathBuf::from(builder.run(&["mount", &container])?);
    let size = mebibytes(check_files(&root)?);
    let version = check_program(&root)?;
    Ok(format!("{version}, {size}"))
}

fn dockerfile() -> anyhow::Result<String> {
    fs::read_to_string(workspace::root_dir().join("Dockerfile"))
        .context("cannot read the Dockerfile")
}

/// Returns the Dockerfile's last stage, changed to copy from a directory instead of from the build stage.
fn last_stage(dockerfile: &str) -> anyhow::Result<String> {
    const COPY: &str = "COPY --from=build /rootfs /";
    let last_from = dockerfile
        .rfind("\nFROM ")
        .context("the Dockerfile has only one stage")?;
    let stage = &dockerfile[last_from + 1..];
    ensure!(
        stage.matches("--from=").count() == 1 && stage.contains(COPY),
        "the last stage must copy only with {COPY}"
    );
    ensure!(
        dockerfile[..last_from].contains(r#"image/rootfs.sh "$(image/build.sh)" /rootfs"#),
        "the build stage does not run image/build.sh and image/rootfs.sh as expected"
    );
    Ok(stage.replace(COPY, "COPY rootfs /"))
}

/// buildah, with a dedicated storage directory.
struct Builder<'a> {
    program: PathBuf,
    work_dir: &'a Path,
}

impl Builder<'_> {
    fn run(&self, args: &[&str]) -> anyhow::Result<String> {
        let mut command = Command::new(&self.program);
        // The vfs driver uses plain directories, so nothing needs to be unmounted.
        command
            .current_dir(self.work_dir)
            .args(["--storage-driver", "vfs", "--root"])
            .arg(self.work_dir.join("storage"));
        stdout_of(
            command
                .arg("--runroot")
                .arg(self.work_dir.join("run"))
                .args(args),
        )
    }
}

fn check_config(image: &Value) -> anyhow::Result<()> {
    let config = &image["OCIv1"]["config"];
    let expected = json!({
        "User": "65532:65532", "Entrypoint": ["/usr/local/bin/belay"],
        "ExposedPorts": { "8080/tcp": {}, "8443/tcp": {} },
    });
    for (field, value) in expected.as_object().into_iter().flatten() {
        ensure!(
            config[field] == *value,
            "the image's {field} is {}, expected {value}",
            config[field]
        );
    }
    for field in ["Cmd", "Volumes"] {
        ensure!(
            config[field].is_null(),
            "the image must not set {field}: {}",
            config[field]
        );
    }
    let has_env = |variable: &str| {
        config["Env"]
            .as_array()
            .is_some_and(|entries| entries.iter().any(|entry| entry == variable))
    };
    ensure!(
        has_env("MIMALLOC_PURGE_DELAY=0"),
        "the image does not set MIMALLOC_PURGE_DELAY=0: {}",
        config["Env"]
    );
    let labels = &config["Labels"];
    ensure!(
        labels["org.opencontainers.image.licenses"] == "Apache-2.0",
        "wrong or missing license label: {labels}"
    );
    Ok(())
}

/// Checks that the image contains exactly [`FILES`] and is within the size limit. Returns the total size.
fn check_files(root: &Path) -> anyhow::Result<u64> {
    let mut files = Vec::new();
    let mut size = 0;
    let mut directories = vec![root.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory)
            .with_context(|| format!("cannot read {}", directory.display()))?
        {
            let path = entry?.path();
            let metadata = path.symlink_metadata()?;
            if metadata.is_dir() {
                directories.push(path);
            } else {
                size += metadata.len();
                let name = path.strip_prefix(root)?.to_string_lossy().into_owned();
                files.push((name, metadata.permissions().mode() & 0o7777));
            }
        }
    }
    files.sort();
    let is_expected = files
        .iter()
        .map(|(name, mode)| (name.as_str(), *mode))
        .eq(FILES);
    ensure!(
        is_expected,
        "the image contains {}; expected {}",
        format_files(&files),
        format_files(&FILES)
    );
    ensure!(
        size <= MAX_BYTES,
        "the image has {size} bytes; at most {MAX_BYTES} are allowed"
    );
    Ok(size)
}

/// Formats files as octal permissions and names.
fn format_files(files: &[(impl AsRef<str>, u32)]) -> String {
    let files: Vec<String> = files
        .iter()
        .map(|(name, mode)| format!("{mode:o} {}", name.as_ref()))
        .collect();
    files.join(", ")
}

/// Checks that the binary runs in the image's filesystem as the image's user, and that the image has no shell.
fn check_program(root: &Path) -> anyhow::Result<String> {
    // Resolve the path first, because the command runs without $PATH.
    let chroot = which("chroot").context("chroot is not in $PATH")?;
    let chroot = |args: &[&str]| {
        let mut command = Command::new(&chroot);
        command
            .arg("--userspec=65532:65532")
            .arg(root)
            .args(args)
            .env_clear();
        command
    };
    let version = check_version(&stdout_of(&mut chroot(&[
        "/usr/local/bin/belay",
        "--version",
    ]))?)?;
    let shell = chroot(&["/bin/sh", "-c", "true"])
        .stderr(Stdio::null())
        .status();
    ensure!(
        !shell.context("cannot run chroot")?.success(),
        "the image has a shell"
    );
    Ok(version)
}

fn check_version(printed: &str) -> anyhow::Result<String> {
    let expected = format!("belay {}", env!("CARGO_PKG_VERSION"));
    ensure!(
        printed == expected,
        "belay --version printed {printed:?}, expected {expected:?}"
    );
    Ok(expected)
}

fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / 1_048_576.0)
}

/// Runs a command and returns its standard output.
fn stdout_of(command: &mut Command) -> anyhow::Result<String> {
    let output = command
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot run {}", command.get_program().display()))?;
    if !output.status.success() {
        bail!("{command:?} failed ({})", output.status);
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests;
