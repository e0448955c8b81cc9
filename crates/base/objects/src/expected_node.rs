//! Decides whether a pod could run on a node once that has launched or returned. Its free capacity is unknown until then.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use belay_kube_rules::taints::{
    self, CLOUD_UNINITIALIZED, KARPENTER_UNREGISTERED, NETWORK_UNAVAILABLE, NOT_READY, UNREACHABLE,
    UNSCHEDULABLE,
};

use crate::karpenter::{Requirement, TemplateSpec};
use crate::node::{Node, Taint};
use crate::pod_affinity::{Expression, NodeTerm};
use crate::workload::HandoverSpec;

/// The taints that a node loses when it returns or has started.
const TRANSIENT_TAINTS: [&str; 6] = [
    UNSCHEDULABLE,
    NOT_READY,
    UNREACHABLE,
    NETWORK_UNAVAILABLE,
    CLOUD_UNINITIALIZED,
    KARPENTER_UNREGISTERED,
];

/// What is known about the labels and taints of a Node, or of a NodeClaim's node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpectedNode {
    /// `None` for a NodeClaim.
    name: Option<String>,
    labels: BTreeMap<String, String>,
    /// Limits on the labels that the cloud provider has yet to choose.
    requirements: Vec<Requirement>,
    taints: Vec<Taint>,
}

impl From<Node> for ExpectedNode {
    fn from(node: Node) -> Self {
        Self {
            name: Some(node.metadata.name),
            labels: node.metadata.labels,
            requirements: Vec::new(),
            taints: node.spec.taints,
        }
    }
}

impl ExpectedNode {
    /// Describes the node of a NodeClaim. Its startup taints are omitted, because the node loses them.
    pub fn launching(labels: BTreeMap<String, String>, spec: TemplateSpec) -> Self {
        Self {
            name: None,
            labels,
            requirements: spec.requirements,
            taints: spec.taints,
        }
    }

    /// Checks the pod's node selector, required node affinity and tolerations.
    pub fn could_run(&self, pod: &HandoverSpec) -> bool {
        let is_selected = pod
            .node_selector
            .iter()
            .all(|(key, value)| self.could_have_label(key, value));

        let required_affinity = pod.affinity.node_affinity.required.as_ref();
        let has_affinity = required_affinity.is_none_or(|selector| {
            selector
                .node_selector_terms
                .iter()
                .any(|term| self.could_match(term))
        });

        is_selected && has_affinity && self.taints.iter().all(|taint| is_harmless(taint, pod))
    }

    fn could_have_label(&self, key: &str, value: &str) -> bool {
        self.could_meet(&Expression {
            key: key.to_owned(),
            operator: "In".to_owned(),
            values: vec![value.to_owned()],
        })
    }

    /// Returns whether the node's labels meet a requirement, or can still be chosen to meet it. Assumes that they can
    /// if a NodeClaim limits the unset label with an operator other than `In` or `DoesNotExist`.
    pub fn could_meet(&self, expression: &Expression) -> bool {
        let key = &expression.key;
        if let Some(value) = self.labels.get(key) {
            return expression.matches_node_value(Some(value));
        }

        let requirement = self
            .requirements
            .iter()
            .find(|requirement| requirement.key == *key);
        let Some(requirement) = requirement else {
            // A NodeClaim has only the current names of the deprecated labels (`apis/v1/labels.go`,
            // `NormalizedLabels`).
            let could_be_added = self.name.is_none() && key.contains("beta.kubernetes.io/");
            return could_be_added || expression.matches_node_value(None);
        };

        match requirement.operator.as_str() {
            "In" => requirement
                .values
                .iter()
                .any(|value| expression.matches_node_value(Some(value))),
            "DoesNotExist" => expression.matches_node_value(None),
            _ => true,
        }
    }

    fn could_match(&self, term: &NodeTerm) -> bool {
        term.match_expressions
            .iter()
            .all(|label| self.could_meet(label))
            && term
                .match_fields
                .iter()
                .all(|field| field.matches_node_value(self.name.as_deref()))
    }
}

/// Returns whether the pod can be scheduled despite the taint, once the node is ready.
fn is_harmless(Taint { key, value, effect }: &Taint, pod: &HandoverSpec) -> bool {
    let is_tolerated = pod.tolerations.iter().any(|toleration| {
        taints::tolerates(
            [
                &toleration.key,
                &toleration.operator,
                &toleration.value,
                &toleration.effect,
            ],
            [key, value, effect],
        )
    });
    is_tolerated || effect == "PreferNoSchedule" || TRANSIENT_TAINTS.contains(&key.as_str())
}
