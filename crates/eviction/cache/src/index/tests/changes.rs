//! Tests that a change enqueues only the workloads that it affects.

use belay_holds::view::hold::{HoldReason, hold_name};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;

use super::*;

/// Returns a cache with the Deployments of [`NAMES`]. Each has a hold for a pod of its name, which has no ReplicaSet.
fn workloads_with_holds() -> (Index, Dirty) {
    let (index, dirty) = Index::with_dirty_tracking(Vec::new());
    for name in NAMES {
        let workload = DeploymentView {
            pod_labels: [("app".into(), name.into())].into(),
            ..deployment(name, 0, false)
        };
        put(&index, Object::Deployment(workload));
        put(&index, Object::Pod(pod(name, 0, None)));

        let pod_uid = uid("pod", name, 0);
        let hold: api::EvictionHold = serde_json::from_value(json!({
            "apiVersion": "belay.dev/v1alpha1", "kind": "EvictionHold",
            "metadata": {"namespace": "n", "name": hold_name(HoldReason::Handover, name, &pod_uid)},
            "spec": {"reason": "Handover", "victim": {"name": name, "uid": pod_uid, "node": "a"},
                "workload": {"kind": "Deployment", "name": name, "uid": uid("deployment", name, 0)},
                "requestedAt": Timestamp::UNIX_EPOCH, "deadline": Timestamp::UNIX_EPOCH},
        }))
        .unwrap();
        IndexSink(index.clone()).apply(project::hold(&hold));
    }

    dirty.take_workloads();
    (index, dirty)
}

fn take_enqueued(dirty: &Dirty) -> Vec<String> {
    let keys = dirty.take_workloads().into_iter();
    keys.map(|key| key.name.into()).collect()
}

#[test]
fn deletion_of_a_pod_enqueues_only_the_workload_of_its_hold() {
    let (index, dirty) = workloads_with_holds();

    put(&index, Object::Pod(pod("unrelated", 0, None)));
    take(&index, Object::Pod(pod("unrelated", 0, None)));
    assert_eq!(take_enqueued(&dirty), [""; 0]);

    take(&index, Object::Pod(pod("x", 0, None)));
    assert_eq!(take_enqueued(&dirty), ["x"]);
}

#[test]
fn change_of_a_budget_enqueues_only_the_workloads_that_it_selects_or_selected() {
    let budget = |app: &str, expected_pods: i32| {
        let object: PodDisruptionBudget = serde_json::from_value(json!({
            "metadata": {"namespace": "n", "name": "budget"},
            "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": app}}},
            "status": {"expectedPods": expected_pods},
        }))
        .unwrap();
        project::selectors::budget(&object)
    };
    let (index, dirty) = workloads_with_holds();
    let mut sink = IndexSink(index);

    sink.apply(budget("x", 2));
    assert_eq!(take_enqueued(&dirty), ["x"]);
    sink.apply(budget("x", 2));
    assert_eq!(take_enqueued(&dirty), [""; 0]);
    sink.apply(budget("x", 1));
    assert_eq!(take_enqueued(&dirty), ["x"]);
    sink.apply(budget("y", 1));
    assert_eq!(take_enqueued(&dirty), ["x", "y"]);
    sink.delete(budget("y", 1));
    assert_eq!(take_enqueued(&dirty), ["y"]);
}
