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

use serde_json::Value;

use crate::view::hold::{HoldView, Phase};

/// Label that a Deployment's ReplicaSets put on their pods.
pub const TEMPLATE_HASH_LABEL: &str = "pod-template-hash";

/// The same of a Rollout (argoproj/argo-rollouts `pkg/apis/rollouts/v1alpha1/types.go`, `DefaultRolloutUniqueLabelKey`).
pub const ROLLOUT_HASH_LABEL: &str = "rollouts-pod-template-hash";

/// How many nodes a new pod is asked to avoid at most. Nodes that are cordoned or tainted take few new pods anyway, and
/// a list of all that are going in an upgrade of a large cluster would be most of the pod.
const MOST_NODES: usize = 50;

const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// Where the term goes, within what is absent around it: the path, and the JSON before and behind it.
type Site = [&'static str; 3];

const AFFINITY: Site =
    ["/spec/affinity", r#"{"nodeAffinity":{"preferredDuringSchedulingIgnoredDuringExecution":["#, "]}}"];
const NODE_AFFINITY: Site =
    ["/spec/affinity/nodeAffinity", r#"{"preferredDuringSchedulingIgnoredDuringExecution":["#, "]}"];
const TERMS: Site = ["/spec/affinity/nodeAffinity/preferredDuringSchedulingIgnoredDuringExecution", "[", "]"];
const NEXT_TERM: Site = ["/spec/affinity/nodeAffinity/preferredDuringSchedulingIgnoredDuringExecution/-", "", ""];

/// The term, before and behind the list of nodes. As text it costs a fifth of what it does to serialise it.
const TERM: [&str; 2] = [
    r#"{"weight":100,"preference":{"matchExpressions":[{"key":"kubernetes.io/hostname","operator":"NotIn","values":"#,
    "}]}}",
];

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

/// The nodes that a new pod of the workload is to avoid, in ascending order: those of victims, and then others that are going.
pub fn avoid(workload: &Replacing<'_>) -> Vec<String> {
    let running = workload.holds.iter().filter(|hold| hold.status.phase != Phase::Completed);
    let victims = running.map(|hold| &*hold.spec.victim_node).filter(|node| !node.is_empty());
    let mut nodes: Vec<String> = victims.map(str::to_owned).collect();
    nodes.sort_unstable();
    nodes.dedup();
    for node in workload.going {
        if nodes.is_empty() || nodes.len() >= MOST_NODES {
            break;
        }
        if let Err(at) = nodes.binary_search_by_key(node, String::as_str) {
            nodes.insert(at, (*node).to_owned());
        }
    }
    nodes
}

/// The operations of a JSON Patch by which a pod avoids nodes: one `add`, so many times.
#[derive(Clone, Copy, Debug)]
pub struct Adds<'a> {
    site: Site,
    nodes: &'a [String],
    times: usize,
}

impl Adds<'_> {
    /// Writes them as elements of a JSON list, without its brackets.
    pub fn write(&self, json: &mut Vec<u8>) {
        let [path, before, behind] = self.site;
        for time in 0..self.times {
            extend(json, [if time == 0 { "" } else { "," }, r#"{"op":"add","path":""#, path, r#"","value":"#, before]);
            write_term(json, self.nodes);
            extend(json, [behind, "}"]);
        }
    }
}

fn write_term(json: &mut Vec<u8>, nodes: &[String]) {
    extend(json, [TERM[0]]);
    // Strings always serialise.
    let _ = serde_json::to_writer(&mut *json, nodes);
    extend(json, [TERM[1]]);
}

fn extend<const N: usize>(json: &mut Vec<u8>, texts: [&str; N]) {
    for text in texts {
        json.extend_from_slice(text.as_bytes());
    }
}

/// The patch that makes a pod avoid them, given the pod's `spec.affinity` as it stands in the request.
///
/// Only `add` of what is absent, or at the end of a list that is there: such a patch cannot be refused, which
/// matters because a refused patch blocks the pod's creation even under `failurePolicy: Ignore`. Where the
/// affinity has a shape that the API would refuse anyway, the pod is left alone.
pub fn patch<'a>(nodes: &'a [String], affinity: Option<&Value>) -> Option<Adds<'a>> {
    if nodes.is_empty() {
        return None;
    }
    let affinity = affinity.unwrap_or(&Value::Null);
    let wishes = &affinity["nodeAffinity"][PREFERRED];
    let site = match (affinity, &affinity["nodeAffinity"], wishes) {
        (Value::Null, ..) => AFFINITY,
        (Value::Object(_), Value::Null, _) => NODE_AFFINITY,
        (_, Value::Object(_), Value::Null) => TERMS,
        // The API server asks again when a later webhook changed the pod.
        (.., Value::Array(terms)) if !terms.contains(&term(nodes)?) => NEXT_TERM,
        _ => return None,
    };
    // The pod's own wishes may all speak for its victim's node: it is said as often as outweighs them.
    let weights = wishes.as_array().into_iter().flatten().filter_map(|wish| wish["weight"].as_u64());
    let total: u64 = weights.map(|weight| weight.min(WEIGHT)).sum();
    Some(Adds { site, nodes, times: usize::try_from(total / WEIGHT + 1).unwrap_or(1).min(MOST_TERMS) })
}

fn term(nodes: &[String]) -> Option<Value> {
    let mut json = Vec::new();
    write_term(&mut json, nodes);
    serde_json::from_slice(&json).ok()
}

#[cfg(test)]
mod tests {
    use belay_core::labels::HOSTNAME;
    use json_patch::{AddOperation, Patch, PatchOperation};
    use serde_json::json;

    use super::*;
    use crate::testing::hold;

    fn avoided(phase: Phase, going: &[&str]) -> Vec<String> {
        let mut hold = hold("web-old-1", "old");
        hold.status.phase = phase;
        avoid(&Replacing { holds: &[&hold], going: &going.iter().copied().collect() })
    }

    /// As who applies it reads it.
    fn patch(nodes: &[String], affinity: Option<&Value>) -> Vec<AddOperation> {
        let mut json = b"[".to_vec();
        if let Some(adds) = super::patch(nodes, affinity) {
            adds.write(&mut json);
        }
        json.push(b']');
        let Patch(operations) = serde_json::from_slice(&json).unwrap();
        let add = |operation| match operation {
            PatchOperation::Add(add) => add,
            other => panic!("{other} may be refused"),
        };
        operations.into_iter().map(add).collect()
    }

    #[test]
    fn a_new_pod_prefers_nodes_that_stay_and_is_set_against_nobody() {
        let expected = json!({"nodeAffinity": {PREFERRED: [{
            "weight": WEIGHT,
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
    fn the_name_of_a_node_stays_text() {
        let nodes = [r#"a"]}]}},{"op":"remove\"#.to_owned()];
        let term = &patch(&nodes, None)[0].value["nodeAffinity"][PREFERRED][0];
        assert_eq!(term["preference"]["matchExpressions"][0]["values"], json!(nodes));
    }

    #[test]
    fn the_term_is_said_as_often_as_outweighs_the_pods_own_wishes() {
        for (weights, times) in [(&[99][..], 1), (&[50, 50], 2), (&[1000], 2), (&[100; 9], MOST_TERMS)] {
            let wishes: Vec<_> = weights.iter().map(|weight| json!({"weight": weight})).collect();
            let affinity = json!({"nodeAffinity": {PREFERRED: wishes}});
            assert_eq!(patch(&avoided(Phase::Active, &[]), Some(&affinity)).len(), times, "{weights:?}");
        }
    }

    #[test]
    fn of_many_nodes_that_are_going_that_of_the_victim_is_named_first() {
        let names: Vec<_> = (0..500).map(|number| format!("m-{number:03}")).collect();
        let found = avoided(Phase::Active, &names.iter().map(String::as_str).collect::<Vec<_>>());
        assert_eq!((found.len(), found.contains(&"node-1".to_owned())), (MOST_NODES, true));
    }

    #[test]
    fn whatever_is_absent_around_it_the_pod_ends_with_the_same_term() {
        let nodes = avoided(Phase::Active, &[]);
        let whole = patch(&nodes, None).remove(0).value;
        for affinity in [json!({}), json!({"nodeAffinity": {}}), json!({"nodeAffinity": {PREFERRED: []}})] {
            let operations: Vec<_> = patch(&nodes, Some(&affinity)).into_iter().map(PatchOperation::Add).collect();
            let mut pod = json!({"spec": {"affinity": affinity}});
            json_patch::patch(&mut pod, &operations).unwrap();
            assert_eq!(pod["spec"]["affinity"], whole);
        }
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
