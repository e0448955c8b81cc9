//! Reports what the input does not show about the volumes of pending pods.

use std::collections::{BTreeMap, BTreeSet};

use belay_messages::{Because, Reason, Warning, WarningReason};
use belay_objects::Quantity;

use super::Binding;
use crate::ids::{NodeId, PodId};
use crate::model::volumes::{Capacity, PodVolumes, UnboundClaim, format_size};
use crate::model::{Cluster, PoolKind};
use crate::scheduler::state::State;

/// The claims that are provisioned from one CSIStorageCapacity.
struct Demand<'a> {
    free: Quantity,
    claims: Vec<&'a UnboundClaim>,
}

impl Demand<'_> {
    fn total(&self) -> Quantity {
        self.claims
            .iter()
            .fold(Quantity::ZERO, |total, claim| total + claim.request.size)
    }
}

impl State<'_> {
    /// Returns why it is unknown whether a pod that has no placement could use its volumes.
    pub(in crate::scheduler) fn undecidable_volumes(&self, pod: PodId) -> Option<Because> {
        let volumes = self.volumes_of(pod)?;
        if let Some(because) = self.missing_volume_kind(pod, volumes) {
            return Some(because);
        }
        if self.cluster.pods[pod].is_daemon() || self.volume_problem(pod).is_some() {
            return None;
        }
        self.unknown_storage_on_new_node(pod, volumes)
    }

    /// Reports a kind that was not read, if no node can use the pod's volumes without it.
    fn missing_volume_kind(&self, pod: PodId, volumes: &PodVolumes) -> Option<Because> {
        let kind = volumes.missing_kind?;
        let reason = if volumes.problem.is_some() {
            Reason::VolumeNotFound
        } else if self.nodes_with_volumes(pod).iter().next().is_none() {
            Reason::VolumeAffinity
        } else {
            return None;
        };

        Some(Because {
            reason,
            nodes: None,
            example: None,
            node_pool: None,
            message: format!("add the cluster's {} objects to the input", kind.name()),
        })
    }

    /// Reports a NodePool that may launch a node for a claim whose free storage is only known for existing nodes.
    ///
    /// Cluster Autoscaler adds a node only if a CSIStorageCapacity covers it. Karpenter does not read that kind.
    fn unknown_storage_on_new_node(&self, pod: PodId, volumes: &PodVolumes) -> Option<Because> {
        let cluster = self.cluster;
        let claim = volumes
            .unbound
            .iter()
            .filter(|index| self.bindings.by_claim[**index as usize].is_none())
            .map(|index| &cluster.volumes.unbound[*index as usize])
            .find(|claim| needs_node_local_capacity(cluster, claim))?;
        let template = cluster.offers.templates.iter().find(|template| {
            cluster.pools[template.pool].kind == PoolKind::NodePool
                && cluster.untolerated(&template.taints, pod).is_none()
        })?;

        let message = format!(
            "Karpenter may launch a node, but the free storage for {} is unknown until the CSI driver runs there; \
             check the disks of the NodePool's nodes",
            claim.request.describe(&cluster.names)
        );
        Some(Because {
            reason: Reason::VolumeAffinity,
            nodes: None,
            example: None,
            node_pool: Some(cluster.pool_name(template.pool).to_owned()),
            message,
        })
    }

    /// Returns a warning for each StorageClass that may lack the storage for the placed pods.
    pub(in crate::scheduler) fn volume_warnings(&self) -> Vec<Warning> {
        let cluster = self.cluster;
        let volumes = &self.cluster.volumes;

        let mut unknown_classes = BTreeSet::new();
        let mut demands: BTreeMap<(&str, usize), Demand<'_>> = BTreeMap::new();
        for (claim, binding) in volumes.unbound.iter().zip(&self.bindings.by_claim) {
            let node = match binding {
                Some(Binding::ProvisionedFor(node)) => Some(*node),
                Some(Binding::ProvisionedForNewNode(_)) => None,
                Some(Binding::Static(_)) | None => continue,
            };

            let class = cluster.text(claim.request.class);
            if volumes.unknown_capacity.contains(&claim.request.class) {
                unknown_classes.insert(class);
            }
            if let Some((index, capacity)) = self.capacity_for(claim, node)
                && let Some(free) = capacity.total
            {
                let demand = demands.entry((class, index)).or_insert(Demand {
                    free,
                    claims: Vec::new(),
                });
                demand.claims.push(claim);
            }
        }

        let mut warnings: Vec<Warning> =
            unknown_classes.into_iter().map(unknown_capacity).collect();
        let mut reported_classes = BTreeSet::new();
        for ((class, _), demand) in demands {
            let is_excessive = demand.claims.len() > 1 && demand.total() > demand.free;
            if is_excessive && reported_classes.insert(class) {
                warnings.push(excessive_demand(cluster, class, &demand));
            }
        }
        warnings
    }

    /// Returns the first CSIStorageCapacity of a claim's class that can provide the volume for a node, and its index.
    fn capacity_for<'c>(
        &self,
        claim: &'c UnboundClaim,
        node: Option<NodeId>,
    ) -> Option<(usize, &'c Capacity)> {
        let provisioner = claim.provisioner.as_ref().ok()?;
        let capacities = provisioner.capacities.as_deref()?;
        capacities.iter().enumerate().find(|(_, capacity)| {
            capacity.limit >= claim.request.size && self.can_provision_from(capacity, node)
        })
    }
}

/// Returns whether a claim cannot be provisioned for a new node, and its class reports free storage for single nodes.
fn needs_node_local_capacity(cluster: &Cluster, claim: &UnboundClaim) -> bool {
    let Ok(provisioner) = &claim.provisioner else {
        return false;
    };
    let Some(capacities) = &provisioner.capacities else {
        return false;
    };

    let is_per_node =
        |capacity: &Capacity| cluster.volumes.location(capacity.location).is_node_local;
    provisioner.terms.is_empty()
        && !claim.selected_node.is_some()
        && capacities.iter().any(is_per_node)
}

fn excessive_demand(cluster: &Cluster, class: &str, demand: &Demand<'_>) -> Warning {
    let count = demand.claims.len();
    let total = format_size(demand.total());
    let free = format_size(demand.free);
    let message = format!(
        "{count} PersistentVolumeClaims of StorageClass {class} request {total} from a CSIStorageCapacity with {free} \
         free. kube-scheduler checks each claim separately, so provisioning may fail for some of them."
    );

    let names = demand
        .claims
        .iter()
        .map(|claim| cluster.text(claim.request.name));
    Warning::new(WarningReason::StorageCapacity, message).with_objects(names)
}

fn unknown_capacity(class: &str) -> Warning {
    let message = format!(
        "StorageClass {class} is assumed to have enough free storage. Its CSI driver tracks capacity, but the input \
         has no CSIStorageCapacity for the class. If the class already exists, add csistoragecapacities to the input."
    );
    Warning::new(WarningReason::StorageCapacity, message).with_objects([class])
}
