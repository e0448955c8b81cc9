//! Nodes with a pod that may not return after its eviction.

use super::*;

#[test]
fn node_remains_unless_its_pod_returns_or_a_warning_names_it() {
    let owned_by = |api_version: &str, kind: &str| {
        let owner =
            json!({"apiVersion": api_version, "kind": kind, "name": "web", "controller": true});
        json!({"metadata": {"ownerReferences": [owner]}, "spec": {"restartPolicy": "Never"}})
    };
    let may_be_lost = |mut pod: Value| {
        pod["metadata"]["annotations"] =
            json!({"cluster-autoscaler.kubernetes.io/safe-to-evict": "true"});
        pod
    };
    let (bare, high) = (
        json!({"metadata": {"ownerReferences": []}}),
        json!({"spec": {"priorityClassName": "high"}}),
    );
    let table = [
        (bare.clone(), false, Err(Reason::NotRecreated)),
        (may_be_lost(bare), false, Ok(WarningReason::UnmanagedPods)),
        (
            owned_by("example.com/v1", "Workflow"),
            false,
            Err(Reason::NotRecreated),
        ),
        (
            may_be_lost(owned_by("example.com/v1", "Workflow")),
            false,
            Ok(WarningReason::InterruptedTasks),
        ),
        (
            owned_by("batch/v1", "Job"),
            false,
            Ok(WarningReason::InterruptedTasks),
        ),
        (
            owned_by("apps/v1", "Deployment"),
            false,
            Err(Reason::NotRecreated),
        ),
        (high.clone(), true, Err(Reason::ReplacementRejected)),
        (high, false, Ok(WarningReason::AssumedSetting)),
    ];
    for (pod, has_classes, expected) in table {
        let mut scene = pool(&json!({}), 2, "1")
            .change("web-1", &pod)
            .change("web-2", &pod);
        if has_classes {
            scene = scene
                .with(json!({"kind": "PriorityClass", "metadata": {"name": "low"}, "value": 1}));
        }
        let savings = run(&scene);
        assert_eq!(
            savings.target.nodes.after,
            if expected.is_ok() { 1 } else { 2 },
            "{pod}"
        );
        match expected {
            Ok(reason) => assert_contains(warning(&savings, reason), "shop/web-"),
            Err(reason) => {
                assert!(
                    savings.nodes.iter().all(|node| node.reason == Some(reason)),
                    "{:#?}",
                    savings.nodes
                );
                let by_karpenter = savings
                    .nodes
                    .iter()
                    .filter(|node| node.autoscaler.as_ref().unwrap().removes);
                assert_eq!(
                    by_karpenter.count(),
                    1,
                    "Karpenter checks none of this: {pod}"
                );
            }
        }
    }
}

#[test]
fn karpenters_search_names_the_pod_that_does_not_return() {
    let pod = json!({"spec": {"priorityClassName": "deleted"}});
    let scene = pool(&json!({}), 2, "1")
        .change("web-1", &pod)
        .change("web-2", &pod);
    let scene =
        scene.with(json!({"kind": "PriorityClass", "metadata": {"name": "low"}, "value": 1}));
    let savings = run_with(
        &scene,
        &PlanOptions {
            search: Search::Prefixes,
            ..PlanOptions::default()
        },
    );
    assert_eq!(savings.target.nodes.after, 1);
    assert_contains(
        warning(&savings, WarningReason::PodsMayNotReturn),
        "shop/web-",
    );
}
