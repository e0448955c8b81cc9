//! Keeps a replacement pod off the held pod's node.
//!
//! Some eviction clients, such as the descheduler or a manual eviction, do not cordon the node, so the scheduler could
//! place the replacement there. During a handover, the workload's new pods therefore get a *preferred* node affinity
//! against that node. A node whose cordon or taint already excludes the pod is omitted, because an admission policy can
//! reject the affinity.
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

use belay_kube_rules::labels::HOSTNAME;
use json_patch::PatchOperation;
use serde_json::{Value, json};

use crate::operation::add;
use crate::view::hold::{HoldView, Phase};

pub use belay_kube_rules::labels::{ROLLOUT_HASH_LABEL, TEMPLATE_HASH_LABEL};

/// The list of nodes to avoid is filled up to this length with other nodes that are being removed. Those accept few new
/// pods anyway, and during an upgrade of a large cluster the full list would be most of the pod's size.
const MAX_NODES: usize = 50;

/// The longest label value. A node's name can be longer, and then its hostname label is not its name. The API server
/// accepts a longer value in a preferred term, but kube-scheduler's NodeAffinity plugin then fails to schedule the pod.
const LONGEST_LABEL_VALUE: usize = 63;

const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// The path of a pod's preferred terms.
const TERMS: [&str; 4] = ["spec", "affinity", "nodeAffinity", PREFERRED];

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
/// are being removed. The list omits the nodes that `excludes_pod`, and names that are too long for a label. It is empty
/// if no held pod's node remains.
pub fn nodes_to_avoid(
    workload: &HandoverState<'_>,
    excludes_pod: impl Fn(&str) -> bool,
) -> Vec<String> {
    let mut nodes: Vec<String> = workload
        .holds
        .iter()
        .filter(|hold| hold.status.phase != Phase::Completed && !hold.spec.victim_node.is_empty())
        .map(|hold| hold.spec.victim_node.clone())
        .filter(|node| !excludes_pod(node))
        .collect();
    if nodes.is_empty() {
        return nodes;
    }
    nodes.sort_unstable();
    nodes.dedup();

    for node in workload
        .leaving_nodes
        .iter()
        .filter(|node| !excludes_pod(node))
    {
        if nodes.len() >= MAX_NODES {
            break;
        }
        if let Err(position) = nodes.binary_search_by_key(node, String::as_str) {
            nodes.insert(position, (*node).to_owned());
        }
    }

    nodes.retain(|node| node.len() <= LONGEST_LABEL_VALUE);
    nodes
}

/// Returns the operations that make a pod avoid `nodes`, given the `spec.affinity` in the admission request.
///
/// They only add missing fields or append to an existing list, so they always apply. This matters because a failed patch
/// blocks pod creation even with `failurePolicy: Ignore`. Returns none if `nodes` is empty, the pod already has the term,
/// or the affinity is malformed. The API server rejects a malformed pod anyway.
pub fn patch(nodes: &[String], affinity: &Value) -> Vec<PatchOperation> {
    if nodes.is_empty() {
        return Vec::new();
    }

    let expression = json!({"key": HOSTNAME, "operator": "NotIn", "values": nodes});
    // kube-scheduler scales the best node's sum of weights to the maximum score, so the lowest weight is enough.
    let term = json!({"weight": 1, "preference": {"matchExpressions": [expression]}});

    let node_affinity = &affinity["nodeAffinity"];
    match (affinity, node_affinity, &node_affinity[PREFERRED]) {
        (Value::Null, ..) => vec![add(
            &TERMS[..2],
            json!({"nodeAffinity": {PREFERRED: [term]}}),
        )],
        (Value::Object(_), Value::Null, _) => vec![add(&TERMS[..3], json!({PREFERRED: [term]}))],
        (_, Value::Object(_), Value::Null) => vec![add(&TERMS, json!([term]))],
        // The API server reinvokes the webhook if a later webhook changed the pod.
        (.., Value::Array(own_terms)) if !own_terms.contains(&term) => {
            let mut operations = vec![add_below_terms(&["-"], term)];
            for (index, own_term) in own_terms.iter().enumerate().take(MAX_OWN_TERMS) {
                operations.extend(restrict(index, own_term, &expression));
            }
            operations
        }
        _ => Vec::new(),
    }
}

/// Returns the operation that adds the expression to one of the pod's own terms.
fn restrict(index: usize, term: &Value, expression: &Value) -> Option<PatchOperation> {
    let index = index.to_string();
    let expressions = &term["preference"]["matchExpressions"];
    let fields = &term["preference"]["matchFields"];

    if has_elements(expressions) {
        let path = [&index, "preference", "matchExpressions", "-"];
        Some(add_below_terms(&path, expression.clone()))
    } else if expressions.is_null() && has_elements(fields) {
        let path = [&index, "preference", "matchExpressions"];
        Some(add_below_terms(&path, json!([expression])))
    } else {
        // An empty term matches no node, and must continue to.
        None
    }
}

fn has_elements(list: &Value) -> bool {
    list.as_array().is_some_and(|elements| !elements.is_empty())
}

fn add_below_terms(path: &[&str], value: Value) -> PatchOperation {
    add(&[&TERMS, path].concat(), value)
}

#[cfg(test)]
mod tests;
