//! `cargo xtask sbom`: writes the software bill of materials in CycloneDX format.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, ensure};

use crate::{tools, workspace};

/// Replaces the local workspace path, which must not appear in a published file.
const SOURCES: &str = "/belay";

/// Writes `target/sbom/belay-VERSION.cdx.json`, and prints its path.
pub(crate) fn run() -> anyhow::Result<()> {
    let path = write()?;
    println!("{}", path.display());
    Ok(())
}

fn write() -> anyhow::Result<PathBuf> {
    let program = tools::CYCLONEDX.ensure()?;
    let output = std::process::Command::new(&program)
        .current_dir(workspace::root_dir())
        // A Cargo subcommand expects its own name as the first argument.
        .args([
            "cyclonedx",
            "--format",
            "json",
            "--spec-version",
            "1.5",
            "--quiet",
        ])
        .output()
        .with_context(|| format!("cannot run {}", program.display()))?;
    ensure!(
        output.status.success(),
        "cargo-cyclonedx failed:\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let mut sbom = None;
    // cargo-cyclonedx writes one file per package, but only `belay` is released.
    for package in workspace::packages()? {
        let path = package.directory.join(format!("{}.cdx.json", package.name));
        let text =
            fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))?;
        if package.name == "belay" {
            sbom = Some((package.version, text));
        }
    }
    let (version, text) = sbom.context("cargo-cyclonedx wrote no SBOM for the package belay")?;
    let text = text.replace(&workspace::root_dir().display().to_string(), SOURCES);
    let directory = workspace::target_dir()?.join("sbom");
    fs::create_dir_all(&directory)
        .with_context(|| format!("cannot create {}", directory.display()))?;
    let path = directory.join(format!("belay-{version}.cdx.json"));
    fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}
