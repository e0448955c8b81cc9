//! Explains why a replacement pod finds no node, and whether that depends on kube-scheduler's earlier choices.

use belay_messages::Reason;
use belay_messages::wording::MAX_SHOWN;
use belay_objects::Kind;

use super::Placer;
use super::occupancy::Origin;
use crate::ids::{GroupId, NodeId, PodId};
use crate::node_set::NodeSet;
use crate::scheduler::filters::{Cycle, DeviceSearch, Filter};
use crate::scheduler::level::Level;
use crate::scheduler::pending::PoolRefusal;

/// The kinds that are needed to conclude that no node has a pod's devices.
const DEVICE_KINDS: [Kind; 3] = [Kind::ResourceSlice, Kind::DeviceClass, Kind::ResourceClaim];

/// What keeps a replacement pod off the nodes that are neither cordoned nor lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// A claim or a volume of the pod is missing or unusable, so no node helps.
    Claim,
    /// No node matches the pod's node selector, node affinity and tolerations.
    NodeConstraints,
    /// No matching node can access the pod's volumes.
    Volume,
    /// Topology spread, pod affinity or pod anti-affinity excludes every other node.
    Topology,
    /// Any other cause, such as resource requests.
    Capacity,
}

impl Placer<'_> {
    /// Explains why a replacement finds no node. If scale-up is enabled, the message can also include up to
    /// [`MAX_SHOWN`] pools that add no node.
    pub(crate) fn refusal_message(&mut self, pod: PodId) -> String {
        if let Some(blocker) = self.scheduler.blocker(pod) {
            return blocker.message;
        }

        let mut schedulable = self.scheduler.state.present().clone();
        let mut cordoned = Vec::new();
        if !self.initial.tolerates_cordon(self.cluster, pod) {
            cordoned.extend(
                self.cordoned
                    .iter()
                    .filter(|node| schedulable.contains(*node)),
            );
            schedulable.subtract(&self.cordoned);
        }

        let mut clauses = self.node_clauses(pod, schedulable);
        // If there is no node at all, this clause reports that.
        if !cordoned.is_empty() || clauses.is_empty() {
            let levels = self.scheduler.state.levels();
            let cycle = self.scheduler.cycle(pod, levels.required(pod));
            clauses.push(cycle.refusal_message(Filter::Unschedulable, &cordoned));
        }
        if self.scale_up {
            clauses.extend(self.pool_clauses(pod));
        }
        clauses.join("; ")
    }

    /// Returns one clause for each reason why the `schedulable` nodes reject a pod.
    fn node_clauses(&mut self, pod: PodId, schedulable: NodeSet) -> Vec<String> {
        let groups = self.groups_that_honor_cordons(pod);
        let mut refusals = self.excluding_cordoned(&groups, |scheduler| {
            scheduler.refusals_among(pod, schedulable)
        });

        // Selectors and taints come last: the nodes of other pools were never candidates, so they are not the cause.
        refusals
            .sort_by_key(|because| matches!(because.reason, Reason::NodeAffinity | Reason::Taints));
        refusals
            .into_iter()
            .map(|because| because.message)
            .collect()
    }

    /// Returns one clause for each of the first pools that launch no node for a pod.
    fn pool_clauses(&mut self, pod: PodId) -> Vec<String> {
        let groups = self.groups_that_honor_cordons(pod);
        let refusals = self.excluding_cordoned(&groups, |scheduler| scheduler.pool_refusals(pod));

        let mut clauses = Vec::new();
        for (pool, refusal) in refusals.into_iter().take(MAX_SHOWN) {
            let message = match refusal {
                PoolRefusal::Certain(why) => why.message,
                PoolRefusal::Unpredictable(uncertainty) => uncertainty.why.message,
            };
            let pool = self.cluster.pool_name(pool);
            clauses.push(format!("pool {pool} adds no node: {message}"));
        }
        clauses
    }

    /// Returns the nodes that match a pod's selectors and tolerations, whether or not they are cordoned. Omits the
    /// domains that the pod's required anti-affinity excludes because its replicas run on `own_nodes`.
    pub(crate) fn matching_nodes(&self, pod: PodId, own_nodes: &[NodeId]) -> NodeSet {
        let mut nodes = self.scheduler.state.present().clone();
        nodes.intersect_with(&self.scheduler.state.levels().required(pod).open);

        for group in self.self_anti_affinities(pod) {
            let domains = self.cluster.topology.domains_of(group);
            for &node in own_nodes {
                if domains.labeled.contains(node) {
                    domains.subtract(&mut nodes, domains.node_values[node]);
                }
            }
        }
        nodes
    }

    /// Returns the groups of the pod's required anti-affinities that select the pod itself.
    pub(crate) fn self_anti_affinities(&self, pod: PodId) -> impl Iterator<Item = GroupId> {
        let rules = self.cluster.topology.rules_of(&self.cluster.pods[pod]);
        rules
            .anti_affinity
            .iter()
            .copied()
            .filter(|group| rules.counted_in.contains(group))
    }

    /// Classifies why no uncordoned node accepts a pod.
    pub(crate) fn obstacle(&mut self, pod: PodId) -> Obstacle {
        let blocker = self.scheduler.blocker(pod);
        if blocker.is_some_and(|blocker| blocker.reason == Reason::VolumeNotFound) {
            return Obstacle::Claim;
        }

        let levels = self.scheduler.state.levels();
        let required = levels.required(pod);
        let is_empty = |nodes: &NodeSet| nodes.iter().next().is_none();

        let mut nodes = self.scheduler.state.present().clone();
        nodes.subtract(&self.cordoned);
        if is_empty(&nodes) {
            return Obstacle::Capacity;
        }

        nodes.intersect_with(&required.open);
        if is_empty(&nodes) {
            return Obstacle::NodeConstraints;
        }

        Filter::VolumeAffinity.narrow(&self.scheduler.cycle(pod, required), &mut nodes);
        if is_empty(&nodes) {
            return Obstacle::Volume;
        }

        let mut has_node_with =
            |groups| !is_empty(&self.feasible_uncordoned(pod, required, groups));
        if has_node_with(&[]) && !has_node_with(&required.groups) {
            Obstacle::Topology
        } else {
            Obstacle::Capacity
        }
    }

    /// Returns whether a pod for which [`Self::place`] just failed is certain to find no node in the real cluster too.
    pub(crate) fn is_refusal_certain(&mut self, pod: PodId) -> bool {
        let cluster = self.cluster;
        let info = &cluster.pods[pod];
        let could_preempt = info.may_preempt && self.lowest_priority < info.priority;
        let lacks_device_kinds = info.devices.is_some()
            && DEVICE_KINDS
                .iter()
                .any(|kind| !cluster.read_kinds.contains(kind));
        if could_preempt || lacks_device_kinds || info.scheduler_name.is_some() {
            return false;
        }

        let is_undecidable = if self.scale_up {
            // The pods on launched nodes, and the part of a pool's limits that they use, depend on the autoscaler.
            !self.scheduler.new_nodes.is_empty() || self.scheduler.undecidable(pod).is_some()
        } else {
            self.scheduler.state.undecidable_volumes(pod).is_some()
        };
        if is_undecidable {
            return false;
        }

        let levels = self.scheduler.state.levels();
        !self.depends_on_choices(pod, levels.required(pod), None)
    }

    /// Returns whether the pod could be on a node other than `except` if kube-scheduler had chosen other nodes for the
    /// earlier replacements, or had placed this pod before those of other workloads. If in doubt, returns true.
    pub(super) fn depends_on_choices(
        &mut self,
        pod: PodId,
        level: &Level,
        except: Option<NodeId>,
    ) -> bool {
        if self.moved.is_empty() && self.chosen_pods.is_empty() {
            return false;
        }
        if self.chosen_pods.contains(&pod) {
            return true;
        }

        // Only the groups whose counts would be the same after other choices still exclude nodes.
        let family = Some(self.families[pod]);
        let mut groups = level.groups.clone();
        groups.retain(|group| {
            self.moved_groups
                .get(group)
                .is_none_or(|moved| *moved == family)
        });
        let open = self.feasible(pod, level, &groups);

        let cycle = self.scheduler.cycle(pod, level);
        open.iter()
            .any(|node| Some(node) != except && self.fits_without_choices(&cycle, node))
    }

    /// Returns whether a pod could fit on a node without the replacements that could have been placed elsewhere or
    /// later. Those replacements are assumed to hold any host port, attachment or device that the pod lacks.
    fn fits_without_choices(&self, cycle: &Cycle<'_>, node: NodeId) -> bool {
        let rivals: Vec<PodId> = self.occupants[node]
            .iter()
            .filter(|other| match other.origin {
                Origin::Input => false,
                Origin::OnlyChoice => other.family != self.families[cycle.pod],
                Origin::Choice => true,
            })
            .map(|other| other.pod)
            .collect();
        if rivals.is_empty() {
            return cycle.has_capacity(node, &mut DeviceSearch::default());
        }

        let state = cycle.state;
        cycle.shape.requests.iter().all(|&(resource, amount)| {
            let free = state.free().get(node, resource);
            let free_without_rivals = rivals
                .iter()
                .map(|rival| state.request(*rival, resource))
                .fold(free, i64::saturating_add);
            amount <= free_without_rivals
        })
    }
}
