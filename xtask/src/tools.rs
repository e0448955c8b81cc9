//! Programs for developers. Those that Cargo installs are pinned, built once, and kept beside the test cluster's; Chromium is
//! the system's.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use belay_e2e::programs::{cache_folder, which};

use crate::workspace;

/// A package whose program is of the same name.
pub(crate) struct Tool {
    name: &'static str,
    version: &'static str,
}

/// Checks licences, crates and sources.
pub(crate) const DENY: Tool = Tool { name: "cargo-deny", version: "0.20.2" };
/// Builds and runs fuzz targets.
pub(crate) const FUZZ: Tool = Tool { name: "cargo-fuzz", version: "0.13.2" };
/// Writes an SBOM.
pub(crate) const CYCLONEDX: Tool = Tool { name: "cargo-cyclonedx", version: "0.5.9" };

impl Tool {
    /// The path of its program, built where it is missing, in some minutes.
    pub(crate) fn ensure(&self) -> anyhow::Result<PathBuf> {
        let Self { name, version } = self;
        let root = cache_folder()?.join("tools").join(format!("{name}-{version}"));
        let program = root.join("bin").join(name);
        if program.is_file() {
            return Ok(program);
        }
        // Installing is one rename at the end, so what was cut short is not taken for a program. Not optimised: that
        // would take twice as long, and each of them runs for seconds or waits for others.
        let output = workspace::cargo()
            .args(["install", name, "--version", version, "--locked", "--debug", "--root"])
            .arg(&root)
            .output()
            .context("cannot run cargo")?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "cargo install {name} failed:\n{said}");
        Ok(program)
    }
}

/// What Chromium is called, by who packages it; the tests look for the same (`tests/suites/page/browser.rs`).
const CHROMIUM: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "google-chrome-stable"];

/// Whether there is a Chromium. Where it is missing, it is installed for root by apt-get.
pub(crate) fn ensure_chromium() -> anyhow::Result<bool> {
    let is_there = || CHROMIUM.iter().any(|name| which(name).is_some());
    let id = Command::new("id").arg("--user").output().context("cannot run id")?;
    let is_root = id.stdout.trim_ascii() == b"0";
    let Some(apt) = which("apt-get").filter(|_| is_root && !is_there()) else { return Ok(is_there()) };
    for arguments in [&["update"][..], &["install", "--yes", "--no-install-recommends", "chromium"]] {
        let mut command = Command::new(&apt);
        command.args(arguments).env("DEBIAN_FRONTEND", "noninteractive").stdin(Stdio::null());
        let output = command.output().context("cannot run apt-get")?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "apt-get {} failed:\n{said}", arguments.join(" "));
    }
    Ok(is_there())
}
