//! The namespaces in which `Execute` mode must not evict pods.

use std::path::Path;

use belay_messages::wording::without_value;
use belay_plan::NamespaceExclusions;
use serde::Deserialize;
use serde_json::Value;

use belay_cache::settings::Settings;
use belay_config::{ConfigError, merged_documents};

/// Returns the namespaces whose pods keep their nodes in `Execute` mode.
pub fn namespace_exclusions(settings: &Settings) -> NamespaceExclusions {
    NamespaceExclusions {
        listed: settings.rules.excluded_namespaces.clone(),
        scope: settings.rules.scope.clone(),
        own_namespace: settings.own_namespace.clone(),
    }
}

/// The keys that exclude namespaces. Helm values can set any of them to null.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ExclusionKeys {
    eviction_hold: Option<HoldKeys>,
    scope: Option<ScopeKeys>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct HoldKeys {
    excluded_namespaces: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct ScopeKeys {
    namespaces: Option<Vec<String>>,
}

/// Like [`namespace_exclusions`], for the CLI. It ignores all other keys of the configuration or Helm values.
///
/// # Errors
/// Fails if `text` is not valid YAML, or if one of the two keys is not a list of names.
pub fn parse_namespace_exclusions(
    path: &Path,
    text: &str,
    own_namespace: &str,
) -> Result<NamespaceExclusions, ConfigError> {
    let parse_error = |message| ConfigError::Parse {
        path: path.into(),
        message,
    };
    let file = merged_documents(text).map_err(parse_error)?;
    let keys: ExclusionKeys =
        serde_path_to_error::deserialize(Value::Object(file.unwrap_or_default()))
            .map_err(|error| parse_error(without_value(&error.to_string())))?;

    let listed = keys.eviction_hold.and_then(|hold| hold.excluded_namespaces);
    let scope = keys.scope.and_then(|scope| scope.namespaces);
    Ok(NamespaceExclusions {
        listed: listed.unwrap_or_default(),
        scope: scope.unwrap_or_default(),
        own_namespace: own_namespace.to_owned(),
    })
}
