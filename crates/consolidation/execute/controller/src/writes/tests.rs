use belay_holds::view::ObjectRef;

use super::*;

fn node(labels: &Value, taints: &Value) -> DynamicObject {
    serde_json::from_value(
        json!({"metadata": {"name": "n", "labels": labels}, "spec": {"taints": taints}}),
    )
    .unwrap()
}

#[test]
fn taint_patch_preserves_other_taints_and_is_idempotent() {
    let other_taint = json!({"key": "karpenter.sh/disrupted", "effect": "NoExecute", "timeAdded": "2026-01-01T00:00:00Z"});
    let (untainted, tainted) = (
        json!([other_taint]),
        json!([other_taint, {"key": CONSOLIDATING, "effect": "NoSchedule"}]),
    );
    let patched_taints = |taints: &Value, is_wanted| {
        taint_patch(&node(&json!({}), taints), is_wanted)
            .map(|patch| patch["spec"]["taints"].clone())
    };
    assert_eq!(
        (
            patched_taints(&untainted, true),
            patched_taints(&tainted, true)
        ),
        (Some(tainted.clone()), None)
    );
    assert_eq!(
        (
            patched_taints(&tainted, false),
            patched_taints(&untainted, false)
        ),
        (Some(untainted.clone()), None)
    );
}

#[test]
fn do_not_disrupt_is_removed_only_if_belay_added_it() {
    let annotations = |labels: Value| {
        Some(unlabel_patch(&node(&labels, &json!([])))?["metadata"]["annotations"].clone())
    };
    assert_eq!(
        annotations(json!({REPLACEMENT: "do-not-disrupt"})),
        Some(json!({DO_NOT_DISRUPT: null}))
    );
    assert_eq!(annotations(json!({REPLACEMENT: "true"})), Some(Value::Null));
    assert_eq!(annotations(json!({})), None);
}

#[test]
fn node_whose_label_cannot_be_removed_is_no_longer_a_replacement() {
    let mut object = json!({"metadata": {
        "name": "n", "labels": {REPLACEMENT: "do-not-disrupt"}, "annotations": {DO_NOT_DISRUPT: "true"},
    }});
    let patch = |object: &Value| finished_patch(&serde_json::from_value(object.clone()).unwrap());
    let view = |object: &Value| {
        crate::live::node_view(&serde_json::from_str(&object.to_string()).unwrap())
    };
    assert!(view(&object).is_replacement);
    let first = patch(&object).unwrap();
    json_patch::merge(&mut object, &first);
    assert_eq!(object["metadata"]["labels"][REPLACEMENT], "do-not-disrupt");
    assert!(!view(&object).is_replacement && !view(&object).do_not_disrupt);
    assert_eq!(
        patch(&object),
        None,
        "an annotation that a user adds later is not removed"
    );
}

#[tokio::test]
async fn rejected_untaint_keeps_record_but_untaints_other_nodes() {
    let plan = ObjectRef {
        namespace: String::new(),
        name: "cluster".into(),
        uid: "u".into(),
        resource_version: "1".into(),
    };
    let untaint = |node: &str| Action::Untaint {
        node: node.to_owned(),
    };
    let actions = [
        untaint("a"),
        untaint("b"),
        Action::Record {
            plan,
            execution: None,
            others: Vec::new(),
        },
    ];
    let mut tried = Vec::new();
    let result = perform_in_order(&actions, |action| {
        let (_, name) = target(action);
        tried.push(name);
        let refusal = ApplyError::Refused {
            object: name.to_owned(),
            message: "no".to_owned(),
        };
        std::future::ready(if name == "a" { Err(refusal) } else { Ok(()) })
    });
    assert!(result.await.is_err());
    assert_eq!(tried, ["a", "b"]);
}

#[test]
fn load_balancer_label_is_removed_only_if_belay_added_it() {
    let (tainted, untainted) = (json!([{"key": CONSOLIDATING}]), json!([]));
    let table = [
        (None, &tainted, true, false),
        (None, &untainted, false, false),
        (Some("true"), &tainted, false, false),
        (Some("belay"), &tainted, false, true),
        (Some("belay"), &untainted, false, true),
    ];
    for (value, taints, is_added, is_removed) in table {
        let node = node(
            &value.map_or(
                json!({}),
                |value| json!({EXCLUDE_FROM_LOAD_BALANCERS: value}),
            ),
            taints,
        );
        let removes =
            restore_patch(&node).is_some_and(|patch| patch["metadata"]["labels"].is_object());
        assert_eq!(
            (exclude_patch(&node).is_some(), removes),
            (is_added, is_removed),
            "{value:?} {taints}"
        );
    }
}
