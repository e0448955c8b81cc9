//! Keeps a replacement off its victim's node.
//!
//! A drainer that does not cordon (the descheduler, an eviction by hand) leaves the victim's node open, and the
//! scheduler would happily put the replacement there. So while a handover runs, a new pod of the workload is
//! created with a *preferred* node affinity against that node.
//!
//! Whatever a pod is given stays on it for life, so nothing that is required will do. A pod anti-affinity against the
//! victim's revision would keep a rollout back to that revision off the replacement's node. And Karpenter does not
//! provision for a pod whose required node affinity has `matchFields` or names `kubernetes.io/hostname`
//! (`provisioning/provisioner.go`, `validateNodeSelectorTerm`; `apis/v1/labels.go`, `RestrictedLabels`).

use std::collections::BTreeSet;

use belay_core::labels::HOSTNAME;
use json_patch::AddOperation;
use json_patch::jsonptr::PointerBuf;
use serde_json::{Map, Value, json};

use crate::view::hold::{HoldView, Phase};

/// Label that a Deployment's ReplicaSets put on their pods.
pub const TEMPLATE_HASH_LABEL: &str = "pod-template-hash";

/// The same of a Rollout (argoproj/argo-rollouts `pkg/apis/rollouts/v1alpha1/types.go`, `DefaultRolloutUniqueLabelKey`).
pub const ROLLOUT_HASH_LABEL: &str = "rollouts-pod-template-hash";

/// How many nodes a new pod is asked to avoid at most. Nodes that are cordoned or tainted take few new pods anyway, and
/// a list of all that are going in an upgrade of a large cluster would be most of the pod.
const MOST_NODES: usize = 50;

const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// The most that the API lets one term weigh.
const WEIGHT: u64 = 100;

/// How often the term is repeated at most: each repeats the list of nodes.
const MOST_TERMS: usize = 5;

/// The workload of a new pod, and its handovers.
#[derive(Clone, Copy, Debug)]
pub struct Replacing<'a> {
    /// Its holds for handovers.
    pub holds: &'a [&'a HoldView],
    /// Names of all nodes that are about to go.
    pub going: &'a BTreeSet<&'a str>,
}

/// The nodes that a new pod of the workload is to avoid: those of victims, and then others that are going.
pub fn avoid(workload: &Replacing<'_>) -> BTreeSet<String> {
    let running = workload.holds.iter().filter(|hold| hold.status.phase != Phase::Completed);
    let mut nodes: BTreeSet<&str> =
        running.map(|hold| &*hold.spec.victim_node).filter(|node| !node.is_empty()).collect();
    for node in workload.going {
        if nodes.is_empty() || nodes.len() >= MOST_NODES {
            break;
        }
        nodes.insert(node);
    }
    nodes.into_iter().map(str::to_owned).collect()
}

/// The patch that makes a pod avoid them, given the pod's `spec.affinity` as it stands in the request.
///
/// Only `add` of what is absent, or at the end of a list that is there: such a patch cannot be refused, which
/// matters because a refused patch blocks the pod's creation even under `failurePolicy: Ignore`. Where the
/// affinity has a shape that the API would refuse anyway, the pod is left alone.
pub fn patch(nodes: &BTreeSet<String>, affinity: Option<&Value>) -> Vec<AddOperation> {
    if nodes.is_empty() {
        return Vec::new();
    }
    let term = json!({
        "weight": WEIGHT,
        "preference": { "matchExpressions": [{ "key": HOSTNAME, "operator": "NotIn", "values": nodes }] },
    });
    let affinity = affinity.unwrap_or(&Value::Null);
    // The pod's own wishes may all speak for its victim's node: it is said as often as outweighs them.
    let wishes = affinity["nodeAffinity"][PREFERRED].as_array().into_iter().flatten();
    let total: u64 = wishes.filter_map(|wish| wish["weight"].as_u64()).map(|weight| weight.min(WEIGHT)).sum();
    let times = usize::try_from(total / WEIGHT + 1).unwrap_or(1).min(MOST_TERMS);
    append(affinity, ["nodeAffinity", PREFERRED], term).map_or_else(Vec::new, |add| vec![add; times])
}

/// Appends to a list two levels below the affinity, creating what is absent.
fn append(root: &Value, list: [&str; 2], term: Value) -> Option<AddOperation> {
    let mut path = PointerBuf::from_tokens(["spec", "affinity"]);
    let mut place = root;
    for (depth, key) in list.iter().enumerate() {
        if place.is_null() {
            let value = list
                .iter()
                .skip(depth)
                .rev()
                .fold(json!([term]), |inner, key| Value::Object(Map::from_iter([((*key).to_owned(), inner)])));
            return Some(AddOperation { path, value });
        }
        path.push_back(*key);
        place = place.as_object()?.get(*key).unwrap_or(&Value::Null);
    }
    if place.is_null() {
        let value = json!([term]);
        return Some(AddOperation { path, value });
    }
    let terms = place.as_array()?;
    if terms.contains(&term) {
        // The API server asks again when a later webhook changed the pod.
        return None;
    }
    path.push_back("-");
    Some(AddOperation { path, value: term })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::hold;

    fn avoided(phase: Phase, going: &[&str]) -> BTreeSet<String> {
        let mut hold = hold("web-old-1", "old");
        hold.status.phase = phase;
        avoid(&Replacing { holds: &[&hold], going: &going.iter().copied().collect() })
    }

    #[test]
    fn a_new_pod_prefers_nodes_that_stay_and_is_set_against_nobody() {
        let expected = json!({"nodeAffinity": {PREFERRED: [{
            "weight": 100,
            "preference": {"matchExpressions": [{"key": HOSTNAME, "operator": "NotIn", "values": ["node-1", "node-7"]}]},
        }]}});
        for phase in [Phase::Pending, Phase::Active, Phase::Released] {
            let nodes = avoided(phase, &["node-7"]);
            assert_eq!(
                patch(&nodes, None),
                [AddOperation { path: "/spec/affinity".parse().unwrap(), value: expected.clone() }]
            );
            assert_eq!(patch(&nodes, Some(&expected)), [], "asked again it adds nothing");
        }
        assert_eq!(patch(&avoided(Phase::Completed, &["node-7"]), None), [], "no handover runs");
    }

    #[test]
    fn of_many_nodes_that_are_going_that_of_the_victim_is_named_first() {
        let names: Vec<_> = (0..500).map(|number| format!("m-{number:03}")).collect();
        let found = avoided(Phase::Active, &names.iter().map(String::as_str).collect::<Vec<_>>());
        assert_eq!((found.len(), found.contains("node-1")), (MOST_NODES, true));
    }

    #[test]
    fn the_patch_adds_only_what_is_absent() {
        let list = format!("/spec/affinity/nodeAffinity/{PREFERRED}");
        let end = format!("{list}/-");
        let table = [
            ("null affinity", Value::Null, Some("/spec/affinity")),
            ("another kind", json!({"podAntiAffinity": {}}), Some("/spec/affinity/nodeAffinity")),
            ("an empty kind", json!({"nodeAffinity": {}}), Some(&*list)),
            ("terms of the user's", json!({"nodeAffinity": {PREFERRED: [{"weight": 1}]}}), Some(&*end)),
            ("a shape that the API refuses", json!({"nodeAffinity": "x"}), None),
            ("a shape that the API refuses, deeper", json!({"nodeAffinity": {PREFERRED: {}}}), None),
        ];
        for (name, affinity, expected) in table {
            let path = patch(&avoided(Phase::Active, &[]), Some(&affinity)).pop().map(|add| add.path.to_string());
            assert_eq!(path.as_deref(), expected, "{name}");
        }
    }
}
