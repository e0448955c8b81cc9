//! Budget matching, and the rules of the disruption controller and the Eviction API.

use serde_json::{Value, json};

use super::{model_of, nodes, pod};
use crate::drain::{Budget, BudgetCounts, BudgetIndex, PodIndex, Scale};

/// Returns a budget that selects three pods.
fn budget(spec: &Value) -> Budget {
    let object =
        serde_json::from_value(json!({"metadata": {"name": "web"}, "spec": spec})).unwrap();
    Budget {
        object,
        pods: (0..3).map(PodIndex).collect(),
    }
}

#[test]
fn counts_follow_the_disruption_controller() {
    let scale = |controller, replicas| {
        Some(Scale {
            controller,
            replicas,
        })
    };
    let one_controller = [scale(0, Some(5)); 3];
    let mixed = [scale(0, Some(2)), scale(1, Some(4)), None];
    let with_job = [scale(0, Some(2)), scale(0, Some(2)), scale(1, None)];
    let cases = [
        (json!({"maxUnavailable": 1}), one_controller, Some((5, 4))),
        (
            json!({"maxUnavailable": "30%"}),
            one_controller,
            Some((5, 3)),
        ),
        (json!({"maxUnavailable": 9}), one_controller, Some((5, 0))),
        (json!({"minAvailable": "50%"}), one_controller, Some((5, 3))),
        (json!({"minAvailable": 2}), one_controller, Some((3, 2))),
        (json!({"maxUnavailable": 1}), mixed, Some((6, 5))),
        (json!({"maxUnavailable": 1}), [None; 3], Some((0, 0))),
        (json!({"maxUnavailable": 1}), with_job, None),
        (json!({"minAvailable": "50%"}), with_job, None),
        (json!({"minAvailable": 2}), with_job, Some((3, 2))),
        (json!({"minAvailable": "half"}), one_controller, None),
        (json!({}), one_controller, Some((0, 0))),
    ];
    for (spec, scales, expected) in cases {
        let counts = budget(&spec).counts(&|index: PodIndex| scales[index.0]);
        assert_eq!(
            counts.map(|one| (one.expected, one.desired_healthy)),
            expected,
            "{spec}"
        );
    }
}

#[test]
fn eviction_check_applies_the_unhealthy_pod_policy() {
    // The policy, the counts, the healthy pods, and whether a ready and an unready pod can be evicted.
    let cases = [
        ("", Some((3, 2)), 3, [true, true]),
        ("", Some((3, 2)), 2, [false, true]),
        ("", Some((3, 2)), 1, [false, false]),
        ("", Some((1, 0)), 0, [false, false]),
        ("", Some((0, 0)), 2, [false, false]),
        ("", None, 3, [false, false]),
        ("AlwaysAllow", Some((3, 2)), 1, [false, true]),
        ("AlwaysAllow", None, 3, [false, true]),
    ];
    for (policy, status, healthy, allowed) in cases {
        let counts = status.map(|(expected, desired_healthy)| BudgetCounts {
            expected,
            desired_healthy,
        });
        let with_policy = budget(&json!({"unhealthyPodEvictionPolicy": policy}));
        let actual = [true, false].map(|is_ready| with_policy.allows(counts, healthy, is_ready));
        assert_eq!(actual, allowed, "{policy} {status:?} {healthy}");
    }
}

#[test]
fn budgets_select_only_input_pods_of_their_namespace() {
    let object = |namespace: &str, name: &str, selector: &Value| {
        json!({"kind": "PodDisruptionBudget", "metadata": {"name": name, "namespace": namespace},
            "spec": {"selector": selector}})
    };
    let scene = nodes(2)
        .pod("web-1", "n1", "1", &json!({}))
        .daemon_set("agent", "0", &json!({}))
        .daemon_pod("agent", "n1", "0", &json!({}))
        .with(object(
            "shop",
            "web",
            &json!({"matchLabels": {"app": "web"}}),
        ))
        .with(object("shop", "none", &Value::Null))
        .with(object("shop", "all", &json!({})))
        .with(object("other", "all", &json!({})));
    let model = model_of(&scene);
    let sizes: Vec<usize> = model.budgets().iter().map(|one| one.pods.len()).collect();
    assert_eq!(sizes, [0, 2, 0, 1]);
    assert_eq!(
        model.budgets_of(pod(&model, "web-1")),
        [BudgetIndex(1), BudgetIndex(3)]
    );
    assert_eq!(model.budgets_of(pod(&model, "agent-n1")), [BudgetIndex(1)]);
    assert_eq!(model.find_pod("shop", "agent"), None);
}
