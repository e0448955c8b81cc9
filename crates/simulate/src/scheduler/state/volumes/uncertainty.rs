//! Reports what the input does not show about the volumes of pending pods.

use std::collections::{BTreeMap, BTreeSet};

use belay_objects::Quantity;
use belay_plan_types::{Because, Reason, Warning, WarningReason};

use super::Binding;
use crate::ids::PodId;
use crate::model::PoolKind;
use crate::model::volumes::{Capacity, UnboundClaim, format_size};
use crate::scheduler::state::State;

/// The claims that are provisioned from one CSIStorageCapacity.
struct Demand<'a> {
    free: Quantity,
    claims: Vec<&'a UnboundClaim>,
}

impl State<'_> {
    /// Returns why it is unknown whether a pod that has no placement could use its volumes.
    pub(in crate::scheduler) fn undecidable_volumes(&self, pod: PodId) -> Option<Because> {
        let cluster = self.cluster;
        let volumes = self.volumes_of(pod)?;
        let because = |reason, message| Because {
            reason,
            nodes: None,
            example: None,
            node_pool: None,
            message,
        };
        if let Some(kind) = volumes.missing_kind
            && (volumes.problem.is_some() || self.nodes_with_volumes(pod).iter().next().is_none())
        {
            let message = format!("add the cluster's {} objects to the input", kind.name());
            let reason = if volumes.problem.is_some() {
                Reason::VolumeNotFound
            } else {
                Reason::VolumeAffinity
            };
            return Some(because(reason, message));
        }
        if cluster.pods[pod].is_daemon() || self.volume_problem(pod).is_some() {
            return None;
        }
        // Cluster Autoscaler adds a node only if a CSIStorageCapacity covers it. Karpenter does not read that kind.
        let is_per_node =
            |capacity: &Capacity| cluster.volumes.location(capacity.location).is_node_local;
        let mut claims = volumes
            .unbound
            .iter()
            .filter(|index| self.bindings.by_claim[**index as usize].is_none());
        let claim = claims.find_map(|index| {
            let claim = &cluster.volumes.unbound[*index as usize];
            let provisioner = claim
                .provisioner
                .as_ref()
                .ok()
                .filter(|provisioner| provisioner.terms.is_empty())?;
            (!claim.selected_node.is_some()
                && provisioner.capacities.as_ref()?.iter().any(is_per_node))
            .then_some(claim)
        })?;
        let template = cluster.offers.templates.iter().find(|template| {
            cluster.pools[template.pool].kind == PoolKind::NodePool
                && cluster.untolerated(&template.taints, pod).is_none()
        })?;
        let message = format!(
            "Karpenter may launch a node, but the free storage for {} is unknown until the CSI driver runs there; \
             check the disks of the NodePool's nodes",
            claim.request.describe(&cluster.names)
        );
        let node_pool = Some(cluster.pool_name(template.pool).to_owned());
        Some(Because {
            node_pool,
            ..because(Reason::VolumeAffinity, message)
        })
    }

    /// Returns a warning for each StorageClass that may lack the storage for the placed pods.
    pub(in crate::scheduler) fn volume_warnings(&self) -> Vec<Warning> {
        let cluster = self.cluster;
        let volumes = &self.cluster.volumes;
        let mut unknown = BTreeSet::new();
        let mut demands: BTreeMap<(&str, usize), Demand<'_>> = BTreeMap::new();
        for (claim, binding) in volumes.unbound.iter().zip(&self.bindings.by_claim) {
            let node = match binding {
                Some(Binding::ProvisionedFor(node)) => Some(*node),
                Some(Binding::ProvisionedForNewNode(_)) => None,
                Some(Binding::Static(_)) | None => continue,
            };
            let class = cluster.text(claim.request.class);
            if volumes.unknown_capacity.contains(&claim.request.class) {
                unknown.insert(class);
            }
            let capacities = claim
                .provisioner
                .as_ref()
                .ok()
                .and_then(|provisioner| provisioner.capacities.as_deref());
            let source = capacities
                .unwrap_or_default()
                .iter()
                .enumerate()
                .find(|(_, capacity)| {
                    let location = volumes.location(capacity.location);
                    capacity.limit >= claim.request.size
                        && node.map_or(!location.is_node_local, |node| {
                            location.nodes.contains(node)
                        })
                });
            if let Some((
                index,
                Capacity {
                    total: Some(free), ..
                },
            )) = source
            {
                let demand = demands.entry((class, index)).or_insert(Demand {
                    free: *free,
                    claims: Vec::new(),
                });
                demand.claims.push(claim);
            }
        }
        let mut warnings: Vec<Warning> = unknown.into_iter().map(unknown_capacity).collect();
        let mut reported = BTreeSet::new();
        for ((class, _), Demand { free, claims }) in demands {
            let total = claims
                .iter()
                .fold(Quantity::ZERO, |total, claim| total + claim.request.size);
            if claims.len() > 1 && total > free && reported.insert(class) {
                let count = claims.len();
                let total = format_size(total);
                let free = format_size(free);
                let message = format!(
                    "{count} PersistentVolumeClaims of StorageClass {class} request {total} from a CSIStorageCapacity \
                     with {free} free. kube-scheduler checks each claim separately, so provisioning may fail for some \
                     of them."
                );
                let names = claims.iter().map(|claim| cluster.text(claim.request.name));
                warnings.push(
                    Warning::new(WarningReason::StorageCapacity, message).with_objects(names),
                );
            }
        }
        warnings
    }
}

fn unknown_capacity(class: &str) -> Warning {
    let message = format!(
        "StorageClass {class} is assumed to have enough free storage. Its CSI driver tracks capacity, but the input \
         has no CSIStorageCapacity for the class. If the class already exists, add csistoragecapacities to the input."
    );
    Warning::new(WarningReason::StorageCapacity, message).with_objects([class])
}
