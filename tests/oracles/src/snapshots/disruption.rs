//! Features that block a pod's disruption or change its cost.

use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use super::Snapshot;
use super::objects::metadata;

/// Adds PodDisruptionBudgets. Some allow no disruptions now or ever, and some overlap.
pub(super) fn pod_budgets(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for number in 0..=chance.below(3) {
        let app = snapshot.random_app(chance);
        let allowed = chance.choose(&[0, 0, 1, 1, 2]);
        let mut spec = json!({"selector": {"matchLabels": {"app": app}}});
        match chance.below(5) {
            0 => spec["maxUnavailable"] = 0.into(),
            1 => spec["minAvailable"] = "100%".into(),
            2 => spec["minAvailable"] = 1.into(),
            _ => spec["maxUnavailable"] = 1.into(),
        }
        let never_allows = spec["maxUnavailable"] == 0 || spec["minAvailable"] == "100%";
        if chance.one_in(3) {
            spec["unhealthyPodEvictionPolicy"] = "AlwaysAllow".into();
            for pod in snapshot.pods_of(&app) {
                let conditions = pod["status"]["conditions"]
                    .as_array_mut()
                    .into_iter()
                    .flatten();
                for condition in conditions.filter(|condition| condition["type"] == "Ready") {
                    condition["status"] = chance.choose(&["True", "False"]).into();
                }
            }
        }
        snapshot.add(json!({
            "apiVersion": "policy/v1",
            "kind": "PodDisruptionBudget",
            "metadata": metadata("PodDisruptionBudget", Some("shop"), &format!("{app}-{number}")),
            "spec": spec,
            "status": {"disruptionsAllowed": if never_allows { 0 } else { allowed }},
        }));
    }
}

/// Annotates some pods with do-not-disrupt: permanently, for durations around the pod's age, or with invalid values.
pub(super) fn do_not_disrupt(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let pods: Vec<&mut Value> = snapshot.of_kind_mut("Pod").collect();
    let odds = 1 + pods.len() / 2;
    for pod in pods {
        if chance.one_in(odds) {
            let value = chance.choose(&[
                "true", "true", "1h", "9h59m", "10h", "10h1s", "1.5h", "yes", "-1h", "2d",
            ]);
            pod["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"] = value.into();
        }
    }
}

/// Adds deletion costs and disruption costs, as users or other controllers would set them.
pub(super) fn deletion_costs(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for pod in snapshot.of_kind_mut("Pod") {
        let value = chance.choose(&[
            "-1000",
            "100",
            "1000000",
            "134217728",
            "-134217728",
            "2147483647",
            "-2147483647",
            "much",
        ]);
        match chance.below(6) {
            0 => {
                pod["metadata"]["annotations"]["controller.kubernetes.io/pod-deletion-cost"] =
                    value.into();
            }
            1 => pod["metadata"]["annotations"]["karpenter.sh/disruption-cost"] = value.into(),
            _ => {}
        }
    }
}

/// Gives some Deployments a higher or lower priority.
pub(super) fn priorities(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for _ in 0..3 {
        let app = snapshot.random_app(chance);
        let priority = chance.choose(&[-1_000, 1_000, 1_000_000, 100_000_000, 2_000_000_000]);
        for pod in snapshot.pods_of(&app) {
            pod["spec"]["priority"] = priority.into();
        }
    }
}
