//! Restricts instance types to the huge pages and extended resources that Karpenter knows of.
//!
//! Karpenter compares a pod's requests with the instance type's allocatable resources (`fits` in
//! `pkg/controllers/provisioning/scheduling/nodeclaim.go`), which the NodeClaim's status repeats. It launches no node
//! for a resource that only the kubelet or a device plugin reports.

use std::collections::{BTreeMap, BTreeSet};

use belay_kube_rules::labels::INSTANCE_TYPE;
use belay_objects::{InstanceType, Resources};

use crate::builder::source::NodeSource;

/// The huge pages and extended resources that the configured instance types and the NodeClaims report.
#[derive(Debug, Default)]
pub(super) struct ReportedResources {
    by_type: BTreeMap<String, Resources>,
    /// The types whose resources are all listed by a source, unlike those that are only in a price table.
    complete: BTreeSet<String>,
    /// The types that have an initialized node.
    started: BTreeSet<String>,
}

impl ReportedResources {
    /// Call this before the `configured` types are completed with the resources of nodes.
    pub(super) fn new(configured: &[InstanceType], sources: &[NodeSource]) -> Self {
        let mut reported = Self::default();
        for instance_type in configured {
            let InstanceType {
                name,
                capacity,
                allocatable,
                ..
            } = instance_type;
            // A price table has no pod limit.
            let is_complete = capacity.contains_key("pods");
            reported.add(name, is_complete, capacity);
            if let Some(allocatable) = allocatable {
                reported.add(name, false, allocatable);
            }
        }

        for source in sources {
            let Some(name) = source.node.metadata.label(INSTANCE_TYPE) else {
                continue;
            };
            if let Some(claim) = &source.claim {
                for resources in [&claim.status.capacity, &claim.status.allocatable] {
                    reported.add(name, !resources.is_empty(), resources);
                }
            }
            if source.is_initialized(false) {
                reported.started.insert(name.to_owned());
            }
        }

        reported
    }

    fn add(&mut self, name: &str, is_complete: bool, resources: &Resources) {
        let optional = resources
            .iter()
            .filter(|(resource, amount)| is_optional(resource) && amount.milli() > 0);
        self.by_type
            .entry(name.to_owned())
            .or_default()
            .extend(optional.map(|(key, amount)| (key.clone(), *amount)));

        if is_complete {
            self.complete.insert(name.to_owned());
        }
    }

    /// Removes the huge pages and extended resources that are not reported, and adds the reported ones if the type has
    /// no initialized node. Without a complete source, extended resources remain, because cloud providers report the
    /// GPUs of their types.
    pub(super) fn apply(&self, instance_type: &mut InstanceType) {
        let name = &instance_type.name;
        let reported = self.by_type.get(name);
        let is_complete = self.complete.contains(name);
        let Some(allocatable) = &mut instance_type.allocatable else {
            return;
        };

        allocatable.retain(|resource, _| {
            let is_reported = reported.is_some_and(|reported| reported.contains_key(resource));
            let may_be_reported = !is_complete && resource.contains('/');
            !is_optional(resource) || is_reported || may_be_reported
        });

        // The device plugins of a node that is not initialized may not have registered yet.
        if !self.started.contains(name)
            && let Some(reported) = reported
        {
            allocatable.extend(reported.clone());
        }
    }
}

/// Returns whether a resource is an extended resource or huge pages.
fn is_optional(resource: &str) -> bool {
    resource.contains('/') || resource.starts_with("hugepages-")
}
