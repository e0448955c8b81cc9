//! Generates `docs/reference/crds.md` from the CustomResourceDefinitions.

use serde_json::Value;

use super::{assert_page, code_list, list_item, one_line};

const INTRODUCTION: &str = "\
Belay's kinds are in `belay.dev/v1alpha1`. This page describes the HandoverPolicy's `spec` in full, and summarizes the
fields that Belay writes. `kubectl explain` shows the type and full description of every field, including nested fields:

```sh
kubectl explain consolidationplan.status.target.steps
```

Without a cluster, run `belay crds` or read the [JSON Schema of `belay plan`](schemas/plan.json).
[Reasons](reasons.md) lists the reasons and outcomes.";

fn description(schema: &Value) -> String {
    one_line(schema["description"].as_str().unwrap_or_default())
}

fn type_name(schema: &Value) -> String {
    if let Some(values) = schema["enum"].as_array() {
        return code_list(values.iter().filter_map(Value::as_str));
    }
    match (
        schema["type"].as_str().unwrap_or("any"),
        schema["minimum"].as_f64(),
        schema["maximum"].as_f64(),
    ) {
        ("array", ..) => format!("list of {}", type_name(&schema["items"])),
        (_, Some(minimum), Some(maximum)) => format!("{minimum} to {maximum}"),
        _ if schema["format"] == "date-time" => "time".to_owned(),
        (other, ..) => other.to_owned(),
    }
}

/// Describes each field below `path` in full, including nested fields other than those of a label selector.
fn full_items(path: &str, schema: &Value) -> Vec<String> {
    let mut items = Vec::new();
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let is_required = schema["required"]
            .as_array()
            .is_some_and(|all| all.iter().any(|one| one == name));
        let default = match field.get("default") {
            Some(value) => format!("; default `{value}`"),
            None if is_required => "; required".to_owned(),
            None => String::new(),
        };
        let field_path = format!("{path}.{name}");
        if name == "selector" {
            items.push(list_item(
                &field_path,
                "`matchLabels`, `matchExpressions`",
                &description(field),
            ));
        } else {
            items.push(list_item(
                &field_path,
                &format!("{}{default}", type_name(field)),
                &description(field),
            ));
            items.extend(full_items(&field_path, field));
        }
    }
    items
}

/// Describes each field directly below `path` in one sentence, optionally with the names of its own fields.
fn summary_items(path: &str, schema: &Value, lists_children: bool) -> Vec<String> {
    let mut items = Vec::new();
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let children = field["properties"].as_object().filter(|_| lists_children);
        let details = code_list(children.into_iter().flat_map(serde_json::Map::keys));
        let text = description(field);
        // The first sentence of these fields is misleading without the second.
        let needs_second = matches!(
            (path, name.as_str()),
            ("spec", "deadline") | ("status", "reason" | "refused")
        );
        let summary: String = text
            .split_inclusive(". ")
            .take(1 + usize::from(needs_second))
            .collect();
        items.push(list_item(&format!("{path}.{name}"), &details, &summary));
    }
    items
}

#[test]
fn page_is_up_to_date() {
    let mut blocks = vec![INTRODUCTION.to_owned()];
    for crd in crate::cli::crds::crds().into_iter().rev() {
        let kind = crd.spec.names.kind.as_str();
        let schema =
            serde_json::to_value(&crd.spec.versions[0].schema).unwrap()["openAPIV3Schema"].take();
        let items = ["spec", "status"].map(|part| match (kind, part) {
            ("HandoverPolicy", "spec") => full_items(part, &schema["properties"][part]),
            _ => summary_items(
                part,
                &schema["properties"][part],
                kind != "ConsolidationPlan",
            ),
        });
        blocks.push(format!("## {kind}"));
        blocks.extend(
            description(&schema)
                .split_inclusive(". ")
                .next()
                .map(one_line),
        );
        blocks.push(items.concat().join("\n"));
    }
    assert_page("crds", "Custom resources", &blocks);
}
