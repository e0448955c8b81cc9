//! Binds the unbound PersistentVolumeClaims of placed pods, as kube-scheduler's VolumeBinding plugin does
//! (`pkg/scheduler/framework/plugins/volumebinding/binder.go`, `FindPodVolumes` and `AssumePodVolumes`).

mod bindings;
mod explain;
#[cfg(test)]
mod tests;
mod uncertainty;

use std::borrow::Cow;

use super::State;
use crate::ids::{NodeId, PodId};
use crate::model::expression::Expression;
use crate::model::volumes::{
    Capacity, PodVolumes, Terms, UnboundClaim, any_new_node, intersect_terms,
};
use crate::names::Name;
use crate::new_node::NewNode;
use crate::node_set::NodeSet;
use bindings::Binding;

pub(super) use bindings::Bindings;

impl<'a> State<'a> {
    /// Returns a pod's volumes, if it has any.
    pub(in crate::scheduler) fn volumes_of(&self, pod: PodId) -> Option<&'a PodVolumes> {
        self.cluster.pods[pod]
            .volumes
            .map(|index| &self.cluster.volumes.by_pod[index as usize])
    }

    /// Returns the nodes on which a pod can use its volumes now. Ignores attachment limits.
    pub(in crate::scheduler) fn nodes_with_volumes(&self, pod: PodId) -> NodeSet {
        let Some(volumes) = self.volumes_of(pod) else {
            return self.cluster.selection.all();
        };

        let mut nodes = volumes.reachable_from.clone();
        if volumes.is_contested {
            for node in volumes.reachable_from.iter() {
                if !self.can_bind(node, volumes) {
                    nodes.remove(node);
                }
            }
        }
        nodes
    }

    /// Returns whether the unbound claims can get their volumes on a node in [`PodVolumes::reachable_from`].
    pub(in crate::scheduler) fn can_bind(&self, node: NodeId, volumes: &PodVolumes) -> bool {
        !volumes.is_contested || self.first_unsatisfied_claim(node, volumes).is_none()
    }

    /// Returns the first unbound claim that gets no volume on a node, and the binding that it already has.
    fn first_unsatisfied_claim(
        &self,
        node: NodeId,
        pod: &PodVolumes,
    ) -> Option<(&'a UnboundClaim, Option<Binding>)> {
        let volumes = &self.cluster.volumes;
        let locations = volumes.locations_of_node(node);
        self.bindings
            .choose(volumes, pod, locations)
            .map(|(index, binding)| (&volumes.unbound[index as usize], binding))
            .find(|&(claim, binding)| !self.is_satisfied_on(node, claim, binding))
    }

    /// Returns whether a node can use the volume that an unbound claim has, or that would be provisioned for it.
    fn is_satisfied_on(
        &self,
        node: NodeId,
        claim: &UnboundClaim,
        binding: Option<Binding>,
    ) -> bool {
        if claim.selected_node.is_some() && claim.selected_node != self.cluster.nodes[node].name {
            return false;
        }

        match binding {
            Some(Binding::Static(volume)) => self
                .cluster
                .volumes
                .location_of(volume)
                .nodes
                .contains(node),
            Some(provisioned) if claim.pins_pods => provisioned == Binding::ProvisionedFor(node),
            _ => claim
                .provisioner
                .as_ref()
                .is_ok_and(|provisioner| provisioner.nodes.contains(node)),
        }
    }

    /// Returns whether a CSIStorageCapacity covers a node. `node` is `None` for a new node.
    fn can_provision_from(&self, capacity: &Capacity, node: Option<NodeId>) -> bool {
        let location = self.cluster.volumes.location(capacity.location);
        match node {
            Some(node) => location.nodes.contains(node),
            None => !location.is_node_local,
        }
    }

    /// Binds a pod's claims for an existing node.
    pub(super) fn bind_volumes(&mut self, pod: PodId, node: NodeId) {
        let cluster = self.cluster;
        let locations = cluster.volumes.locations_of_node(node);
        self.bindings
            .bind(cluster, pod, locations, Binding::ProvisionedFor(node));
    }

    /// Binds a pod's claims for a new node whose labels already satisfy [`Self::volume_terms`].
    pub(super) fn bind_volumes_on_new_node(&mut self, pod: PodId, node: &NewNode) {
        let Some(volumes) = self.volumes_of(pod) else {
            return;
        };

        let locations = self.locations_of_new_node(volumes, node);
        let provisioned = Binding::ProvisionedForNewNode(node.name);
        self.bindings
            .bind(self.cluster, pod, locations, provisioned);
    }

    /// Returns the first combination of static volume locations with which a new node can satisfy the unbound claims.
    fn locations_of_new_node(&self, volumes: &PodVolumes, node: &NewNode) -> &'a [u32] {
        if !volumes.is_contested {
            return &[];
        }

        let cluster = self.cluster;
        for locations in &cluster.volumes.locations_for_new_nodes {
            let terms = self.terms_with(volumes, locations);
            if terms
                .iter()
                .any(|term| node.matching(cluster, term).is_some())
            {
                return locations;
            }
        }
        &[]
    }

    /// Returns the current requirements of a pod's volumes for a new node, which must match one term of each entry.
    pub(in crate::scheduler) fn volume_terms(&self, pod: PodId) -> Cow<'a, [Terms]> {
        let Some(volumes) = self.volumes_of(pod) else {
            return Cow::Borrowed(&[]);
        };

        let mut terms = Cow::Borrowed(volumes.terms.as_slice());
        if volumes.is_contested {
            let combinations = &self.cluster.volumes.locations_for_new_nodes;
            let mut alternatives: Terms = combinations
                .iter()
                .flat_map(|locations| self.terms_with(volumes, locations))
                .collect();
            alternatives.dedup();
            terms.to_mut().push(alternatives);
        }
        terms
    }

    /// Returns the requirements of the unbound claims for a new node that uses the static volumes in `locations`.
    fn terms_with(&self, pod: &PodVolumes, locations: &[u32]) -> Terms {
        let volumes = &self.cluster.volumes;
        let mut terms = any_new_node();
        for (index, binding) in self.bindings.choose(volumes, pod, locations) {
            let claim = &volumes.unbound[index as usize];
            terms = intersect_terms(&terms, &self.claim_terms(claim, binding));
        }
        terms
    }

    /// Returns the requirements of one unbound claim for a new node. There are no terms if no new node can satisfy it.
    fn claim_terms(&self, claim: &UnboundClaim, binding: Option<Binding>) -> Terms {
        if claim.selected_node.is_some() {
            return Terms::new();
        }

        match binding {
            Some(Binding::Static(volume)) => {
                let location = self.cluster.volumes.location_of(volume);
                if location.is_node_local {
                    Terms::new()
                } else {
                    location.terms.clone()
                }
            }
            Some(Binding::ProvisionedFor(_)) if claim.pins_pods => Terms::new(),
            Some(Binding::ProvisionedForNewNode(name)) if claim.pins_pods => {
                let host = self.cluster.host.unwrap_or(Name::NONE);
                let has_its_name = Expression::equals_interned(host, name);
                vec![[has_its_name].into()]
            }
            _ => match &claim.provisioner {
                Ok(provisioner) => provisioner.terms.clone(),
                Err(_) => Terms::new(),
            },
        }
    }
}
