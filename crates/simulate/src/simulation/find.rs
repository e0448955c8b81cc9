//! Finds the first existing node that accepts a pod.

use std::cell::OnceCell;

use super::{Level, Simulator, level};
use crate::cluster::Pod;
use crate::cluster::claims::Unallocated;
use crate::cluster::shape::Shape;
use crate::devices::AllocationError;
use crate::ids::{NodeId, PodId};
use crate::names::Name;
use crate::node_set::NodeSet;

impl Simulator<'_> {
    /// Returns the nodes of a pod's pool, if the pod must remain in that pool.
    pub(super) fn own_pool(&self, pod: &Pod) -> Option<&NodeSet> {
        self.bounds.pools.as_ref()?.get(self.cluster.nodes[pod.node?].pool?)
    }

    /// Returns the first node that accepts a pod.
    pub(super) fn find_node(&mut self, pod: PodId, level: &Level) -> Option<NodeId> {
        let of = &self.cluster.pods[pod];
        let mut open = std::mem::take(&mut self.open);
        open.copy_from(&level.open);
        open.intersect_with(if of.is_pending || self.is_on_deleting_node(of) {
            &self.accepts_pending_pods
        } else {
            &self.accepts_any_pod
        });
        if let Some(avoided) = self.bounds.avoided.as_ref().filter(|_| !of.is_pending && !self.is_on_deleting_node(of))
        {
            open.subtract(avoided);
        }
        if let Some(own) = self.own_pool(of) {
            open.intersect_with(own);
        }
        self.retain_by_rules(&mut open, of, level);
        if let Some(volumes) = of.volumes {
            open.intersect_with(&self.cluster.volumes.by_pod[volumes as usize].reachable_from);
        }
        if let Some(node) = of.only_on {
            open.retain_only(node);
        }
        let (shape, claims) = (self.cluster.shape(of), self.claims_of(pod));
        if let Some(claims) = claims {
            self.claims.retain_reachable(self.cluster, &mut open, claims);
        }
        let mut lacking = self.take_lacking(of);
        if let Some(lacking) = &lacking {
            open.subtract(lacking);
        }
        let failing = of.devices.map(|claims| self.cluster.devices.failing(claims, &self.cluster.selection));
        let mut free = std::mem::take(&mut self.free);
        let mut unallocated = Unallocated::default();
        let takes = |node| self.has_ports(node, shape) && self.can_attach(node, of);
        let mut refusal = |node| self.claims.allocate(self.cluster, claims?, node, &mut unallocated).err();
        let required = OnceCell::new();
        let is_asked = |node| {
            // kube-scheduler also evaluates nodes that only the planning rules exclude.
            let required = required.get_or_init(|| level::required(self.cluster, of.shape));
            self.accepts_pending_pods.contains(node)
                && required.open.contains(node)
                && of.only_on.is_none_or(|own| own == node)
        };
        // If a device selector fails on any node that kube-scheduler evaluates, scheduling fails for all nodes.
        let mut asked = failing.into_iter().flat_map(NodeSet::iter).filter(|node| is_asked(*node));
        let is_given_up = asked.any(|node| {
            free.fits(node, &shape.requests)
                && takes(node)
                && refusal(node).is_some_and(AllocationError::is_for_all_nodes)
        });
        drop(asked);
        let mut has_devices = |node| {
            let is_refused = refusal(node).is_some();
            lacking.iter_mut().filter(|_| is_refused).for_each(|lacking| lacking.insert(node));
            !is_refused
        };
        let found = if is_given_up {
            None
        } else {
            free.first_fit(open.words(), &shape.requests, |node| takes(node) && has_devices(node))
        };
        self.selector_failed = is_given_up;
        self.store_lacking(of, lacking);
        self.free = free;
        self.open = open;
        found
    }

    /// Takes the cached set of nodes that lack a pod's devices. Pods with shared claims are not cached, because such a
    /// claim can be allocated later.
    pub(super) fn take_lacking(&mut self, pod: &Pod) -> Option<NodeSet> {
        let own =
            pod.devices.filter(|number| self.cluster.devices.pod_claims[*number as usize].shared().next().is_none())?;
        Some(self.lacks_devices.as_mut()?.remove(&own).unwrap_or_else(|| self.cluster.selection.none()))
    }

    pub(super) fn store_lacking(&mut self, pod: &Pod, lacking: Option<NodeSet>) {
        if let Some((known, entry)) = self.lacks_devices.as_mut().zip(pod.devices.zip(lacking)) {
            known.insert(entry.0, entry.1);
        }
    }

    pub(super) fn has_ports(&self, node: NodeId, shape: &Shape) -> bool {
        if shape.ports.is_empty() {
            return true;
        }
        let there = self.cluster.nodes[node].pods.iter().copied();
        let came = self.with_ports.get(&node).into_iter().flatten().copied();
        let taken = there.chain(came).flat_map(|pod| &self.cluster.shape(&self.cluster.pods[pod]).ports);
        !taken.into_iter().any(|taken| shape.ports.iter().any(|port| port.conflicts_with(taken)))
    }

    /// Returns whether the pod's volumes fit within the node's attachment limits.
    pub(super) fn can_attach(&self, node: NodeId, pod: &Pod) -> bool {
        let Some(volumes) = pod.volumes else { return true };
        let wanted = &self.cluster.volumes.by_pod[volumes as usize].attached;
        wanted.iter().all(|(driver, _)| {
            let Some(limit) = self.cluster.volumes.limits.get(&(node, *driver)) else { return true };
            let there = self.cluster.volumes.on_nodes.get(&(node, *driver)).into_iter().flatten();
            let came = self.attached.get(&(node, *driver)).into_iter().flatten();
            let there: Vec<&Name> = there.chain(came).collect();
            let new = wanted.iter().filter(|(other, volume)| other == driver && !there.contains(&volume));
            there.len() + new.count() <= *limit as usize
        })
    }
}
