//! Pinned developer tools. They are installed once, into the same cache as the test cluster's programs.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use belay_test_programs::{cache_dir, which};

use crate::workspace;

/// A package with a binary of the same name.
#[derive(Debug)]
pub(crate) struct Tool {
    name: &'static str,
    version: &'static str,
    /// conda-forge has this version. Installing it from there takes seconds instead of minutes.
    is_on_conda_forge: bool,
    /// Its Go package, or `None` for a crate.
    go_package: Option<&'static str>,
}

/// Checks licenses, banned crates and sources.
pub(crate) const DENY: Tool = Tool {
    name: "cargo-deny",
    version: "0.19.0",
    is_on_conda_forge: true,
    go_package: None,
};
/// Checks the GitHub workflows.
pub(crate) const ACTIONLINT: Tool = Tool {
    name: "actionlint",
    version: "1.7.12",
    is_on_conda_forge: true,
    go_package: Some("github.com/rhysd/actionlint/cmd/actionlint"),
};
/// Builds the manual.
pub(crate) const MDBOOK: Tool = Tool {
    name: "mdbook",
    version: "0.5.2",
    is_on_conda_forge: true,
    go_package: None,
};
/// Builds and runs fuzz targets.
pub(crate) const FUZZ: Tool = Tool {
    name: "cargo-fuzz",
    version: "0.13.2",
    is_on_conda_forge: false,
    go_package: None,
};
/// Writes an SBOM.
pub(crate) const CYCLONEDX: Tool = Tool {
    name: "cargo-cyclonedx",
    version: "0.5.9",
    is_on_conda_forge: false,
    go_package: None,
};

impl Tool {
    fn root(&self) -> anyhow::Result<PathBuf> {
        Ok(cache_dir()?
            .join("tools")
            .join(format!("{}-{}", self.name, self.version)))
    }

    /// Returns the path at which [`Tool::ensure`] installs the binary.
    pub(crate) fn binary(&self) -> anyhow::Result<PathBuf> {
        Ok(self.root()?.join("bin").join(self.name))
    }

    /// Returns the path of the binary, and installs the tool first if necessary.
    pub(crate) fn ensure(&self) -> anyhow::Result<PathBuf> {
        let Self { name, version, .. } = self;
        let (root, binary) = (self.root()?, self.binary()?);
        if binary.is_file() {
            return Ok(binary);
        }
        if let Some(micromamba) = which("micromamba").filter(|_| self.is_on_conda_forge) {
            let mut command = Command::new(micromamba);
            command.args([
                "create",
                "--yes",
                "--quiet",
                "--override-channels",
                "--channel=conda-forge",
                "--prefix",
            ]);
            match install(command.arg(&root).arg(format!("{name}={version}")), &root) {
                Ok(()) => return Ok(binary),
                Err(error) => {
                    eprintln!("building {name} from source, because conda-forge failed: {error:#}");
                }
            }
        }
        let mut command;
        if let Some(package) = self.go_package {
            command = Command::new("go");
            command
                .args(["install", &format!("{package}@v{version}")])
                .env("GOBIN", root.join("bin"));
        } else {
            // An optimized build takes twice as long, and each tool runs for seconds or waits for other programs.
            command = workspace::cargo();
            command
                .args([
                    "install",
                    name,
                    "--version",
                    version,
                    "--locked",
                    "--debug",
                    "--root",
                ])
                .arg(&root);
        }
        install(&mut command, &root).with_context(|| format!("cannot install {name} {version}"))?;
        Ok(binary)
    }
}

/// Runs an installer, after removing what an interrupted one left in `root`.
fn install(installer: &mut Command, root: &Path) -> anyhow::Result<()> {
    if root.exists() {
        std::fs::remove_dir_all(root)
            .with_context(|| format!("cannot remove {}", root.display()))?;
    }
    let program = installer.get_program().display().to_string();
    let output = installer
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot run {program}"))?;
    ensure!(
        output.status.success(),
        "{program} failed:\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
