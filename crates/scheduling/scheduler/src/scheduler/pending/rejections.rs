//! Remembers which new nodes have rejected a pod, so that pods with the same requirements skip those nodes.

use std::collections::HashMap;

use crate::ids::PodId;
use crate::model::Cluster;
use crate::model::volumes::Terms;
use crate::new_node::{ClaimingPod, NewNode};
use crate::scheduler::filters::Cycle;

/// For each set of pod claims, whether each new node is known to lack the devices.
type LacksDevices = HashMap<u32, Vec<bool>>;

/// The rejections that hold as long as nodes only fill up.
#[derive(Debug, Default)]
pub(super) struct Rejections<'a> {
    /// For each key, the index of the first new node to try. All earlier nodes permanently reject such pods.
    pub(super) first_open_node: HashMap<RejectionKey<'a>, usize>,
    pub(super) lacks_devices: LacksDevices,
}

impl Rejections<'_> {
    pub(super) fn clear(&mut self) {
        self.first_open_node.clear();
        self.lacks_devices.clear();
    }
}

/// A pod's requirements for a new node.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct RejectionKey<'a> {
    shape: u32,
    level_index: usize,
    volumes: Option<VolumesKey<'a>>,
    claims: Option<u32>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct VolumesKey<'a> {
    terms: &'a [Terms],
    /// The index of the volumes, if further terms depend on other placements.
    contested: Option<u32>,
}

impl<'a> RejectionKey<'a> {
    pub(super) fn new(cluster: &'a Cluster, pod: PodId, level_index: usize) -> Self {
        let pod = &cluster.pods[pod];
        let volumes = pod.volumes.map(|index| {
            let volumes = &cluster.volumes.by_pod[index as usize];
            VolumesKey {
                terms: &volumes.terms,
                contested: volumes.is_contested.then_some(index),
            }
        });

        Self {
            shape: pod.shape,
            level_index,
            volumes,
            claims: pod.devices,
        }
    }
}

/// Checks whether new nodes have a pod's devices, and remembers those that lack them.
pub(super) struct DeviceCheck<'a> {
    claiming: ClaimingPod<'a>,
    /// Indexed by new node.
    is_lacking: &'a mut [bool],
}

impl<'a> DeviceCheck<'a> {
    /// Returns `None` if the pod has no claims, or has a shared claim, which can be allocated later.
    pub(super) fn new(
        cycle: &Cycle<'a>,
        cache: &'a mut LacksDevices,
        node_count: usize,
    ) -> Option<Self> {
        let claims_index = cycle.info.devices?;
        let claiming = cycle.state.claiming(cycle.pod)?;
        if claiming.claims.shared().next().is_some() {
            return None;
        }

        let is_lacking = cache.entry(claims_index).or_default();
        is_lacking.resize(node_count, false);
        Some(Self {
            claiming,
            is_lacking,
        })
    }

    #[inline]
    pub(super) fn passes(&mut self, cluster: &Cluster, node_index: usize, node: &NewNode) -> bool {
        if self.is_lacking[node_index] {
            return false;
        }
        let has_devices = node.has_devices(cluster, self.claiming);
        self.is_lacking[node_index] = !has_devices;
        has_devices
    }
}
