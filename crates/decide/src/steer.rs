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

/// The longest label value. A node's name can be longer, and then its hostname label is not its name. The API server
/// accepts a longer value in a preferred term, but kube-scheduler's NodeAffinity plugin then fails to schedule the pod.
const LONGEST_LABEL_VALUE: usize = 63;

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
    nodes.retain(|node| node.len() <= LONGEST_LABEL_VALUE);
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
mod tests;
