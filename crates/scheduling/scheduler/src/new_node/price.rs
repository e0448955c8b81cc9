//! Checks whether a new node is cheaper than the nodes that it replaces (Karpenter,
//! `pkg/controllers/disruption/consolidation.go`, `multinodeconsolidation.go`, `pkg/cloudprovider/types.go`).

use super::NewNode;
use super::candidate::satisfies_min_values;
use crate::ids::NodeId;
use crate::model::Cluster;
use crate::model::offers::{Offer, OfferedType};
use crate::model::prices::{ON_DEMAND, SPOT};
use crate::model::requirement::{Requirement, Requirements};
use crate::names::Name;

/// The maximum number of instance types that Karpenter passes to the cloud provider.
const MAX_INSTANCE_TYPES: usize = 600;

/// The number of cheaper instance types required for single-node spot-to-spot consolidation. It prevents repeated
/// replacement of the same node.
pub const MIN_SPOT_TYPES: usize = 15;

/// Prices that differ by less than this are treated as equal, because floating-point sums are inexact.
const PRICE_EPSILON: f64 = 1e-9;

/// The capacity type of an instance in a capacity reservation.
const RESERVED: &str = "reserved";

/// Capacity types in order of launch preference.
const CAPACITY_TYPES: [&str; 3] = [RESERVED, SPOT, ON_DEMAND];

/// A replacement node.
#[derive(Clone, Debug, PartialEq)]
pub struct Replacement {
    /// The index of the node's template.
    pub template: u32,
    pub requirements: Requirements,
    /// The instance types that the replacement may launch with, cheapest first.
    pub types: Vec<u32>,
    /// The price of the cheapest type.
    pub price: f64,
}

/// The reason why a command fails the price checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoReplacement {
    /// It is cheaper than all removed nodes together, but not cheaper than the removed node of the same instance type.
    OwnType,
    NotCheaper,
    /// The price of a removed node or of the new node is unknown.
    UnknownPrice,
    /// All removed nodes are spot nodes, and spot-to-spot consolidation is disabled.
    SpotToSpot,
    /// It is cheaper, but has too few instance types for spot-to-spot consolidation.
    FewSpotTypes,
    /// The prices are known, and the command does not lower the cost.
    NoSavings,
}

impl Offer {
    fn is_allowed(&self, cluster: &Cluster, requirements: &Requirements) -> bool {
        requirements.is_compatible(&cluster.names, &self.requirements, |key| {
            cluster.offers.well_known.contains(&key)
        })
    }
}

impl OfferedType {
    /// Returns the offers that are compatible with the requirements.
    pub fn offers_for<'a>(
        &'a self,
        cluster: &'a Cluster,
        requirements: &'a Requirements,
    ) -> impl Iterator<Item = &'a Offer> {
        self.offers
            .iter()
            .filter(move |offer| offer.is_allowed(cluster, requirements))
    }

    /// Returns the lowest price among the compatible offers, or `None` if none has a price.
    pub fn cheapest(&self, cluster: &Cluster, requirements: &Requirements) -> Option<f64> {
        self.offers_for(cluster, requirements)
            .filter_map(|offer| offer.price)
            .min_by(f64::total_cmp)
    }

    fn has_offer_for(&self, cluster: &Cluster, requirements: &Requirements) -> bool {
        self.offers_for(cluster, requirements).next().is_some()
    }

    /// Returns the highest price among the compatible offers of the capacity type that would be launched, or `None` if
    /// there is no such offer or one of them has no price.
    fn highest_price(&self, cluster: &Cluster, requirements: &Requirements) -> Option<f64> {
        let key = cluster.offers.capacity_type?;
        for capacity_type in CAPACITY_TYPES {
            let Some(wanted) = cluster.names.find(capacity_type) else {
                continue;
            };
            let has_capacity_type = |offer: &&Offer| {
                offer
                    .requirements
                    .get(key)
                    .is_some_and(|requirement| requirement.allows(&cluster.names, wanted))
            };
            let mut offers = self
                .offers
                .iter()
                .filter(has_capacity_type)
                .filter(|offer| offer.is_allowed(cluster, requirements))
                .peekable();

            if offers.peek().is_some() {
                // An offer without a price could be the most expensive.
                return offers.try_fold(0.0_f64, |max, offer| {
                    offer.price.map(|price| max.max(price))
                });
            }
        }
        None
    }
}

/// Returns the replacement for the `removed` nodes if it is cheaper. With `as_karpenter`, prices are compared without a
/// tolerance, which reproduces Karpenter's exact result.
pub fn replace(
    cluster: &Cluster,
    removed: &[NodeId],
    node: &NewNode,
    as_karpenter: bool,
) -> Result<Replacement, NoReplacement> {
    replace_with_gate(
        cluster,
        removed,
        node,
        as_karpenter,
        cluster.options.spot_to_spot,
    )
}

/// Like [`replace`], with this value of the `SpotToSpotConsolidation` feature gate.
///
/// A reservation is priced at almost nothing, and the provider falls back to any other capacity type that a NodeClaim
/// allows. So if a reservation is offered, a replacement either requires `reserved` or excludes it (Karpenter,
/// `scheduling/nodeclaim.go`, `FinalizeScheduling`).
pub fn replace_with_gate(
    cluster: &Cluster,
    removed: &[NodeId],
    node: &NewNode,
    as_karpenter: bool,
    is_spot_to_spot_enabled: bool,
) -> Result<Replacement, NoReplacement> {
    let price_with = |requirements: Requirements| {
        cheaper_types(
            cluster,
            removed,
            node,
            requirements,
            as_karpenter,
            is_spot_to_spot_enabled,
        )
    };

    let reserved = cluster.names.find(RESERVED);
    let (Some(key), Some(reserved)) = (cluster.offers.capacity_type, reserved) else {
        return price_with(node.requirements.clone());
    };
    let Some(only_reserved) =
        narrow_if_offered(cluster, node, key, &Requirement::one_of(vec![reserved]))
    else {
        return price_with(node.requirements.clone());
    };

    // Karpenter's metrics merge the reservations of all node classes, so require that the NodePool lists the capacity
    // type. A reserved node is already paid for, and replacing it with another reserved node could repeat forever.
    let lists_capacity_types = node
        .requirements
        .get(key)
        .is_some_and(Requirement::is_listed);
    let removes_reserved_node = removed
        .iter()
        .any(|source| cluster.nodes[*source].capacity_type == Some(reserved));
    let may_reserve = lists_capacity_types && !removes_reserved_node;
    if may_reserve && let Ok(replacement) = price_with(only_reserved) {
        return Ok(replacement);
    }

    match narrow_if_offered(cluster, node, key, &Requirement::except(reserved)) {
        Some(not_reserved) => price_with(not_reserved),
        None => Err(NoReplacement::NotCheaper),
    }
}

/// Returns the node's requirements narrowed by `requirement`, if any of its instance types still has an offer.
fn narrow_if_offered(
    cluster: &Cluster,
    node: &NewNode,
    key: Name,
    requirement: &Requirement,
) -> Option<Requirements> {
    let mut requirements = node.requirements.clone();
    requirements.add(&cluster.names, key, requirement);

    let is_offered =
        types_of(cluster, node).any(|(_, offered)| offered.has_offer_for(cluster, &requirements));
    is_offered.then_some(requirements)
}

/// Returns the replacement with those of the node's instance types that are cheaper under `requirements`.
fn cheaper_types(
    cluster: &Cluster,
    removed: &[NodeId],
    node: &NewNode,
    mut requirements: Requirements,
    as_karpenter: bool,
    is_spot_to_spot_enabled: bool,
) -> Result<Replacement, NoReplacement> {
    let removed_nodes = || removed.iter().map(|node| &cluster.nodes[*node]);
    let type_of = |type_id: u32| &cluster.offers.types[type_id as usize];

    let removed_price: Option<f64> = removed_nodes().map(|node| node.price).sum();
    let tolerance = if as_karpenter { 0.0 } else { PRICE_EPSILON };
    let price_limit = removed_price.ok_or(NoReplacement::UnknownPrice)? - tolerance;
    let mut types = possibly_cheaper_types(cluster, node, &requirements, price_limit);

    let spot = cluster.names.find(SPOT);
    let allows_spot = allows_capacity_type(cluster, &requirements, spot);
    let is_spot_to_spot = allows_spot && removed_nodes().all(|node| node.capacity_type == spot);
    if is_spot_to_spot {
        if !is_spot_to_spot_enabled {
            return Err(NoReplacement::SpotToSpot);
        }
        require_capacity_type(cluster, &mut requirements, spot);
        types.retain(|type_id| type_of(*type_id).has_offer_for(cluster, &requirements));
    }

    if !retain_cheaper_than(cluster, &requirements, &mut types, price_limit) {
        let is_known = types_of(cluster, node)
            .any(|(_, offered)| offered.highest_price(cluster, &requirements).is_some());
        return Err(if is_known {
            NoReplacement::NotCheaper
        } else {
            NoReplacement::UnknownPrice
        });
    }

    if is_spot_to_spot && removed.len() == 1 {
        limit_spot_types(cluster, &requirements, &mut types)?;
    }

    // The price check prefers spot prices to on-demand prices, so the node may not be cheaper on demand.
    let on_demand = cluster.names.find(ON_DEMAND);
    if !is_spot_to_spot && allows_spot && allows_capacity_type(cluster, &requirements, on_demand) {
        require_capacity_type(cluster, &mut requirements, spot);
    }

    // Reusing a removed node's type equals deleting the other nodes, so require a lower price than that node's.
    if removed.len() > 1
        && let Some(own_price) = lowest_price_of_same_type(cluster, removed, &types)
        && !retain_cheaper_than(cluster, &requirements, &mut types, own_price)
    {
        return Err(NoReplacement::OwnType);
    }

    let price = types
        .first()
        .and_then(|type_id| type_of(*type_id).cheapest(cluster, &requirements))
        .ok_or(NoReplacement::UnknownPrice)?;
    Ok(Replacement {
        template: node.template,
        requirements,
        types,
        price,
    })
}

/// Returns a node's possible instance types, with their indexes.
fn types_of<'a>(
    cluster: &'a Cluster,
    node: &'a NewNode,
) -> impl Iterator<Item = (u32, &'a OfferedType)> {
    node.types
        .iter()
        .map(|(id, _)| (*id, &cluster.offers.types[*id as usize]))
}

/// Returns up to [`MAX_INSTANCE_TYPES`] of the node's instance types that have any offer below `price_limit`, cheapest
/// first. That offer need not be compatible with `requirements`.
fn possibly_cheaper_types(
    cluster: &Cluster,
    node: &NewNode,
    requirements: &Requirements,
    price_limit: f64,
) -> Vec<u32> {
    // Matching offers with requirements is slow, and most types of a real price list have no offer that is cheap enough.
    let is_cheaper = |offer: &Offer| offer.price.is_some_and(|price| price < price_limit);
    let mut types: Vec<u32> = types_of(cluster, node)
        .filter(|(_, offered)| offered.offers.iter().any(is_cheaper))
        .map(|(id, _)| id)
        .collect();

    sort_by_price(cluster, requirements, &mut types);
    types.truncate(MAX_INSTANCE_TYPES);
    types
}

/// Returns whether the requirements allow a capacity type, which is `None` if its name does not occur in the cluster.
fn allows_capacity_type(
    cluster: &Cluster,
    requirements: &Requirements,
    capacity_type: Option<Name>,
) -> bool {
    let key = cluster.offers.capacity_type.unwrap_or(Name::NONE);
    capacity_type.is_some_and(|value| {
        requirements
            .get_or_exists(key)
            .allows(&cluster.names, value)
    })
}

fn require_capacity_type(
    cluster: &Cluster,
    requirements: &mut Requirements,
    capacity_type: Option<Name>,
) {
    let key = cluster.offers.capacity_type.unwrap_or(Name::NONE);
    let only = Requirement::one_of(capacity_type.into_iter().collect());
    requirements.add(&cluster.names, key, &only);
}

/// Keeps the [`MIN_SPOT_TYPES`] cheapest types for a single-node spot-to-spot consolidation, or as many as `minValues`
/// requires. Fails if there are fewer than [`MIN_SPOT_TYPES`].
fn limit_spot_types(
    cluster: &Cluster,
    requirements: &Requirements,
    types: &mut Vec<u32>,
) -> Result<(), NoReplacement> {
    if types.len() < MIN_SPOT_TYPES {
        return Err(NoReplacement::FewSpotTypes);
    }

    // Keep more if needed, because the API server rejects a NodeClaim with fewer values than its `minValues`.
    let is_enough = |count: &usize| {
        satisfies_min_values(cluster, requirements, &types[..*count].iter().copied())
    };
    if let Some(count) = (MIN_SPOT_TYPES..types.len()).find(is_enough) {
        types.truncate(count);
    }
    Ok(())
}

/// Returns the lowest price among the removed nodes that have one of these instance types.
fn lowest_price_of_same_type(cluster: &Cluster, removed: &[NodeId], types: &[u32]) -> Option<f64> {
    let is_listed = |name: Name| {
        types
            .iter()
            .any(|type_id| cluster.offers.types[*type_id as usize].name == name)
    };
    removed
        .iter()
        .map(|node| &cluster.nodes[*node])
        .filter(|node| node.instance_type.is_some_and(is_listed))
        .filter_map(|node| node.price)
        .min_by(f64::total_cmp)
}

/// Sorts instance types by their cheapest compatible offer, then by name. Types without such a price come last.
pub fn sort_by_price(cluster: &Cluster, requirements: &Requirements, types: &mut Vec<u32>) {
    struct PricedType<'a> {
        type_id: u32,
        price: f64,
        name: &'a str,
    }

    let mut priced = Vec::with_capacity(types.len());
    for &type_id in &*types {
        let instance_type = &cluster.offers.types[type_id as usize];
        priced.push(PricedType {
            type_id,
            price: instance_type
                .cheapest(cluster, requirements)
                .unwrap_or(f64::MAX),
            name: cluster.text(instance_type.name),
        });
    }

    priced.sort_by(|one, other| {
        one.price
            .total_cmp(&other.price)
            .then_with(|| one.name.cmp(other.name))
    });
    *types = priced.iter().map(|entry| entry.type_id).collect();
}

/// Keeps the types whose highest price is below `price`. Returns whether enough types remain.
fn retain_cheaper_than(
    cluster: &Cluster,
    requirements: &Requirements,
    types: &mut Vec<u32>,
    price: f64,
) -> bool {
    types.retain(|type_id| {
        let highest = cluster.offers.types[*type_id as usize].highest_price(cluster, requirements);
        highest.is_some_and(|highest| highest < price)
    });
    !types.is_empty() && satisfies_min_values(cluster, requirements, &types.iter().copied())
}
