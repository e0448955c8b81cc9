//! Replaces every string and key of an object that its field's [`Rule`] does not allow.

use belay_core::annotations::MIRROR;
use belay_objects::{Kind, KubernetesVersion, Quantity};
use serde_json::{Map, Value};

use super::known::Rule;
use super::{Names, autoscaler};

/// Anonymizes an object that the planner reads.
pub(super) fn rename(kind: Kind, object: &mut Value, names: &mut Names) {
    let name = match kind {
        // Volumes refer to a CSIDriver by its name.
        Kind::CsiDriver => object["metadata"]["name"]
            .as_str()
            .map(|name| names.key(name)),
        Kind::Pod => static_pod_name(object, names),
        _ => None,
    };
    rename_document(object, names);
    if let Some(name) = name {
        object["metadata"]["name"] = name.into();
    }
}

/// Returns the new name of a static pod. It keeps the form `<name>-<node>`, which identifies the pod across nodes.
fn static_pod_name(pod: &Value, names: &mut Names) -> Option<String> {
    pod["metadata"]["annotations"].get(MIRROR)?;
    let node = pod["spec"]["nodeName"].as_str()?;
    let base_name = pod["metadata"]["name"]
        .as_str()?
        .strip_suffix(node)?
        .strip_suffix('-')?;
    Some(format!("{}-{}", names.name(base_name), names.name(node)))
}

/// Anonymizes an object of any kind, or a configuration.
pub(super) fn rename_document(document: &mut Value, names: &mut Names) {
    rename_value(document, "", Rule::default(), None, names);
}

/// Anonymizes the value of `field`. If the field has values of a label or taint, `label` is its key.
fn rename_value(
    value: &mut Value,
    field: &str,
    rule: Rule,
    label: Option<&str>,
    names: &mut Names,
) {
    let is_nested = |item: &Value| item.is_object() || item.is_array();
    let is_amount = |item: &Value| {
        item.as_str()
            .is_some_and(|text| Quantity::parse(text).is_ok())
    };
    match value {
        _ if rule.has("<any>") => {}
        Value::String(text) => {
            *text = match label {
                Some(key) => names.label_value(key, text),
                None => renamed_text(text, rule, names),
            };
        }
        Value::Array(items) => items
            .iter_mut()
            .for_each(|item| rename_value(item, field, rule, label, names)),
        // A `selector` or `nodeSelector` contains labels in some kinds, and selector terms in others.
        Value::Object(map) if rule.has("<labels>") && !map.values().any(is_nested) => {
            for (key, item) in std::mem::take(map) {
                map.insert(
                    names.key(&key),
                    item.as_str()
                        .map(|text| names.label_value(&key, text))
                        .into(),
                );
            }
        }
        // The `limits` of a LimitRange, for example, are not quantities.
        Value::Object(map) if rule.has("<resources>") && map.values().all(is_amount) => {
            *map = std::mem::take(map)
                .into_iter()
                .map(|(name, amount)| (names.resource(&name), amount))
                .collect();
        }
        Value::Object(map) => rename_fields(map, field, names),
        _ => {}
    }
}

fn rename_fields(map: &mut Map<String, Value>, parent: &str, names: &mut Names) {
    let key = map.get("key").and_then(Value::as_str).map(str::to_owned);
    if matches!(
        map.get("operator").and_then(Value::as_str),
        Some("Gt" | "Gte" | "Lt" | "Lte")
    ) {
        names.compared_keys.extend(key.clone());
    }
    for (field, mut value) in std::mem::take(map) {
        let rule = Rule::for_field(parent, &field);
        if rule.is_some_and(|rule| rule.has("<omitted>")) {
            continue;
        }
        let label = key
            .as_deref()
            .filter(|_| matches!(&*field, "value" | "values"));
        rename_value(&mut value, &field, rule.unwrap_or_default(), label, names);
        map.insert(
            if rule.is_some() {
                field
            } else {
                names.name(&field)
            },
            value,
        );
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
    text.parse::<KubernetesVersion>().ok()?;
    Some(
        text.trim()
            .chars()
            .take_while(|symbol| matches!(symbol, 'v' | '.' | '0'..='9'))
            .collect(),
    )
}

/// Rebuilds the message of Karpenter's `Nominated` Event from the nodes that it lists.
fn renamed_nomination(text: &str, names: &mut Names) -> String {
    let targets = text
        .split([' ', ','])
        .filter_map(|word| match word.split_once('/')? {
            (kind @ ("node" | "nodeclaim"), name) => Some(format!("{kind}/{}", names.name(name))),
            _ => None,
        });
    format!(
        "Pod should schedule on: {}",
        targets.collect::<Vec<_>>().join(", ")
    )
}
