//! Checks whether a new node is cheaper than the nodes that it replaces (Karpenter,
//! `pkg/controllers/disruption/consolidation.go`, `multinodeconsolidation.go`, `pkg/cloudprovider/types.go`).

use super::NewNode;
use super::candidate::satisfies_min_values;
use crate::ids::NodeId;
use crate::model::Cluster;
use crate::model::offers::{Offer, OfferedType};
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
const CAPACITY_TYPES: [&str; 3] = [RESERVED, "spot", "on-demand"];

/// A replacement node.
#[derive(Clone, Debug, PartialEq)]
pub struct Replacement {
    /// The index of the node's template.
    pub template: u32,
    pub requirements: Requirements,
    /// All suitable instance types, cheapest first.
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

    /// Returns the highest price for the capacity type that would be launched.
    fn highest_price(&self, cluster: &Cluster, requirements: &Requirements) -> Option<f64> {
        let key = cluster.offers.capacity_type?;
        CAPACITY_TYPES.iter().find_map(|capacity_type| {
            let wanted = cluster.names.find(capacity_type)?;
            let has_capacity_type = |offer: &&Offer| {
                offer
                    .requirements
                    .get(key)
                    .is_some_and(|of| of.allows(&cluster.names, wanted))
            };
            let mut offers = self
                .offers
                .iter()
                .filter(has_capacity_type)
                .filter(|offer| offer.is_allowed(cluster, requirements))
                .peekable();
            offers.peek()?;
            // An offer without a price could be the most expensive.
            Some(offers.try_fold(0.0_f64, |max, offer| Some(max.max(offer.price?))))
        })?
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
/// allows. So a replacement either requires `reserved` or excludes it (Karpenter, `scheduling/nodeclaim.go`,
/// `FinalizeScheduling`).
pub fn replace_with_gate(
    cluster: &Cluster,
    removed: &[NodeId],
    node: &NewNode,
    as_karpenter: bool,
    is_spot_to_spot_enabled: bool,
) -> Result<Replacement, NoReplacement> {
    let names = &cluster.names;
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
    let Some((key, reserved)) = cluster.offers.capacity_type.zip(names.find(RESERVED)) else {
        return price_with(node.requirements.clone());
    };
    let if_offered = |capacity_types: Requirement| {
        let mut requirements = node.requirements.clone();
        requirements.add(names, key, &capacity_types);
        let is_offered = node.types.iter().any(|(type_id, _)| {
            cluster.offers.types[*type_id as usize]
                .offers_for(cluster, &requirements)
                .next()
                .is_some()
        });
        is_offered.then_some(requirements)
    };
    let Some(only_reserved) = if_offered(Requirement::one_of(vec![reserved])) else {
        return price_with(node.requirements.clone());
    };
    // Karpenter's metrics merge the reservations of all node classes, so require that the NodePool lists the capacity
    // type. A reserved node is already paid for, and replacing it with another reserved node could repeat forever.
    let may_reserve = node
        .requirements
        .get(key)
        .is_some_and(Requirement::is_listed)
        && removed
            .iter()
            .all(|source| cluster.nodes[*source].capacity_type != Some(reserved));
    if may_reserve && let Ok(replacement) = price_with(only_reserved) {
        return Ok(replacement);
    }
    if_offered(Requirement::except(reserved)).map_or(Err(NoReplacement::NotCheaper), price_with)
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
    let names = &cluster.names;
    let capacity_type = cluster.offers.capacity_type.unwrap_or(Name::NONE);
    let nodes = removed.iter().map(|node| &cluster.nodes[*node]);
    let price: Option<f64> = nodes.clone().map(|node| node.price).sum();
    let price =
        price.ok_or(NoReplacement::UnknownPrice)? - if as_karpenter { 0.0 } else { PRICE_EPSILON };
    let [spot, on_demand] = ["spot", "on-demand"].map(|text| names.find(text));
    let may_be = |candidate: &Requirements, value: Option<Name>| {
        value.is_some_and(|value| candidate.get_or_exists(capacity_type).allows(names, value))
    };
    let all_types = || {
        node.types
            .iter()
            .map(|(id, _)| (*id, &cluster.offers.types[*id as usize]))
    };
    // Matching offers with requirements is slow, and most types of a real price list have no offer that is cheap enough.
    let may_be_cheaper = |one: &OfferedType| {
        one.offers
            .iter()
            .filter_map(|offer| offer.price)
            .any(|own| own < price)
    };
    let mut types: Vec<u32> = all_types()
        .filter(|(_, one)| may_be_cheaper(one))
        .map(|(id, _)| id)
        .collect();
    sort_by_price(cluster, &requirements, &mut types);
    types.truncate(MAX_INSTANCE_TYPES);
    let only_spot = |requirements: &mut Requirements| {
        requirements.add(
            names,
            capacity_type,
            &Requirement::one_of(spot.into_iter().collect()),
        );
    };
    let spot_to_spot =
        nodes.clone().all(|node| node.capacity_type == spot) && may_be(&requirements, spot);
    if spot_to_spot {
        if !is_spot_to_spot_enabled {
            return Err(NoReplacement::SpotToSpot);
        }
        only_spot(&mut requirements);
        types.retain(|number| {
            cluster.offers.types[*number as usize]
                .offers_for(cluster, &requirements)
                .next()
                .is_some()
        });
    }
    if !retain_cheaper_than(cluster, &requirements, &mut types, price) {
        let is_known =
            all_types().any(|(_, one)| one.highest_price(cluster, &requirements).is_some());
        return Err(if is_known {
            NoReplacement::NotCheaper
        } else {
            NoReplacement::UnknownPrice
        });
    }
    if spot_to_spot && removed.len() == 1 {
        if types.len() < MIN_SPOT_TYPES {
            return Err(NoReplacement::FewSpotTypes);
        }
        // The API server rejects a NodeClaim with fewer values than its `minValues`.
        let count = (MIN_SPOT_TYPES..types.len()).find(|count| {
            satisfies_min_values(cluster, &requirements, &types[..*count].iter().copied())
        });
        types.truncate(count.unwrap_or(usize::MAX));
    } else if !spot_to_spot && may_be(&requirements, spot) && may_be(&requirements, on_demand) {
        // The price check used spot prices, so the node may not be cheaper on demand.
        only_spot(&mut requirements);
    }
    if removed.len() > 1 {
        // Reusing a removed node's type equals deleting the other nodes, so require a lower price than that node's.
        let same_type_prices = types.iter().filter_map(|number| {
            let name = cluster.offers.types[*number as usize].name;
            nodes
                .clone()
                .filter(|node| node.instance_type == Some(name))
                .filter_map(|node| node.price)
                .min_by(f64::total_cmp)
        });
        if let Some(min_price) = same_type_prices.min_by(f64::total_cmp)
            && !retain_cheaper_than(cluster, &requirements, &mut types, min_price)
        {
            return Err(NoReplacement::OwnType);
        }
    }
    let cheapest = types
        .first()
        .and_then(|number| cluster.offers.types[*number as usize].cheapest(cluster, &requirements));
    let price = cheapest.ok_or(NoReplacement::UnknownPrice)?;
    Ok(Replacement {
        template: node.template,
        requirements,
        types,
        price,
    })
}

/// Sorts instance types by price, then by name.
pub fn sort_by_price(cluster: &Cluster, requirements: &Requirements, types: &mut Vec<u32>) {
    let key = |type_id: u32| {
        let instance_type = &cluster.offers.types[type_id as usize];
        (
            instance_type
                .cheapest(cluster, requirements)
                .unwrap_or(f64::MAX),
            cluster.text(instance_type.name),
        )
    };
    let mut keyed: Vec<_> = types.iter().map(|number| (key(*number), *number)).collect();
    keyed.sort_by(|((one, a), _), ((other, b), _)| one.total_cmp(other).then_with(|| a.cmp(b)));
    *types = keyed.into_iter().map(|(_, number)| number).collect();
}

/// Returns whether enough types remain.
fn retain_cheaper_than(
    cluster: &Cluster,
    requirements: &Requirements,
    types: &mut Vec<u32>,
    price: f64,
) -> bool {
    let highest_price =
        |number: &u32| cluster.offers.types[*number as usize].highest_price(cluster, requirements);
    types.retain(|number| highest_price(number).is_some_and(|highest_price| highest_price < price));
    !types.is_empty() && satisfies_min_values(cluster, requirements, &types.iter().copied())
}
