//! Determines the price of each node.

pub(super) mod offerings;

use std::collections::HashMap;

use belay_kube_rules::labels::CAPACITY_TYPE;
use belay_objects::sizes::Size;
use belay_objects::{InstanceType, KarpenterMetrics, Meta, Resources};

use super::node;
use super::source::NodeSource;
use crate::model::prices::{self, Location, ON_DEMAND, PriceInfo, SPOT, SPOT_SHARE, list};
use crate::model::{Cluster, Node, PriceSource};

/// The label for a node's hourly price, used by Karpenter's kwok provider and eks-node-viewer.
const PRICE: &str = "eks-node-viewer/instance-price";

/// The hourly prices of a vCPU, a GiB of memory and a GPU that OpenCost assumes (its `configs/default.json`).
const RATES: [f64; 3] = [0.031_611, 0.004_237, 0.95];

/// The size that is assumed for a node that reports no resources and has no known type.
const DEFAULT_SIZE: Size = Size {
    cpus: 2,
    gibibytes: 8.0,
    gpus: 0,
};

/// A node's hourly price and its source, if it is known.
pub(super) type NodePrice = Option<(f64, PriceSource)>;

/// The instance types of the price file, by name.
type ConfiguredTypes<'a> = HashMap<&'a str, Vec<&'a InstanceType>>;

/// The prices of the input. Later models reuse them, because what is inferred from nodes would change with the nodes.
#[derive(Clone, Debug)]
pub(super) struct FixedPrices {
    by_node: HashMap<String, (f64, PriceSource)>,
    pub(super) info: PriceInfo,
}

impl FixedPrices {
    pub(super) fn new(cluster: &Cluster) -> Self {
        let mut by_node = HashMap::new();
        for node in &cluster.nodes {
            if let Some(price) = node.price.zip(node.price_source) {
                by_node.insert(cluster.text(node.name).to_owned(), price);
            }
        }

        Self {
            by_node,
            info: cluster.price_info.clone(),
        }
    }

    /// Records the price of a launched node. It has the same source as the price of the `replaced` node.
    pub(super) fn add_node(&mut self, name: &str, price: f64, replaced: &Node) {
        let source = replaced.price_source.unwrap_or(PriceSource::Estimate);
        self.by_node.insert(name.to_owned(), (price, source));
    }

    pub(super) fn node_prices(&self, sources: &[NodeSource]) -> Vec<NodePrice> {
        sources
            .iter()
            .map(|source| self.by_node.get(&source.node.metadata.name).copied())
            .collect()
    }
}

/// The labels that determine a node's price.
pub(super) struct PriceKey<'a> {
    pub(super) instance_type: Option<&'a str>,
    pub(super) location: Location<'a>,
    pub(super) capacity_type: &'a str,
}

impl<'a> PriceKey<'a> {
    pub(super) fn new(source: &'a NodeSource) -> Self {
        let meta = &source.node.metadata;
        Self {
            instance_type: prices::instance_type(|key| meta.label(key)),
            location: Location::from_labels(|key| meta.label(key)),
            capacity_type: meta
                .label(CAPACITY_TYPE)
                .or_else(|| node::capacity_type(meta))
                .unwrap_or(ON_DEMAND),
        }
    }

    /// Returns the on-demand list price of the node's type.
    pub(super) fn list_price(&self) -> Option<f64> {
        list::TYPES
            .get(self.instance_type?)
            .map(|listed| listed.price)
    }

    /// Returns the configured price for the node's type and location, with this capacity type.
    fn configured_price(
        &self,
        configured: &ConfiguredTypes<'_>,
        capacity_type: &str,
    ) -> Option<f64> {
        let types = configured.get(self.instance_type?)?;
        types.iter().find_map(|configured| {
            offerings::price(&configured.offerings, self.location, capacity_type)
        })
    }

    /// Returns the node's price from Karpenter's metrics.
    fn reported_price(&self, metrics: &KarpenterMetrics) -> Option<f64> {
        let instance_type = self.instance_type?;
        let zone = self.location.zone?;
        let reported = metrics.instance_types.get(instance_type)?;
        let in_zone = reported.offerings.get(zone)?;
        in_zone.get(self.capacity_type)?.price
    }

    /// Converts an on-demand price to the node's capacity type.
    fn discounted(&self, on_demand: f64) -> f64 {
        round(if self.capacity_type == SPOT {
            on_demand * SPOT_SHARE
        } else {
            on_demand
        })
    }
}

/// Returns the hourly price of each node. With `estimates`, missing prices are replaced by list prices and estimates.
pub(super) fn node_prices(
    sources: &[NodeSource],
    types: &[InstanceType],
    metrics: &KarpenterMetrics,
    estimates: bool,
) -> Vec<NodePrice> {
    let mut configured = ConfiguredTypes::new();
    for instance_type in types {
        configured
            .entry(&instance_type.name)
            .or_default()
            .push(instance_type);
    }

    let mut prices: Vec<NodePrice> = sources
        .iter()
        .map(|source| node_price(source, &configured, metrics, estimates))
        .collect();
    if estimates {
        estimate_remaining(sources, &mut prices);
    }
    prices
}

/// Returns a node's price from the first source that has one. Unless estimates are enabled, a price file excludes
/// all other sources.
fn node_price(
    source: &NodeSource,
    configured: &ConfiguredTypes<'_>,
    metrics: &KarpenterMetrics,
    estimates: bool,
) -> NodePrice {
    let key = PriceKey::new(source);
    if let Some(price) = key.configured_price(configured, key.capacity_type) {
        return Some((price, PriceSource::File));
    }
    if !configured.is_empty() && !estimates {
        return None;
    }

    if let Some(price) = key.reported_price(metrics) {
        return Some((price, PriceSource::KarpenterMetrics));
    }
    if let Some(price) = label_price(&source.node.metadata) {
        return Some((price, PriceSource::NodeLabel));
    }
    if !estimates {
        return None;
    }

    if let Some(on_demand) = key.configured_price(configured, ON_DEMAND) {
        return Some((key.discounted(on_demand), PriceSource::Estimate));
    }
    let on_demand = key.list_price()?;
    Some((key.discounted(on_demand), PriceSource::ListPrice))
}

/// Returns the node's hourly price from its label.
pub(super) fn label_price(meta: &Meta) -> Option<f64> {
    meta.label(PRICE)?
        .parse()
        .ok()
        .filter(|price: &f64| price.is_finite() && *price >= 0.0)
}

/// Estimates the missing prices. The estimates are scaled to the other on-demand nodes' prices, so that they are comparable.
fn estimate_remaining(sources: &[NodeSource], prices: &mut [NodePrice]) {
    let mut ratios: Vec<f64> = sources
        .iter()
        .zip(&*prices)
        .filter(|(source, _)| PriceKey::new(source).capacity_type == ON_DEMAND)
        .filter_map(|(source, price)| price.map(|(price, _)| price / estimate(source)))
        .filter(|ratio| ratio.is_normal())
        .collect();
    ratios.sort_by(f64::total_cmp);
    // The lower median, because an estimate that is too high would make a replacement look cheaper.
    let scale = ratios
        .get(ratios.len().saturating_sub(1) / 2)
        .copied()
        .unwrap_or(1.0);

    for (source, price) in sources.iter().zip(prices) {
        if price.is_none() {
            let estimated = PriceKey::new(source).discounted(estimate(source) * scale);
            *price = Some((estimated, PriceSource::Estimate));
        }
    }
}

/// Estimates a node's on-demand price from its CPU, memory and GPUs.
pub(super) fn estimate(source: &NodeSource) -> f64 {
    let status = source.status();
    let resources = if status.capacity.is_empty() {
        &status.allocatable
    } else {
        &status.capacity
    };

    let advertised = PriceKey::new(source)
        .instance_type
        .and_then(Size::from_name);
    let size = advertised.unwrap_or(DEFAULT_SIZE);
    let mut cpus = f64::from(size.cpus);
    let mut gibibytes = size.gibibytes;
    if advertised.is_none() {
        // Rounding up gives the same estimate to nodes of one type, whose memory differs slightly.
        if let Some(cpu) = resources.get("cpu") {
            cpus = (cpu.milli() as f64 / 1000.0).ceil();
        }
        if let Some(memory) = resources.get("memory") {
            gibibytes = (memory.units() as f64 / f64::from(1 << 30)).ceil();
        }
    }
    let gpus = gpu_count(&source.node.metadata, resources).max(size.gpus);

    let price = [cpus, gibibytes, f64::from(gpus)]
        .iter()
        .zip(RATES)
        .map(|(amount, rate)| amount.max(0.0) * rate)
        .sum();
    round(price)
}

fn gpu_count(meta: &Meta, resources: &Resources) -> u32 {
    // With time slicing, the resource counts each GPU several times, but the label does not.
    if let Some(label) = meta.label("nvidia.com/gpu.count")
        && let Ok(count) = label.parse()
    {
        return count;
    }

    let count = resources
        .iter()
        .filter(|(name, _)| name.ends_with("/gpu"))
        .map(|(_, count)| count.units())
        .max()
        .unwrap_or_default();
    u32::try_from(count).unwrap_or_default()
}

/// Rounds to the precision of the list prices, so that a floating-point error never makes an equal price look lower.
pub(super) fn round(price: f64) -> f64 {
    (price * 1e6).round() / 1e6
}
