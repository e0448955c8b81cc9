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

use serde_json::Value;

use crate::view::hold::{HoldView, Phase};

pub use belay_kube_rules::labels::{ROLLOUT_HASH_LABEL, TEMPLATE_HASH_LABEL};

/// The list of nodes to avoid is filled up to this length with other nodes that are being removed. Those accept few new
/// pods anyway, and during an upgrade of a large cluster the full list would be most of the pod's size.
const MAX_NODES: usize = 50;

/// The longest label value. A node's name can be longer, and then its hostname label is not its name. The API server
/// accepts a longer value in a preferred term, but kube-scheduler's NodeAffinity plugin then fails to schedule the pod.
const LONGEST_LABEL_VALUE: usize = 63;

const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// The JSON text before and after a value.
#[derive(Clone, Copy, Debug)]
struct Wrapper {
    before: &'static str,
    after: &'static str,
}

impl Wrapper {
    const NONE: Self = Self {
        before: "",
        after: "",
    };
    const LIST: Self = Self {
        before: "[",
        after: "]",
    };

    fn write_around(self, json: &mut Vec<u8>, write_value: impl FnOnce(&mut Vec<u8>)) {
        json.extend_from_slice(self.before.as_bytes());
        write_value(json);
        json.extend_from_slice(self.after.as_bytes());
    }
}

/// A place in the pod at which the term can be added.
#[derive(Clone, Copy, Debug)]
struct InsertionPoint {
    path: &'static str,
    /// Creates the missing parent fields of the term.
    parents: Wrapper,
}

const AFFINITY: InsertionPoint = InsertionPoint {
    path: "/spec/affinity",
    parents: Wrapper {
        before: r#"{"nodeAffinity":{"preferredDuringSchedulingIgnoredDuringExecution":["#,
        after: "]}}",
    },
};
const NODE_AFFINITY: InsertionPoint = InsertionPoint {
    path: "/spec/affinity/nodeAffinity",
    parents: Wrapper {
        before: r#"{"preferredDuringSchedulingIgnoredDuringExecution":["#,
        after: "]}",
    },
};
const TERMS: InsertionPoint = InsertionPoint {
    path: "/spec/affinity/nodeAffinity/preferredDuringSchedulingIgnoredDuringExecution",
    parents: Wrapper::LIST,
};
const NEXT_TERM: InsertionPoint = InsertionPoint {
    path: "/spec/affinity/nodeAffinity/preferredDuringSchedulingIgnoredDuringExecution/-",
    parents: Wrapper::NONE,
};

/// The term's JSON before and after its expression. Writing it as text is five times faster than serializing it.
/// kube-scheduler scales the best node's sum of weights to the maximum score, so the lowest weight is enough.
const TERM: Wrapper = Wrapper {
    before: r#"{"weight":1,"preference":{"matchExpressions":["#,
    after: "]}}",
};

/// The expression's JSON before and after the node list.
const EXPRESSION: Wrapper = Wrapper {
    before: r#"{"key":"kubernetes.io/hostname","operator":"NotIn","values":"#,
    after: "}",
};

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
        let InsertionPoint { path, parents } = self.insertion_point;
        write_add_operation(json, path, parents, |json| write_term(json, self.nodes));

        for (index, term) in self.own_terms.iter().enumerate().take(MAX_OWN_TERMS) {
            let expressions = &term["preference"]["matchExpressions"];
            let fields = &term["preference"]["matchFields"];
            let (path_end, parents) = if has_elements(expressions) {
                ("/-", Wrapper::NONE)
            } else if expressions.is_null() && has_elements(fields) {
                ("", Wrapper::LIST)
            } else {
                // An empty term matches no node, and must continue to.
                continue;
            };

            json.push(b',');
            let path = format!(
                "{}/{index}/preference/matchExpressions{path_end}",
                TERMS.path
            );
            write_add_operation(json, &path, parents, |json| {
                write_expression(json, self.nodes);
            });
        }
    }
}

fn has_elements(list: &Value) -> bool {
    list.as_array().is_some_and(|elements| !elements.is_empty())
}

/// Writes an operation that adds a value at `path`, inside its missing `parents`.
fn write_add_operation(
    json: &mut Vec<u8>,
    path: &str,
    parents: Wrapper,
    write_value: impl FnOnce(&mut Vec<u8>),
) {
    json.extend_from_slice(br#"{"op":"add","path":""#);
    json.extend_from_slice(path.as_bytes());
    json.extend_from_slice(br#"","value":"#);
    parents.write_around(json, write_value);
    json.push(b'}');
}

fn write_term(json: &mut Vec<u8>, nodes: &[String]) {
    TERM.write_around(json, |json| write_expression(json, nodes));
}

fn write_expression(json: &mut Vec<u8>, nodes: &[String]) {
    EXPRESSION.write_around(json, |json| {
        // Serializing strings cannot fail.
        let _ = serde_json::to_writer(json, nodes);
    });
}

/// Returns the patch that makes a pod avoid `nodes`, given the `spec.affinity` in the admission request.
///
/// The patch only adds missing fields or appends to an existing list, so it always applies. This matters because a
/// failed patch blocks pod creation even with `failurePolicy: Ignore`. Returns `None` if `nodes` is empty, the pod
/// already has the term, or the affinity is malformed. The API server rejects a malformed pod anyway.
pub fn patch<'a>(nodes: &'a [String], affinity: &'a Value) -> Option<AffinityPatch<'a>> {
    if nodes.is_empty() {
        return None;
    }

    let node_affinity = &affinity["nodeAffinity"];
    let preferred_terms = &node_affinity[PREFERRED];
    let insertion_point = match (affinity, node_affinity, preferred_terms) {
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

/// Returns Belay's term as a value, for comparison with the pod's terms.
fn term(nodes: &[String]) -> Option<Value> {
    let mut json = Vec::new();
    write_term(&mut json, nodes);
    serde_json::from_slice(&json).ok()
}

#[cfg(test)]
mod tests;
