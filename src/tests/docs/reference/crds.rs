//! Generates `docs/reference/crds.md` from the CustomResourceDefinitions.

use serde_json::Value;

use super::{assert_page, code_list, list_item, one_line};

const INTRODUCTION: &str = "\
Belay's kinds are in `belay.dev/v1alpha1`. You write only the HandoverPolicy's `spec`, which this page describes. Belay writes the
rest, and `kubectl explain` describes each of those fields:

```sh
kubectl explain evictionhold.status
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

/// Describes each field below `path`, including nested fields other than those of a label selector.
fn items(path: &str, schema: &Value) -> Vec<String> {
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
            items.extend(self::items(&field_path, field));
        }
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
        blocks.push(format!("## {kind}"));
        blocks.extend(
            description(&schema)
                .split_inclusive(". ")
                .next()
                .map(one_line),
        );
        if kind == "HandoverPolicy" {
            blocks.push(items("spec", &schema["properties"]["spec"]).join("\n"));
        }
    }
    assert_page("crds", "Custom resources", &blocks);
}
