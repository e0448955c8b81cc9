use serde_json::json;

use super::*;
use belay_client::clock::Clock;
use crate::project;
use crate::project::scale_down::CostExclusions;
use crate::subset::PodSubset;

#[test]
fn equal_values_are_shared_and_unused_values_are_purged() {
    let pool = InternSet::default();
    let one = pool.intern(&Arc::new(1));
    assert!(Arc::ptr_eq(&one, &pool.intern(&Arc::new(1))));
    for other in 2..=3 * MIN_PURGE_SIZE {
        pool.intern(&Arc::new(other));
    }
    assert!(pool.0.lock().values.len() <= MIN_PURGE_SIZE);
    assert!(Arc::ptr_eq(&one, &pool.intern(&Arc::new(1))));
}

#[test]
fn strings_are_shared_across_pods_and_caches() {
    let interner = Interner::default();
    let project_and_intern = |name: &str| {
        let pod: PodSubset = serde_json::from_value(json!({
            "metadata": {"namespace": "shop", "name": name, "uid": name, "labels": {"pod-template-hash": "abc"},
                "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-abc", "uid": "set",
                    "controller": true}]},
            "spec": {"nodeName": "n1"},
        }))
        .unwrap();
        let mut view = project::pod(&pod, true);
        let mut known = belay_cost_controller::project::pod(&pod, &CostExclusions::default(), Clock::wall());
        let before = (view.clone(), known.clone());
        interner.pod(Some(&mut view), Some(&mut known));
        assert_eq!(
            (&view, &known),
            (&before.0, &before.1),
            "interning changes no value"
        );
        (view, known)
    };
    let ((first_view, first_cost_pod), (second_view, second_cost_pod)) =
        (project_and_intern("web-1"), project_and_intern("web-2"));
    let texts = |view: &PodView| {
        [
            view.node.clone(),
            view.replica_set.clone(),
            view.template_hash.clone(),
        ]
    };
    let pairs = texts(&first_view)
        .into_iter()
        .zip(texts(&second_view))
        .map(|(first_view, other)| first_view.zip(other).unwrap());
    for (first_view, other) in
        pairs.chain([(first_view.namespace.clone(), second_view.namespace.clone())])
    {
        assert!(Arc::ptr_eq(&first_view, &other), "{first_view}");
    }
    let pod = &first_cost_pod.pod;
    let pairs = [
        (&first_view.namespace, &pod.namespace),
        (&first_view.name, &pod.name),
        (&first_view.uid, &pod.uid),
        (
            first_view.node.as_ref().unwrap(),
            pod.node.as_ref().unwrap(),
        ),
        (
            first_view.replica_set.as_ref().unwrap(),
            pod.set.as_ref().unwrap(),
        ),
    ];
    for (view, known) in pairs {
        assert!(Arc::ptr_eq(view, known), "{view}");
    }
    assert!(Arc::ptr_eq(&first_cost_pod.labels, &second_cost_pod.labels));
    // A pod that is only in the deletion cost cache, and a node.
    let mut alone = second_cost_pod.clone();
    alone.pod.node = Some("n1".into());
    interner.pod(None, Some(&mut alone));
    let mut node = NodeView {
        name: "n1".into(),
        ..NodeView::default()
    };
    interner.node(&mut node);
    for name in [alone.pod.node.as_ref().unwrap(), &node.name] {
        assert!(Arc::ptr_eq(name, first_view.node.as_ref().unwrap()));
    }
}

#[test]
fn node_labels_are_unchanged_and_shared() {
    let interner = Interner::default();
    let [one, other] = ["n1", "n2"].map(|name| {
        let node =
            serde_json::from_value(json!({"metadata": {"name": name, "labels": {"zone": "a"}}}))
                .unwrap();
        let projected = belay_cost_controller::project::node(&node, Clock::wall());
        let mut facts = projected.clone();
        interner.node_facts(&mut facts);
        assert_eq!(facts, projected);
        facts.topology
    });
    let ((key, value), (same_key, same_value)) =
        one.first_key_value().zip(other.first_key_value()).unwrap();
    assert!(Arc::ptr_eq(key, same_key) && Arc::ptr_eq(value, same_value));
}
