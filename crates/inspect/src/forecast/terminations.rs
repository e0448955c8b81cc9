//! Finds the pods and VolumeAttachments that may not disappear after their deletion.

use std::collections::{HashMap, HashSet};

use belay_core::taints::OUT_OF_SERVICE;
use belay_forecast::{Facts, Termination};
use belay_objects::{Node, Pod, VolumeAttachment};
use jiff::Timestamp;

use super::indexes::PodIndex;

/// The finalizers that Kubernetes itself removes.
const BUILT_IN_FINALIZERS: [&str; 3] = [
    "batch.kubernetes.io/job-tracking",
    "foregroundDeletion",
    "orphan",
];

/// A pod that still exists this long after its grace period is treated as stuck.
const OVERDUE_SECONDS: i64 = 5 * 60;

/// A pod that has a finalizer or is terminating.
struct Candidate {
    index: PodIndex,
    finalizers: Vec<String>,
    /// `metadata.deletionTimestamp`, which is when the grace period ends.
    grace_ends: Option<Timestamp>,
}

/// The pods and nodes that decide whether a termination ends.
#[derive(Default)]
pub(super) struct Terminations {
    unreachable_nodes: Vec<String>,
    /// The positions of the pods that need their kubelet to terminate, by the name of their node.
    by_node: HashMap<String, Vec<PodIndex>>,
    candidates: Vec<Candidate>,
    /// The node and the name of each deleted VolumeAttachment, and the time of its deletion.
    attachments: Vec<((String, String), Timestamp)>,
    /// The latest time at which a pod was created or changed a condition.
    last_change: Option<Timestamp>,
}

impl Terminations {
    pub(super) fn add_node(&mut self, node: &Node) {
        let is_unreachable = node
            .status
            .conditions
            .iter()
            .any(|one| one.type_ == "Ready" && one.status == "Unknown");
        if is_unreachable
            && node
                .spec
                .taints
                .iter()
                .all(|taint| taint.key != OUT_OF_SERVICE)
        {
            self.unreachable_nodes.push(node.metadata.name.clone());
        }
    }

    pub(super) fn add_attachment(&mut self, attachment: &VolumeAttachment) {
        if let Some(deleted_at) = attachment.metadata.deletion_timestamp {
            self.attachments.push((
                (
                    attachment.spec.node_name.clone(),
                    attachment.metadata.name.clone(),
                ),
                deleted_at,
            ));
        }
    }

    pub(super) fn add_pod(&mut self, pod: &Pod, index: PodIndex) {
        let transitions = pod
            .status
            .conditions
            .iter()
            .map(|condition| condition.last_transition_time);
        self.last_change = transitions
            .chain([pod.metadata.creation_timestamp, self.last_change])
            .max()
            .flatten();
        // Without a grace period, the API server does not wait for the kubelet.
        if pod.spec.termination_grace_period_seconds != Some(0) {
            self.by_node
                .entry(pod.spec.node_name.clone())
                .or_default()
                .push(index);
        }
        let finalizers: Vec<String> = custom_finalizers(pod).cloned().collect();
        let grace_ends = pod.metadata.deletion_timestamp;
        if grace_ends.is_some() || !finalizers.is_empty() {
            self.candidates.push(Candidate {
                index,
                finalizers,
                grace_ends,
            });
        }
    }

    /// Sets [`belay_forecast::PodFacts::termination`], [`Facts::unreachable_nodes`] and [`Facts::stuck_attachments`].
    pub(super) fn apply(&self, now: Timestamp, is_time_known: bool, facts: &mut Facts) {
        let unreachable: HashSet<PodIndex> = self
            .unreachable_nodes
            .iter()
            .filter_map(|node| self.by_node.get(node))
            .flatten()
            .copied()
            .collect();
        // A dump often has pods that terminated normally soon after it was written.
        let observed_at = self.last_change.filter(|_| !is_time_known).unwrap_or(now);
        let stuck = self
            .attachments
            .iter()
            .filter(|(_, at)| observed_at.duration_since(*at).as_secs() > OVERDUE_SECONDS);
        facts.stuck_attachments = stuck.map(|(names, _)| names.clone()).collect();
        facts.stuck_attachments.sort_unstable();
        facts.unreachable_nodes.clone_from(&self.unreachable_nodes);
        let is_overdue = |pod: &Candidate, now: Timestamp| {
            pod.grace_ends
                .is_some_and(|end| now.duration_since(end).as_secs() > OVERDUE_SECONDS)
        };
        let reachable = || {
            self.candidates
                .iter()
                .filter(|pod| !unreachable.contains(&pod.index))
        };
        let stuck: HashSet<&String> = reachable()
            .filter(|pod| is_overdue(pod, now))
            .flat_map(|pod| &pod.finalizers)
            .collect();
        for pod in reachable() {
            facts.pods[pod.index.0].termination = match (
                pod.finalizers.iter().find(|name| stuck.contains(name)),
                pod.finalizers.first(),
            ) {
                (Some(name), _) => Termination::StuckFinalizer(name.clone()),
                (None, Some(name)) => Termination::Finalizer(name.clone()),
                (None, None) if is_overdue(pod, observed_at) => Termination::Overdue,
                (None, None) => Termination::Normal,
            };
        }
        for index in &unreachable {
            facts.pods[index.0].termination = Termination::Unreachable;
        }
    }
}

/// Returns whether the pod is deleted, but has a finalizer that Kubernetes does not remove.
pub(super) fn is_finalizing(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_some() && custom_finalizers(pod).next().is_some()
}

fn custom_finalizers(pod: &Pod) -> impl Iterator<Item = &String> {
    pod.metadata
        .finalizers
        .iter()
        .filter(|name| !BUILT_IN_FINALIZERS.contains(&name.as_str()))
}
