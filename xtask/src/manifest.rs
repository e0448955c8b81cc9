//! `cargo xtask manifest`: Belay as one plain manifest, for `kubectl apply` and for a release.

use std::process::Command;

use anyhow::{Context as _, ensure};
use belay_test_programs::{Programs, which};

use crate::workspace;

/// Adds the namespace and omits hooks, because only Helm and Argo CD run hooks at the right time.
const ARGUMENTS: [&str; 4] = [
    "--namespace=belay-system",
    "--kube-version=1.33",
    "--no-hooks",
    r#"--set-json=extraObjects=[{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"belay-system"}}]"#,
];

/// The chart's default repository. It is not published, so its image must already be loaded on the nodes.
const UNPUBLISHED: &str = "belay-dev/belay";

/// Prints the manifest for `image`.
pub(crate) fn run(image: &str) -> anyhow::Result<()> {
    let helm =
        which("helm").map_or_else(|| Programs::ensure().map(|programs| programs.helm), Ok)?;
    let mut command = Command::new(&helm);
    command
        .args(["template", "belay"])
        .arg(workspace::root_dir().join("charts/belay"))
        .args(ARGUMENTS);
    let status = command
        .args(image_values(image)?)
        .status()
        .with_context(|| format!("cannot run {}", helm.display()))?;
    ensure!(status.success(), "helm template failed");
    Ok(())
}

/// Returns the Helm arguments for an image written as `REPOSITORY:TAG` or `REPOSITORY@DIGEST`.
pub fn image_values(image: &str) -> anyhow::Result<Vec<String>> {
    let tagged = image
        .rsplit_once(':')
        .filter(|(_, tag)| !tag.contains('/'))
        .map(|parts| ("tag", parts));
    let reference = image
        .split_once('@')
        .map(|parts| ("digest", parts))
        .or(tagged);
    let (key, (repository, value)) =
        reference.with_context(|| format!("--image {image} is not REPOSITORY:TAG"))?;
    let mut values = vec![format!("repository={repository}"), format!("{key}={value}")];
    values.extend((repository == UNPUBLISHED).then(|| "pullPolicy=Never".to_owned()));
    Ok(values
        .iter()
        .map(|value| format!("--set-string=image.{value}"))
        .collect())
}

#[cfg(test)]
mod tests;
