//! Generates `docs/reference/crds.md` from the CustomResourceDefinitions.

use serde_json::Value;

use super::{assert_page, cell, code_list, table};

const INTRODUCTION: &str = "\
This page lists every field of Belay's CustomResourceDefinitions (CRDs) in `belay.dev/v1alpha1`. `kubectl explain` shows
the same descriptions. For the purpose of each kind, see [Eviction holds](../concepts/holds.md) and
[Consolidation](../concepts/consolidation.md).";

fn description(schema: &Value) -> String {
    cell(schema["description"].as_str().unwrap_or_default())
}

fn type_name(schema: &Value) -> String {
    if let Some(values) = schema["enum"].as_array() {
        return code_list(values.iter().filter_map(Value::as_str));
    }
    match (schema["type"].as_str().unwrap_or("any"), schema["minimum"].as_f64(), schema["maximum"].as_f64()) {
        ("array", ..) => format!("list of {}", type_name(&schema["items"])),
        (_, Some(minimum), Some(maximum)) => format!("{minimum} to {maximum}"),
        _ if schema["format"] == "date-time" => "time".to_owned(),
        (other, ..) => other.to_owned(),
    }
}

/// Returns a row for each field below `path`, including nested fields.
fn field_rows(path: &str, schema: &Value) -> Vec<String> {
    let mut rows = Vec::new();
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let is_required = schema["required"].as_array().is_some_and(|all| all.iter().any(|one| one == name));
        let default = match field.get("default") {
            Some(value) => format!("`{value}`"),
            None if is_required => "required".to_owned(),
            None => String::new(),
        };
        rows.push(format!("| `{path}.{name}` | {} | {default} | {} |", type_name(field), description(field)));
        rows.extend(field_rows(&format!("{path}.{name}"), field));
        rows.extend(field_rows(&format!("{path}.{name}[]"), &field["items"]));
    }
    rows
}

#[test]
fn page_is_up_to_date() {
    let mut blocks = vec![INTRODUCTION.to_owned()];
    for crd in belay_api::crds() {
        let schema = serde_json::to_value(&crd.spec.versions[0].schema).unwrap()["openAPIV3Schema"].take();
        let rows = ["spec", "status"].map(|part| field_rows(part, &schema["properties"][part])).concat();
        blocks.push(format!("## {}", crd.spec.names.kind));
        blocks.push(description(&schema));
        blocks.push(table(&["Field", "Type", "Default", "Description"], &rows));
    }
    assert_page("crds", "Custom resources", &blocks);
}
