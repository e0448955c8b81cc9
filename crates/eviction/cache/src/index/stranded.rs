//! Pods that were evicted from a node, and whose replacements are unschedulable.
//!
//! Nothing in the API links a replacement to the node of the pod before it. The cache therefore remembers which
//! controllers lost a pod on each node that is being removed. It recognizes a controller's pods by their names, which
//! differ only in the last part.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use belay_holds::handover::plan::OutlookQuery;
use belay_holds::node_removal::NodeRemoval;
use belay_holds::time::later;
use belay_holds::view::{Job, PodView};
use jiff::{SignedDuration, Timestamp};

use super::{Index, PodKey, State, WorkloadKey, add_to_set, get, remove_from_set};

/// How long before Belay observes a drain its first replacement pod can have been created.
const OBSERVATION_LAG: SignedDuration = SignedDuration::from_secs(10);

/// How long a pod that another node's drain has stranded can end holds. After that, its node is not expected to return
/// with the current drains.
const BATCH_DURATION: SignedDuration = SignedDuration::from_hours(1);

#[derive(Default)]
pub(super) struct Stranded {
    /// The name prefixes of the pods that have left each node.
    departed: HashMap<Arc<str>, HashSet<PodKey>>,
    /// The creation times and names of the unschedulable pods, by their name prefix.
    unschedulable: HashMap<PodKey, BTreeSet<(Timestamp, Arc<str>)>>,
}

impl Stranded {
    pub(super) fn forget_unschedulable_pods(&mut self) {
        self.unschedulable.clear();
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.unschedulable.is_empty()
    }
}

/// Returns a pod's name without its last part. The pods of one controller have the same prefix.
fn name_prefix(pod: &PodView) -> PodKey {
    let prefix = match pod.name.rsplit_once('-') {
        Some((prefix, _)) => prefix,
        None => &pod.name,
    };
    PodKey::new(&pod.namespace, prefix)
}

/// Returns whether a pod that leaves gets a replacement. A job gets none if it has ended, or if its owner deletes it.
fn is_replaced(pod: &PodView) -> bool {
    match &pod.job {
        Some(Job::Ended { .. }) => false,
        Some(Job::Running(_)) => pod.shutdown.is_evicted,
        None => pod.shutdown.is_evicted || !pod.is_finished(),
    }
}

impl State {
    /// Records whether a pod is unschedulable, and whether it is leaving a node that has a removal signal. If
    /// `is_deleted`, `pod` is its last state. Otherwise the cache still has the previous one.
    pub(super) fn track_stranded(&mut self, pod: &PodView, is_deleted: bool) {
        let stranded = &mut self.stranded;
        let previous = get(&self.pods, &pod.namespace, &pod.name).map_or(pod, Box::as_ref);
        let entry = |pod: &PodView| (pod.created_at, Arc::clone(&pod.name));
        if previous.unschedulable {
            remove_from_set(
                &mut stranded.unschedulable,
                &name_prefix(pod),
                &entry(previous),
            );
        }
        let is_leaving = is_deleted || pod.terminating;
        if pod.unschedulable && !is_leaving {
            add_to_set(&mut stranded.unschedulable, name_prefix(pod), entry(pod));
        }

        let Some(node) = &pod.node else { return };
        if !is_leaving || !is_replaced(pod) || !self.node_removals.contains_key(node) {
            return;
        }

        // Nothing else shrinks `departed`, so before a node is added, forget those that have no removal signal anymore.
        if !stranded.departed.contains_key(node) {
            stranded
                .departed
                .retain(|other, _| self.node_removals.contains_key(other));
        }
        stranded
            .departed
            .entry(Arc::clone(node))
            .or_default()
            .insert(name_prefix(pod));
    }

    /// Returns whether a pod replaces one that has left `node` in a drain that started at `drained_since`.
    fn replaces_pod_of(&self, pod: &PodView, node: &str, drained_since: Timestamp) -> bool {
        let departed = self.stranded.departed.get(node);
        drained_since.duration_since(pod.created_at) <= OBSERVATION_LAG
            && departed.is_some_and(|prefixes| prefixes.contains(&name_prefix(pod)))
    }

    /// Returns whether a pod was recently stranded by the drain of a node that can return. Tools that drain a batch of
    /// nodes uncordon none of them until all are drained.
    pub(super) fn is_stranded_by_batch(&self, pod: &PodView, requested_at: Timestamp) -> bool {
        let is_recent = requested_at.duration_since(pod.created_at) < BATCH_DURATION;
        is_recent
            && self.node_removals.iter().any(|(node, removal)| {
                removal.can_return() && self.replaces_pod_of(pod, node, removal.since)
            })
    }

    /// Returns since when an evicted pod has been unschedulable, if it may need the node with this signal back. It has
    /// left that node, or another one of the same batch. A pod that was stranded earlier could not use the node.
    pub(super) fn needed_back_since(&self, removal: &NodeRemoval) -> Option<Timestamp> {
        let oldest_replacement = |prefix: &PodKey, other: &NodeRemoval| {
            let earliest = later(other.since.max(removal.since), -OBSERVATION_LAG);
            let pods = self.stranded.unschedulable.get(prefix)?;
            let (created_at, _) = pods.range((earliest, Arc::default())..).next()?;
            Some(*created_at)
        };

        let departed = self.stranded.departed.iter();
        departed
            .filter_map(|(node, prefixes)| Some((self.node_removals.get(node)?, prefixes)))
            .filter(|(other, _)| other.can_return())
            .flat_map(|(other, prefixes)| {
                prefixes
                    .iter()
                    .filter_map(|prefix| oldest_replacement(prefix, other))
            })
            .min()
    }

    fn unschedulable_pods(&self) -> impl Iterator<Item = &PodView> {
        self.stranded
            .unschedulable
            .iter()
            .flat_map(|(prefix, pods)| {
                pods.iter().filter_map(|(_, name)| {
                    get(&self.pods, &prefix.namespace, name).map(Box::as_ref)
                })
            })
    }

    /// Returns whether a pod's workload has a handover hold that was not released.
    fn is_workload_held(&self, pod: &PodView) -> bool {
        let Some(deployment) = self.deployment_of(pod) else {
            return false;
        };
        self.holds_of(&WorkloadKey::for_workload(deployment))
            .any(|hold| !hold.status.phase.is_released())
    }
}

impl Index {
    /// Returns whether a pod of this StatefulSet has left a node that is being removed.
    pub fn has_evicted_member(&self, namespace: &str, stateful_set: &str) -> bool {
        let state = self.state.read();
        let prefix = PodKey::new(namespace, stateful_set);
        let mut departed = state.stranded.departed.iter();
        departed.any(|(node, prefixes)| {
            state.node_removals.contains_key(node) && prefixes.contains(&prefix)
        })
    }

    /// Returns the creation time of the oldest unschedulable pod of another workload that replaces a pod that left the
    /// held pod's node, or another node that is being drained. Ignores pods that were created more than
    /// `OBSERVATION_LAG` before that drain started. Returns `None` if the held pod's node has no removal signal.
    ///
    /// If the cache started after the eviction was requested, it may have missed evictions. Then a pod is also treated
    /// as a replacement if its workload has no unreleased handover hold.
    pub fn stranded_since(
        &self,
        query: &OutlookQuery,
        cache_started_at: Timestamp,
    ) -> Option<Timestamp> {
        let state = self.state.read();
        let removal = state.node_removals.get(&*query.node)?;
        let drained_since = removal.since.min(query.requested_at);

        let has_missed_evictions = cache_started_at > query.requested_at;
        let replaces_evicted_pod = |pod: &PodView| {
            let may_replace = has_missed_evictions
                && drained_since.duration_since(pod.created_at) <= OBSERVATION_LAG
                && !state.is_workload_held(pod);
            may_replace
                || state.replaces_pod_of(pod, &query.node, drained_since)
                || state.is_stranded_by_batch(pod, query.requested_at)
        };

        state
            .unschedulable_pods()
            .filter(|pod| !query.unschedulable.contains(&*pod.uid))
            .filter(|pod| replaces_evicted_pod(pod))
            .map(|pod| pod.created_at)
            .min()
    }
}
