//! `belay crds`: prints the CustomResourceDefinitions.

#[cfg(test)]
mod tests;
use anyhow::Context as _;

use super::output::write_out;
use belay_resources as api;

pub(super) const HELP: &str = "Examples:
  belay crds | kubectl apply --server-side -f -

Exit codes:
  0  The CRDs were printed.
  1  Writing to standard output failed.
  2  Invalid arguments.";

pub(super) fn run() -> anyhow::Result<()> {
    let mut text = String::new();
    for crd in api::crds() {
        let yaml = api::crd_yaml(&crd).context("cannot print a CustomResourceDefinition")?;
        text.push_str("---\n");
        text.push_str(&yaml);
    }
    write_out(text.as_bytes())
}
