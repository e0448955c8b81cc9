//! The pipeline of scheduling filters, like kube-scheduler's `RunFilterPlugins`.
//!
//! Each question that a caller can ask is one exhaustive `match` on [`Filter`] in this file, and each rule is one module
//! in `filters/`. A new variant therefore does not compile until it has an answer for existing nodes, new nodes,
//! DaemonSet pods, preemption and explanations. The planner's optimizer matches on [`Filter`] for its own encoding.
//!
//! For existing nodes, [`Cycle::first_node`] filters in three stages, the cheapest first:
//!
//! 1. [`Level::open`] has the nodes that the pod's shape allows. It is computed once for each shape and level.
//! 2. [`Filter::narrow`] removes nodes with set operations.
//! 3. Each remaining node that has the requested resources is checked with [`Filter::accepts`].
//!
//! [`Cycle::with_pod`] does the same job for a new node, whose labels and instance type are not decided yet.

mod devices;
mod existing;
mod new_node;
mod node_affinity;
mod pod_affinity;
mod ports;
mod resources;
mod spread;
mod taints;
mod topology;
mod volumes;

use belay_messages::{Reason, ReasonDetail};

use super::level::Level;
use super::rules::Rules;
use super::state::State;
use crate::ids::{GroupId, NodeId, PodId};
use crate::model::claims::PodClaims;
use crate::model::requirement::Requirements;
use crate::model::shape::Shape;
use crate::model::topology::GroupKind;
use crate::model::volumes::{PodVolumes, Terms};
use crate::model::{Cluster, Pod};
use crate::new_node::{DaemonPod, NewNode};
use crate::node_set::NodeSet;

pub(super) use devices::DeviceSearch;
pub(super) use existing::SelectorFailed;
pub use taints::tolerates_all;
pub(super) use topology::may_fit_later;

/// Defines [`Filter`], and the lists of all filters, so that no list can omit one.
macro_rules! filters {
    ($($name:ident,)+) => {
        /// A scheduling rule. Each is named and documented like the [`Reason`] that it reports.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Filter {
            $($name,)+
        }

        impl Filter {
            /// All filters, in the order of kube-scheduler's plugins.
            pub const ALL: [Self; [$(Self::$name,)+].len()] = [$(Self::$name,)+];

            pub(super) fn reason(self) -> Reason {
                match self {
                    $(Self::$name => Reason::$name,)+
                }
            }

            /// Returns whether every filter [accepts](Self::accepts) a node. This is unrolled for the innermost loop.
            #[inline]
            fn all_accept(cycle: &Cycle<'_>, node: NodeId, search: &mut DeviceSearch) -> bool {
                $(Self::$name.accepts(cycle, node, search))&&+
            }
        }
    };
}

filters! {
    Unschedulable,
    Taints,
    NodeAffinity,
    HostPorts,
    Resources,
    VolumeLimits,
    VolumeAffinity,
    TopologySpread,
    PodAffinity,
    PodAntiAffinity,
    Devices,
}

/// One pod at one level of relaxation in the current state, like kube-scheduler's `CycleState`.
pub(super) struct Cycle<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) state: &'a State<'a>,
    rules: Rules,
    pub(super) pod: PodId,
    /// The pod's entry in `Cluster::pods`.
    pub(super) info: &'a Pod,
    pub(super) shape: &'a Shape,
    pub(super) level: &'a Level,
    pub(super) volumes: Option<&'a PodVolumes>,
    claims: Option<&'a PodClaims>,
}

impl<'a> Cycle<'a> {
    pub(super) fn new(state: &'a State<'a>, rules: Rules, pod: PodId, level: &'a Level) -> Self {
        let cluster = state.cluster;
        let info = &cluster.pods[pod];

        Self {
            cluster,
            state,
            rules,
            pod,
            info,
            shape: cluster.shape(info),
            level,
            volumes: state.volumes_of(pod),
            claims: state.claims_of(pod),
        }
    }

    /// Returns whether a topology group would count the pod.
    pub(super) fn counts_itself(&self, group: GroupId) -> bool {
        let rules = self.cluster.topology.rules_of(self.info);
        rules.counted_in.contains(&group)
    }
}

/// A pod's requirements for a new node.
pub struct PodRequirements<'a> {
    /// An index into `Cluster::shapes`.
    pub shape: u32,
    /// The node selector and node affinity, including preferences that have not been relaxed.
    pub requirements: &'a Requirements,
    pub tolerates_prefer_no_schedule: bool,
    /// The node affinity terms of each volume. One term per volume must match.
    pub volumes: &'a [Terms],
}

/// The reason why a pod cannot be scheduled on a new node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewNodeError {
    /// The pod does not tolerate one of the pool's taints.
    Taints,
    /// The pod's node selector or node affinity does not match.
    NodeAffinity,
    /// The node affinity of the pod's volumes does not match.
    VolumeAffinity,
    /// Pod affinity, anti-affinity or a topology spread constraint is not satisfied.
    Topology,
    /// Pools are isolated, and no node of this pool is being removed.
    Isolation,
    /// The node would exceed the pool's limits.
    PoolLimits,
    /// No instance type is both large enough and offered with the required labels.
    NoInstanceType,
    /// The pod conflicts with another pod on the node.
    Conflict(Conflict),
    /// No instance type has the requested devices.
    Devices,
    /// One of the pod's ResourceClaims is allocated elsewhere or reserved for too many pods.
    SharedClaim,
}

/// The reason why two pods cannot share a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conflict {
    pub(super) filter: Filter,
    /// The explanation if the other pod is on a new node.
    pub(super) on_new_node: &'static str,
}

/// The pods on which a filter's result depends. It determines what preemption can resolve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Preempting pods does not change the result.
    Node,
    /// The total requests of the node's pods.
    Requests,
    /// Each pod on the node with which there is a [conflict](Filter::conflict).
    Neighbors,
    /// The pods that a topology group counts in the node's domain.
    Domain,
}

/// Why a filter rejects nodes.
enum Explanation {
    /// A message about the example node.
    Example(String),
    /// A message that needs no count of the other nodes.
    Complete(String),
}

impl Filter {
    /// Returns the filter that enforces topology groups of this kind.
    pub(super) fn for_group(kind: GroupKind) -> Self {
        match kind {
            GroupKind::Spread { .. } => Self::TopologySpread,
            GroupKind::Affinity => Self::PodAffinity,
            GroupKind::AntiAffinity { .. } | GroupKind::InverseAntiAffinity => {
                Self::PodAntiAffinity
            }
        }
    }

    pub(super) fn scope(self) -> Scope {
        match self {
            // Victims free no attachments, because their VolumeAttachments are still counted (`nodevolumelimits/csi.go`).
            // They free no devices, because the DynamicResources plugin does not support preemption
            // (`dynamicresources.go`, `PreFilterExtensions`, as of 1.37).
            Self::Unschedulable
            | Self::Taints
            | Self::NodeAffinity
            | Self::VolumeLimits
            | Self::VolumeAffinity
            | Self::Devices => Scope::Node,
            Self::HostPorts => Scope::Neighbors,
            Self::Resources => Scope::Requests,
            Self::TopologySpread | Self::PodAffinity | Self::PodAntiAffinity => Scope::Domain,
        }
    }

    /// Removes the rejected nodes that can be found with set operations. [`Level::open`] has already excluded those
    /// that only depend on the pod's shape and the node, such as nodes with an untolerated taint.
    pub(super) fn narrow(self, cycle: &Cycle<'_>, open: &mut NodeSet) {
        match self {
            Self::Unschedulable
            | Self::Taints
            | Self::HostPorts
            | Self::Resources
            | Self::VolumeLimits => {}
            Self::NodeAffinity => node_affinity::narrow(cycle, open),
            Self::VolumeAffinity => volumes::narrow(cycle, open),
            Self::TopologySpread | Self::PodAffinity | Self::PodAntiAffinity => {
                topology::narrow(self, cycle, open);
            }
            Self::Devices => devices::narrow(cycle, open),
        }
    }

    /// Checks one node that [`Self::narrow`] has retained. The caller has already checked the resource requests.
    #[expect(
        clippy::inline_always,
        reason = "`all_accept` must compile to the checks alone, without the match"
    )]
    #[inline(always)]
    pub(super) fn accepts(
        self,
        cycle: &Cycle<'_>,
        node: NodeId,
        search: &mut DeviceSearch,
    ) -> bool {
        match self {
            Self::Unschedulable
            | Self::Taints
            | Self::NodeAffinity
            | Self::Resources
            | Self::TopologySpread
            | Self::PodAffinity
            | Self::PodAntiAffinity => true,
            Self::HostPorts => ports::accepts(cycle, node),
            Self::VolumeLimits => volumes::can_attach(cycle, node),
            Self::VolumeAffinity => volumes::can_bind(cycle, node),
            Self::Devices => devices::accepts(cycle, node, search),
        }
    }

    /// Returns why pods of these shapes cannot share a node. If they cannot, [`Shape::can_conflict`] is true for both.
    pub(super) fn conflict(self, shape: &Shape, other: &Shape) -> Option<Conflict> {
        match self {
            Self::HostPorts => ports::conflict(shape, other),
            Self::Unschedulable
            | Self::Taints
            | Self::NodeAffinity
            | Self::Resources
            | Self::VolumeLimits
            | Self::VolumeAffinity
            | Self::TopologySpread
            | Self::PodAffinity
            | Self::PodAntiAffinity
            | Self::Devices => None,
        }
    }

    /// Returns the nodes that pass this filter alone. An expensive filter only checks the `candidates`.
    fn passing(self, cycle: &Cycle<'_>, candidates: &NodeSet) -> NodeSet {
        match self {
            Self::Unschedulable => taints::not_cordoned(cycle),
            Self::Taints => taints::passing(cycle),
            Self::NodeAffinity => node_affinity::passing(cycle),
            Self::HostPorts => ports::passing(cycle),
            Self::Resources => resources::passing(cycle),
            Self::VolumeLimits => volumes::within_limits(cycle),
            Self::VolumeAffinity => cycle.state.nodes_with_volumes(cycle.pod),
            Self::TopologySpread | Self::PodAffinity | Self::PodAntiAffinity => {
                topology::passing(self, cycle)
            }
            Self::Devices => devices::passing(cycle, candidates),
        }
    }

    /// Chooses the one of the rejected `nodes` that best illustrates the reason.
    pub(super) fn example_node(self, cycle: &Cycle<'_>, nodes: &[NodeId]) -> Option<NodeId> {
        let best = match self {
            Self::NodeAffinity => node_affinity::example_node(cycle, nodes),
            Self::Resources => resources::example_node(cycle, nodes),
            Self::Devices => devices::example_node(cycle, nodes),
            Self::Unschedulable
            | Self::Taints
            | Self::HostPorts
            | Self::VolumeLimits
            | Self::VolumeAffinity
            | Self::TopologySpread
            | Self::PodAffinity
            | Self::PodAntiAffinity => None,
        };
        best.or(nodes.first().copied())
    }

    /// Explains why this filter rejects `nodes`, with the details of the example `node`.
    fn explain(self, cycle: &Cycle<'_>, nodes: &[NodeId], node: NodeId) -> Option<Explanation> {
        use Explanation::{Complete, Example};

        match self {
            Self::Unschedulable => Some(Complete(taints::explain_cordon(cycle, nodes, node))),
            Self::Taints => Some(Complete(taints::explain(cycle, nodes, node))),
            Self::NodeAffinity => Some(Example(node_affinity::explain(cycle, node))),
            Self::HostPorts => ports::explain(cycle, node).map(Example),
            Self::Resources => Some(resources::explain(cycle, nodes, node)),
            Self::VolumeLimits => Some(Example(volumes::explain_limit(cycle, node))),
            Self::VolumeAffinity => volumes::explain_affinity(cycle, node).map(Example),
            Self::TopologySpread | Self::PodAffinity | Self::PodAntiAffinity => {
                topology::explain(self, cycle, node).map(Example)
            }
            Self::Devices => devices::explain(cycle, node).map(Complete),
        }
    }

    /// Checks a new node before its labels and instance types are narrowed.
    fn check_new_node(
        self,
        cluster: &Cluster,
        pod: &PodRequirements<'_>,
        node: &NewNode,
    ) -> Result<(), NewNodeError> {
        match self {
            Self::Taints => taints::check_new_node(cluster, pod, node),
            Self::NodeAffinity => node_affinity::check_new_node(cluster, pod, node),
            // A new node is not cordoned. `PodRequirements::add_to` applies conflicts, requests, volume affinity and
            // topology groups together, because each restricts the labels or instance types that the next can choose.
            Self::Unschedulable
            | Self::HostPorts
            | Self::Resources
            | Self::VolumeLimits
            | Self::VolumeAffinity
            | Self::TopologySpread
            | Self::PodAffinity
            | Self::PodAntiAffinity
            | Self::Devices => Ok(()),
        }
    }

    /// Allocates what the pod needs on a new node that it was added to, and drops the instance types that lack it.
    fn reserve_on_new_node(
        self,
        cycle: &Cycle<'_>,
        node: &mut NewNode,
    ) -> Result<(), NewNodeError> {
        match self {
            Self::VolumeLimits => volumes::attach_to_new_node(cycle, node),
            Self::Devices => devices::allocate_on_new_node(cycle, node),
            Self::Unschedulable
            | Self::Taints
            | Self::NodeAffinity
            | Self::HostPorts
            | Self::Resources
            | Self::VolumeAffinity
            | Self::TopologySpread
            | Self::PodAffinity
            | Self::PodAntiAffinity => Ok(()),
        }
    }

    /// Explains why a DaemonSet or static pod does not fit on a new node alongside the earlier such pods.
    fn explain_daemon(self, pod: &DaemonPod<'_>) -> Option<String> {
        match self {
            Self::HostPorts => ports::explain_daemon(pod),
            Self::Resources => resources::explain_daemon(pod),
            // The DaemonSet controller has checked taints and node affinity, and the predictor allocates the devices.
            // Volumes and inter-pod rules are assumed to allow the pod.
            Self::Unschedulable
            | Self::Taints
            | Self::NodeAffinity
            | Self::VolumeLimits
            | Self::VolumeAffinity
            | Self::TopologySpread
            | Self::PodAffinity
            | Self::PodAntiAffinity
            | Self::Devices => None,
        }
    }
}

/// Returns the reason of the first filter that rejects a DaemonSet or static pod on a new node, if one does.
pub(crate) fn daemon_refusal(pod: &DaemonPod<'_>) -> Option<ReasonDetail> {
    for filter in Filter::ALL {
        if let Some(message) = filter.explain_daemon(pod) {
            return Some(ReasonDetail {
                reason: filter.reason(),
                message,
            });
        }
    }
    None
}

/// Returns `n1`, or `3 nodes (including n1)`.
fn describe_nodes(cluster: &Cluster, nodes: &[NodeId], example: NodeId) -> String {
    let example = cluster.node_name(example);
    match nodes.len() {
        1 => example.to_owned(),
        count => format!("{count} nodes (including {example})"),
    }
}
