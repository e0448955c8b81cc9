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
use crate::model::volumes::{PodVolumes, Terms, UnboundClaim, any_new_node, intersect_terms};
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
            for node in volumes
                .reachable_from
                .iter()
                .filter(|node| !self.can_bind(*node, volumes))
            {
                nodes.remove(node);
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
        self.bindings
            .choose(volumes, pod, volumes.locations_of_node(node))
            .find_map(|(index, binding)| {
                let claim = &volumes.unbound[index as usize];
                let is_satisfied = match binding {
                    _ if claim.selected_node.is_some()
                        && claim.selected_node != self.cluster.nodes[node].name =>
                    {
                        false
                    }
                    Some(Binding::Static(volume)) => {
                        volumes.location_of(volume).nodes.contains(node)
                    }
                    Some(provisioned) if claim.pins_pods => {
                        provisioned == Binding::ProvisionedFor(node)
                    }
                    _ => claim
                        .provisioner
                        .as_ref()
                        .is_ok_and(|provisioner| provisioner.nodes.contains(node)),
                };
                (!is_satisfied).then_some((claim, binding))
            })
    }

    /// Binds a pod's claims for an existing node.
    pub(super) fn bind_volumes(&mut self, pod: PodId, node: NodeId) {
        let cluster = self.cluster;
        self.bindings.bind(
            cluster,
            pod,
            cluster.volumes.locations_of_node(node),
            Binding::ProvisionedFor(node),
        );
    }

    /// Binds a pod's claims for a new node whose labels already satisfy [`Self::volume_terms`].
    pub(super) fn bind_volumes_on_new_node(&mut self, pod: PodId, node: &NewNode) {
        let cluster = self.cluster;
        let Some(volumes) = self.volumes_of(pod) else {
            return;
        };
        let mut options = cluster
            .volumes
            .locations_for_new_nodes
            .iter()
            .filter(|_| volumes.is_contested);
        let locations = options.find(|locations| {
            self.terms_with(volumes, locations)
                .iter()
                .any(|term| node.matching(cluster, term).is_some())
        });
        let locations = locations.map_or(&[][..], Vec::as_slice);
        self.bindings.bind(
            cluster,
            pod,
            locations,
            Binding::ProvisionedForNewNode(node.name),
        );
    }

    /// Returns the current requirements of a pod's volumes for a new node, which must match one term of each entry.
    pub(in crate::scheduler) fn volume_terms(&self, pod: PodId) -> Cow<'a, [Terms]> {
        let Some(volumes) = self.volumes_of(pod) else {
            return Cow::Borrowed(&[]);
        };
        let mut terms = Cow::Borrowed(volumes.terms.as_slice());
        if volumes.is_contested {
            let options = self.cluster.volumes.locations_for_new_nodes.iter();
            let mut alternatives: Terms = options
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
        self.bindings.choose(volumes, pod, locations).fold(
            any_new_node(),
            |terms, (index, binding)| {
                intersect_terms(
                    &terms,
                    &self.claim_terms(&volumes.unbound[index as usize], binding),
                )
            },
        )
    }

    /// Returns the requirements of one unbound claim for a new node.
    fn claim_terms(&self, claim: &UnboundClaim, binding: Option<Binding>) -> Terms {
        match binding {
            _ if claim.selected_node.is_some() => Terms::new(),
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
                vec![
                    [Expression::equals_interned(
                        self.cluster.host.unwrap_or(Name::NONE),
                        name,
                    )]
                    .into(),
                ]
            }
            _ => claim
                .provisioner
                .as_ref()
                .map(|provisioner| provisioner.terms.clone())
                .unwrap_or_default(),
        }
    }
}
