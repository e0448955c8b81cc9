//! `docs/reference.md` is made from the CustomResourceDefinitions; `UPDATE_GOLDEN=1` writes it.

use std::fmt::Write as _;

use serde_json::Value;

use super::{read, root};

const PAGE: &str = "docs/reference.md";

const HEAD: &str = "# Reference of the kinds

Every field of `belay.dev/v1alpha1`, as the CustomResourceDefinitions have it; `kubectl explain` says the same. What they
are for: [Eviction hold](eviction-hold.md), [Consolidation](consolidation.md#in-the-cluster).
";

fn words(schema: &Value) -> String {
    let text = schema["description"].as_str().unwrap_or_default();
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|")
}

fn kind_of(schema: &Value) -> String {
    if let Some(values) = schema["enum"].as_array() {
        return values
            .iter()
            .filter_map(Value::as_str)
            .map(|value| format!("`{value}`"))
            .collect::<Vec<_>>()
            .join(", ");
    }
    match (schema["type"].as_str().unwrap_or("any"), schema["minimum"].as_f64(), schema["maximum"].as_f64()) {
        ("array", ..) => format!("list of {}", kind_of(&schema["items"])),
        (_, Some(least), Some(most)) => format!("{least} to {most}"),
        _ if schema["format"] == "date-time" => "time".to_owned(),
        (other, ..) => other.to_owned(),
    }
}

fn rows(page: &mut String, path: &str, schema: &Value) {
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let is_required = schema["required"].as_array().is_some_and(|all| all.iter().any(|one| one == name));
        let default = match field.get("default") {
            Some(value) => format!("`{value}`"),
            None if is_required => "required".to_owned(),
            None => String::new(),
        };
        writeln!(page, "| `{path}.{name}` | {} | {default} | {} |", kind_of(field), words(field)).expect("a text");
        rows(page, &format!("{path}.{name}"), field);
        rows(page, &format!("{path}.{name}[]"), &field["items"]);
    }
}

#[test]
fn the_reference_is_made_from_the_definitions() {
    let mut page = HEAD.to_owned();
    for crd in belay_api::crds() {
        let schema = serde_json::to_value(&crd.spec.versions[0].schema).expect("JSON")["openAPIV3Schema"].take();
        let (kind, what) = (crd.spec.names.kind, words(&schema));
        writeln!(page, "\n## {kind}\n\n{what}\n\n| Field | Type | Default | Meaning |\n|---|---|---|---|")
            .expect("a text");
        for part in ["spec", "status"] {
            rows(&mut page, part, &schema["properties"][part]);
        }
    }
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(root().join(PAGE), &page).expect("the page can be written");
    }
    assert!(read(PAGE) == page, "{PAGE} is out of date: run the test again with UPDATE_GOLDEN=1");
}
