//! Reads Cluster Autoscaler's node groups from its status ConfigMap and its flags, and finds the group of a node.

mod status;

use belay_kube_rules::labels::ZONE;
use belay_kube_rules::node_group;

use super::{Annotations, Meta};

/// A node group as Cluster Autoscaler knows it: an Auto Scaling group, a scale set or a MachineDeployment, for example.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AutoscalerGroup {
    /// The cloud provider's identifier, which usually differs from the value of the nodes' group label.
    pub name: String,
    pub min_size: usize,
    /// The maximum size, if known.
    pub max_size: Option<usize>,
    /// The current size, if known.
    pub target_size: Option<usize>,
    /// Set while the autoscaler does not grow the group, because a scale-up failed. The cloud provider's error can be
    /// empty.
    pub backoff: Option<String>,
    /// Too many of the group's nodes are not ready, so the autoscaler does not grow it.
    pub is_unhealthy: bool,
    /// The number of instances that were launched but did not join the cluster in time.
    pub long_unregistered: usize,
}

impl AutoscalerGroup {
    /// Parses `--nodes=MIN:MAX:NAME`.
    pub fn from_flag(flag: &str) -> Option<Self> {
        let (min, rest) = flag.strip_prefix("--nodes=")?.split_once(':')?;
        let (max, name) = rest.split_once(':')?;
        Some(Self {
            name: name.to_owned(),
            min_size: min.parse().ok()?,
            max_size: Some(max.parse().ok()?),
            ..Self::default()
        })
    }

    /// Formats the group as [`Self::from_flag`] reads it.
    pub fn to_flag(&self) -> String {
        format!(
            "--nodes={}:{}:{}",
            self.min_size,
            self.max_size.unwrap_or(self.min_size),
            self.name
        )
    }

    /// Returns whether the autoscaler skips the group in a scale-up (`clusterstate.go`, `NodeGroupScaleUpSafety`).
    pub fn is_skipped(&self) -> bool {
        self.backoff.is_some() || self.is_unhealthy
    }

    /// Returns the index of a node's group. `pool` is the name of the node's group according to its labels.
    ///
    /// Cluster Autoscaler gets the group from the cloud provider, but Belay must infer it from names. A group that the
    /// node's annotation or labels specify exactly wins, and otherwise the matching group with the longest name.
    pub fn position(groups: &[Self], node: &Meta, pool: Option<&str>) -> Option<usize> {
        let ids = [
            node.annotation(Annotations::AUTOSCALER_GROUP),
            pool,
            node.label("doks.digitalocean.com/node-pool-id"),
            node.label("k8s.scaleway.com/pool"),
        ];
        for id in ids.into_iter().flatten() {
            if let Some(index) = groups.iter().position(|group| group.name == id) {
                return Some(index);
            }
        }

        let zone = node.label(ZONE);
        let machine_set = node.annotation(node_group::CLUSTER_API_OWNER);
        let has_related_name = |group: &Self| {
            group.is_prefix_of(&node.name, zone)
                || pool.is_some_and(|pool| group.is_named_after(pool))
                || machine_set.is_some_and(|set| group.owns_machine_set(set))
        };
        groups
            .iter()
            .enumerate()
            .filter(|(_, group)| has_related_name(group))
            .max_by_key(|(_, group)| group.name.len())
            .map(|(index, _)| index)
    }

    /// Returns the zone in the URL of a GKE instance group.
    pub fn zone(&self) -> Option<&str> {
        let (_, path) = self.name.split_once("/zones/")?;
        path.split('/').next()
    }

    /// Returns the name without a URL's path, or without Cluster API's `KIND/NAMESPACE/`.
    fn short_name(&self) -> &str {
        self.name.rsplit('/').next().unwrap_or_default()
    }

    /// Returns whether the node is named after the group, as on AKS, GKE, Hetzner and Gardener.
    fn is_prefix_of(&self, node: &str, zone: Option<&str>) -> bool {
        // Gardener's names are `NAMESPACE.MACHINE_DEPLOYMENT`.
        let name = self.short_name().rsplit('.').next().unwrap_or_default();
        let prefix = name.strip_suffix("-grp").unwrap_or(name);
        let Some(suffix) = node.strip_prefix(prefix) else {
            return false;
        };

        // The suffix is random. Several parts suggest that the node is in a group with a longer name, unless this group
        // is a scale set or its name has a path or a namespace.
        let is_own_suffix = name.ends_with("-vmss")
            || suffix
                .strip_prefix('-')
                .is_some_and(|rest| self.name.contains(['.', '/']) || !rest.contains('-'));
        is_own_suffix && self.can_be_in(zone)
    }

    /// Returns `false` only if both zones are known, and differ.
    fn can_be_in(&self, zone: Option<&str>) -> bool {
        match (self.zone(), zone) {
            (Some(own), Some(other)) => own == other,
            _ => true,
        }
    }

    /// Returns whether the group is named after this pool, as by EKS, AKS, eksctl, kOps and OpenShift.
    fn is_named_after(&self, pool: &str) -> bool {
        let name = self.short_name();
        let after_pool = |prefix: &str| {
            name.strip_prefix(prefix)?
                .strip_prefix(pool)?
                .strip_prefix('-')
        };
        let is_uuid = |text: &str| text.len() == 36 && text.matches('-').count() == 4;

        name == pool
            // `eks-POOL-UUID`
            || after_pool("eks-").is_some_and(is_uuid)
            // `aks-POOL-…-vmss`
            || after_pool("aks-").is_some_and(|rest| rest.ends_with("-vmss"))
            // `…-nodegroup-POOL-NodeGroup-…`
            || name
                .split_once("-nodegroup-")
                .is_some_and(|(_, rest)| rest.split("-NodeGroup-").next() == Some(pool))
            // `POOL.…`
            || name
                .strip_prefix(pool)
                .is_some_and(|rest| rest.starts_with('.'))
    }

    fn owns_machine_set(&self, set: &str) -> bool {
        self.name.starts_with("MachineDeployment/")
            && set
                .rsplit_once('-')
                .is_some_and(|(deployment, _)| deployment == self.short_name())
    }
}

#[cfg(test)]
mod tests;
