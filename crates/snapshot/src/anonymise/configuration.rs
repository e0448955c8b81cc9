//! Anonymizes the parts of Belay's configuration that the planner and the forecast read.

use serde_json::{Map, Value};

use super::Names;
use super::fields::rename_document;
use crate::Configuration;

/// The sections that the planner reads or that a configuration requires.
const RETAINED_SECTIONS: [&str; 3] = ["consolidation", "certs", "webhookConfigurations"];

/// The sections that a forecast also reads, with their retained keys.
const FORECAST_SECTIONS: [(&str, &[&str]); 3] = [
    ("scope", &["namespaces"]),
    (
        "evictionHold",
        &[
            "enabled",
            "excludedNamespaces",
            "defaultPolicy",
            "restart",
            "scale",
            "detach",
        ],
    ),
    ("leaderElection", &["leaseName"]),
];

/// Returns the configuration with its names replaced. Busy rules and rules for users are omitted.
pub(super) fn renamed(
    configuration: &Configuration,
    for_forecast: bool,
    names: &mut Names,
) -> Result<Configuration, String> {
    let mut kept: Map<String, Value> =
        serde_saphyr::from_str(&configuration.text).map_err(|error| {
            belay_core::wording::without_value(&error.without_snippet().to_string())
        })?;
    kept.retain(|section, value| {
        match (
            FORECAST_SECTIONS.iter().find(|(name, _)| name == section),
            value,
        ) {
            (Some((_, keys)), Value::Object(entries)) => {
                entries.retain(|key, _| keys.contains(&key.as_str()));
                for_forecast
            }
            _ => RETAINED_SECTIONS.contains(&section.as_str()),
        }
    });
    if for_forecast {
        // Without this section, an older `belay plan` parses all others, and rejects the values that it does not know.
        kept.entry("consolidation")
            .or_insert_with(|| Value::Object(Map::new()));
    }
    let mut kept = Value::from(kept);
    rename_document(&mut kept, names);
    Ok(Configuration {
        namespace: names.name(&configuration.namespace),
        name: names.name(&configuration.name),
        text: kept.to_string(),
    })
}
