//! Decides which bindings are denied, so that the pods of a command land on their planned nodes.
//!
//! kube-scheduler tries a pod's `status.nominatedNodeName` first, but usually binds a new pod before the leader can set
//! that field. A denied binding makes kube-scheduler try again after its backoff.
//!
//! Steering applies to any new, steerable pod of the moved workloads, because only a StatefulSet's new pod shows which
//! pod it replaces. Kubernetes does not promise support for other writers of the field (KEP-5278). If kube-scheduler
//! ignores a nomination, the pod is only delayed. The alternatives are worse:
//!
//! - A pod with a scheduling gate is not scheduled while the gate's controller is unavailable.
//! - Binding pods directly skips kube-scheduler's filters.
//! - Required node affinity cannot be relaxed if the node fills up or is removed.
//! - Preferred node affinity can be outweighed, and in a large cluster only a sample of the nodes is scored. It also
//!   remains on the pod, and affects Karpenter's simulation.
//! - Taints specify only which nodes to avoid, and Karpenter usually treats `PreferNoSchedule` as a hard rule.
//! - Any pod with a higher priority can take the capacity of a placeholder pod.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::{Execution, PodMove, PodView, Step};

/// Bindings are denied only for pods younger than this. kube-scheduler's default backoff of 1, 2 and 4 seconds gives
/// the leader two attempts, and delays a pod by about 7 seconds if there is no leader.
pub(super) const DENIAL_WINDOW: SignedDuration = SignedDuration::from_secs(5);

/// A pod that has no node at this age is no longer steered.
const NOMINATION_WINDOW: SignedDuration = SignedDuration::from_secs(10);

/// Steering continues this long into the step `Deleting`, because a StatefulSet creates a pod only after the old pod
/// is deleted.
const STEERING_WHILE_DELETING: SignedDuration = SignedDuration::from_secs(30);

impl Execution {
    /// Returns until when the command's pods are steered, or `None` if they are not steered in this step.
    fn steered_until(&self) -> Option<Timestamp> {
        // If Karpenter evicts the pods, they are not steered.
        self.evicting_since?;

        let period = match self.step {
            Step::Evicting => super::step::EVICTION_TIMEOUT,
            Step::Deleting => STEERING_WHILE_DELETING,
            Step::Tainting | Step::Validating | Step::Launching | Step::Withdrawing => return None,
        };
        self.since.checked_add(period).ok()
    }

    /// Returns whether new pods of the command's workloads are steered.
    pub fn is_steering(&self, now: Timestamp) -> bool {
        self.steered_until().is_some_and(|until| now < until)
    }

    /// Returns whether the pod was created for one of the command's workloads after the evictions started.
    pub(super) fn is_replacement_pod(&self, pod: &PodView) -> bool {
        let is_new = self
            .evicting_since
            .is_some_and(|since| pod.created >= since);
        is_new && !pod.is_terminating && self.moves.iter().any(|pod_move| pod_move.is_of(pod))
    }

    /// Returns the replacement pods that have no node.
    pub(super) fn unplaced<'a>(&'a self, pods: &'a [PodView]) -> impl Iterator<Item = &'a PodView> {
        pods.iter()
            .filter(|pod| pod.node.is_empty() && self.is_replacement_pod(pod))
    }

    /// Returns the replacement pods that are waiting for their planned node.
    pub(super) fn steered<'a>(
        &'a self,
        pods: &'a [PodView],
        now: Timestamp,
    ) -> impl Iterator<Item = &'a PodView> {
        self.unplaced(pods)
            .filter(move |pod| pod.is_steerable && pod.is_younger_than(NOMINATION_WINDOW, now))
    }
}

/// The workloads whose new pods are steered. The steering ends on time even if no leader updates the record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SteeredWorkloads {
    /// The end of the steering, by namespace and workload.
    until: BTreeMap<String, BTreeMap<String, Timestamp>>,
}

impl SteeredWorkloads {
    pub fn new(executions: &[Execution]) -> Self {
        let mut steered = Self::default();
        for execution in executions {
            let Some(until) = execution.steered_until() else {
                continue;
            };
            for pod_move in &execution.moves {
                steered.steer_until(pod_move, until);
            }
        }
        steered
    }

    /// Steers the moved pod's workload, if it has one, until `until` or a later end that is already set.
    fn steer_until(&mut self, pod_move: &PodMove, until: Timestamp) {
        if pod_move.workload.is_empty() {
            return;
        }
        let workloads = self
            .until
            .entry(pod_move.namespace().to_owned())
            .or_default();
        let end = workloads.entry(pod_move.workload.clone()).or_insert(until);
        *end = until.max(*end);
    }

    pub fn is_empty(&self) -> bool {
        self.until.is_empty()
    }

    /// Returns whether any pod in the namespace can be steered.
    pub fn has_namespace(&self, namespace: &str) -> bool {
        self.until.contains_key(namespace)
    }

    /// Returns the message with which to deny the pod's binding to `node`, or `None` to allow the binding.
    pub fn denial(&self, pod: &PodView, node: &str, now: Timestamp) -> Option<String> {
        let workloads = self.until.get(&pod.object.namespace)?;
        let until = workloads.get(&pod.workload)?;

        let is_denied = now < *until
            && pod.is_steerable
            && pod.nominated_node != node
            && pod.is_younger_than(DENIAL_WINDOW, now);
        is_denied.then(|| denial_message(&pod.workload))
    }

    /// Like [`Self::denial`], for a pod that could not be read. Its name shows its workload, and its age is counted from
    /// its first binding. Allowing the binding could take the capacity that was planned for another pod.
    pub fn denial_if_unread(
        &self,
        namespace: &str,
        name: &str,
        waited: Duration,
        now: Timestamp,
    ) -> Option<String> {
        if waited >= DENIAL_WINDOW.unsigned_abs() {
            return None;
        }

        let workloads = self.until.get(namespace)?;
        let (workload, _) = workloads
            .iter()
            .find(|(workload, until)| now < **until && is_named_like(workload, name))?;
        Some(denial_message(workload))
    }
}

/// Returns whether a workload, as `KIND/NAME`, gives its pods names like this one.
fn is_named_like(workload: &str, pod: &str) -> bool {
    let Some((kind, name)) = workload.split_once('/') else {
        return false;
    };

    // The first part is empty if the workload's name is followed by a dash.
    let suffix: Vec<&str> = pod.strip_prefix(name).unwrap_or(pod).split('-').collect();
    match (kind, &suffix[..]) {
        ("StatefulSet", ["", ordinal]) => ordinal.parse::<u32>().is_ok(),
        ("Deployment" | "Rollout", ["", _, random]) | ("ReplicaSet" | "Job", ["", random]) => {
            random.len() == 5
        }
        _ => false,
    }
}

fn denial_message(workload: &str) -> String {
    format!(
        "Belay is consolidating nodes, and steers the new pods of {workload} to their planned nodes. kube-scheduler \
         retries within seconds. No action is needed"
    )
}
