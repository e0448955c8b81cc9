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
            "pinnedPodsLast",
            "defaultPolicy",
            "restart",
            "scale",
            "detach",
        ],
    ),
    ("leaderElection", &["leaseName"]),
];

/// Returns the configuration with only the [`RETAINED_SECTIONS`], and with its names replaced. With `for_forecast`,
/// also retains what a forecast reads, except for busy rules and rules for users.
pub(super) fn renamed(
    configuration: &Configuration,
    for_forecast: bool,
    names: &mut Names,
) -> Result<Configuration, String> {
    let mut sections: Map<String, Value> =
        serde_saphyr::from_str(&configuration.text).map_err(|error| {
            belay_messages::wording::without_value(&error.without_snippet().to_string())
        })?;

    sections.retain(|name, section| trim_section(name, section, for_forecast));
    if for_forecast {
        // Without this section, an older `belay plan` parses all others, and rejects the values that it does not know.
        sections
            .entry("consolidation")
            .or_insert_with(|| Value::Object(Map::new()));
    }

    let mut document = Value::from(sections);
    rename_document(&mut document, names);
    Ok(Configuration {
        namespace: names.name(&configuration.namespace),
        name: names.name(&configuration.name),
        text: document.to_string(),
    })
}

/// Removes the keys that a forecast does not read from one of its sections. Returns whether the section is retained.
fn trim_section(name: &str, section: &mut Value, for_forecast: bool) -> bool {
    let forecast_section = FORECAST_SECTIONS.iter().find(|(known, _)| *known == name);
    if let Some((_, retained_keys)) = forecast_section
        && let Value::Object(entries) = section
    {
        entries.retain(|key, _| retained_keys.contains(&key.as_str()));
        return for_forecast;
    }

    RETAINED_SECTIONS.contains(&name)
}
