use serde_json::json;

use super::*;
use crate::testing::Scene;

#[test]
fn shared_label_does_not_make_every_selector_a_candidate() {
    let pod = json!({"metadata": {"labels": {"a-team": "x"}}});
    let scene = ["web-1", "db-1"]
        .iter()
        .fold(Scene::default(), |scene, name| {
            scene.pod(name, "", "1", &pod)
        });
    let mut cluster = scene.cluster();
    let (shop, other) = (
        cluster.names.find("shop"),
        Some(cluster.names.intern("other")),
    );
    let selectors = [
        (shop, json!({"matchLabels": {"a-team": "x", "app": "web"}})),
        (shop, json!({"matchLabels": {"a-team": "x", "app": "db"}})),
        (
            None,
            json!({"matchExpressions": [{"key": "app", "operator": "In", "values": ["db", "web"]}]}),
        ),
        (
            shop,
            json!({"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["api"]}]}),
        ),
        (other, json!({})),
    ];
    let mut index = SelectorIndex::new(&cluster.shapes);
    for (number, (namespace, selector)) in selectors.into_iter().enumerate() {
        let selector = LabelSelector::from_object(
            &mut cluster.names,
            &serde_json::from_value(selector).unwrap(),
        );
        index.insert(namespace, &selector, number);
    }
    assert_eq!(
        cluster
            .shapes
            .iter()
            .map(|shape| index.candidates(shape))
            .collect::<Vec<_>>(),
        [[0, 2, 3], [1, 2, 3]]
    );
}
