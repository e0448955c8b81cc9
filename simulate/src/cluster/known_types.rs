//! What the nodes that exist tell of instance types.

use std::collections::BTreeMap;

use belay_core::labels::{CAPACITY_TYPE, INSTANCE_TYPE, ZONE};

use crate::Quantity;
use crate::fresh::{InstanceType, Offering};
use crate::objects::{Meta, Node, Requirement};

/// By this label Karpenter's kwok provider and eks-node-viewer tell what a node costs an hour.
const PRICE: &str = "eks-node-viewer/instance-price";

/// Other labels that are the same on all nodes of a type.
const OF_TYPES: [&str; 3] = [INSTANCE_TYPE, "kubernetes.io/arch", "kubernetes.io/os"];

/// What a node costs by its label.
pub(super) fn price(meta: &Meta) -> Option<f64> {
    meta.label(PRICE)?.parse().ok().filter(|price: &f64| price.is_finite() && *price >= 0.0)
}

/// What Karpenter's kwok provider keeps back of each machine (`kwok/cloudprovider/helpers.go`).
const OVERHEAD: [(&str, i64); 2] = [("cpu", 100), ("memory", 10 * (1 << 20) * 1000)];

/// What pods can have of a machine: what a node of its type shows, else what is said of the type, else all but a little.
pub(super) fn know_allocatable(types: &mut [InstanceType], live: &[InstanceType]) {
    for one in types {
        let shown = live.iter().find(|other| other.name == one.name).and_then(|other| other.allocatable.clone());
        one.allocatable =
            shown.filter(|amounts| !amounts.is_empty()).or_else(|| one.allocatable.take()).or_else(|| {
                let mut left = one.capacity.clone();
                for (resource, kept) in OVERHEAD {
                    if let Some(amount) = left.get_mut(resource) {
                        *amount -= Quantity::from_milli(kept);
                    }
                }
                Some(left)
            });
    }
}

/// The types of the nodes that exist, each offered where and as there is one.
pub(super) fn of_nodes<'a>(nodes: impl Iterator<Item = &'a Node>) -> Vec<InstanceType> {
    let mut types: BTreeMap<&str, Vec<&Node>> = BTreeMap::new();
    for node in nodes {
        if let Some(name) = node.metadata.label(INSTANCE_TYPE) {
            types.entry(name).or_default().push(node);
        }
    }
    types.into_iter().map(|(name, nodes)| of_one(name, &nodes)).collect()
}

fn of_one(name: &str, nodes: &[&Node]) -> InstanceType {
    let mut offers: BTreeMap<(&str, &str), Option<f64>> = BTreeMap::new();
    for node in nodes {
        let meta = &node.metadata;
        if let Some(place) = meta.label(ZONE).zip(meta.label(CAPACITY_TYPE)) {
            let known = offers.entry(place).or_default();
            *known = known.or(price(meta));
        }
    }
    let is = |key: &str, values: Vec<String>| Requirement {
        key: key.to_owned(),
        operator: "In".to_owned(),
        values,
        min_values: None,
    };
    let newest = nodes.iter().max_by_key(|node| (node.metadata.creation_timestamp, &node.metadata.name));
    let of_type = |key: &&str| {
        let is_of_provider = key.starts_with("karpenter.") && !key.starts_with("karpenter.sh/");
        OF_TYPES.contains(key) || is_of_provider
    };
    let labels = newest.iter().flat_map(|node| &node.metadata.labels).filter(|(key, _)| of_type(&&***key));
    let mut requirements: Vec<Requirement> = labels.map(|(key, value)| is(key, vec![value.clone()])).collect();
    for (key, values) in [
        (ZONE, offers.keys().map(|(zone, _)| (*zone).to_owned()).collect::<Vec<_>>()),
        (CAPACITY_TYPE, offers.keys().map(|(_, capacity_type)| (*capacity_type).to_owned()).collect()),
    ] {
        requirements.push(is(key, values));
    }
    InstanceType {
        name: name.to_owned(),
        requirements,
        capacity: newest.map(|node| node.status.capacity.clone()).unwrap_or_default(),
        allocatable: newest.map(|node| node.status.allocatable.clone()),
        offerings: offers
            .into_iter()
            .map(|((zone, capacity_type), price)| Offering {
                requirements: vec![is(ZONE, vec![zone.into()]), is(CAPACITY_TYPE, vec![capacity_type.into()])],
                price,
                is_available: true,
            })
            .collect(),
    }
}
