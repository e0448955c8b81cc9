//! Workspace paths, packages and builds, from Cargo.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use serde_json::Value;

/// The environment variable that tells the test harness which `belay` binary to run.
pub(crate) const BELAY_BIN: &str = "BELAY_BIN";

/// Returns the workspace root.
pub(crate) fn root_dir() -> PathBuf {
    let xtask_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    xtask_dir.parent().unwrap_or(xtask_dir).to_owned()
}

/// Returns a command that runs the current Cargo in the workspace root.
pub(crate) fn cargo() -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(root_dir());
    cargo
}

/// Returns a path that runs this program, even after Cargo has replaced its file.
pub(crate) fn xtask() -> PathBuf {
    format!("/proc/{}/exe", std::process::id()).into()
}

/// Runs a prepared `git` command with these arguments, and returns its output.
pub(crate) fn git(command: &mut Command, args: &[&str]) -> anyhow::Result<String> {
    let output = command.args(args).output().context("git cannot run")?;
    ensure!(
        output.status.success(),
        "git {} failed: {}",
        args[0],
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns Cargo's target directory.
pub(crate) fn target_dir() -> anyhow::Result<PathBuf> {
    let metadata = metadata()?;
    let target = metadata["target_directory"]
        .as_str()
        .context("cargo metadata has no target_directory")?;
    Ok(target.into())
}

/// An executable that Cargo built.
#[derive(Debug)]
pub(crate) struct Executable {
    /// The name of its Cargo target.
    pub(crate) target: String,
    /// The directory of its package, in which `cargo test` would run it.
    pub(crate) package: PathBuf,
    pub(crate) path: PathBuf,
    pub(crate) is_test: bool,
}

/// Runs a Cargo command that builds, and returns the executables. Diagnostics go to the command's standard error.
pub(crate) fn build(cargo: &mut Command) -> anyhow::Result<Vec<Executable>> {
    let child = cargo
        .arg("--message-format=json-render-diagnostics")
        .stdout(Stdio::piped())
        .spawn();
    let output = child
        .and_then(std::process::Child::wait_with_output)
        .context("cannot run cargo")?;
    ensure!(
        output.status.success(),
        "the build failed ({})",
        output.status
    );
    let executable = |message: Value| {
        Some(Executable {
            target: message["target"]["name"].as_str()?.to_owned(),
            package: Path::new(message["manifest_path"].as_str()?)
                .parent()?
                .to_owned(),
            path: message["executable"].as_str()?.into(),
            // `--bins` also builds a test harness for targets that have `test = false`.
            is_test: message["profile"]["test"].as_bool()?
                && message["target"]["test"].as_bool()?,
        })
    };
    let messages: Result<Vec<Value>, _> = serde_json::Deserializer::from_slice(&output.stdout)
        .into_iter()
        .collect();
    Ok(messages
        .context("cargo wrote no JSON")?
        .into_iter()
        .filter_map(executable)
        .collect())
}

/// Copies the `belay` binary to `target/xtask/<xtask_command>/belay`, and returns that path. The copy stays the same
/// file when another build replaces `target/debug/belay`.
pub(crate) fn pin(belay: &Path, xtask_command: &str) -> anyhow::Result<PathBuf> {
    let directory = target_dir()?.join("xtask").join(xtask_command);
    let (pinned, temporary) = (
        directory.join("belay"),
        directory.join(format!("belay.{}", std::process::id())),
    );
    // A rename leaves the previous file intact for processes that still run it.
    std::fs::create_dir_all(&directory)
        .and_then(|()| std::fs::copy(belay, &temporary))
        .and_then(|_| std::fs::rename(&temporary, &pinned))
        .with_context(|| format!("cannot copy {} to {}", belay.display(), pinned.display()))?;
    Ok(pinned)
}

/// A package of the workspace.
#[derive(Clone, Debug)]
pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) version: String,
    /// The directory of its manifest.
    pub(crate) directory: PathBuf,
    /// The names of its integration test targets.
    pub(crate) tests: Vec<String>,
    /// The packages that it depends on directly, except for `dev_dependencies`.
    pub(crate) dependencies: Vec<String>,
    pub(crate) dev_dependencies: Vec<String>,
}

pub(crate) fn packages() -> anyhow::Result<Vec<Package>> {
    let metadata = metadata()?;
    let packages = metadata["packages"].as_array().into_iter().flatten();
    let parse = |package: &Value| {
        let text = |field: &str| package[field].as_str().map(str::to_owned);
        let directory = Path::new(package["manifest_path"].as_str()?)
            .parent()?
            .to_owned();
        let names = |field: &str, is_wanted: fn(&Value) -> bool| {
            let entries = package[field]
                .as_array()?
                .iter()
                .filter(|entry| is_wanted(&entry["kind"]));
            entries
                .map(|entry| entry["name"].as_str().map(str::to_owned))
                .collect::<Option<Vec<_>>>()
        };
        Some(Package {
            name: text("name")?,
            version: text("version")?,
            directory,
            tests: names("targets", |kinds| kinds[0] == "test")?,
            dependencies: names("dependencies", |kind| kind != "dev")?,
            dev_dependencies: names("dependencies", |kind| kind == "dev")?,
        })
    };
    packages
        .map(|package| parse(package).context("cargo metadata has an incomplete package entry"))
        .collect()
}

fn metadata() -> anyhow::Result<Value> {
    let output = cargo()
        .args(["metadata", "--format-version=1", "--no-deps"])
        .output()
        .context("cannot run cargo")?;
    ensure!(
        output.status.success(),
        "cargo metadata failed:\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    serde_json::from_slice(&output.stdout).context("cargo metadata wrote no JSON")
}

#[cfg(test)]
mod tests;
