//! Estimates the allocatable resources of an instance type that has no node.
//!
//! The estimate is the advertised size, minus what the provider reserves by default, minus whatever the existing node of
//! the most similar size loses beyond that default.

use belay_objects::sizes::{self, Size};
use belay_objects::{InstanceType, Quantity, Resources};

use crate::model::prices::list;

const MEBIBYTE: f64 = 1_048_576.0;

/// The resources that Karpenter's kwok provider reserves on each node (`kwok/cloudprovider/helpers.go`).
const KWOK_OVERHEAD: [(&str, i64); 2] = [("cpu", 100), ("memory", 10 * (1 << 20) * 1000)];

/// The share of advertised memory that Karpenter assumes a node does not report (`VM_MEMORY_OVERHEAD_PERCENT`).
const HIDDEN_MEMORY: f64 = 0.075;

/// The MiB that an arm64 type on AWS reserves for the kernel's contiguous memory allocator (`memory` in
/// `pkg/providers/instancetype/types.go` of aws/karpenter-provider-aws).
const GRAVITON_RESERVED: f64 = 64.0;

/// The kubelet's default `maxPods`.
const DEFAULT_PODS: i64 = 110;

/// The kubelet's default eviction threshold for memory, in MiB.
const EVICTION_THRESHOLD: f64 = 100.0;

/// The reserved share of each range of cores (`kubeReservedResources` in aws/karpenter-provider-aws).
const CPU_TIERS: [(f64, f64); 4] = [
    (1.0, 0.06),
    (1.0, 0.01),
    (2.0, 0.005),
    (f64::INFINITY, 0.0025),
];

/// The reserved share of each range of MiB on GKE, and on AKS before 1.29.
const MEMORY_TIERS: [(f64, f64); 5] = [
    (4096.0, 0.25),
    (4096.0, 0.2),
    (8192.0, 0.1),
    (114_688.0, 0.06),
    (f64::INFINITY, 0.02),
];

/// Cores and MiB of memory, indexed by [`CPU`] and [`MEMORY`].
type Amounts = [f64; 2];

const CPU: usize = 0;
const MEMORY: usize = 1;

/// Returns the cores and the memory, if both are positive.
fn amounts(resources: &Resources) -> Option<Amounts> {
    let cores = resources.get("cpu")?.milli() as f64 / 1000.0;
    let mebibytes = resources.get("memory")?.units() as f64 / MEBIBYTE;
    (cores > 0.0 && mebibytes > 0.0).then_some([cores, mebibytes])
}

/// An instance type that has a node.
#[derive(Debug)]
struct ReferenceType {
    advertised: Amounts,
    /// The advertised minus the allocatable amounts.
    loss: Amounts,
    /// The part of `loss` that exceeds the provider's default.
    excess: Amounts,
    pods: i64,
    /// The pod limit that the type's network interfaces impose on AWS.
    network_pods: Option<i64>,
    disk: Option<Quantity>,
}

/// Estimates allocatable resources from the cluster's nodes.
#[derive(Debug)]
pub(super) struct Estimator {
    references: Vec<ReferenceType>,
    is_kwok: bool,
}

impl Estimator {
    /// Creates an estimator from the types of existing nodes. `advertised` returns a type's size if a source has it.
    pub(super) fn new(
        live: &[InstanceType],
        advertised: impl Fn(&str) -> Option<Resources>,
    ) -> Self {
        Self {
            references: live
                .iter()
                .filter_map(|live| ReferenceType::new(live, &advertised))
                .collect(),
            is_kwok: live.iter().all(is_like_kwok),
        }
    }

    /// Returns whether no node reserves more than a node of Karpenter's kwok provider.
    pub(super) fn is_kwok(&self) -> bool {
        self.is_kwok
    }

    /// Estimates the type's allocatable resources, and sets the pod limit in its capacity. A missing disk size is
    /// derived from the nearest existing type, if that type has one.
    pub(super) fn estimate(&self, instance_type: &mut InstanceType) {
        let Some(advertised) = amounts(&instance_type.capacity) else {
            return set_like_kwok(instance_type);
        };
        let name = &instance_type.name;
        let nearest = self.nearest(advertised);

        let mut pods = match nearest {
            Some(reference) => {
                reference.pod_limit(network_pods(name), reference.ratio(advertised, MEMORY))
            }
            None => network_pods(name).unwrap_or(DEFAULT_PODS),
        };
        if let Some(configured) = instance_type.capacity.get("pods") {
            pods = pods.min(configured.units());
        }

        let mut loss = default_loss(name, advertised, pods);
        if let Some(reference) = nearest {
            loss = reference.adjust_loss(loss, name, advertised);
        }

        let capacity = &mut instance_type.capacity;
        capacity.insert("pods".to_owned(), Quantity::from_units(pods));
        if let Some(disk) = nearest.and_then(|reference| reference.scaled_disk(advertised)) {
            capacity
                .entry("ephemeral-storage".to_owned())
                .or_insert(disk);
        }

        let cores = (advertised[CPU] - loss[CPU]).max(0.0);
        let mebibytes = (advertised[MEMORY] - loss[MEMORY]).max(0.0);
        let mut allocatable = capacity.clone();
        allocatable.insert(
            "cpu".to_owned(),
            Quantity::from_milli((cores * 1000.0).round() as i64),
        );
        allocatable.insert(
            "memory".to_owned(),
            Quantity::from_units((mebibytes.floor() * MEBIBYTE) as i64),
        );
        instance_type.allocatable = Some(allocatable);
    }

    /// Returns the reference whose memory is closest by ratio. Of equally close ones, it is the one that loses most.
    fn nearest(&self, advertised: Amounts) -> Option<&ReferenceType> {
        let distance = |reference: &ReferenceType| reference.ratio(advertised, MEMORY).ln().abs();
        self.references.iter().min_by(|one, other| {
            distance(one)
                .total_cmp(&distance(other))
                .then(other.loss[MEMORY].total_cmp(&one.loss[MEMORY]))
        })
    }
}

impl ReferenceType {
    /// Returns `None` if the type's nodes report no CPU or no memory.
    fn new(
        live: &InstanceType,
        advertised_size: impl Fn(&str) -> Option<Resources>,
    ) -> Option<Self> {
        let allocatable = live.allocatable.as_ref()?;
        let capacity = amounts(&live.capacity)?;
        let usable = amounts(allocatable)?;

        let size = advertised_size(&live.name)
            .or_else(|| Size::from_name(&live.name).map(Size::resources));
        // A node with another number of cores is not of the type that its label suggests.
        let advertised = size
            .as_ref()
            .and_then(amounts)
            .filter(|size| (size[CPU] - capacity[CPU]).abs() < 1.0)
            .unwrap_or(capacity);

        let pods = allocatable
            .get("pods")
            .map_or(DEFAULT_PODS, |pods| pods.units());
        let default = default_loss(&live.name, advertised, pods);
        let loss = [CPU, MEMORY].map(|index| (advertised[index] - usable[index]).max(0.0));
        let excess = [CPU, MEMORY].map(|index| (loss[index] - default[index]).max(0.0));

        Some(Self {
            advertised,
            loss,
            excess,
            pods,
            network_pods: network_pods(&live.name),
            disk: allocatable.get("ephemeral-storage").copied(),
        })
    }

    /// Returns how many times as much of one resource another type has.
    fn ratio(&self, other: Amounts, index: usize) -> f64 {
        other[index] / self.advertised[index]
    }

    /// Adds this type's excess to the default loss of the type `name`, which has the `advertised` size.
    fn adjust_loss(&self, mut loss: Amounts, name: &str, advertised: Amounts) -> Amounts {
        let is_aws = list::TYPES.contains_key(name) || self.network_pods.is_some();
        for index in [CPU, MEMORY] {
            let growth = self.ratio(advertised, index).max(1.0);
            loss[index] += self.excess[index] * growth;
            // Except on AWS, a smaller node never loses a larger amount, and a larger node never a larger share.
            if !is_aws {
                loss[index] = loss[index].min(self.loss[index] * growth);
            }
        }
        loss
    }

    /// Returns the disk of a type with the `advertised` size. It shrinks with the memory, but never grows.
    fn scaled_disk(&self, advertised: Amounts) -> Option<Quantity> {
        let disk = self.disk?;
        let share = self.ratio(advertised, MEMORY).min(1.0);
        Some(Quantity::from_units((disk.units() as f64 * share) as i64))
    }

    /// Returns the pod limit of a type that is `ratio` times as large, and whose network interfaces allow `network_pods`.
    fn pod_limit(&self, network_pods: Option<i64>, ratio: f64) -> i64 {
        // The limit is the same for all types, except with the VPC CNI of AWS when it does not use prefix delegation.
        let Some(own_limit) = self.network_pods.filter(|limit| self.pods <= *limit) else {
            return self.pods;
        };
        match network_pods {
            Some(limit) if self.pods == own_limit => limit,
            Some(limit) if self.pods >= DEFAULT_PODS => limit.min(self.pods),
            // With custom networking, one of the three interfaces of a small type has no pods.
            Some(limit) => (limit * 2 / 3).min(self.pods),
            // The limit drops in steps: 234 on an m5.4xlarge, but 58 on an m5.2xlarge.
            None if ratio < 1.0 => (self.pods as f64 * ratio / 2.0) as i64,
            None => self.pods,
        }
    }
}

/// Returns whether a type reserves no more than a node of Karpenter's kwok provider.
fn is_like_kwok(live: &InstanceType) -> bool {
    KWOK_OVERHEAD.iter().all(|(resource, reserved)| {
        let allocatable = live.allocatable.as_ref().and_then(|all| all.get(*resource));
        match (live.capacity.get(*resource), allocatable) {
            (Some(capacity), Some(allocatable)) => (*capacity - *allocatable).milli() <= *reserved,
            _ => true,
        }
    })
}

fn network_pods(name: &str) -> Option<i64> {
    list::TYPES.get(name)?.max_pods
}

/// Returns what a node loses to its operating system and to the kubelet's default reservations.
fn default_loss(name: &str, [cores, mebibytes]: Amounts, pods: i64) -> Amounts {
    let is_aws = list::TYPES.contains_key(name);
    // AWS reserves 11 MiB for each pod, plus 255 MiB.
    let reserved = if is_aws {
        11.0 * pods as f64 + 255.0
    } else {
        tiered(mebibytes, &MEMORY_TIERS)
    };

    let unusable = if is_aws && sizes::architecture(name) == Some("arm64") {
        GRAVITON_RESERVED
    } else {
        0.0
    };
    let hidden = unusable + (mebibytes - unusable) * HIDDEN_MEMORY;

    [
        tiered(cores, &CPU_TIERS),
        hidden + reserved + EVICTION_THRESHOLD,
    ]
}

/// Returns the reserved part of `amount`, given the width and the reserved share of each of its ranges.
fn tiered(mut amount: f64, tiers: &[(f64, f64)]) -> f64 {
    let mut total = 0.0;
    for (width, share) in tiers {
        let part = amount.min(*width);
        total += part * share;
        amount -= part;
    }
    total
}

/// Sets the type's allocatable resources as Karpenter's kwok provider computes them.
pub(super) fn set_like_kwok(instance_type: &mut InstanceType) {
    instance_type
        .capacity
        .entry("pods".to_owned())
        .or_insert(Quantity::from_units(DEFAULT_PODS));

    let mut allocatable = instance_type.capacity.clone();
    for (resource, reserved) in KWOK_OVERHEAD {
        if let Some(amount) = allocatable.get_mut(resource) {
            *amount -= Quantity::from_milli(reserved);
        }
    }
    instance_type.allocatable = Some(allocatable);
}
