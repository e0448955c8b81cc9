//! Applies offerings that omit the zone or the capacity type to the zones and capacity types of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use belay_core::labels::{CAPACITY_TYPE, REGION, ZONE};
use belay_objects::{InstanceType, NodePool, Offering, Requirement};

use crate::builder::source::NodeSource;
use crate::model::prices::{Location, ON_DEMAND, SPOT};

/// Returns the price of a node.
pub(super) fn price(
    offerings: &[Offering],
    location: Location<'_>,
    capacity_type: &str,
) -> Option<f64> {
    if let Some(index) = best_match(offerings, location, capacity_type) {
        return offerings[index].price;
    }
    // A node without a zone label has a price if all offerings that could apply to it agree.
    let could_apply = |offering: &&Offering| {
        let places = offering
            .values(ZONE)
            .or_else(|| offering.values(REGION))
            .unwrap_or_default();
        let is_in_region = |region| {
            places
                .iter()
                .any(|zone| Location::from_zone(zone).region == Some(region))
        };
        location.zone.is_none()
            && location.region.is_none_or(is_in_region)
            && allows(offering, capacity_type)
    };
    let mut prices = offerings
        .iter()
        .filter(could_apply)
        .filter_map(|offering| offering.price);
    prices
        .next()
        .filter(|first| prices.all(|other| other.total_cmp(first).is_eq()))
}

fn allows(offering: &Offering, capacity_type: &str) -> bool {
    offering.values(CAPACITY_TYPE).is_none() || offering.has(CAPACITY_TYPE, capacity_type)
}

/// Returns the index of the most specific offering that applies, and the first of equally specific ones.
fn best_match(
    offerings: &[Offering],
    location: Location<'_>,
    capacity_type: &str,
) -> Option<usize> {
    let ranked = offerings
        .iter()
        .enumerate()
        .filter(|(_, one)| allows(one, capacity_type))
        .filter_map(|(index, one)| {
            let has = |key, place: Option<&str>| place.is_some_and(|place| one.has(key, place));
            let breadth = match (one.values(ZONE), one.values(REGION)) {
                (Some(_), _) if has(ZONE, location.zone) => 0,
                (None, Some(_)) if has(REGION, location.zone) => 1,
                (None, Some(_)) if has(REGION, location.region) => 2,
                (None, None) => 3,
                _ => return None,
            };
            Some((one.values(CAPACITY_TYPE).is_none(), breadth, index))
        });
    ranked.min().map(|(.., index)| index)
}

fn is_complete(offering: &Offering) -> bool {
    offering.values(ZONE).is_some() && offering.values(CAPACITY_TYPE).is_some()
}

/// Returns the values that NodePools list for a label.
pub(in crate::builder) fn listed_values<'a>(
    pools: &[&'a NodePool],
    key: &str,
) -> BTreeSet<&'a str> {
    let requirements = pools
        .iter()
        .flat_map(|pool| &pool.spec.template.spec.requirements);
    let listing = requirements.filter(|one| one.key == key && one.operator == "In");
    listing
        .flat_map(|one| &one.values)
        .map(String::as_str)
        .collect()
}

/// Replaces the offerings that omit the zone or the capacity type, using the zones of the nodes and NodePools.
pub(in crate::builder) fn expand(
    types: &mut [InstanceType],
    sources: &[NodeSource],
    pools: &[&NodePool],
) {
    let node_locations = sources
        .iter()
        .map(|source| Location::from_labels(|key| source.node.metadata.label(key)));
    let mut locations: BTreeSet<Location<'_>> = node_locations.collect();
    locations.extend(
        listed_values(pools, ZONE)
            .into_iter()
            .map(Location::from_zone),
    );
    if locations.iter().any(|location| location.zone.is_some()) {
        locations.retain(|location| location.zone.is_some());
    } else if locations.is_empty() {
        locations.insert(Location::default());
    }
    let allows_spot = pools.iter().any(|pool| {
        let listed = listed_values(&[pool], CAPACITY_TYPE);
        listed.is_empty() || listed.contains(SPOT)
    });
    let has_spot_prices = types
        .iter()
        .flat_map(|one| &one.offerings)
        .any(|one| one.has(CAPACITY_TYPE, SPOT));
    for instance_type in types
        .iter_mut()
        .filter(|one| !one.offerings.iter().all(is_complete))
    {
        expand_type(instance_type, &locations, allows_spot, has_spot_prices);
    }
}

fn expand_type(
    instance_type: &mut InstanceType,
    cluster_locations: &BTreeSet<Location<'_>>,
    allows_spot: bool,
    has_spot_prices: bool,
) {
    let given = std::mem::take(&mut instance_type.offerings);
    let partial_values = |key| {
        given
            .iter()
            .filter(|one| !is_complete(one))
            .filter_map(move |one| one.values(key))
            .flatten()
    };
    let mut locations = cluster_locations.clone();
    locations.extend(partial_values(ZONE).map(|zone| Location::from_zone(zone)));
    let mut capacity_types: BTreeSet<&str> =
        partial_values(CAPACITY_TYPE).map(String::as_str).collect();
    capacity_types.extend([ON_DEMAND].into_iter().chain(allows_spot.then_some(SPOT)));
    // One offering for all zones with the same price keeps the simulation fast.
    let mut zones: BTreeMap<(usize, &str), BTreeSet<&str>> = BTreeMap::new();
    for location in locations {
        for capacity_type in &capacity_types {
            // Karpenter launches spot if a NodePool allows it. The on-demand price is an upper bound for that node.
            let upper_bound = || {
                best_match(&given, location, ON_DEMAND)
                    .filter(|_| *capacity_type == SPOT && !has_spot_prices)
            };
            let best = best_match(&given, location, capacity_type).or_else(upper_bound);
            if let Some(index) = best.filter(|index| !is_complete(&given[*index])) {
                zones
                    .entry((index, capacity_type))
                    .or_default()
                    .extend(location.zone);
            }
        }
    }
    let is_replaced =
        |requirement: &Requirement| [ZONE, REGION, CAPACITY_TYPE].contains(&&*requirement.key);
    let expanded = zones.into_iter().map(|((index, capacity_type), zones)| {
        let mut offering = given[index].clone();
        offering.requirements.retain(|one| !is_replaced(one));
        offering
            .requirements
            .push(Requirement::one_of(CAPACITY_TYPE, [capacity_type]));
        offering
            .requirements
            .extend((!zones.is_empty()).then(|| Requirement::one_of(ZONE, zones)));
        offering
    });
    instance_type.offerings = given
        .iter()
        .filter(|one| is_complete(one))
        .cloned()
        .chain(expanded)
        .collect();
    instance_type.requirements.retain(|one| !is_replaced(one));
    for key in [ZONE, CAPACITY_TYPE] {
        let values: Option<Vec<&[String]>> = instance_type
            .offerings
            .iter()
            .map(|one| one.values(key))
            .collect();
        let values = values.map(|values| values.into_iter().flatten().collect::<BTreeSet<_>>());
        instance_type
            .requirements
            .extend(values.map(|values| Requirement::one_of(key, values)));
    }
}
