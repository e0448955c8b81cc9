//! Replaces every string and key of an object that its field's [`Rule`] does not allow.

use belay_kube_rules::annotations::MIRROR;
use belay_objects::{Kind, KubernetesVersion, Quantity};
use serde_json::{Map, Value};

use super::known::Rule;
use super::{Names, autoscaler};

/// Anonymizes an object that the planner reads.
pub(super) fn rename(kind: Kind, object: &mut Value, names: &mut Names) {
    let special_name = match kind {
        // Volumes refer to a CSIDriver by its name.
        Kind::CsiDriver => object["metadata"]["name"]
            .as_str()
            .map(|name| names.key(name)),
        Kind::Pod => static_pod_name(object, names),
        _ => None,
    };

    rename_document(object, names);
    if let Some(name) = special_name {
        object["metadata"]["name"] = name.into();
    }
}

/// Returns the new name of a static pod. It keeps the form `<name>-<node>`, which identifies the pod across nodes.
fn static_pod_name(pod: &Value, names: &mut Names) -> Option<String> {
    let is_static = pod["metadata"]["annotations"].get(MIRROR).is_some();
    if !is_static {
        return None;
    }

    let node = pod["spec"]["nodeName"].as_str()?;
    let name = pod["metadata"]["name"].as_str()?;
    let base_name = name.strip_suffix(node)?.strip_suffix('-')?;
    Some(format!("{}-{}", names.name(base_name), names.name(node)))
}

/// Anonymizes an object of any kind, or a configuration.
pub(super) fn rename_document(document: &mut Value, names: &mut Names) {
    rename_value(document, "", Rule::default(), None, names);
}

/// Anonymizes the value of `field`. If the field holds values of a label or taint, `label` is that label's or taint's
/// key.
fn rename_value(
    value: &mut Value,
    field: &str,
    rule: Rule,
    label: Option<&str>,
    names: &mut Names,
) {
    if rule.has("<any>") {
        return;
    }

    match value {
        Value::String(text) => {
            *text = match label {
                Some(key) => names.label_value(key, text),
                None => renamed_text(text, rule, names),
            };
        }
        Value::Array(items) => {
            for item in items {
                rename_value(item, field, rule, label, names);
            }
        }
        // A `selector` or `nodeSelector` contains labels in some kinds, and selector terms in others.
        Value::Object(map) if rule.has("<labels>") && !map.values().any(is_nested) => {
            for (key, item) in std::mem::take(map) {
                let renamed_key = names.key(&key);
                let renamed_value = item.as_str().map(|text| names.label_value(&key, text));
                map.insert(renamed_key, renamed_value.into());
            }
        }
        // The `limits` of a LimitRange, for example, are not quantities.
        Value::Object(map) if rule.has("<resources>") && map.values().all(is_quantity) => {
            *map = std::mem::take(map)
                .into_iter()
                .map(|(name, amount)| (names.resource(&name), amount))
                .collect();
        }
        Value::Object(map) => rename_fields(map, field, names),
        _ => {}
    }
}

fn is_nested(value: &Value) -> bool {
    value.is_object() || value.is_array()
}

fn is_quantity(value: &Value) -> bool {
    value
        .as_str()
        .is_some_and(|text| Quantity::parse(text).is_ok())
}

/// Anonymizes the fields of the struct in the field `parent`. The name of an unknown field is also replaced.
fn rename_fields(map: &mut Map<String, Value>, parent: &str, names: &mut Names) {
    let label_key = map.get("key").and_then(Value::as_str).map(str::to_owned);
    let operator = map.get("operator").and_then(Value::as_str);
    let compares_numbers = matches!(operator, Some("Gt" | "Gte" | "Lt" | "Lte"));
    if compares_numbers && let Some(key) = &label_key {
        names.compared_keys.insert(key.clone());
    }

    for (field, mut value) in std::mem::take(map) {
        let rule = Rule::for_field(parent, &field);
        if rule.is_some_and(|rule| rule.has("<omitted>")) {
            continue;
        }

        let label = match field.as_str() {
            "value" | "values" => label_key.as_deref(),
            _ => None,
        };
        rename_value(&mut value, &field, rule.unwrap_or_default(), label, names);

        let renamed_field = match rule {
            Some(_) => field,
            None => names.name(&field),
        };
        map.insert(renamed_field, value);
    }
}

fn renamed_text(text: &str, rule: Rule, names: &mut Names) -> String {
    if rule.allows(text) {
        text.to_owned()
    } else if rule.has("<key>") {
        names.key(text)
    } else if rule.has("<path>") {
        names.list(text, "/")
    } else if rule.has("<flag>") {
        autoscaler::renamed_flag(text, names)
    } else if rule.has("<nomination>") {
        renamed_nomination(text, names)
    } else if rule.has("<version>") {
        plain_version(text).unwrap_or_default()
    } else {
        names.name(text)
    }
}

/// Returns a Kubernetes version without the suffix that identifies its build.
pub(super) fn plain_version(text: &str) -> Option<String> {
    if text.parse::<KubernetesVersion>().is_err() {
        return None;
    }

    let version = text
        .trim()
        .chars()
        .take_while(|symbol| matches!(symbol, 'v' | '.' | '0'..='9'))
        .collect();
    Some(version)
}

/// Rebuilds the message of Karpenter's `Nominated` Event from the nodes that it lists.
fn renamed_nomination(text: &str, names: &mut Names) -> String {
    let mut targets = Vec::new();
    for word in text.split([' ', ',']) {
        if let Some((kind @ ("node" | "nodeclaim"), name)) = word.split_once('/') {
            targets.push(format!("{kind}/{}", names.name(name)));
        }
    }
    format!("Pod should schedule on: {}", targets.join(", "))
}
