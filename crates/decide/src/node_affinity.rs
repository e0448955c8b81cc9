//! Keeps a replacement pod off the held pod's node.
//!
//! Some eviction clients, such as the descheduler or a manual eviction, do not cordon the node, so the scheduler could
//! place the replacement there. During a handover, the workload's new pods therefore get a *preferred* node affinity
//! against that node.
//!
//! A pod keeps its affinity for its lifetime, so a required rule is not an option. A pod anti-affinity against the old
//! revision would keep a rollback to that revision off the replacement's node. Karpenter also does not provision nodes
//! for a pod whose required node affinity uses `matchFields` or `kubernetes.io/hostname`
//! (`provisioning/provisioner.go`, `validateNodeSelectorTerm`; `apis/v1/labels.go`, `RestrictedLabels`).
//!
//! kube-scheduler adds up the weights of all matching terms, but Karpenter uses only the heaviest term that it can
//! satisfy (`pkg/scheduling/requirements.go`). Belay's term is therefore the lightest, so that it hides none of the pod's
//! own. Those terms also get Belay's expression, so that none of them favors the held pod's node.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::view::hold::{HoldView, Phase};

pub use belay_core::labels::{ROLLOUT_HASH_LABEL, TEMPLATE_HASH_LABEL};

/// Maximum number of nodes that a new pod avoids. Cordoned and tainted nodes accept few new pods anyway, and during an
/// upgrade of a large cluster the full list would be most of the pod's size.
const MAX_NODES: usize = 50;

/// The longest label value. A node's name can be longer, and then its hostname label is not its name. The API server
/// accepts a longer value in a preferred term, but kube-scheduler's NodeAffinity plugin then fails to schedule the pod.
const LONGEST_LABEL_VALUE: usize = 63;

const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// An insertion point for the term: the patch path, and the JSON prefix and suffix that create missing parent fields.
type InsertionPoint = [&'static str; 3];

const AFFINITY: InsertionPoint = [
    "/spec/affinity",
    r#"{"nodeAffinity":{"preferredDuringSchedulingIgnoredDuringExecution":["#,
    "]}}",
];
const NODE_AFFINITY: InsertionPoint = [
    "/spec/affinity/nodeAffinity",
    r#"{"preferredDuringSchedulingIgnoredDuringExecution":["#,
    "]}",
];
const TERMS: InsertionPoint = [
    "/spec/affinity/nodeAffinity/preferredDuringSchedulingIgnoredDuringExecution",
    "[",
    "]",
];
const NEXT_TERM: InsertionPoint = [
    "/spec/affinity/nodeAffinity/preferredDuringSchedulingIgnoredDuringExecution/-",
    "",
    "",
];

/// The term's JSON before and after its expression. Writing it as text is five times faster than serializing it.
/// kube-scheduler scales the best node's sum of weights to the maximum score, so the lowest weight is enough.
const TERM: [&str; 2] = [r#"{"weight":1,"preference":{"matchExpressions":["#, "]}}"];

/// The expression's JSON before and after the node list.
const EXPRESSION: [&str; 2] = [
    r#"{"key":"kubernetes.io/hostname","operator":"NotIn","values":"#,
    "}",
];

/// Maximum number of the pod's own terms that get the expression. Each copy repeats the node list.
const MAX_OWN_TERMS: usize = 10;

/// The handover state of a new pod's workload.
#[derive(Clone, Copy, Debug)]
pub struct HandoverState<'a> {
    /// The workload's handover holds.
    pub holds: &'a [&'a HoldView],
    /// Names of all nodes that are about to be removed.
    pub leaving_nodes: &'a BTreeSet<&'a str>,
}

/// Returns the sorted nodes that a new pod should avoid: the nodes of held pods and, up to the limit, other nodes that
/// are being removed.
pub fn nodes_to_avoid(workload: &HandoverState<'_>) -> Vec<String> {
    let unfinished = workload
        .holds
        .iter()
        .filter(|hold| hold.status.phase != Phase::Completed);
    let held_pod_nodes = unfinished
        .map(|hold| &*hold.spec.victim_node)
        .filter(|node| !node.is_empty());
    let mut nodes: Vec<String> = held_pod_nodes.map(str::to_owned).collect();
    nodes.sort_unstable();
    nodes.dedup();
    for node in workload.leaving_nodes {
        if nodes.is_empty() || nodes.len() >= MAX_NODES {
            break;
        }
        if let Err(position) = nodes.binary_search_by_key(node, String::as_str) {
            nodes.insert(position, (*node).to_owned());
        }
    }
    nodes.retain(|node| node.len() <= LONGEST_LABEL_VALUE);
    nodes
}

/// A JSON Patch that makes a pod avoid nodes. It has only `add` operations.
#[derive(Clone, Copy, Debug)]
pub struct AffinityPatch<'a> {
    insertion_point: InsertionPoint,
    nodes: &'a [String],
    /// The pod's own preferred terms.
    own_terms: &'a [Value],
}

impl AffinityPatch<'_> {
    /// Writes the operations as JSON array elements, without the brackets.
    pub fn write(&self, json: &mut Vec<u8>) {
        let [path, prefix, suffix] = self.insertion_point;
        self.write_operation(json, path, [prefix, TERM[0]], [TERM[1], suffix]);
        for (index, term) in self.own_terms.iter().enumerate().take(MAX_OWN_TERMS) {
            let preference = &term["preference"];
            let has = |field| {
                preference[field]
                    .as_array()
                    .is_some_and(|requirements| !requirements.is_empty())
            };
            let (end, prefix, suffix) = match (has("matchExpressions"), has("matchFields")) {
                (true, _) => ("/-", "", ""),
                (false, true) if preference["matchExpressions"].is_null() => ("", "[", "]"),
                // An empty term matches no node, and must continue to.
                _ => continue,
            };
            json.push(b',');
            let path = format!("{}/{index}/preference/matchExpressions{end}", TERMS[0]);
            self.write_operation(json, &path, [prefix, ""], [suffix, ""]);
        }
    }

    /// Writes an operation whose value is the expression between `before` and `after`.
    fn write_operation(&self, json: &mut Vec<u8>, path: &str, before: [&str; 2], after: [&str; 2]) {
        extend(
            json,
            [
                r#"{"op":"add","path":""#,
                path,
                r#"","value":"#,
                before[0],
                before[1],
            ],
        );
        write_expression(json, self.nodes);
        extend(json, [after[0], after[1], "}"]);
    }
}

fn write_expression(json: &mut Vec<u8>, nodes: &[String]) {
    extend(json, [EXPRESSION[0]]);
    // Serializing strings cannot fail.
    let _ = serde_json::to_writer(&mut *json, nodes);
    extend(json, [EXPRESSION[1]]);
}

fn extend<const N: usize>(json: &mut Vec<u8>, texts: [&str; N]) {
    for text in texts {
        json.extend_from_slice(text.as_bytes());
    }
}

/// Returns the patch that makes a pod avoid `nodes`, given the `spec.affinity` in the admission request.
///
/// The patch only adds missing fields or appends to an existing list, so it always applies. This matters because a
/// failed patch blocks pod creation even with `failurePolicy: Ignore`. Returns `None` if the affinity is malformed,
/// because the API server rejects such a pod anyway.
pub fn patch<'a>(nodes: &'a [String], affinity: &'a Value) -> Option<AffinityPatch<'a>> {
    if nodes.is_empty() {
        return None;
    }
    let preferred_terms = &affinity["nodeAffinity"][PREFERRED];
    let insertion_point = match (affinity, &affinity["nodeAffinity"], preferred_terms) {
        (Value::Null, ..) => AFFINITY,
        (Value::Object(_), Value::Null, _) => NODE_AFFINITY,
        (_, Value::Object(_), Value::Null) => TERMS,
        // The API server reinvokes the webhook if a later webhook changed the pod.
        (.., Value::Array(terms)) if !terms.contains(&term(nodes)?) => NEXT_TERM,
        _ => return None,
    };
    Some(AffinityPatch {
        insertion_point,
        nodes,
        own_terms: preferred_terms.as_array().map_or(&[], Vec::as_slice),
    })
}

fn term(nodes: &[String]) -> Option<Value> {
    let mut json = Vec::new();
    extend(&mut json, [TERM[0]]);
    write_expression(&mut json, nodes);
    extend(&mut json, [TERM[1]]);
    serde_json::from_slice(&json).ok()
}

#[cfg(test)]
mod tests;
