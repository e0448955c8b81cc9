//! Encodes each scheduling filter for the packing problem.
//!
//! A filter that is encoded as accepting everything cannot cause an invalid step, because every step is replayed with the
//! filters themselves. But the optimizer then proposes steps that the replay rejects.

use belay_scheduler::ids::PoolId;
use belay_scheduler::model::requirement::Requirements;
use belay_scheduler::model::shape::{HostPort, Shape, Toleration};
use belay_scheduler::model::volumes::{PodVolumes, Terms};
use belay_scheduler::model::{Cluster, Pod, Resource};
use belay_scheduler::names::Name;
use belay_scheduler::node_set::NodeSet;
use belay_scheduler::scheduler::{Filter, Level, tolerates_all};

use super::offers::Launchable;

/// Something that only one pod on each node can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Exclusive {
    /// A host port with a protocol, on any address.
    Port(i32, Name),
}

/// What a pod requires of a new node, apart from resources and inter-pod rules.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct NewNodeNeeds {
    requirements: Requirements,
    tolerations: Box<[Toleration]>,
    tolerates_prefer_no_schedule: bool,
    ports: Box<[HostPort]>,
    volumes: Vec<Terms>,
    pool: Option<PoolId>,
}

/// Returns whether a problem with these resources can express what a pod needs.
pub(super) fn is_supported(cluster: &Cluster, pod: &Pod, resources: &[Resource]) -> bool {
    Filter::ALL.into_iter().all(|filter| match filter {
        Filter::Resources => cluster
            .shape(pod)
            .requests
            .iter()
            .all(|(resource, _)| resources.contains(resource)),
        Filter::VolumeAffinity => volumes_of(cluster, pod).is_none_or(|volumes| {
            volumes.problem.is_none() && !volumes.is_contested && !volumes.has_shared_disk()
        }),
        Filter::Devices => pod.devices.is_none() && pod.reserved_claims.is_empty(),
        // The topology groups depend on the level, and `groups::are_supported` checks them.
        Filter::Unschedulable
        | Filter::Taints
        | Filter::NodeAffinity
        | Filter::HostPorts
        | Filter::VolumeLimits
        | Filter::TopologySpread
        | Filter::PodAffinity
        | Filter::PodAntiAffinity => true,
    })
}

/// Returns the existing nodes that a pod can use if no other pod is in its way.
pub(super) fn existing_nodes(cluster: &Cluster, pod: &Pod, level: &Level) -> NodeSet {
    let mut nodes = level.open.clone();
    for filter in Filter::ALL {
        match filter {
            Filter::VolumeAffinity => {
                if let Some(volumes) = volumes_of(cluster, pod) {
                    nodes.intersect_with(&volumes.reachable_from);
                }
            }
            // The level has applied the first three. The others are requests or groups, or are not supported.
            Filter::Unschedulable
            | Filter::Taints
            | Filter::NodeAffinity
            | Filter::HostPorts
            | Filter::Resources
            | Filter::VolumeLimits
            | Filter::TopologySpread
            | Filter::PodAffinity
            | Filter::PodAntiAffinity
            | Filter::Devices => {}
        }
    }
    nodes
}

/// Returns a pod's requests for these resources, followed by the number of its attached volumes.
pub(super) fn requests(cluster: &Cluster, pod: &Pod, resources: &[Resource]) -> Vec<i64> {
    let requests = &cluster.shape(pod).requests;
    let request = |wanted: &Resource| {
        requests
            .iter()
            .find(|(resource, _)| resource == wanted)
            .map_or(0, |(_, amount)| *amount)
    };
    let attached = volumes_of(cluster, pod).map_or(0, |volumes| volumes.attached.len() as i64);

    resources.iter().map(request).chain([attached]).collect()
}

/// Returns what a pod of this shape uses exclusively on its node.
pub(super) fn exclusives(shape: &Shape) -> Vec<Exclusive> {
    let mut exclusives = Vec::new();
    for filter in Filter::ALL {
        match filter {
            Filter::HostPorts => {
                for port in &shape.ports {
                    exclusives.push(Exclusive::Port(port.port, port.protocol));
                }
            }
            Filter::Unschedulable
            | Filter::Taints
            | Filter::NodeAffinity
            | Filter::Resources
            | Filter::VolumeLimits
            | Filter::VolumeAffinity
            | Filter::TopologySpread
            | Filter::PodAffinity
            | Filter::PodAntiAffinity
            | Filter::Devices => {}
        }
    }
    exclusives
}

fn volumes_of<'a>(cluster: &'a Cluster, pod: &Pod) -> Option<&'a PodVolumes> {
    pod.volumes
        .map(|index| &cluster.volumes.by_pod[index as usize])
}

impl NewNodeNeeds {
    /// `requirements` replaces those of the level. `pool` is the only pool that may launch the node, if there is one.
    pub(super) fn new(
        cluster: &Cluster,
        pod: &Pod,
        level: &Level,
        requirements: Requirements,
        pool: Option<PoolId>,
    ) -> Self {
        let shape = cluster.shape(pod);
        Self {
            requirements,
            tolerations: shape.tolerations.clone(),
            tolerates_prefer_no_schedule: level.tolerates_prefer_no_schedule,
            ports: shape.ports.clone(),
            volumes: volumes_of(cluster, pod)
                .map(|volumes| volumes.terms.clone())
                .unwrap_or_default(),
            pool,
        }
    }

    /// Returns whether each node accepts the pod. Like Karpenter, only uses the suitable pools with the highest weight.
    pub(super) fn accepted_by(&self, cluster: &Cluster, nodes: &[Launchable]) -> Vec<bool> {
        let to_requirements = |terms: &Terms| {
            terms
                .iter()
                .map(|term| cluster.offers.requirements(&cluster.names, term))
                .collect()
        };
        let volumes: Vec<Vec<Requirements>> = self.volumes.iter().map(to_requirements).collect();

        let weights: Vec<Option<i32>> = nodes
            .iter()
            .map(|node| {
                self.is_met_by(cluster, node, &volumes)
                    .then(|| pool_weight(cluster, node))
            })
            .collect();
        let highest = weights.iter().copied().flatten().max();
        weights
            .into_iter()
            .map(|weight| weight.is_some() && weight == highest)
            .collect()
    }

    /// Returns whether a new node is in the required pool, if any, and passes the filters that do not depend on the
    /// other pods that move to it. `volumes` has the alternative requirements of each volume.
    fn is_met_by(
        &self,
        cluster: &Cluster,
        node: &Launchable,
        volumes: &[Vec<Requirements>],
    ) -> bool {
        let names = &cluster.names;
        let template = node.template(cluster);
        if self.pool.is_some_and(|pool| pool != template.pool) {
            return false;
        }

        let matches =
            |required: &Requirements| node.labels.is_compatible(names, required, |_| false);
        Filter::ALL.into_iter().all(|filter| match filter {
            Filter::Taints => tolerates_all(
                names,
                &template.taints,
                &self.tolerations,
                self.tolerates_prefer_no_schedule,
            ),
            Filter::NodeAffinity => matches(&self.requirements),
            Filter::HostPorts => !self
                .ports
                .iter()
                .any(|port| is_used_by_daemon(cluster, node, port)),
            Filter::VolumeAffinity => volumes.iter().all(|terms| terms.iter().any(matches)),
            // A new node is not cordoned. The problem models the other filters as requests or groups, or does not move
            // the pods that need them.
            Filter::Unschedulable
            | Filter::Resources
            | Filter::VolumeLimits
            | Filter::TopologySpread
            | Filter::PodAffinity
            | Filter::PodAntiAffinity
            | Filter::Devices => true,
        })
    }
}

fn is_used_by_daemon(cluster: &Cluster, node: &Launchable, port: &HostPort) -> bool {
    node.overhead(cluster)
        .neighbors
        .iter()
        .flat_map(|daemon| &daemon.ports)
        .any(|used| port.conflicts_with(used))
}

fn pool_weight(cluster: &Cluster, node: &Launchable) -> i32 {
    let pool = &cluster.pools[node.template(cluster).pool];
    pool.object.as_ref().map_or(0, |pool| pool.spec.weight)
}
