//! System packages that test stages need. They are installed in CI, and elsewhere only if the user agrees.

use std::io::IsTerminal as _;
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail, ensure};
use belay_test_programs::which;

/// A Debian package.
#[derive(Debug)]
pub(crate) struct Package {
    name: &'static str,
    /// The package is not needed if one of these programs is in `$PATH`.
    programs: &'static [&'static str],
}

/// The page tests look for the same programs (`tests/suites/page/browser.rs`).
pub(crate) const CHROMIUM: Package = Package {
    name: "chromium",
    programs: &[
        "chromium",
        "chromium-browser",
        "google-chrome",
        "google-chrome-stable",
    ],
};
pub(crate) const BUILDAH: Package = Package {
    name: "buildah",
    programs: &["buildah"],
};

impl Package {
    /// Fails unless the package is installed, or can be installed now.
    pub(crate) fn ensure(&self) -> anyhow::Result<()> {
        let Self { name, programs } = self;
        if programs.iter().any(|program| which(program).is_some()) {
            return Ok(());
        }
        let is_ci = std::env::var("CI").is_ok_and(|value| is_yes(&value));
        if which("apt-get").is_none()
            || !(is_ci || confirm(&format!("Install {name} with apt-get?"))?)
        {
            bail!("{name} is not installed (Debian: apt-get install {name})");
        }
        eprintln!("installing {name}");
        let sudo = (!is_root()?).then_some("sudo");
        for arguments in [
            &["update"][..],
            &["install", "--yes", "--no-install-recommends", name],
        ] {
            let mut command = Command::new(sudo.unwrap_or("env"));
            command
                .args(["DEBIAN_FRONTEND=noninteractive", "apt-get"])
                .args(arguments)
                .stdin(Stdio::null());
            let output = command
                .output()
                .with_context(|| format!("cannot run {}", sudo.unwrap_or("apt-get")))?;
            let stderr = String::from_utf8_lossy(&output.stderr);
            ensure!(
                output.status.success(),
                "apt-get {} failed:\n{stderr}",
                arguments.join(" ")
            );
        }
        Ok(())
    }
}

/// Asks the user. Without a terminal, the answer is no.
fn confirm(question: &str) -> anyhow::Result<bool> {
    if !std::io::stdin().is_terminal() {
        return Ok(false);
    }
    eprint!("{question} [y/N] ");
    let mut answer = String::new();
    std::io::stdin()
        .read_line(&mut answer)
        .context("cannot read the answer")?;
    Ok(is_yes(&answer))
}

fn is_yes(text: &str) -> bool {
    matches!(&*text.trim().to_lowercase(), "y" | "yes" | "true" | "1")
}

pub(crate) fn is_root() -> anyhow::Result<bool> {
    Ok(Command::new("id")
        .arg("-u")
        .output()
        .context("cannot run id")?
        .stdout
        .trim_ascii()
        == b"0")
}
