//! Reads the `consolidation` section of Belay's configuration.

use std::path::Path;

use anyhow::Context as _;

use belay_api::config::Consolidation;
use belay_snapshot::parsing::read_text;
use belay_snapshot::{Configuration, Source};

/// Loads the section from a file.
pub(super) fn load(path: &Path) -> anyhow::Result<Consolidation> {
    Ok(Consolidation::parse(
        path,
        &read_text(Source::Path(path.to_owned()))?,
    )?)
}

/// Parses the section from the ConfigMaps in the input. If there are several, prefers the one in `namespace`.
pub(super) fn from_input(
    configurations: &[Configuration],
    namespace: &str,
) -> anyhow::Result<Option<Consolidation>> {
    let selected = configurations
        .iter()
        .find(|one| one.namespace == namespace)
        .or(configurations.first());
    let parse = |config_map: &Configuration| {
        let name = format!("ConfigMap {}/{}", config_map.namespace, config_map.name);
        Consolidation::parse(Path::new(&name), &config_map.text)
            .context("invalid Belay configuration (use --config to specify another)")
    };
    selected.map(parse).transpose()
}
