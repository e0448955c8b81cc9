use super::*;

#[test]
fn selectors_exclude_held_pods_once_and_empty_selectors_stay_empty() {
    let (not_held, tier) = (
        json!({"key": HELD_LABEL, "operator": "DoesNotExist"}),
        json!({"key": "tier", "operator": "Exists"}),
    );
    let app = json!({"app": "web"});
    let table = [
        (
            json!({"matchLabels": app}),
            json!({"matchLabels": app, "matchExpressions": [not_held]}),
        ),
        (
            json!({"matchLabels": app, "matchExpressions": []}),
            json!({"matchLabels": app, "matchExpressions": [not_held]}),
        ),
        (
            json!({"matchExpressions": [tier]}),
            json!({"matchExpressions": [tier, not_held]}),
        ),
        (
            json!({"matchExpressions": [not_held]}),
            json!({"matchExpressions": [not_held]}),
        ),
        (json!({}), json!({})),
        (
            json!({"matchLabels": {}, "matchExpressions": []}),
            json!({"matchLabels": {}, "matchExpressions": []}),
        ),
        (
            json!({"matchLabels": app, "matchExpressions": 7}),
            json!({"matchLabels": app, "matchExpressions": 7}),
        ),
        (Value::Null, Value::Null),
    ];
    let (before, after): (Vec<_>, Vec<_>) = table
        .into_iter()
        .map(|(before, after)| {
            (
                json!({"labelSelector": before}),
                json!({"labelSelector": after}),
            )
        })
        .unzip();
    let operations = ignore_held_pods(&before);
    let mut pod = json!({"spec": {"topologySpreadConstraints": before}});
    json_patch::patch(&mut pod, &operations).unwrap();
    assert_eq!(pod["spec"]["topologySpreadConstraints"], json!(after));
}
