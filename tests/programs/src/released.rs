//! The latest released commit, from which the release run tests an upgrade.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::{Need, cache_dir, lock, which};

const COMMIT: &str = "eeb87093";

/// A dev profile that builds quickly.
const PROFILE: [&str; 4] = [
    r#"profile.dev.package."*".opt-level=0"#,
    "profile.dev.package.memchr.opt-level=1",
    "profile.dev.package.serde_json.opt-level=1",
    "profile.dev.debug=false",
];

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns the directory with the commit's files. Extracts them from the repository the first time.
pub fn source() -> anyhow::Result<PathBuf> {
    Need::LatestRelease.ensure_allowed(&format!("the commit {COMMIT}"))?;
    let directory = cache_dir()?.join(COMMIT);
    let _lock = lock(&format!("{COMMIT}-source"))?;
    if directory.is_dir() {
        return Ok(directory);
    }
    let script = r#"mkdir -p "$1.new" && git archive --output "$1.tar" "$0" && tar -xf "$1.tar" -C "$1.new" &&
            rm "$1.tar" && mv "$1.new" "$1""#;
    let mut command = Command::new("sh");
    command
        .args(["-c", script, COMMIT])
        .arg(&directory)
        .current_dir(repository());
    let status = command.status().context("cannot run sh")?;
    ensure!(
        status.success(),
        "cannot extract commit {COMMIT}; a shallow clone needs `git fetch --unshallow`"
    );
    Ok(directory)
}

/// Returns the commit's `belay` binary. Builds it the first time, which takes minutes.
pub fn binary() -> anyhow::Result<PathBuf> {
    let source = source()?;
    let binary = source.join("belay");
    let _lock = lock(&format!("{COMMIT}-binary"))?;
    if binary.is_file() {
        return Ok(binary);
    }
    eprintln!("building belay at commit {COMMIT} (once, takes a few minutes)");
    // Cargo would confuse the commit's crates with today's crates of the same name. The path of a workspace wrapper is
    // part of their hash, so a wrapper that does nothing keeps them apart.
    let wrapper = source.join("env");
    if !wrapper.exists() {
        std::os::unix::fs::symlink(which("env").context("env is not in $PATH")?, &wrapper)
            .with_context(|| format!("cannot create {}", wrapper.display()))?;
    }
    let build_dir = ["CARGO_BUILD_BUILD_DIR", "CARGO_TARGET_DIR"]
        .into_iter()
        .find_map(std::env::var_os);
    let shared_build_dir = repository().join(build_dir.unwrap_or_else(|| "target".into()));

    let output = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .current_dir(&source)
        .args([
            "build",
            "--package=belay",
            "--bin=belay",
            "--quiet",
            "--locked",
            "--target-dir=output",
        ])
        .args(PROFILE.map(|setting| format!("--config={setting}")))
        .env("CARGO_BUILD_BUILD_DIR", shared_build_dir)
        .env("CARGO_INCREMENTAL", "0")
        .env("RUSTC_WORKSPACE_WRAPPER", wrapper)
        .output()
        .context("cannot run cargo")?;
    ensure!(
        output.status.success(),
        "cannot build commit {COMMIT}:\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    std::fs::rename(source.join("output/debug/belay"), &binary)
        .with_context(|| format!("cannot create {}", binary.display()))?;
    Ok(binary)
}
