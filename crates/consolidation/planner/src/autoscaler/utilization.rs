//! Computes a node's utilization as Cluster Autoscaler does (`simulator/utilization/info.go`).

use belay_kube_rules::drainability::Drainability;
use belay_objects::sizes::GPU;
use belay_scheduler::ids::{NodeId, PodId};
use belay_scheduler::model::autoscaler::Settings;
use belay_scheduler::model::claims::is_class_backed;
use belay_scheduler::model::{Cluster, Resource};

use super::flags::{GPU_THRESHOLD, THRESHOLD};

/// On a node with one of these resources, only that resource counts.
const GPU_RESOURCES: [&str; 4] = [
    GPU,
    "amd.com/gpu",
    "habana.ai/gaudi",
    "microsoft.com/directx",
];

/// The resource that determines a node's utilization: its GPUs or devices, or otherwise the fuller of CPU and memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Utilization<'a> {
    pub(super) resource: &'a str,
    /// Requests divided by the allocatable amount.
    pub(super) ratio: f64,
    pub(super) is_gpu: bool,
}

impl<'a> Utilization<'a> {
    pub(super) fn of(
        cluster: &'a Cluster,
        node: NodeId,
        pods: &[(PodId, Drainability)],
        settings: &Settings,
    ) -> Self {
        let allocatable = &cluster.allocatables[node];
        let name = |index: usize| cluster.text(cluster.resources[index]);
        let is_advertised = |index: usize| {
            allocatable[index] > 0 && !is_class_backed(allocatable, Resource(index as u16))
        };
        let gpu = (0..allocatable.len())
            .find(|index| is_advertised(*index) && GPU_RESOURCES.contains(&name(*index)));

        // If Cluster Autoscaler counts the devices in a node's ResourceSlices, it ignores CPU and memory.
        if gpu.is_none()
            && settings.counts_devices
            && let Some(pool) = cluster.autoscaler.device_pools.get(&node)
        {
            return Self {
                resource: &pool.driver,
                ratio: pool.utilization,
                is_gpu: pool.driver == "gpu.nvidia.com",
            };
        }

        let of_resource = |index: usize| Self {
            resource: name(index),
            ratio: requested_ratio(cluster, pods, settings, index, allocatable[index]),
            is_gpu: gpu.is_some(),
        };
        if let Some(gpu) = gpu {
            return of_resource(gpu);
        }

        // Resources 0 and 1 are CPU and memory.
        let cpu = of_resource(0);
        let memory = of_resource(1);
        if cpu.ratio >= memory.ratio {
            cpu
        } else {
            memory
        }
    }

    /// Returns the name and value of the threshold flag that applies.
    pub(super) fn threshold(&self, settings: &Settings) -> (&'static str, f64) {
        if self.is_gpu {
            (GPU_THRESHOLD, settings.gpu_threshold)
        } else {
            (THRESHOLD, settings.threshold)
        }
    }

    pub(super) fn is_above_threshold(&self, settings: &Settings) -> bool {
        let (_, threshold) = self.threshold(settings);
        self.ratio > threshold
    }
}

/// Returns the share of a resource that the pods request, without finished, expendable and long-terminating pods.
/// Ignored DaemonSet and mirror pods reduce the available amount instead.
fn requested_ratio(
    cluster: &Cluster,
    pods: &[(PodId, Drainability)],
    settings: &Settings,
    resource: usize,
    allocatable: i64,
) -> f64 {
    let mut requested = 0_i64;
    let mut available = allocatable;
    for (pod, drainability) in pods {
        if matches!(
            drainability,
            Drainability::Finished | Drainability::Expendable | Drainability::LongTerminating
        ) {
            continue;
        }

        let pod = &cluster.pods[*pod];
        let amount = cluster
            .shape(pod)
            .requests
            .iter()
            .find(|(other, _)| usize::from(other.0) == resource)
            .map_or(0, |(_, amount)| *amount);
        let is_ignored = (pod.drain.is_daemon && settings.ignores_daemon_sets)
            || (pod.drain.is_mirror && settings.ignores_mirror_pods);
        if is_ignored {
            available = available.saturating_sub(amount);
        } else {
            requested = requested.saturating_add(amount);
        }
    }

    requested as f64 / available.max(1) as f64
}
