//! Explains why a pod cannot use its volumes.

use belay_plan_types::{Reason, ReasonDetail};

use super::Binding;
use crate::ids::{NodeId, PodId};
use crate::model::expression::Expression;
use crate::model::volumes::{
    BoundClaim, Location, PodVolumes, Provisioner, UnboundClaim, format_size,
};
use crate::names::Name;
use crate::scheduler::state::State;

impl State<'_> {
    /// Returns why a pod cannot be scheduled on any node, if one of its volumes is unusable.
    pub(in crate::scheduler) fn volume_problem(&self, pod: PodId) -> Option<ReasonDetail> {
        let volumes = self.volumes_of(pod)?;
        let message = volumes
            .problem
            .as_deref()
            .map(str::to_owned)
            .or_else(|| self.exclusive_conflict(pod, volumes))?;
        Some(ReasonDetail {
            reason: Reason::VolumeNotFound,
            message,
        })
    }

    /// Describes a ReadWriteOncePod claim that another pod uses (`volumerestrictions/volume_restrictions.go`). If a
    /// scheduled pod is evicted, a pending pod that waits for the claim takes it.
    fn exclusive_conflict(&self, pod: PodId, volumes: &PodVolumes) -> Option<String> {
        let cluster = self.cluster;
        let is_scheduled = |user: PodId| cluster.pods[user].node.is_some();
        volumes.exclusive.iter().find_map(|(claim, users)| {
            let rivals = users
                .iter()
                .copied()
                .filter(|other| is_scheduled(*other) || is_scheduled(pod));
            let placed = self
                .bindings
                .exclusive_users
                .get(&(cluster.pods[pod].namespace, *claim))
                .copied();
            let other = rivals.chain(placed).find(|other| *other != pod)?;
            let claim = cluster.text(*claim);
            let other = cluster.real_pod_name(other);
            Some(format!(
                "PersistentVolumeClaim {claim} is ReadWriteOncePod, and pod {other} uses it"
            ))
        })
    }

    /// Returns why a pod cannot use its volumes on a node now. Ignores attachment limits.
    pub(in crate::scheduler) fn volume_refusal(
        &self,
        pod: PodId,
        node: NodeId,
    ) -> Option<ReasonDetail> {
        let cluster = self.cluster;
        let volumes = self.volumes_of(pod)?;
        if volumes.reachable_from.contains(node) && self.can_bind(node, volumes) {
            return None;
        }
        let is_elsewhere = |bound: &&BoundClaim| {
            !cluster
                .volumes
                .location(bound.location)
                .nodes
                .contains(node)
        };
        let message = if let Some(bound) = volumes.bound.iter().find(is_elsewhere) {
            self.explain_bound(bound, Some(node))
        } else if let Some((claim, binding)) = self.first_unsatisfied_claim(node, volumes) {
            self.explain_unbound(claim, binding, Some(node))
        } else {
            let lacks = |driver: &Name| {
                cluster
                    .volumes
                    .required_drivers
                    .get(driver)
                    .is_some_and(|on| !on.contains(node))
            };
            let driver = cluster.text(
                volumes
                    .attached
                    .iter()
                    .map(|(driver, _)| *driver)
                    .find(lacks)?,
            );
            format!(
                "the pod's volumes need CSI driver {driver}, which does not run on {}",
                cluster.node_name(node)
            )
        };
        Some(ReasonDetail {
            reason: Reason::VolumeAffinity,
            message,
        })
    }

    /// Explains why a pod cannot use its volumes on a new node: it describes each claim that restricts new nodes.
    pub(in crate::scheduler) fn new_node_volume_refusal(&self, pod: PodId) -> String {
        let all = &self.cluster.volumes;
        let mut messages = Vec::new();
        if let Some(volumes) = self.volumes_of(pod) {
            let is_restricted = |bound: &&BoundClaim| {
                let rule = &all.location(bound.location).rule;
                rule.affinity.is_some() || !rule.zones.is_empty()
            };
            messages.extend(
                volumes
                    .bound
                    .iter()
                    .filter(is_restricted)
                    .map(|bound| self.explain_bound(bound, None)),
            );
            let everywhere = all
                .locations_for_new_nodes
                .last()
                .map_or(&[][..], Vec::as_slice);
            for (index, binding) in self.bindings.choose(all, volumes, everywhere) {
                let claim = &all.unbound[index as usize];
                if !self
                    .claim_terms(claim, binding)
                    .iter()
                    .any(|term| term.is_empty())
                {
                    messages.push(self.explain_unbound(claim, binding, None));
                }
            }
        }
        format!(
            "a new node cannot use the pod's volumes: {}",
            messages.join("; ")
        )
    }

    /// Explains why a node cannot access a claim's volume. Here and below, `node` is `None` for a new node.
    fn explain_bound(&self, bound: &BoundClaim, node: Option<NodeId>) -> String {
        let cluster = self.cluster;
        let claim = bound.request.describe(&cluster.names);
        let volume = cluster.text(bound.volume);
        let mismatch = self.location_mismatch(cluster.volumes.location(bound.location), node);
        format!("{claim} uses PersistentVolume {volume}, which {mismatch}")
    }

    fn explain_unbound(
        &self,
        claim: &UnboundClaim,
        binding: Option<Binding>,
        node: Option<NodeId>,
    ) -> String {
        let cluster = self.cluster;
        let subject = claim.request.describe(&cluster.names);
        let shared = |host: &str| {
            format!("{subject} can be mounted on only one node, and another pod uses it on {host}")
        };
        match (binding, &claim.provisioner) {
            _ if claim.selected_node.is_some()
                && node.map(|node| cluster.nodes[node].name) != Some(claim.selected_node) =>
            {
                let selected = cluster.text(claim.selected_node);
                format!(
                    "{subject} is being provisioned for {selected} (annotation volume.kubernetes.io/selected-node)"
                )
            }
            (Some(Binding::Static(volume)), _) => {
                let volume = &cluster.volumes.statics[volume as usize];
                let bound = BoundClaim {
                    request: claim.request,
                    volume: volume.name,
                    location: volume.location,
                };
                self.explain_bound(&bound, node)
            }
            (Some(Binding::ProvisionedFor(host)), _) if claim.pins_pods => {
                shared(cluster.node_name(host))
            }
            (Some(Binding::ProvisionedForNewNode(_)), _) if claim.pins_pods => shared("a new node"),
            (_, Ok(provisioner)) => {
                format!(
                    "{subject} cannot be provisioned: {}",
                    self.provisioning_obstacle(claim, provisioner, node)
                )
            }
            (_, Err(shortage)) => {
                let why = self.free_volume_elsewhere(claim, node);
                format!(
                    "{subject} cannot be bound: {}",
                    why.as_deref().unwrap_or(shortage)
                )
            }
        }
    }

    /// Describes a free volume that matches the claim, but that the node cannot access.
    fn free_volume_elsewhere(&self, claim: &UnboundClaim, node: Option<NodeId>) -> Option<String> {
        let volumes = &self.cluster.volumes;
        let candidates = claim.candidates?;
        let mut locations = self.bindings.locations_with_free_volumes();
        locations.retain(|index| {
            let location = volumes.location(*index);
            node.map_or(location.rule.affinity.is_some(), |node| {
                !location.nodes.contains(node)
            })
        });
        let volume = self.bindings.smallest_free(candidates, &locations, &[])?;
        let name = self.cluster.text(volumes.statics[volume as usize].name);
        Some(format!(
            "the available PersistentVolume {name} {}",
            self.location_mismatch(volumes.location_of(volume), node)
        ))
    }

    /// Explains why a class cannot create a claim's volume for a node.
    fn provisioning_obstacle(
        &self,
        claim: &UnboundClaim,
        provisioner: &Provisioner,
        node: Option<NodeId>,
    ) -> String {
        let volumes = &self.cluster.volumes;
        let allowed = volumes.location(provisioner.allowed);
        let is_allowed = node.is_none_or(|node| allowed.nodes.contains(node));
        let Some(capacities) = provisioner.capacities.as_ref().filter(|_| is_allowed) else {
            return format!(
                "the class's allowedTopologies field {}",
                self.location_mismatch(allowed, node)
            );
        };
        let accessible = capacities.iter().filter(|capacity| {
            let location = volumes.location(capacity.location);
            node.map_or(!location.is_node_local, |node| {
                location.nodes.contains(node)
            })
        });
        let target = node.map_or("a new node", |node| self.cluster.node_name(node));
        match accessible.map(|capacity| capacity.limit).max() {
            None => format!("no CSIStorageCapacity reports free storage for {target}"),
            Some(limit) if limit < claim.request.size => {
                format!(
                    "not enough free storage for {target} (CSIStorageCapacity allows {})",
                    format_size(limit)
                )
            }
            Some(_) => format!(
                "the CSIStorageCapacity objects with enough free storage do not cover {target}"
            ),
        }
    }

    /// Describes a requirement of a location that a node does not meet, such as `requires zone=b, but n1 has zone=a`.
    fn location_mismatch(&self, location: &Location, node: Option<NodeId>) -> String {
        let cluster = self.cluster;
        let names = &cluster.names;
        let terms = location.rule.affinity.as_deref().unwrap_or_default();
        let Some(node) = node.map(|node| &cluster.nodes[node]) else {
            let by_affinity = terms
                .iter()
                .take(1)
                .flat_map(|term| term.expressions.iter().chain(&term.fields));
            let all = by_affinity.chain(location.rule.zones.iter().map(|(_, in_zones)| in_zones));
            let required: Vec<String> = all.map(|expression| expression.describe(names)).collect();
            return format!("requires {}", required.join(" and "));
        };
        let unmet_by_term: Option<Vec<(&Expression, Option<Name>)>> = (terms.iter())
            .filter(|term| !term.is_empty())
            .map(|term| {
                let labels = term
                    .expressions
                    .iter()
                    .map(|expression| (expression, node.label(expression.key)));
                let fields = term
                    .fields
                    .iter()
                    .map(|expression| (expression, Some(node.name)));
                labels
                    .chain(fields)
                    .find(|(expression, value)| !expression.matches(names, *value))
            })
            .collect();
        let zones = location.rule.zones.iter();
        let zones = zones.map(|(key, in_zones)| {
            (
                in_zones,
                node.label(*key).or_else(|| node.label(in_zones.key)),
            )
        });
        let mut unmet = unmet_by_term.into_iter().flatten().chain(zones);
        let node_name = cluster.text(node.name);
        let Some((expression, value)) =
            unmet.find(|(expression, value)| !expression.matches(names, *value))
        else {
            return format!("does not allow {node_name}");
        };
        let actual = match value {
            Some(value) => format!("{}={}", cluster.text(expression.key), cluster.text(value)),
            None => "no such label".to_owned(),
        };
        format!(
            "requires {}, but {node_name} has {actual}",
            expression.describe(names)
        )
    }
}
