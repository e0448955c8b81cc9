//! Recognizes malformed references to ConfigMaps. They only help to find dependents, so they must not fail a check.

use serde_json::Value;

/// Returns whether the field is one through which a pod uses a ConfigMap, and has a value of the wrong type. For
/// example, YAML reads an unquoted `{{ NAME }}` as a map.
pub(super) fn is_malformed(name: &str, value: &Value) -> bool {
    matches!(name, "configMap" | "envFrom" | "projected" | "valueFrom")
        && !has_expected_type(name, value)
}

fn has_expected_type(name: &str, value: &Value) -> bool {
    match name {
        "envFrom" | "items" | "sources" => value
            .as_array()
            .is_some_and(|items| items.iter().all(is_well_formed_map)),
        "configMap" | "configMapKeyRef" | "configMapRef" | "projected" | "valueFrom" => {
            is_well_formed_map(value)
        }
        "key" | "name" => !value.is_array() && !value.is_object(),
        _ => true,
    }
}

fn is_well_formed_map(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields
            .iter()
            .all(|(name, field)| has_expected_type(name, field)),
        other => other.is_null(),
    }
}
