//! Checks every string and key of an object of every kind.

use belay_objects::Kind;
use serde_json::{Value, json};

use super::{anonymised, node, pod, try_read, written};
use crate::RelatedKind;

const CONFIGURATION: &str = "/data/config.yaml";

fn objects() -> Vec<Value> {
    serde_saphyr::from_str(include_str!("objects.yaml")).unwrap()
}

fn dump(mut object: Value) -> String {
    if let Some(configuration) = object.pointer_mut(CONFIGURATION) {
        *configuration = configuration.to_string().into();
    }
    json!([object]).to_string()
}

/// Returns copies of `value` that each have the marker in one more string or key.
fn marked(value: &Value) -> Vec<Value> {
    let texts = |text: &str| match text {
        "verbatim" => Vec::new(),
        _ => vec![format!("acme.{text}"), format!("{text}-acme")],
    };
    let mut copies = Vec::new();
    match value {
        Value::String(text) => copies.extend(texts(text).into_iter().map(Value::from)),
        Value::Array(items) => {
            copies.extend(items.iter().flat_map(marked).map(|item| json!([item])));
        }
        Value::Object(map) => {
            for (key, item) in map {
                let keys = texts(key).into_iter().map(|key| (key, item.clone()));
                let entries = keys.chain(marked(item).into_iter().map(|item| (key.clone(), item)));
                copies.extend(
                    entries.map(|entry| map.clone().into_iter().chain([entry]).collect::<Value>()),
                );
            }
        }
        _ => {}
    }
    copies
}

#[test]
fn fixture_has_every_kind() {
    let objects = objects();
    for kind in Kind::ALL
        .iter()
        .map(|kind| kind.name())
        .chain(RelatedKind::ALL.map(RelatedKind::name))
    {
        assert!(
            objects.iter().any(|object| object["kind"] == kind),
            "{kind}"
        );
    }
}

#[test]
fn marker_in_any_string_or_key_is_replaced() {
    let mut leaks = std::collections::BTreeSet::new();
    // The reader rejects a marker in some fields, such as timestamps.
    for cluster in objects()
        .iter()
        .flat_map(marked)
        .filter_map(|object| try_read(&dump(object)).ok())
    {
        let text = written(&cluster.anonymised().unwrap());
        leaks.extend(
            text.split('"')
                .filter(|part| part.contains("acme"))
                .map(str::to_owned),
        );
    }
    assert!(leaks.is_empty(), "{} leaks: {leaks:?}", leaks.len());
}

#[test]
fn known_strings_and_keys_are_preserved() {
    for object in objects() {
        let cluster = try_read(&dump(object)).unwrap();
        assert_eq!(cluster.info.input_warnings(), []);
        let (before, after) = (written(&cluster), written(&cluster.anonymised().unwrap()));
        let is_public = |part: &&str| {
            part.starts_with(|first| !":,{".contains(first)) && !part.contains("acme")
        };
        for part in before
            .split(['"', '\\'])
            .filter(is_public)
            .filter(|part| !part.starts_with(['}', ']']))
        {
            assert!(
                after.split(['"', '\\']).any(|other| other == part),
                "{part}: {after}"
            );
        }
    }
}

#[test]
fn number_in_unknown_label_is_preserved_only_if_it_is_compared() {
    let labels = json!({"labels": {"account": "123456789012", "rank": "7654"}});
    let spec = json!({"tolerations": [{"key": "rank", "operator": "Gt", "value": "4567"}]});
    let text = anonymised(&json!([node("a", &labels), pod("web", "shop", "a", spec)]));
    assert!(
        !text.contains("123456789012") && text.contains("7654") && text.contains("4567"),
        "{text}"
    );
}
