//! Finds the workload of a pod.

#[cfg(test)]
mod tests;

use std::collections::HashMap;

use belay_kube_rules::labels::TEMPLATE_HASH_LABEL;
use belay_kube_rules::workload::{Parent, ParentKind};

use crate::meta::{Meta, Owner};
use crate::related_kind::RelatedKind;

/// The top-level controller of a pod, in the pod's namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkloadRef<'a> {
    /// Empty for the core group.
    pub group: &'a str,
    pub kind: &'a str,
    pub name: &'a str,
}

impl<'a> WorkloadRef<'a> {
    pub fn new(kind: RelatedKind, name: &'a str) -> Self {
        Self {
            group: kind.group(),
            kind: kind.name(),
            name,
        }
    }

    fn from_owner(owner: &'a Owner) -> Self {
        let group = owner
            .api_version
            .split_once('/')
            .map_or("", |(group, _)| group);
        Self {
            group,
            kind: &owner.kind,
            name: &owner.name,
        }
    }

    fn is(self, kind: RelatedKind) -> bool {
        self.kind == kind.name() && self.group == kind.group()
    }
}

impl Meta {
    /// Returns a pod's workload, as far as the pod shows it. The ReplicaSets of one Deployment or Rollout are one
    /// workload, which also includes the pods that were detached from them.
    pub fn workload(&self) -> Option<WorkloadRef<'_>> {
        let owner = self.controller()?;
        if owner.kind == "ReplicaSet"
            && let Some(parent) = Parent::derive(&owner.name, |key| self.label(key))
        {
            let kind = match parent.kind {
                ParentKind::Deployment => RelatedKind::Deployment,
                ParentKind::Rollout => RelatedKind::Rollout,
            };
            return Some(WorkloadRef::new(kind, parent.name));
        }
        Some(WorkloadRef::from_owner(owner))
    }
}

/// The Deployment or Rollout of each ReplicaSet in the input, by namespace and name. `None` if it has neither.
#[derive(Debug, Default)]
pub struct ReplicaSetOwners(HashMap<String, HashMap<String, Option<Owner>>>);

impl ReplicaSetOwners {
    /// Adds a ReplicaSet. Returns whether it is a workload itself.
    pub fn add(&mut self, set: &Meta) -> bool {
        let parent = set.controller().filter(|owner| {
            let owner = WorkloadRef::from_owner(owner);
            owner.is(RelatedKind::Deployment) || owner.is(RelatedKind::Rollout)
        });
        self.0
            .entry(set.namespace.clone())
            .or_default()
            .insert(set.name.clone(), parent.cloned());
        parent.is_none()
    }

    /// Like [`Meta::workload`], but prefers what the pod's ReplicaSet shows.
    pub fn workload_of<'a>(&'a self, pod: &'a Meta) -> Option<WorkloadRef<'a>> {
        let direct = WorkloadRef::from_owner(pod.controller()?);
        if !direct.is(RelatedKind::ReplicaSet) {
            return Some(direct);
        }

        if let Some(sets) = self.0.get(&pod.namespace)
            && let Some(parent) = sets.get(direct.name)
        {
            return Some(parent.as_ref().map_or(direct, WorkloadRef::from_owner));
        }

        let derived = pod.workload()?;
        // In an anonymized snapshot, the name of the ReplicaSet does not end with the hash.
        let is_renamed = derived == direct && pod.label(TEMPLATE_HASH_LABEL).is_some();
        if is_renamed {
            return Some(WorkloadRef::new(RelatedKind::Deployment, direct.name));
        }
        Some(derived)
    }
}
