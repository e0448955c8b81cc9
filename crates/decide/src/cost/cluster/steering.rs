//! Workloads that choose by themselves which of their pods go.
//!
//! Who names a pod writes a value below 0 on it and scales down in the same breath. Ranks on its siblings are lower, and
//! cannot be taken off in between. So such a workload gets none: where it says so, or once it was seen to do it.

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
    /// It keeps ranks off its pods.
    pub opts_out: bool,
}

/// A workload was seen to name a pod for removal, for the first time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Steered {
    /// UID of the pod's ReplicaSet.
    pub set: Arc<str>,
    /// The pod's name.
    pub pod: Arc<str>,
}

/// Who wrote a value below 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Author {
    Workload,
    /// It was there at the start, or another controller was at work on whole nodes since. Who takes such a value off hands
    /// the workload back.
    PerhapsOtherWriter,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Steering {
    /// Whether each Deployment opts out, by UID.
    deployments: HashMap<Box<str>, bool>,
    /// ReplicaSets that opt out themselves.
    annotated: HashSet<Arc<str>>,
    /// ReplicaSets of workloads that were seen to steer. A new one takes it over from those before it.
    steered: HashMap<Arc<str>, Author>,
    pub(super) news: Vec<Steered>,
}

impl Steering {
    /// Another controller was at work on a node.
    pub(super) fn note_other_writer(&mut self) {
        self.steered.values_mut().for_each(|author| *author = Author::PerhapsOtherWriter);
    }

    pub(super) fn remove_set(&mut self, uid: &str) {
        self.annotated.remove(uid);
        self.steered.remove(uid);
    }
}

/// The value below 0 that somebody else wrote.
fn steers(cost_owner: CostOwner) -> Option<i32> {
    matches!(cost_owner, CostOwner::Theirs { value: ..0, .. }).then(|| cost_owner.effective())
}

impl Cluster {
    /// Takes a Deployment in, new or changed.
    pub fn put_deployment(&mut self, KnownDeployment { uid, opts_out }: KnownDeployment) {
        if self.steering.deployments.insert(uid.clone(), opts_out) != Some(opts_out) {
            for set in self.sets_of.get(&uid).cloned().unwrap_or_default() {
                self.update_skip_reason(&set);
            }
        }
    }

    /// A Deployment is gone. Its ReplicaSets, which go with it or belong to nobody from now on, say so themselves.
    pub fn remove_deployment(&mut self, uid: &str) {
        self.steering.deployments.remove(uid);
    }

    /// Forgets the Deployments that are not among these, by UID.
    pub fn retain_deployments(&mut self, uids: &HashSet<Box<str>>) {
        self.steering.deployments.retain(|uid, _| uids.contains(uid));
    }

    /// Notes what a ReplicaSet says itself, and what it takes over from the others of its workload.
    pub(super) fn note_set(&mut self, set: &Arc<str>, opts_out: bool) {
        if opts_out {
            self.steering.annotated.insert(Arc::clone(set));
        } else {
            self.steering.annotated.remove(set);
        }
        let author = self.workload_of(set).iter().find_map(|set| self.steering.steered.get(set)).copied();
        self.steer(set, author);
    }

    /// Notes that the value of a pod has changed.
    pub(super) fn note_value(&mut self, pod: Steered, before: CostOwner, now: CostOwner) {
        let author = self.steering.steered.get(&pod.set).copied();
        if steers(now).is_some() && steers(now) != steers(before) {
            let is_seen_written = self.last_reconcile_period.is_some();
            self.steer(&pod.set, Some(if is_seen_written { Author::Workload } else { Author::PerhapsOtherWriter }));
            self.steering.news.extend(author.is_none().then_some(pod));
        } else if steers(before).is_some() && steers(now).is_none() && author == Some(Author::PerhapsOtherWriter) {
            self.steer(&pod.set, None);
        }
    }

    /// Forgets ReplicaSets that were gone before their last pod was.
    pub(super) fn forget_steered(&mut self) {
        self.steering.steered.retain(|set, _| self.sets.contains_key(set) || !self.pods.ids_of(set).is_empty());
    }

    fn steer(&mut self, set: &Arc<str>, author: Option<Author>) {
        for set in self.workload_of(set) {
            match author {
                Some(author) => self.steering.steered.insert(Arc::clone(&set), author),
                None => self.steering.steered.remove(&set),
            };
            self.update_skip_reason(&set);
        }
    }

    /// A ReplicaSet and the others of its workload.
    fn workload_of(&self, set: &Arc<str>) -> Vec<Arc<str>> {
        let all = self.sets.get(set).and_then(|known| self.sets_of.get(known.deployment.as_ref()?));
        all.map_or_else(|| vec![Arc::clone(set)], |all| all.iter().cloned().collect())
    }

    fn update_skip_reason(&mut self, set: &Arc<str>) {
        let Some(known) = self.sets.get_mut(set) else { return };
        let Steering { deployments, annotated, steered, .. } = &self.steering;
        // A Deployment copies its annotations to its newest ReplicaSet, and takes none off again
        // (`pkg/controller/deployment/util`, `copyDeploymentAnnotationsToReplicaSet`): where it is known, its own word counts.
        let of_deployment = known.deployment.as_ref().and_then(|uid| deployments.get(uid)).copied();
        let skip_reason = if of_deployment.unwrap_or_else(|| annotated.contains(set)) {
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
