//! Explains why a pending pod does not fit on one new node.

use belay_core::wording::abbreviated_list;
use belay_objects::quantity::humanize;
use belay_plan_types::{Reason, ReasonDetail};

use super::labels::{LabelObstacle, label_mismatches};
use crate::ids::PodId;
use crate::model::Cluster;
use crate::model::offers::Template;
use crate::model::overhead::Uncertainty;
use crate::names::Name;
use crate::new_node::NewNode;
use crate::scheduler::filters::{Cycle, Filter, NewNodeError};
use crate::scheduler::level::Level;

/// The reason why a pod is not placed on a new node.
#[derive(Clone, Debug)]
pub(super) enum Refusal {
    Certain(ReasonDetail),
    /// The pod depends on this label, whose value on a new node is unpredictable.
    Label(Name, ReasonDetail),
    /// The pod's devices are unpredictable.
    Devices(Uncertainty),
}

impl Refusal {
    fn certain(reason: Reason, message: String) -> Self {
        Self::Certain(ReasonDetail { reason, message })
    }

    /// Returns a higher rank for a refusal that is reached after more checks have passed.
    pub(super) fn rank(&self) -> u8 {
        match self {
            Self::Certain(why) => match why.reason {
                Reason::NodeAffinity => 0,
                Reason::Devices => 2,
                Reason::PoolLimits => 3,
                _ => 1,
            },
            Self::Label(..) | Self::Devices(_) => 4,
        }
    }
}

pub(super) fn untolerated(
    cluster: &Cluster,
    template: &Template,
    pod: PodId,
) -> Option<ReasonDetail> {
    let required: Vec<_> = template
        .taints
        .iter()
        .copied()
        .filter(|one| !one.is_preference(&cluster.names))
        .collect();
    let taint = cluster.untolerated(&required, pod)?;
    Some(ReasonDetail {
        reason: Reason::Taints,
        message: format!("the pod does not tolerate taint {taint}"),
    })
}

/// Names every resource of which the node has too little for the pod, with all of the instance types that it selects.
pub(super) fn shortage(
    cluster: &Cluster,
    node: &NewNode,
    pod: PodId,
    level: &Level,
) -> Option<String> {
    let mut allowed = node.clone();
    allowed.types.retain(|(index, _)| {
        cluster.offers.types[*index as usize]
            .requirements
            .intersects(&cluster.names, &level.requirements)
    });
    let left = allowed.max_remaining(cluster);
    let requests = cluster.shape(&cluster.pods[pod]).requests.iter();
    let amounts = requests.map(|(resource, amount)| {
        (
            cluster.text(cluster.resources[resource.0 as usize]),
            *amount,
            left[resource.0 as usize],
        )
    });
    let mut short: Vec<(&str, i64, i64)> =
        amounts.filter(|(_, amount, left)| amount > left).collect();
    if short.is_empty() || allowed.types.is_empty() {
        return None;
    }
    short.sort_unstable();
    let format = |name: &str, amount: i64| format!("{} {name}", humanize(name, amount));
    let requested: Vec<String> = short
        .iter()
        .map(|(name, amount, _)| format(name, *amount))
        .collect();
    let free: Vec<String> = short
        .iter()
        .map(|(name, _, left)| format(name, *left))
        .collect();
    let is_unreported = !cluster.offers.templates[node.template as usize].is_node_group
        && short.iter().any(|(name, _, left)| {
            *left == 0 && (name.contains('/') || name.starts_with("hugepages-"))
        });
    let hint =
        "; Karpenter counts only the resources that the instance type or a NodeClaim reports";
    Some(format!(
        "the pod requests {}, but a new node would have at most {} free{}",
        requested.join(" and "),
        free.join(" and "),
        if is_unreported { hint } else { "" }
    ))
}

/// Names the labels that the pod's node selector or affinity requires and that the node cannot have.
fn selector_mismatch(cluster: &Cluster, node: &NewNode, level: &Level) -> Option<String> {
    if !level.allows_new_nodes {
        return Some(
            "the pod's node selector or affinity selects existing nodes by name".to_owned(),
        );
    }
    let clauses: Vec<String> = label_mismatches(cluster, node, &level.requirements)
        .into_iter()
        .map(|(_, clause)| clause)
        .collect();
    (!clauses.is_empty()).then(|| format!("the pod requires {}", clauses.join("; it requires ")))
}

fn label_refusal(
    cluster: &Cluster,
    LabelObstacle {
        key,
        reason,
        varying,
    }: LabelObstacle<'_>,
) -> Refusal {
    let check = match reason {
        Reason::NodeAffinity => "the pod's node selector or affinity",
        Reason::VolumeAffinity => "a volume of the pod",
        Reason::Devices => "an allocated ResourceClaim of the pod",
        Reason::PodAffinity => "the pod's podAffinity",
        Reason::PodAntiAffinity => "a podAntiAffinity",
        _ => "a topology spread constraint of the pod",
    };
    let start = format!("{check} depends on label {}", cluster.text(key));
    let Some(label) = varying else {
        return Refusal::certain(reason, format!("{start}, which the pool does not set"));
    };
    let mut values: Vec<&str> = label
        .values
        .iter()
        .map(|value| cluster.text(*value))
        .collect();
    values.sort_unstable();
    let unset = if label.is_optional { ", or unset" } else { "" };
    let message = format!(
        "{start}, which differs between the nodes of the group ({}{unset})",
        abbreviated_list(&values)
    );
    Refusal::Label(key, ReasonDetail { reason, message })
}

impl Cycle<'_> {
    /// Returns why a pod does not fit on a new node, or `None` if it fits.
    pub(super) fn new_node_refusal(&self, node: &NewNode) -> Option<Refusal> {
        let Self {
            cluster,
            state,
            pod,
            level,
            ..
        } = *self;
        let error = self.with_pod(node).err();
        let is_first_obstacle = |obstacle: &LabelObstacle<'_>| match error {
            None | Some(NewNodeError::Topology) => true,
            Some(NewNodeError::NodeAffinity) => {
                let mismatches = label_mismatches(cluster, node, &level.requirements);
                level.allows_new_nodes && mismatches.iter().all(|(key, _)| *key == obstacle.key)
            }
            Some(_) => false,
        };
        if let Some(obstacle) = self.label_obstacle(node.template).filter(is_first_obstacle) {
            return Some(match shortage(cluster, node, pod, level) {
                Some(message) => Refusal::certain(Reason::NoInstanceType, message),
                None => label_refusal(cluster, obstacle),
            });
        }
        let (reason, message) = match error? {
            NewNodeError::Taints => {
                return untolerated(
                    cluster,
                    &cluster.offers.templates[node.template as usize],
                    pod,
                )
                .map(Refusal::Certain);
            }
            NewNodeError::NodeAffinity => (
                Reason::NodeAffinity,
                selector_mismatch(cluster, node, level).unwrap_or_default(),
            ),
            NewNodeError::VolumeAffinity => {
                (Reason::VolumeAffinity, state.new_node_volume_refusal(pod))
            }
            NewNodeError::Conflict(conflict) => {
                (conflict.filter.reason(), conflict.on_new_node.to_owned())
            }
            NewNodeError::Topology => self.explain_topology(node),
            NewNodeError::NoInstanceType => explain_no_instance_type(cluster, node, pod, level),
            NewNodeError::SharedClaim => (
                Reason::Devices,
                state
                    .new_node_allocation_conflict(node, pod)
                    .unwrap_or_default(),
            ),
            NewNodeError::Devices => {
                let node = self.with_pod_unreserved(node).ok()?;
                match node.why_no_devices(cluster, state.claiming(pod)?) {
                    Ok(message) => (Reason::Devices, message),
                    Err(uncertainty) => return Some(Refusal::Devices(uncertainty)),
                }
            }
            // These are checked when a node is created.
            NewNodeError::PoolLimits | NewNodeError::Isolation => return None,
        };
        Some(Refusal::certain(reason, message))
    }

    /// Returns the reason and the topology key of the first inter-pod rule that the node violates.
    pub(super) fn violated_rule(&self, node: &NewNode) -> Option<(Reason, Name)> {
        let topology = &self.cluster.topology;
        let mut requirements = node.requirements.clone();
        requirements.add_all(&self.cluster.names, &self.level.requirements);
        let group = self.narrow_labels(&requirements).err()?;
        Some((
            Filter::for_group(topology.groups[group].kind).reason(),
            topology.domains_of(group).key,
        ))
    }

    fn explain_topology(&self, node: &NewNode) -> (Reason, String) {
        let Some((reason, key)) = self.violated_rule(node) else {
            let message = "no new node satisfies both the pod's volumes and its topology spread or affinity rules";
            return (Reason::TopologySpread, message.to_owned());
        };
        let problem = match reason {
            Reason::PodAffinity => "not satisfy the pod's podAffinity",
            Reason::PodAntiAffinity => "violate a podAntiAffinity",
            _ => "violate the pod's topology spread constraint",
        };
        (
            reason,
            format!(
                "a new node would {problem} with topologyKey {}",
                self.cluster.text(key)
            ),
        )
    }
}

fn explain_no_instance_type(
    cluster: &Cluster,
    node: &NewNode,
    pod: PodId,
    level: &Level,
) -> (Reason, String) {
    if let Some(message) = selector_mismatch(cluster, node, level) {
        return (Reason::NodeAffinity, message);
    }
    let mut types = node
        .types
        .iter()
        .map(|(index, _)| &cluster.offers.types[*index as usize]);
    if !types.any(|one| {
        one.requirements
            .intersects(&cluster.names, &level.requirements)
    }) {
        let message = "none of the pool's instance types has all labels that the pod's node selector or affinity requires";
        return (Reason::NodeAffinity, message.to_owned());
    }
    let no_offering =
        || "no instance type that is large enough has an offering that the pod can use".to_owned();
    (
        Reason::NoInstanceType,
        shortage(cluster, node, pod, level).unwrap_or_else(no_offering),
    )
}
