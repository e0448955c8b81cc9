//! Explains why a pod cannot use its volumes.

use belay_messages::{Reason, ReasonDetail};

use super::Binding;
use crate::ids::{NodeId, PodId};
use crate::model::Node;
use crate::model::expression::Expression;
use crate::model::volumes::{
    AccessRule, BoundClaim, Location, PodVolumes, Provisioner, UnboundClaim, format_size,
};
use crate::names::{Name, Names};
use crate::scheduler::state::State;

impl State<'_> {
    /// Returns why a pod cannot be scheduled on any node, if one of its volumes is unusable.
    pub(in crate::scheduler) fn volume_problem(&self, pod: PodId) -> Option<ReasonDetail> {
        let volumes = self.volumes_of(pod)?;
        let message = match &volumes.problem {
            Some(problem) => problem.to_string(),
            None => self.exclusive_conflict(pod, volumes)?,
        };
        Some(ReasonDetail {
            reason: Reason::VolumeNotFound,
            message,
        })
    }

    /// Describes a disk that a pod shares with another running pod, unless a required affinity can keep them together or
    /// their node is already being removed.
    pub(in crate::scheduler) fn shared_disk(&self, pod: PodId) -> Option<ReasonDetail> {
        let cluster = self.cluster;
        let is_running = |user: PodId| {
            let info = &cluster.pods[user];
            let remains = info
                .node
                .is_some_and(|node| !cluster.nodes[node].is_deleting);
            remains && !info.is_terminating
        };

        for disk in &self.volumes_of(pod)?.disks {
            let mut others = disk.users.iter().copied().filter(|other| *other != pod);
            if is_running(pod)
                && let Some(other) =
                    others.find(|other| is_running(*other) && !cluster.keeps_together(pod, *other))
            {
                let message = format!(
                    "PersistentVolumeClaim {} attaches to one node, and nothing keeps the pod together with {}, which also uses it",
                    cluster.text(disk.claim),
                    cluster.real_pod_name(other)
                );
                return Some(ReasonDetail {
                    reason: Reason::VolumeAffinity,
                    message,
                });
            }
        }
        None
    }

    /// Describes a ReadWriteOncePod claim that another pod uses (`volumerestrictions/volume_restrictions.go`). A
    /// pending pod also blocks a scheduled pod, because it takes the claim when the scheduled pod is evicted.
    fn exclusive_conflict(&self, pod: PodId, volumes: &PodVolumes) -> Option<String> {
        let cluster = self.cluster;
        let namespace = cluster.pods[pod].namespace;
        let is_scheduled = |user: PodId| cluster.pods[user].node.is_some();

        for (claim, users) in &volumes.exclusive {
            let rivals = users
                .iter()
                .copied()
                .filter(|other| is_scheduled(*other) || is_scheduled(pod));
            let placed = self
                .bindings
                .exclusive_users
                .get(&(namespace, *claim))
                .copied();

            if let Some(other) = rivals.chain(placed).find(|other| *other != pod) {
                let claim = cluster.text(*claim);
                let other = cluster.real_pod_name(other);
                return Some(format!(
                    "PersistentVolumeClaim {claim} is ReadWriteOncePod, and pod {other} uses it"
                ));
            }
        }
        None
    }

    /// Returns why a pod cannot use its volumes on a node now. Ignores attachment limits and [`Self::volume_problem`].
    pub(in crate::scheduler) fn volume_refusal(
        &self,
        pod: PodId,
        node: NodeId,
    ) -> Option<ReasonDetail> {
        let volumes = self.volumes_of(pod)?;
        if volumes.reachable_from.contains(node) && self.can_bind(node, volumes) {
            return None;
        }

        let is_elsewhere = |bound: &&BoundClaim| {
            let location = self.cluster.volumes.location(bound.location);
            !location.nodes.contains(node)
        };
        let message = if let Some(bound) = volumes.bound.iter().find(is_elsewhere) {
            self.explain_bound(bound, Some(node))
        } else if let Some((claim, binding)) = self.first_unsatisfied_claim(node, volumes) {
            self.explain_unbound(claim, binding, Some(node))
        } else {
            self.explain_missing_driver(volumes, node)?
        };

        Some(ReasonDetail {
            reason: Reason::VolumeAffinity,
            message,
        })
    }

    /// Describes the first CSI driver that the pod's volumes need and that does not run on a node.
    fn explain_missing_driver(&self, volumes: &PodVolumes, node: NodeId) -> Option<String> {
        let cluster = self.cluster;
        let (driver, _) = volumes.attached.iter().find(|(driver, _)| {
            let nodes_with_driver = cluster.volumes.required_drivers.get(driver);
            nodes_with_driver.is_some_and(|nodes| !nodes.contains(node))
        })?;

        Some(format!(
            "the pod's volumes need CSI driver {}, which does not run on {}",
            cluster.text(*driver),
            cluster.node_name(node)
        ))
    }

    /// Explains why a pod cannot use its volumes on a new node: it describes each claim that restricts new nodes.
    pub(in crate::scheduler) fn new_node_volume_refusal(&self, pod: PodId) -> String {
        let messages = match self.volumes_of(pod) {
            Some(volumes) => self.new_node_restrictions(volumes),
            None => Vec::new(),
        };
        format!(
            "a new node cannot use the pod's volumes: {}",
            messages.join("; ")
        )
    }

    /// Describes each of a pod's claims that not every new node can satisfy.
    fn new_node_restrictions(&self, pod: &PodVolumes) -> Vec<String> {
        let volumes = &self.cluster.volumes;
        let mut messages = Vec::new();

        for bound in &pod.bound {
            let rule = &volumes.location(bound.location).rule;
            if rule.affinity.is_some() || !rule.zones.is_empty() {
                messages.push(self.explain_bound(bound, None));
            }
        }

        let everywhere = volumes
            .locations_for_new_nodes
            .last()
            .map_or(&[][..], Vec::as_slice);
        for (index, binding) in self.bindings.choose(volumes, pod, everywhere) {
            let claim = &volumes.unbound[index as usize];
            let terms = self.claim_terms(claim, binding);
            let allows_every_node = terms.iter().any(|term| term.is_empty());
            if !allows_every_node {
                messages.push(self.explain_unbound(claim, binding, None));
            }
        }

        messages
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

        let is_selected_node =
            node.is_some_and(|node| cluster.nodes[node].name == claim.selected_node);
        if claim.selected_node.is_some() && !is_selected_node {
            let selected = cluster.text(claim.selected_node);
            return format!(
                "{subject} is being provisioned for {selected} (annotation volume.kubernetes.io/selected-node)"
            );
        }

        let used_on = |host: &str| {
            format!("{subject} can be mounted on only one node, and another pod uses it on {host}")
        };
        match (binding, &claim.provisioner) {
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
                used_on(cluster.node_name(host))
            }
            (Some(Binding::ProvisionedForNewNode(_)), _) if claim.pins_pods => {
                used_on("a new node")
            }
            (_, Ok(provisioner)) => {
                let obstacle = self.provisioning_obstacle(claim, provisioner, node);
                format!("{subject} cannot be provisioned: {obstacle}")
            }
            (_, Err(shortage)) => {
                let elsewhere = self.free_volume_elsewhere(claim, node);
                let why = elsewhere.as_deref().unwrap_or(shortage);
                format!("{subject} cannot be bound: {why}")
            }
        }
    }

    /// Describes a free volume that matches the claim, but that the node cannot access.
    fn free_volume_elsewhere(&self, claim: &UnboundClaim, node: Option<NodeId>) -> Option<String> {
        let volumes = &self.cluster.volumes;
        let candidates = claim.candidates?;

        let mut inaccessible = self.bindings.locations_with_free_volumes();
        inaccessible.retain(|index| {
            let location = volumes.location(*index);
            match node {
                Some(node) => !location.nodes.contains(node),
                None => location.rule.affinity.is_some(),
            }
        });
        let volume = self
            .bindings
            .smallest_free(candidates, &inaccessible, &[])?;

        let name = self.cluster.text(volumes.statics[volume as usize].name);
        let mismatch = self.location_mismatch(volumes.location_of(volume), node);
        Some(format!("the available PersistentVolume {name} {mismatch}"))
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
        let capacities = match &provisioner.capacities {
            Some(capacities) if is_allowed => capacities,
            _ => {
                let mismatch = self.location_mismatch(allowed, node);
                return format!("the class's allowedTopologies field {mismatch}");
            }
        };

        let largest_limit = capacities
            .iter()
            .filter(|capacity| self.can_provision_from(capacity, node))
            .map(|capacity| capacity.limit)
            .max();

        let target = node.map_or("a new node", |node| self.cluster.node_name(node));
        match largest_limit {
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
        let Some(node) = node else {
            return format!("requires {}", describe_rule(names, &location.rule));
        };

        let node = &cluster.nodes[node];
        let node_name = cluster.text(node.name);
        let unmet = unmet_affinity(names, &location.rule, node)
            .or_else(|| unmet_zone(names, &location.rule, node));
        let Some((expression, value)) = unmet else {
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

/// A requirement that a node does not meet, and the node's value for its key.
type Mismatch<'a> = (&'a Expression, Option<Name>);

/// Lists the requirements of a rule's first affinity term, and its zones.
fn describe_rule(names: &Names, rule: &AccessRule) -> String {
    let mut expressions: Vec<&Expression> = Vec::new();
    if let Some([first_term, ..]) = rule.affinity.as_deref() {
        expressions.extend(&first_term.expressions);
        expressions.extend(&first_term.fields);
    }
    expressions.extend(rule.zones.iter().map(|(_, in_zones)| in_zones));

    let required: Vec<String> = expressions
        .iter()
        .map(|expression| expression.describe(names))
        .collect();
    required.join(" and ")
}

/// Returns the first requirement of a rule's affinity that a node does not meet. `None` if the node matches any term.
fn unmet_affinity<'a>(names: &Names, rule: &'a AccessRule, node: &Node) -> Option<Mismatch<'a>> {
    let terms = rule.affinity.as_deref()?;

    let mut first_mismatch = None;
    for term in terms.iter().filter(|term| !term.is_empty()) {
        let labels = term
            .expressions
            .iter()
            .map(|expression| (expression, node.label(expression.key)));
        let fields = term
            .fields
            .iter()
            .map(|expression| (expression, Some(node.name)));
        let mismatch = labels
            .chain(fields)
            .find(|(expression, value)| !expression.matches(names, *value))?;
        first_mismatch.get_or_insert(mismatch);
    }
    first_mismatch
}

/// Returns the first of a rule's zone and region labels that a node does not match.
fn unmet_zone<'a>(names: &Names, rule: &'a AccessRule, node: &Node) -> Option<Mismatch<'a>> {
    for (key, in_zones) in &rule.zones {
        let value = node.label(*key).or_else(|| node.label(in_zones.key));
        if !in_zones.matches(names, value) {
            return Some((in_zones, value));
        }
    }
    None
}
