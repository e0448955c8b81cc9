//! What Belay's configuration says of plans.

use std::path::Path;

use anyhow::Context as _;

use belay_api::config::Consolidation;
use belay_snapshot::{Configuration, read_to_string};

/// The configuration in a file.
pub(super) fn load(path: &Path) -> anyhow::Result<Consolidation> {
    Ok(Consolidation::parse(path, &read_to_string(path)?)?)
}

/// Belay's configuration in the input: that of its namespace, where there are several.
pub(super) fn found(configurations: &[Configuration], namespace: &str) -> anyhow::Result<Option<Consolidation>> {
    let ours = configurations.iter().find(|one| one.namespace == namespace).or(configurations.first());
    let parse = |one: &Configuration| {
        let name = format!("ConfigMap {}/{}", one.namespace, one.name);
        Consolidation::parse(Path::new(&name), &one.text).context("name another configuration with --config")
    };
    ours.map(parse).transpose()
}
