//! Explains why a pending pod does not fit on one new node.

use belay_messages::wording::abbreviated_list;
use belay_messages::{Reason, ReasonDetail};
use belay_objects::quantity::humanize;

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
pub(super) enum NewNodeRefusal {
    Certain(ReasonDetail),
    /// The pod depends on this label, whose value on a new node is unpredictable.
    Label(Name, ReasonDetail),
    /// The pod's devices are unpredictable.
    Devices(Uncertainty),
}

impl NewNodeRefusal {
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

/// A request that a new node cannot satisfy. Sorts by the resource's name.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Shortage<'a> {
    name: &'a str,
    requested: i64,
    free: i64,
}

impl Shortage<'_> {
    /// Returns whether this is an extended resource or huge pages, of which the node has none.
    fn is_missing_special_resource(&self) -> bool {
        self.free == 0 && (self.name.contains('/') || self.name.starts_with("hugepages-"))
    }
}

/// Reports a taint of a template that the pod does not tolerate. Ignores `PreferNoSchedule` taints.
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

/// Describes the pod's requests that fit on none of the instance types that it selects, if there are any.
pub(super) fn shortage(
    cluster: &Cluster,
    node: &NewNode,
    pod: PodId,
    level: &Level,
) -> Option<String> {
    let shortages = shortages(cluster, node, pod, level);
    if shortages.is_empty() {
        return None;
    }

    let mut requested = Vec::new();
    let mut free = Vec::new();
    for shortage in &shortages {
        let name = shortage.name;
        requested.push(format!("{} {name}", humanize(name, shortage.requested)));
        free.push(format!("{} {name}", humanize(name, shortage.free)));
    }

    let is_node_group = cluster.offers.templates[node.template as usize].is_node_group;
    let hint = if !is_node_group && shortages.iter().any(Shortage::is_missing_special_resource) {
        "; Karpenter counts only the resources that the instance type or a NodeClaim reports"
    } else {
        ""
    };
    Some(format!(
        "the pod requests {}, but a new node would have at most {} free{hint}",
        requested.join(" and "),
        free.join(" and ")
    ))
}

/// Returns the requests that fit on none of the instance types that the pod selects. Empty if it selects no type.
fn shortages<'a>(
    cluster: &'a Cluster,
    node: &NewNode,
    pod: PodId,
    level: &Level,
) -> Vec<Shortage<'a>> {
    let mut allowed = node.clone();
    allowed.types.retain(|(index, _)| {
        cluster.offers.types[*index as usize]
            .requirements
            .intersects(&cluster.names, &level.requirements)
    });
    if allowed.types.is_empty() {
        return Vec::new();
    }

    let remaining = allowed.max_remaining(cluster);
    let mut shortages = Vec::new();
    for &(resource, requested) in &cluster.shape(&cluster.pods[pod]).requests {
        let free = remaining[resource.0 as usize];
        if requested > free {
            let name = cluster.text(cluster.resources[resource.0 as usize]);
            shortages.push(Shortage {
                name,
                requested,
                free,
            });
        }
    }
    shortages.sort_unstable();
    shortages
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

fn label_refusal(cluster: &Cluster, obstacle: LabelObstacle<'_>) -> NewNodeRefusal {
    let LabelObstacle {
        key,
        reason,
        varying,
    } = obstacle;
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
        return NewNodeRefusal::certain(reason, format!("{start}, which the pool does not set"));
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
    NewNodeRefusal::Label(key, ReasonDetail { reason, message })
}

impl Cycle<'_> {
    /// Returns why a pod does not fit on a new node, or `None` if it fits.
    pub(super) fn new_node_refusal(&self, node: &NewNode) -> Option<NewNodeRefusal> {
        let error = self.with_pod(node).err();

        if let Some(obstacle) = self.label_obstacle(node.template)
            && self.is_first_obstacle(node, obstacle.key, error)
        {
            let refusal = match shortage(self.cluster, node, self.pod, self.level) {
                Some(message) => NewNodeRefusal::certain(Reason::NoInstanceType, message),
                None => label_refusal(self.cluster, obstacle),
            };
            return Some(refusal);
        }

        self.explain_error(node, error?)
    }

    /// Returns whether a label is the first obstacle for the pod, given the `error` of the filters on a new node.
    fn is_first_obstacle(&self, node: &NewNode, label: Name, error: Option<NewNodeError>) -> bool {
        match error {
            None | Some(NewNodeError::Topology) => true,
            Some(NewNodeError::NodeAffinity) => {
                let mismatches = label_mismatches(self.cluster, node, &self.level.requirements);
                self.level.allows_new_nodes && mismatches.iter().all(|(key, _)| *key == label)
            }
            Some(_) => false,
        }
    }

    fn explain_error(&self, node: &NewNode, error: NewNodeError) -> Option<NewNodeRefusal> {
        let Self {
            cluster,
            state,
            pod,
            level,
            ..
        } = *self;

        let (reason, message) = match error {
            NewNodeError::Taints => {
                let template = &cluster.offers.templates[node.template as usize];
                return untolerated(cluster, template, pod).map(NewNodeRefusal::Certain);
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
            NewNodeError::SharedClaim => {
                let conflict = state.new_node_allocation_conflict(node, pod);
                (Reason::Devices, conflict.unwrap_or_default())
            }
            NewNodeError::Devices => {
                let node = self.with_pod_unreserved(node).ok()?;
                let claiming = state.claiming(pod)?;
                match node.why_no_devices(cluster, claiming) {
                    Ok(message) => (Reason::Devices, message),
                    Err(uncertainty) => return Some(NewNodeRefusal::Devices(uncertainty)),
                }
            }
            // Creating a node can fail with these errors, but adding a pod to it cannot.
            NewNodeError::PoolLimits | NewNodeError::Isolation => return None,
        };
        Some(NewNodeRefusal::certain(reason, message))
    }

    /// Returns the reason and the topology key of the first inter-pod rule that the node violates.
    pub(super) fn violated_rule(&self, node: &NewNode) -> Option<(Reason, Name)> {
        let topology = &self.cluster.topology;
        let mut requirements = node.requirements.clone();
        requirements.add_all(&self.cluster.names, &self.level.requirements);
        let group = self.narrow_labels(&requirements).err()?;

        let filter = Filter::for_group(topology.groups[group].kind);
        Some((filter.reason(), topology.domains_of(group).key))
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
        let key = self.cluster.text(key);
        (
            reason,
            format!("a new node would {problem} with topologyKey {key}"),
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

    let has_matching_type = node.types.iter().any(|(index, _)| {
        let labels = &cluster.offers.types[*index as usize].requirements;
        labels.intersects(&cluster.names, &level.requirements)
    });
    if !has_matching_type {
        let message = "none of the pool's instance types has all labels that the pod's node selector or affinity requires";
        return (Reason::NodeAffinity, message.to_owned());
    }

    let message = shortage(cluster, node, pod, level).unwrap_or_else(|| {
        "no instance type that is large enough has an offering that the pod can use".to_owned()
    });
    (Reason::NoInstanceType, message)
}
