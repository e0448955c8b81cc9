//! A three-way merge of pod specs. It carries the changes that others made to an earlier template over to a new one.

use std::collections::BTreeMap;

use belay_objects::{Container, PodSpec};

/// Who changed the earlier template.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Editor {
    /// Another client edited the workload. Applying a manifest overwrites each field that the manifest specifies.
    Client,
    /// Admission edited the pod. It is assumed to edit each unchanged field of a new pod in the same way.
    Admission,
}

impl Editor {
    /// Gives `new` the differences between `old` and `edited`.
    pub(super) fn merge(self, new: &mut PodSpec, old: &PodSpec, edited: &PodSpec) {
        macro_rules! values {
            ($($($field:ident).+),*) => { $(self.value(&mut new.$($field).+, &old.$($field).+, &edited.$($field).+);)* };
        }
        // The selector and the tolerations of the old RuntimeClass do not apply to another one.
        if self == Self::Client || new.runtime_class_name == old.runtime_class_name {
            self.map(
                &mut new.node_selector,
                &old.node_selector,
                &edited.node_selector,
            );
            self.list(&mut new.tolerations, &old.tolerations, &edited.tolerations);
        }
        values!(
            affinity.node_affinity,
            affinity.pod_affinity,
            affinity.pod_anti_affinity,
            topology_spread_constraints
        );
        values!(
            scheduler_name,
            priority_class_name,
            runtime_class_name,
            security_context,
            host_users,
            resources
        );
        values!(termination_grace_period_seconds, active_deadline_seconds);
        if edited.scheduling_gates.is_empty() {
            values!(scheduling_gates);
        }
        self.containers(&mut new.containers, &old.containers, &edited.containers);
        self.containers(
            &mut new.init_containers,
            &old.init_containers,
            &edited.init_containers,
        );
        // A claim can belong to one pod.
        for volume in edited
            .volumes
            .iter()
            .filter(|one| one.persistent_volume_claim.is_none() && one.ephemeral.is_none())
        {
            if old
                .volumes
                .iter()
                .chain(&new.volumes)
                .all(|own| own.name != volume.name)
            {
                new.volumes.push(volume.clone());
            }
        }
    }

    fn containers(self, new: &mut Vec<Container>, old: &[Container], edited: &[Container]) {
        for edited in edited {
            match (
                new.iter_mut().find(|one| one.name == edited.name),
                old.iter().find(|one| one.name == edited.name),
            ) {
                (None, None) => new.push(edited.clone()),
                (Some(new), Some(old)) => {
                    if self == Self::Client {
                        self.map(
                            &mut new.resources.requests,
                            &old.resources.requests,
                            &edited.resources.requests,
                        );
                        self.map(
                            &mut new.resources.limits,
                            &old.resources.limits,
                            &edited.resources.limits,
                        );
                    } else {
                        // A pod's requests default to its limits, so its amounts cannot be merged separately.
                        self.value(&mut new.resources, &old.resources, &edited.resources);
                    }
                    self.value(&mut new.lifecycle, &old.lifecycle, &edited.lifecycle);
                    self.value(
                        &mut new.security_context,
                        &old.security_context,
                        &edited.security_context,
                    );
                }
                (None, Some(_)) | (Some(_), None) => {}
            }
        }
    }

    fn keeps_edit<T: Default + PartialEq>(self, new: &T, old: &T) -> bool {
        new == old && (self == Self::Admission || *new == T::default())
    }

    fn value<T: Clone + Default + PartialEq>(self, new: &mut T, old: &T, edited: &T) {
        if self.keeps_edit(new, old) {
            new.clone_from(edited);
        }
    }

    /// Admission appends items to a list, but applying a manifest replaces the list.
    fn list<T: Clone + PartialEq>(self, new: &mut Vec<T>, old: &Vec<T>, edited: &Vec<T>) {
        self.value(new, old, edited);
        for item in edited
            .iter()
            .filter(|item| self == Self::Admission && !old.contains(item))
        {
            if !new.contains(item) {
                new.push(item.clone());
            }
        }
    }

    pub(super) fn map<T: Clone + PartialEq>(
        self,
        new: &mut BTreeMap<String, T>,
        old: &BTreeMap<String, T>,
        edited: &BTreeMap<String, T>,
    ) {
        for (key, value) in edited {
            if self.keeps_edit(&new.get(key), &old.get(key)) {
                new.insert(key.clone(), value.clone());
            }
        }
    }
}
