//! Tests for the responder entry of a new pod.

use proptest::prelude::*;
use serde_json::{Value, json};

use super::super::{PRIORITY, RESPONDER, entry};
use belay_testing::runner;

fn others(count: usize) -> Value {
    (0..count)
        .map(|index| json!({ "name": format!("acme.io/r{index}"), "priority": 2000 }))
        .collect()
}

#[test]
fn entry_is_added_only_if_allowed() {
    let belay_entry = json!({ "name": RESPONDER, "priority": PRIORITY });
    let table = [
        ("none", None, None, Some("/spec/evictionResponders")),
        (
            "null",
            Some(Value::Null),
            Some(Value::Null),
            Some("/spec/evictionResponders"),
        ),
        (
            "an empty list",
            Some(json!([])),
            None,
            Some("/spec/evictionResponders/-"),
        ),
        (
            "nine others",
            Some(others(9)),
            None,
            Some("/spec/evictionResponders/-"),
        ),
        ("ten others", Some(others(10)), None, None),
        (
            "Belay, with another priority",
            Some(json!([{ "name": RESPONDER, "priority": 5000 }])),
            None,
            None,
        ),
        (
            "a pod in a PodGroup",
            None,
            Some(json!({ "podGroupName": "g" })),
            None,
        ),
        (
            "the responders are not a list",
            Some(json!({ "name": RESPONDER })),
            None,
            None,
        ),
    ];
    for (name, responders, group, expected) in table {
        let add = entry(responders.as_ref(), group.as_ref());
        assert_eq!(
            add.as_ref().map(|add| add.path.as_str()),
            expected,
            "{name}"
        );
        if let Some(add) = add {
            let value = if add.path.as_str().ends_with('-') {
                json!([add.value])
            } else {
                add.value
            };
            assert_eq!(value, json!([belay_entry]), "{name}");
        }
    }
}

/// Validates like the API server: `pkg/apis/core/validation/validation.go` and the field's declarative rules.
fn is_valid(responders: &[Value]) -> bool {
    let mut names: Vec<_> = responders
        .iter()
        .map(|responder| responder["name"].as_str().unwrap_or_default())
        .collect();
    let (domain, key) = RESPONDER.split_once('/').expect("a key with a domain");
    names.sort_unstable();
    names.dedup();
    names.len() == responders.len()
        && responders.len() <= 10
        && responders.iter().all(|responder| {
            responder["priority"]
                .as_i64()
                .is_some_and(|priority| (1000..=100_000).contains(&priority))
        })
        && !domain.ends_with("k8s.io")
        && !domain.ends_with("kubernetes.io")
        && domain.contains('.')
        && !key.is_empty()
}

proptest! {
    #![proptest_config(runner(200))]

    #[test]
    fn patch_is_valid_and_idempotent(count in 0_usize..=10, has_ours in any::<bool>(), list in any::<bool>()) {
        let mut before = others(count).as_array().cloned().expect("a list");
        if has_ours && count < 10 {
            before.push(json!({ "name": RESPONDER, "priority": PRIORITY }));
        }
        let present = (list || !before.is_empty()).then(|| Value::Array(before.clone()));
        let mut after = before.clone();
        if let Some(add) = entry(present.as_ref(), None) {
            match (add.path.as_str(), &present) {
                ("/spec/evictionResponders", None) => after = add.value.as_array().cloned().expect("a list"),
                ("/spec/evictionResponders/-", Some(_)) => after.push(add.value),
                (path, present) => prop_assert!(false, "{path} of {present:?} would be refused"),
            }
        }
        prop_assert!(is_valid(&after), "{after:?}");
        prop_assert!(after.starts_with(&before));
        prop_assert_eq!(entry(Some(&Value::Array(after)), None), None);
    }
}
