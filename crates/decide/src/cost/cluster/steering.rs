//! *Steered* workloads: those that choose which of their pods a scale-down deletes.
//!
//! Such a workload writes a negative deletion cost on a pod and scales down immediately. Belay's values on the other
//! pods would be lower, and cannot be removed in time. A workload therefore gets no values if it opts out, or once
//! Belay has seen it write a negative value.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use super::Cluster;
use crate::cost::view::SkipReason;
use crate::view::cost::CostOwner;

/// A Deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownDeployment {
    /// `metadata.uid`.
    pub uid: Box<str>,
    /// Whether the Deployment opts out of deletion costs.
    pub opts_out: bool,
}

/// The first time that a workload was seen to mark a pod for deletion with a negative value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkedPod {
    /// UID of the pod's ReplicaSet.
    pub set: Arc<str>,
    /// The pod's name.
    pub pod: Arc<str>,
}

/// The presumed writer of a negative value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Author {
    Workload,
    /// The value existed at startup, or another controller has since written to whole nodes. If the value is removed,
    /// Belay manages the workload again.
    PerhapsOtherWriter,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Steering {
    /// Whether each Deployment opts out, by UID.
    deployments: HashMap<Box<str>, bool>,
    /// ReplicaSets that opt out themselves.
    annotated: HashSet<Arc<str>>,
    /// ReplicaSets of workloads that wrote a negative value. A new ReplicaSet inherits the entry from its predecessors.
    steered: HashMap<Arc<str>, Author>,
    pub(super) newly_marked: Vec<MarkedPod>,
}

impl Steering {
    /// Records that another controller wrote to the pods of a node.
    pub(super) fn note_other_writer(&mut self) {
        self.steered
            .values_mut()
            .for_each(|author| *author = Author::PerhapsOtherWriter);
    }

    pub(super) fn remove_set(&mut self, uid: &str) {
        self.annotated.remove(uid);
        self.steered.remove(uid);
    }
}

/// Returns the value if it is negative and another client wrote it.
fn foreign_negative_cost(cost_owner: CostOwner) -> Option<i32> {
    matches!(cost_owner, CostOwner::Theirs { value: ..0, .. }).then(|| cost_owner.effective())
}

impl Cluster {
    /// Inserts or updates a Deployment.
    pub fn put_deployment(&mut self, KnownDeployment { uid, opts_out }: KnownDeployment) {
        if self.steering.deployments.insert(uid.clone(), opts_out) != Some(opts_out) {
            for set in self
                .sets_by_deployment
                .get(&uid)
                .cloned()
                .unwrap_or_default()
            {
                self.update_skip_reason(&set);
            }
        }
    }

    /// Removes a Deployment. Its ReplicaSets get their own watch events when they are deleted or orphaned.
    pub fn remove_deployment(&mut self, uid: &str) {
        self.steering.deployments.remove(uid);
    }

    /// Removes the Deployments whose UID is not in `uids`.
    pub fn retain_deployments(&mut self, uids: &HashSet<Box<str>>) {
        self.steering
            .deployments
            .retain(|uid, _| uids.contains(uid));
    }

    /// Records whether a ReplicaSet opts out, and what it inherits from the workload's other ReplicaSets.
    pub(super) fn note_set(&mut self, set: &Arc<str>, opts_out: bool) {
        if opts_out {
            self.steering.annotated.insert(Arc::clone(set));
        } else {
            self.steering.annotated.remove(set);
        }
        let author = self
            .workload_of(set)
            .iter()
            .find_map(|set| self.steering.steered.get(set))
            .copied();
        self.set_author(set, author);
    }

    /// Records a change to a pod's value.
    pub(super) fn note_value(&mut self, pod: MarkedPod, previous: CostOwner, current: CostOwner) {
        let author = self.steering.steered.get(&pod.set).copied();
        if foreign_negative_cost(current).is_some()
            && foreign_negative_cost(current) != foreign_negative_cost(previous)
        {
            let is_after_startup = self.last_reconcile_period.is_some();
            self.set_author(
                &pod.set,
                Some(if is_after_startup {
                    Author::Workload
                } else {
                    Author::PerhapsOtherWriter
                }),
            );
            self.steering
                .newly_marked
                .extend(author.is_none().then_some(pod));
        } else if foreign_negative_cost(previous).is_some()
            && foreign_negative_cost(current).is_none()
            && author == Some(Author::PerhapsOtherWriter)
        {
            self.set_author(&pod.set, None);
        }
    }

    /// Drops the entries of ReplicaSets that were deleted before their last pod.
    pub(super) fn forget_steered(&mut self) {
        self.steering
            .steered
            .retain(|set, _| self.sets.contains_key(set) || !self.pods.ids_in_set(set).is_empty());
    }

    fn set_author(&mut self, set: &Arc<str>, author: Option<Author>) {
        for set in self.workload_of(set) {
            match author {
                Some(author) => self.steering.steered.insert(Arc::clone(&set), author),
                None => self.steering.steered.remove(&set),
            };
            self.update_skip_reason(&set);
        }
    }

    /// Returns all ReplicaSets of the workload that `set` belongs to.
    fn workload_of(&self, set: &Arc<str>) -> Vec<Arc<str>> {
        let sibling_sets = self
            .sets
            .get(set)
            .and_then(|known| self.sets_by_deployment.get(known.deployment.as_ref()?));
        sibling_sets.map_or_else(
            || vec![Arc::clone(set)],
            |all| all.iter().cloned().collect(),
        )
    }

    fn update_skip_reason(&mut self, set: &Arc<str>) {
        let Some(known) = self.sets.get_mut(set) else {
            return;
        };
        let Steering {
            deployments,
            annotated,
            steered,
            ..
        } = &self.steering;
        // A Deployment copies its annotations to its newest ReplicaSet and never removes them, so a known Deployment
        // takes precedence (`pkg/controller/deployment/util`, `copyDeploymentAnnotationsToReplicaSet`).
        let deployment_opts_out = known
            .deployment
            .as_ref()
            .and_then(|uid| deployments.get(uid))
            .copied();
        let skip_reason = if deployment_opts_out.unwrap_or_else(|| annotated.contains(set)) {
            Some(SkipReason::OptedOut)
        } else {
            steered.contains_key(set).then_some(SkipReason::Steered)
        };
        if known.set.skip_reason != skip_reason {
            known.set.skip_reason = skip_reason;
            self.dirty.sets.insert(Arc::clone(set));
        }
    }
}
