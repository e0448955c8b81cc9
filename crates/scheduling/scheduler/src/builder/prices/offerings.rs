//! Applies offerings that omit the zone or the capacity type to the zones and capacity types of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use belay_kube_rules::labels::{CAPACITY_TYPE, REGION, ZONE};
use belay_objects::{InstanceType, NodePool, Offering, Requirement};

use crate::builder::source::NodeSource;
use crate::model::prices::{Location, ON_DEMAND, SPOT};

/// Returns the price of the most specific offering for a node in this location and with this capacity type.
pub(super) fn price(
    offerings: &[Offering],
    location: Location<'_>,
    capacity_type: &str,
) -> Option<f64> {
    if let Some(index) = best_match(offerings, location, capacity_type) {
        return offerings[index].price;
    }
    if location.zone.is_some() {
        return None;
    }

    // A node without a zone label has a price if all offerings that could apply to it agree.
    let mut prices = offerings
        .iter()
        .filter(|offering| allows(offering, capacity_type))
        .filter(|offering| {
            location
                .region
                .is_none_or(|region| is_in_region(offering, region))
        })
        .filter_map(|offering| offering.price);
    let first = prices.next()?;
    prices
        .all(|other| other.total_cmp(&first).is_eq())
        .then_some(first)
}

/// Returns whether an offering lists this region or one of its zones.
fn is_in_region(offering: &Offering, region: &str) -> bool {
    let places = offering
        .values(ZONE)
        .or_else(|| offering.values(REGION))
        .unwrap_or_default();
    places
        .iter()
        .any(|place| Location::from_zone(place).region == Some(region))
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
    offerings
        .iter()
        .enumerate()
        .filter(|(_, offering)| allows(offering, capacity_type))
        .filter_map(|(index, offering)| {
            let breadth = breadth(offering, location)?;
            let omits_capacity_type = offering.values(CAPACITY_TYPE).is_none();
            Some((omits_capacity_type, breadth, index))
        })
        .min()
        .map(|(.., index)| index)
}

/// Ranks an offering by how broadly it specifies a location, narrowest first. Returns `None` if it does not apply.
fn breadth(offering: &Offering, location: Location<'_>) -> Option<u8> {
    let has = |key, place: Option<&str>| place.is_some_and(|place| offering.has(key, place));
    match (offering.values(ZONE), offering.values(REGION)) {
        (Some(_), _) if has(ZONE, location.zone) => Some(0),
        (None, Some(_)) if has(REGION, location.zone) => Some(1),
        (None, Some(_)) if has(REGION, location.region) => Some(2),
        (None, None) => Some(3),
        _ => None,
    }
}

/// Returns whether an offering specifies both the zone and the capacity type.
fn is_complete(offering: &Offering) -> bool {
    offering.values(ZONE).is_some() && offering.values(CAPACITY_TYPE).is_some()
}

/// Returns the values that NodePools list for a label.
pub(in crate::builder) fn listed_values<'a>(
    pools: &[&'a NodePool],
    key: &str,
) -> BTreeSet<&'a str> {
    pools
        .iter()
        .flat_map(|pool| &pool.spec.template.spec.requirements)
        .filter(|requirement| requirement.key == key && requirement.operator == "In")
        .flat_map(|requirement| &requirement.values)
        .map(String::as_str)
        .collect()
}

/// Expands the offerings that omit the zone or the capacity type to the known capacity types and zones, such as the
/// zones of the nodes and NodePools. If several offerings apply to one combination, the most specific one is used.
pub(in crate::builder) fn expand(
    types: &mut [InstanceType],
    sources: &[NodeSource],
    pools: &[&NodePool],
) {
    let locations = cluster_locations(sources, pools);
    let allows_spot = pools.iter().any(|pool| {
        let listed = listed_values(&[pool], CAPACITY_TYPE);
        listed.is_empty() || listed.contains(SPOT)
    });
    let has_spot_prices = types
        .iter()
        .flat_map(|instance_type| &instance_type.offerings)
        .any(|offering| offering.has(CAPACITY_TYPE, SPOT));

    for instance_type in types {
        if instance_type.offerings.iter().all(is_complete) {
            continue;
        }
        instance_type.offerings = expanded(
            &instance_type.offerings,
            &locations,
            allows_spot,
            has_spot_prices,
        );
        require_offered_values(instance_type);
    }
}

/// Returns the locations of the nodes and NodePools. Omits those without a zone, unless no location has a zone.
fn cluster_locations<'a>(
    sources: &'a [NodeSource],
    pools: &[&'a NodePool],
) -> BTreeSet<Location<'a>> {
    let of_nodes = sources
        .iter()
        .map(|source| Location::from_labels(|key| source.node.metadata.label(key)));
    let of_pools = listed_values(pools, ZONE)
        .into_iter()
        .map(Location::from_zone);
    let mut locations: BTreeSet<Location<'_>> = of_nodes.chain(of_pools).collect();

    if locations.iter().any(|location| location.zone.is_some()) {
        locations.retain(|location| location.zone.is_some());
    } else if locations.is_empty() {
        locations.insert(Location::default());
    }
    locations
}

/// Returns the complete offerings among the `given` ones, followed by the expansions of the others.
fn expanded(
    given: &[Offering],
    cluster_locations: &BTreeSet<Location<'_>>,
    allows_spot: bool,
    has_spot_prices: bool,
) -> Vec<Offering> {
    let partial_values = |key| {
        given
            .iter()
            .filter(|offering| !is_complete(offering))
            .filter_map(move |offering| offering.values(key))
            .flatten()
    };
    let mut locations = cluster_locations.clone();
    locations.extend(partial_values(ZONE).map(|zone| Location::from_zone(zone)));
    let mut capacity_types: BTreeSet<&str> =
        partial_values(CAPACITY_TYPE).map(String::as_str).collect();
    capacity_types.insert(ON_DEMAND);
    if allows_spot {
        capacity_types.insert(SPOT);
    }

    // Merging the zones that match the same given offering keeps the simulation fast.
    let mut zones: BTreeMap<(usize, &str), BTreeSet<&str>> = BTreeMap::new();
    for location in locations {
        for &capacity_type in &capacity_types {
            let mut best = best_match(given, location, capacity_type);
            // Karpenter launches spot if a NodePool allows it. The on-demand price is an upper bound for that node.
            if best.is_none() && capacity_type == SPOT && !has_spot_prices {
                best = best_match(given, location, ON_DEMAND);
            }

            if let Some(index) = best
                && !is_complete(&given[index])
            {
                zones
                    .entry((index, capacity_type))
                    .or_default()
                    .extend(location.zone);
            }
        }
    }

    let mut offerings: Vec<Offering> = given
        .iter()
        .filter(|offering| is_complete(offering))
        .cloned()
        .collect();
    for ((index, capacity_type), zones) in zones {
        offerings.push(restricted(&given[index], capacity_type, zones));
    }
    offerings
}

/// Returns a copy of an offering for one capacity type and these zones. Without zones, it applies everywhere.
fn restricted(offering: &Offering, capacity_type: &str, zones: BTreeSet<&str>) -> Offering {
    let mut offering = offering.clone();
    let requirements = &mut offering.requirements;
    requirements.retain(|requirement| !is_offering_label(&requirement.key));
    requirements.push(Requirement::one_of(CAPACITY_TYPE, [capacity_type]));
    if !zones.is_empty() {
        requirements.push(Requirement::one_of(ZONE, zones));
    }
    offering
}

/// Restricts a type to the zones and the capacity types of its offerings. A label that an offering omits is not
/// restricted.
fn require_offered_values(instance_type: &mut InstanceType) {
    let InstanceType {
        requirements,
        offerings,
        ..
    } = instance_type;
    requirements.retain(|requirement| !is_offering_label(&requirement.key));

    for key in [ZONE, CAPACITY_TYPE] {
        let lists: Option<Vec<&[String]>> = offerings
            .iter()
            .map(|offering| offering.values(key))
            .collect();
        if let Some(lists) = lists {
            let values: BTreeSet<&String> = lists.into_iter().flatten().collect();
            requirements.push(Requirement::one_of(key, values));
        }
    }
}

fn is_offering_label(key: &str) -> bool {
    [ZONE, REGION, CAPACITY_TYPE].contains(&key)
}
