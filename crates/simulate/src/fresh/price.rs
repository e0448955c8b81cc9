//! Whether one new node is cheaper than those that it replaces (Karpenter, `pkg/controllers/disruption/consolidation.go`,
//! `multinodeconsolidation.go`, `pkg/cloudprovider/types.go`).

use super::NewNode;
use super::new_node::satisfies_min_values;
use crate::cluster::Cluster;
use crate::cluster::offers::{Offer, Type};
use crate::cluster::requirement::{Requirement, Requirements};
use crate::ids::NodeId;
use crate::names::Name;

/// So many types Karpenter hands to the provider.
const MOST_TYPES: usize = 600;

/// A single spot node is replaced by another only if so many cheaper types would do, so that it is not replaced again and
/// again.
const SPOT_CHOICE: usize = 15;

/// What is cheaper only by this is as dear: sums of prices are not exact.
const PRICE_EPSILON: f64 = 1e-9;

/// In this order a new node is launched where several would do.
const CAPACITY_TYPES: [&str; 3] = ["reserved", "spot", "on-demand"];

/// The node that replaces others.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Replacement {
    /// The number of its template.
    pub(crate) template: u32,
    pub(crate) requirements: Requirements,
    /// All types that would do, the cheapest first.
    pub(crate) types: Vec<u32>,
    /// What the cheapest costs.
    pub(crate) price: f64,
}

/// Why a new node replaces nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoReplacement {
    /// It costs less than all together, but not less than the one that has its type.
    OwnType,
    /// It would not be cheaper.
    NotCheaper,
    /// Nobody knows what the nodes cost, or what the new one would.
    UnknownPrice,
    /// All are spot nodes, and Karpenter is not told to replace those by each other.
    SpotToSpot,
    /// It would be cheaper, but so few cheaper types would do that it would soon be replaced again.
    FewSpotTypes,
}

impl Type {
    /// Its offers that a node with these requirements could have.
    pub(crate) fn offers_for<'a>(
        &'a self,
        cluster: &'a Cluster,
        requirements: &'a Requirements,
    ) -> impl Iterator<Item = &'a Offer> {
        let well_known = &cluster.offers.well_known;
        let is_allowed = move |offer: &&Offer| {
            requirements.allow(&cluster.names, &offer.requirements, |key| well_known.contains(&key))
        };
        self.offers.iter().filter(is_allowed)
    }

    /// What the cheapest offer costs; absent where none has a price.
    pub(crate) fn cheapest(&self, cluster: &Cluster, requirements: &Requirements) -> Option<f64> {
        self.offers_for(cluster, requirements).filter_map(|offer| offer.price).min_by(f64::total_cmp)
    }

    /// What it costs at most, of the capacity type that would be launched.
    fn highest_price(&self, cluster: &Cluster, requirements: &Requirements) -> Option<f64> {
        let key = cluster.offers.capacity_type?;
        CAPACITY_TYPES.iter().find_map(|capacity_type| {
            let is_of = |offer: &&Offer| {
                let of = offer.requirements.get(key);
                let wanted = cluster.names.find(capacity_type);
                wanted.is_some_and(|wanted| of.is_some_and(|of| of.has(&cluster.names, wanted)))
            };
            let mut alike = self.offers_for(cluster, requirements).filter(is_of).peekable();
            alike.peek()?;
            // One that has no price could be the dearest.
            Some(alike.try_fold(0.0_f64, |most, offer| Some(most.max(offer.price?))))
        })?
    }
}

/// The node that would replace these, if it were worth it. Karpenter compares sums of prices as they come out; who wants
/// its very answer has to do so too (`as_karpenter`).
pub(crate) fn replace(
    cluster: &Cluster,
    removed: &[NodeId],
    node: &NewNode,
    as_karpenter: bool,
) -> Result<Replacement, NoReplacement> {
    let names = &cluster.names;
    let capacity_type = cluster.offers.capacity_type.unwrap_or(Name::NONE);
    let nodes = removed.iter().map(|node| &cluster.nodes[*node]);
    let price: Option<f64> = nodes.clone().map(|node| node.price).sum();
    let price = price.ok_or(NoReplacement::UnknownPrice)? - if as_karpenter { 0.0 } else { PRICE_EPSILON };
    let [spot, on_demand] = ["spot", "on-demand"].map(|text| names.find(text));
    let may_be =
        |of: &Requirements, value: Option<Name>| value.is_some_and(|value| of.of(capacity_type).has(names, value));
    let mut requirements = node.requirements.clone();
    let mut types: Vec<u32> = node.types.iter().map(|(number, _)| *number).collect();
    by_price(cluster, &requirements, &mut types);
    types.truncate(MOST_TYPES);
    let only_spot = |requirements: &mut Requirements| {
        requirements.add(names, capacity_type, &Requirement::one_of(spot.into_iter().collect()));
    };
    let spot_to_spot = nodes.clone().all(|node| node.capacity_type == spot) && may_be(&requirements, spot);
    if spot_to_spot {
        if !cluster.options.spot_to_spot {
            return Err(NoReplacement::SpotToSpot);
        }
        only_spot(&mut requirements);
        types.retain(|number| {
            cluster.offers.types[*number as usize].offers_for(cluster, &requirements).next().is_some()
        });
    }
    cheaper_than(cluster, &requirements, &mut types, price)?;
    if spot_to_spot && removed.len() == 1 {
        if types.len() < SPOT_CHOICE {
            return Err(NoReplacement::FewSpotTypes);
        }
        types.truncate(SPOT_CHOICE);
    } else if !spot_to_spot && may_be(&requirements, spot) && may_be(&requirements, on_demand) {
        // Cheaper as a spot node is not cheaper on demand.
        only_spot(&mut requirements);
    }
    if removed.len() > 1 {
        // To replace several by one of their own types is to remove the others: it has to be cheaper than that one.
        let same = types.iter().filter_map(|number| {
            let name = cluster.offers.types[*number as usize].name;
            nodes
                .clone()
                .filter(|node| node.instance_type == Some(name))
                .filter_map(|node| node.price)
                .min_by(f64::total_cmp)
        });
        if let Some(least) = same.min_by(f64::total_cmp) {
            cheaper_than(cluster, &requirements, &mut types, least).map_err(|_| NoReplacement::OwnType)?;
        }
    }
    let cheapest =
        types.first().and_then(|number| cluster.offers.types[*number as usize].cheapest(cluster, &requirements));
    let price = cheapest.ok_or(NoReplacement::UnknownPrice)?;
    Ok(Replacement { template: node.template, requirements, types, price })
}

/// The cheapest first, then by name.
pub(crate) fn by_price(cluster: &Cluster, requirements: &Requirements, types: &mut Vec<u32>) {
    let key = |number: u32| {
        let one = &cluster.offers.types[number as usize];
        (one.cheapest(cluster, requirements).unwrap_or(f64::MAX), cluster.text(one.name))
    };
    let mut keyed: Vec<_> = types.iter().map(|number| (key(*number), *number)).collect();
    keyed.sort_by(|((one, a), _), ((other, b), _)| one.total_cmp(other).then_with(|| a.cmp(b)));
    *types = keyed.into_iter().map(|(_, number)| number).collect();
}

fn cheaper_than(
    cluster: &Cluster,
    requirements: &Requirements,
    types: &mut Vec<u32>,
    price: f64,
) -> Result<(), NoReplacement> {
    let highest_price = |number: &u32| cluster.offers.types[*number as usize].highest_price(cluster, requirements);
    let is_unknown = types.iter().all(|number| highest_price(number).is_none());
    types.retain(|number| highest_price(number).is_some_and(|highest_price| highest_price < price));
    if types.is_empty() || !satisfies_min_values(cluster, requirements, &types.iter().copied()) {
        return Err(if is_unknown { NoReplacement::UnknownPrice } else { NoReplacement::NotCheaper });
    }
    Ok(())
}
