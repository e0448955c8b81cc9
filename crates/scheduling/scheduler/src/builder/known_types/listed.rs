//! Offers instance types at list prices or estimates, if neither a file nor Karpenter's metrics has any.

use std::collections::{BTreeMap, BTreeSet};

use belay_kube_rules::labels::{ARCHITECTURE, INSTANCE_TYPE, OS};
use belay_objects::sizes::{self, Size};
use belay_objects::{InstanceType, NodePool, Offering, Requirement};

use crate::builder::prices::{PriceKey, estimate, label_price, offerings, round};
use crate::builder::source::NodeSource;
use crate::model::prices::{ON_DEMAND, list};

/// The common families: `c`, `m` or `r` followed by one of these. None has local disks or accelerators.
const SERIES: [&str; 10] = [
    "5", "5a", "6a", "6g", "6i", "7a", "7g", "7i", "7i-flex", "8g",
];

const BURSTABLE: [&str; 3] = ["t3", "t3a", "t4g"];

/// The largest size that is offered without a node of that type. Each type slows down every simulation.
const MAX_CPUS: u32 = 64;

/// If a node's type is in the built-in AWS list, adds the common AWS types, and offers each type that has a list price
/// at that price times the [`markup`]. Otherwise falls back to [`offer_at_estimates`].
///
/// Returns the types whose only price is the list price.
pub(super) fn offer(
    types: &mut Vec<InstanceType>,
    sources: &[NodeSource],
    pools: &[&NodePool],
) -> BTreeSet<String> {
    let has_aws_type = types
        .iter()
        .any(|live| list::TYPES.contains_key(&*live.name));
    if !has_aws_type {
        offer_at_estimates(types, sources);
        return BTreeSet::new();
    }

    let common = common_types(types, pools);
    types.extend(common);

    let markup = markup(sources);
    let mut listed = BTreeSet::new();
    for instance_type in types {
        let Some(entry) = list::TYPES.get(&*instance_type.name) else {
            continue;
        };

        instance_type
            .offerings
            .retain(|offering| offering.price.is_some());
        if instance_type.offerings.is_empty() {
            listed.insert(instance_type.name.clone());
        }

        // Spot is also offered at the on-demand price, so that an assumed discount never counts as savings.
        let price = Some(round(entry.price * markup));
        instance_type.offerings.push(Offering {
            requirements: Vec::new(),
            price,
            is_available: true,
        });
    }
    listed
}

/// Returns the highest ratio of a node's price label to its list price, and at least 1. Without this factor, all types
/// would look cheaper than the existing nodes in a region that costs more than the list's.
fn markup(sources: &[NodeSource]) -> f64 {
    sources
        .iter()
        .filter_map(label_to_list_ratio)
        .fold(1.0, f64::max)
}

/// Returns the ratio of an on-demand node's price label to its list price.
fn label_to_list_ratio(source: &NodeSource) -> Option<f64> {
    let key = PriceKey::new(source);
    if key.capacity_type != ON_DEMAND {
        return None;
    }

    let labeled = label_price(&source.node.metadata)?;
    let listed = key.list_price()?;
    Some(labeled / listed)
}

/// Returns the common types of up to [`MAX_CPUS`] that have no node. Omits an architecture that no node has and no
/// NodePool lists, because the cluster's images may not support it.
fn common_types(live: &[InstanceType], pools: &[&NodePool]) -> Vec<InstanceType> {
    let mut architectures = offerings::listed_values(pools, ARCHITECTURE);
    architectures.extend(
        live.iter()
            .filter_map(|live| sizes::architecture(&live.name)),
    );

    list::TYPES
        .keys()
        .filter(|name| has_common_family(name) && live.iter().all(|live| live.name != **name))
        .filter_map(|name| type_from_name(name, &architectures))
        .collect()
}

fn has_common_family(name: &str) -> bool {
    let Some((family, _)) = name.split_once('.') else {
        return false;
    };
    let series = family.strip_prefix(['c', 'm', 'r']);
    BURSTABLE.contains(&family) || series.is_some_and(|series| SERIES.contains(&series))
}

/// Returns a type without offerings. Returns `None` if it is too large, or has none of the `architectures`.
fn type_from_name(name: &str, architectures: &BTreeSet<&str>) -> Option<InstanceType> {
    let size = Size::from_name(name)?;
    let architecture = sizes::architecture(name)?;
    if size.cpus > MAX_CPUS || !architectures.contains(architecture) {
        return None;
    }

    Some(InstanceType {
        name: name.to_owned(),
        requirements: vec![
            Requirement::one_of(INSTANCE_TYPE, [name]),
            Requirement::one_of(ARCHITECTURE, [architecture]),
            Requirement::one_of(OS, ["linux"]),
        ],
        capacity: size.resources(),
        ..InstanceType::default()
    })
}

/// Prices each type's offerings at the estimate for its nodes. Does nothing if any node has a price label, because
/// estimates are not comparable with real prices.
fn offer_at_estimates(types: &mut [InstanceType], sources: &[NodeSource]) {
    if sources
        .iter()
        .any(|source| label_price(&source.node.metadata).is_some())
    {
        return;
    }

    // With the highest estimate, a node is never replaced by its own type.
    let mut highest: BTreeMap<Option<&str>, f64> = BTreeMap::new();
    for source in sources {
        let price = highest
            .entry(PriceKey::new(source).instance_type)
            .or_default();
        *price = price.max(estimate(source));
    }

    for instance_type in types {
        let price = highest.get(&Some(&*instance_type.name)).copied();
        for offering in &mut instance_type.offerings {
            offering.price = price;
        }
    }
}
