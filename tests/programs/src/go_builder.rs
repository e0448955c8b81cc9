//! Builds and caches Go programs.
//!
//! A program is built under a temporary name and renamed when it is complete, and a lock file allows one build at a
//! time. So an interrupted build is never mistaken for a finished one.

use std::fs::File;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Instant;

use anyhow::{Context as _, bail, ensure};

use super::{DESCHEDULER, GoProgram, KARPENTER, KUBERNETES, Programs, SOURCES, Source};
use crate::process;

pub(super) const GO_MISSING: &str = "Go is missing: install Go 1.26 or newer (https://go.dev/dl) to build the test cluster's programs";

/// The number of lines to show from a failed build. It is enough for the compiler's errors or a failed module download.
const ERROR_LINES: usize = 15;

/// Builds the programs of one Go module into the cache.
pub(super) struct GoBuilder {
    module: PathBuf,
    /// The name of the go.mod file.
    modfile: &'static str,
    /// The contents of the go.mod file.
    go_mod: String,
    cache: PathBuf,
    go: Option<PathBuf>,
}

/// A required program and its path.
struct BuildTarget {
    source: &'static Source,
    path: PathBuf,
    version: String,
    is_unoptimized: bool,
}

impl GoBuilder {
    pub(super) fn new(
        module: PathBuf,
        modfile: &'static str,
        cache: PathBuf,
        go: Option<PathBuf>,
    ) -> anyhow::Result<Self> {
        let go_mod = module.join(modfile);
        let go_mod = std::fs::read_to_string(&go_mod)
            .with_context(|| format!("cannot read {}", go_mod.display()))?;
        Ok(Self {
            module,
            modfile,
            go_mod,
            cache,
            go,
        })
    }

    /// Returns the version of `module` that the go.mod file requires.
    pub(super) fn version_of(&self, module: &str) -> anyhow::Result<String> {
        version_of(&self.go_mod, module)
    }

    pub(super) fn ensure(&self) -> anyhow::Result<Programs> {
        let targets = SOURCES
            .iter()
            .map(|source| self.target(source))
            .collect::<anyhow::Result<Vec<_>>>()?;
        self.build_missing(&targets)?;
        Programs::from_paths(|name| {
            let target = targets
                .iter()
                .find(|program| program.source.program == name);
            let path = target.map(|program| program.path.clone());
            path.with_context(|| format!("{name} is not one of the test cluster's programs"))
        })
    }

    /// Returns the contents of a program's files.
    pub(super) fn sources(&self, program: &GoProgram) -> anyhow::Result<Vec<Vec<u8>>> {
        let paths = program.files.iter().map(|file| self.module.join(file));
        paths
            .map(|path| {
                std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))
            })
            .collect()
    }

    /// Builds a program if necessary, and returns its path. The cache key is the upstream version and a hash of its files.
    pub(super) fn ensure_program(&self, program: &'static GoProgram) -> anyhow::Result<PathBuf> {
        let mut hasher = DefaultHasher::new();
        for source in self.sources(program)? {
            source.hash(&mut hasher);
        }
        let version = format!(
            "{}-{:016x}",
            self.version_of(program.source.module)?,
            hasher.finish()
        );
        let path = self
            .cache
            .join(format!("{}-{version}", program.source.program));
        self.build_missing(&[BuildTarget {
            source: &program.source,
            path: path.clone(),
            version,
            is_unoptimized: program.is_unoptimized,
        }])?;
        Ok(path)
    }

    fn target(&self, source: &'static Source) -> anyhow::Result<BuildTarget> {
        let version = self.version_of(source.module)?;
        let path = self.cache.join(format!("{}-{version}", source.program));
        Ok(BuildTarget {
            source,
            path,
            version,
            is_unoptimized: false,
        })
    }

    fn build_missing(&self, targets: &[BuildTarget]) -> anyhow::Result<()> {
        if targets.iter().all(|program| program.path.is_file()) {
            return Ok(());
        }
        let cache = &self.cache;
        std::fs::create_dir_all(cache)
            .with_context(|| format!("cannot create the cache {}", cache.display()))?;
        let lock_path = cache.join(".lock");
        let lock = File::create(&lock_path)
            .with_context(|| format!("cannot write {}", lock_path.display()))?;
        if lock.try_lock().is_err() {
            eprintln!(
                "another process is building the programs of the test cluster, waiting for it"
            );
            lock.lock()
                .with_context(|| format!("cannot lock {}", lock_path.display()))?;
        }
        let flags = linker_flags(&self.go_mod)?;
        for program in targets {
            // Another process may have built it while this one waited for the lock.
            if !program.path.is_file() {
                self.build(program, &flags)?;
            }
        }
        Ok(())
    }

    fn build(&self, target: &BuildTarget, flags: &str) -> anyhow::Result<()> {
        let Source {
            program, package, ..
        } = target.source;
        let go = self.go.as_ref().context(GO_MISSING)?;
        // Remove the output of a killed build, because Go refuses to overwrite an incomplete binary. The lock guarantees that
        // no other build is using it.
        let unfinished = self.cache.join(format!(".{program}.unfinished"));
        match std::fs::remove_file(&unfinished) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(error)
                    .with_context(|| format!("cannot remove {}", unfinished.display()));
            }
            _ => {}
        }
        let started = Instant::now();
        eprint!(
            "building {program} {} (once, can take a few minutes) ... ",
            target.version
        );
        let _ = std::io::stderr().flush();
        let mut command = process::guarded(go);
        if let Some(toolchain) = directive(&self.go_mod, "toolchain") {
            // Set it explicitly, because the module needs this version even if the environment has GOTOOLCHAIN=local.
            command.env("GOTOOLCHAIN", toolchain);
        }
        let output = command
            .current_dir(&self.module)
            .env("CGO_ENABLED", "0")
            // The compiler runs faster if it collects garbage less often.
            .env("GOGC", "400")
            .args(["build", "-trimpath", "-ldflags", flags, "-o"])
            .arg(&unfinished)
            .arg(format!("-modfile={}", self.modfile))
            // The linker drops the debug information, so the compiler need not write it.
            .arg(format!(
                "-gcflags=all=-dwarf=false{}",
                if target.is_unoptimized { " -N -l" } else { "" }
            ))
            .arg(package)
            .stdin(Stdio::null())
            .output()
            .map_err(process::explain_spawn_error)?;
        if !output.status.success() {
            eprintln!("failed");
            bail!(
                "go build of {package} failed:\n{}",
                error_tail(&output.stderr)
            );
        }
        ensure!(
            unfinished.is_file(),
            "go build of {package} wrote no program"
        );
        std::fs::rename(&unfinished, &target.path)
            .with_context(|| format!("cannot move the program to {}", target.path.display()))?;
        eprintln!("{:.0} s", started.elapsed().as_secs_f64());
        Ok(())
    }
}

/// Returns the last lines of Go's output, without download progress.
pub(super) fn error_tail(stderr: &[u8]) -> String {
    let output = String::from_utf8_lossy(stderr);
    let lines: Vec<&str> = output
        .lines()
        .filter(|line| !line.starts_with("go: downloading"))
        .collect();
    lines[lines.len().saturating_sub(ERROR_LINES)..].join("\n")
}

/// Returns the version of `module` that a go.mod requires.
pub(super) fn version_of(go_mod: &str, module: &str) -> anyhow::Result<String> {
    go_mod
        .lines()
        // Skip `replace` directives, which also list modules.
        .filter(|line| !line.contains("=>"))
        .find_map(|line| {
            let mut words = line
                .trim()
                .trim_start_matches("require ")
                .split_whitespace();
            (words.next() == Some(module)).then(|| words.next().map(str::to_owned))?
        })
        .with_context(|| format!("go.mod does not require {module}"))
}

/// Returns the value of a single-value directive, such as `toolchain`.
fn directive<'a>(go_mod: &'a str, name: &str) -> Option<&'a str> {
    go_mod
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
        .map(str::trim)
}

/// Returns the linker flags that set the version. Without them, Kubernetes programs report `v0.0.0-master+$Format:%H$`,
/// Karpenter reports `unspecified`, and the descheduler reports nothing.
fn linker_flags(go_mod: &str) -> anyhow::Result<String> {
    if let Ok(karpenter) = version_of(go_mod, KARPENTER) {
        return Ok(format!(
            "-s -w -X {KARPENTER}/pkg/operator.Version={}",
            karpenter.trim_start_matches('v')
        ));
    }
    if let Ok(descheduler) = version_of(go_mod, DESCHEDULER) {
        return Ok(format!(
            "-s -w -X {DESCHEDULER}/pkg/version.version={descheduler}"
        ));
    }
    let Ok(kubernetes) = version_of(go_mod, KUBERNETES) else {
        // Belay's own Go programs report no version.
        return Ok("-s -w".to_owned());
    };
    let mut numbers = kubernetes.trim_start_matches('v').split('.');
    let (Some(major), Some(minor)) = (numbers.next(), numbers.next()) else {
        bail!("{kubernetes} is not a Kubernetes version");
    };
    let package = "k8s.io/component-base/version";
    Ok(format!(
        "-s -w -X {package}.gitVersion={kubernetes} -X {package}.gitMajor={major} -X {package}.gitMinor={minor}"
    ))
}

#[cfg(test)]
mod tests;
