//! Reports where a plan's prices come from, and warns about estimates.

use std::collections::{BTreeMap, BTreeSet};

use belay_messages::wording::{MAX_SHOWN, counted};
use belay_messages::{Warning, WarningReason};
use belay_objects::sizes::Size;
use belay_objects::{InstanceType, Setting};
use belay_plan::Prices;
use belay_scheduler::model::prices::{self, Location, ON_DEMAND, SPOT, SPOT_SHARE, list};
use belay_scheduler::model::{Cluster, Node, PriceSource};

/// An hourly price per core in USD that is well above that of any built-in type, including those with GPUs.
const MAX_PRICE_PER_CORE: f64 = 3.0;

/// The maximum for the common families without GPUs. It catches a daily price that was read as an hourly one.
const MAX_PRICE_PER_COMMON_CORE: f64 = 0.5;

/// An hourly price per core in USD that is about 98% below the on-demand price of a general-purpose type.
const MIN_PRICE_PER_CORE: f64 = 0.001;

/// The minimum for a general-purpose on-demand node. It catches an hourly price that was read as a daily one.
const MIN_ON_DEMAND_PRICE_PER_CORE: f64 = 0.004;

/// Describes where the prices of the worker nodes come from.
pub(super) fn prices(cluster: &Cluster) -> Prices {
    let mut counts: BTreeMap<PriceSource, usize> = BTreeMap::new();
    for source in workers(cluster).filter_map(|node| node.price_source) {
        *counts.entry(source).or_default() += 1;
    }

    let mut parts = Vec::new();
    for (source, count) in &counts {
        let origin = describe_source(*source);
        if counts.len() == 1 {
            parts.push(origin);
        } else {
            parts.push(format!("{origin} ({})", counted(*count, "node")));
        }
    }
    let message = if parts.is_empty() {
        "No node has a price".to_owned()
    } else {
        parts.join("; ")
    };

    Prices {
        currency: "USD",
        sources: counts.into_keys().collect(),
        message,
    }
}

fn describe_source(source: PriceSource) -> String {
    match source {
        PriceSource::File => "Prices from the price file".to_owned(),
        PriceSource::KarpenterMetrics => "Prices from Karpenter's metrics".to_owned(),
        PriceSource::NodeLabel => {
            "Prices from the node label eks-node-viewer/instance-price".to_owned()
        }
        PriceSource::ListPrice => format!(
            "AWS on-demand list prices of {}, {}",
            list::REGION,
            list::date()
        ),
        PriceSource::Estimate => "Estimates from CPU, memory and GPUs".to_owned(),
    }
}

/// Warns about estimated sizes, and about estimated or implausible prices. `launched` has the instance type of each new
/// node in the target.
pub(super) fn warnings(cluster: &Cluster, launched: &[&str]) -> Vec<Warning> {
    let launched_among = |types: &BTreeSet<String>| -> BTreeSet<&str> {
        launched
            .iter()
            .copied()
            .filter(|name| types.contains(*name))
            .collect()
    };
    let listed = launched_among(&cluster.price_info.listed_types);
    let estimated = launched_among(&cluster.price_info.estimated_types);

    let mut warnings = Vec::new();
    if !estimated.is_empty() {
        let message = format!(
            "The cluster has no node of type {}, so allocatable resources are estimated from the existing nodes.",
            abbreviated(&estimated)
        );
        warnings.push(
            Warning::new(WarningReason::EstimatedAllocatable, message).with_objects(estimated),
        );
    }
    warnings.extend(implausible_price(cluster));
    warnings.extend(estimated_prices(cluster, &listed));
    warnings
}

/// Warns about prices in the file that are probably for another period, or in another currency.
fn implausible_price(cluster: &Cluster) -> Option<Warning> {
    let mut implausible = file_prices(cluster)
        .into_iter()
        .filter_map(|price| price.deviation().map(|direction| (price, direction)));
    let (first, direction) = implausible.next()?;

    let name = first.instance_type;
    let mut names = BTreeSet::from([name]);
    names.extend(implausible.map(|(price, _)| price.instance_type));

    let price = (first.per_hour * 1e6).round() / 1e6;
    let message = format!(
        "The price file has {price} per hour for {name}, which is implausibly {direction}. Check that its prices are in USD per hour."
    );
    Some(Warning::new(WarningReason::EstimatedPrices, message).with_objects(names))
}

/// A price from the price file.
struct FilePrice<'a> {
    instance_type: &'a str,
    millicores: i64,
    per_hour: f64,
    /// Whether it is the price of an existing on-demand node.
    is_on_demand_node: bool,
}

impl FilePrice<'_> {
    /// Returns `high` or `low` if the price is implausible for its instance type. Prepaid capacity can cost 0.
    fn deviation(&self) -> Option<&'static str> {
        let cores = self.millicores as f64 / 1000.0;

        let is_common = Size::from_name(self.instance_type).is_some_and(|size| size.gpus == 0);
        let max_per_core = if is_common {
            MAX_PRICE_PER_COMMON_CORE
        } else {
            MAX_PRICE_PER_CORE
        };
        if cores > 0.0 && self.per_hour > cores * max_per_core {
            return Some("high");
        }

        let min = match InstanceType::general_purpose_cpus(self.instance_type) {
            Some(known_cores) if self.is_on_demand_node => {
                known_cores * MIN_ON_DEMAND_PRICE_PER_CORE
            }
            Some(known_cores) => known_cores * MIN_PRICE_PER_CORE,
            None => cores * MIN_PRICE_PER_CORE,
        };
        (self.per_hour > 0.0 && self.per_hour < min).then_some("low")
    }
}

/// Returns the file's prices of the existing nodes, followed by those of the offers for new nodes.
fn file_prices(cluster: &Cluster) -> Vec<FilePrice<'_>> {
    let mut found = Vec::new();
    for (id, node) in cluster.nodes.iter_enumerated() {
        if has_source(node, PriceSource::File)
            && let Some(instance_type) = prices::instance_type(|key| label(cluster, node, key))
            && let Some(per_hour) = node.price
        {
            found.push(FilePrice {
                instance_type,
                millicores: cluster.capacity_of(id)[0],
                per_hour,
                is_on_demand_node: capacity_type(cluster, node) == ON_DEMAND,
            });
        }
    }

    if cluster.price_info.has_file {
        for instance_type in &cluster.offers.types {
            for per_hour in instance_type.offers.iter().filter_map(|offer| offer.price) {
                found.push(FilePrice {
                    instance_type: cluster.text(instance_type.name),
                    millicores: instance_type.capacity[0],
                    per_hour,
                    is_on_demand_node: false,
                });
            }
        }
    }

    found
}

/// Returns one warning about prices that are estimated or missing from the price file. `listed` has the new nodes'
/// types that have list prices.
fn estimated_prices(cluster: &Cluster, listed: &BTreeSet<&str>) -> Option<Warning> {
    let missing: Vec<&Node> = workers(cluster)
        .filter(|node| is_missing_from_file(cluster, node))
        .collect();
    let mut sentences = Vec::new();
    sentences.extend(describe_missing(cluster, &missing));
    sentences.extend(describe_estimates(cluster, listed));
    if sentences.is_empty() {
        return None;
    }

    let style = cluster.options.setting_style;
    let fix = if missing.is_empty() {
        format!(
            "{}{} for exact prices.",
            style.leading_advice(Setting::Prices),
            style.file_placeholder()
        )
    } else {
        "Add the prices to the file, with the type and region spelled as in the node labels. Belay skips a table's \
         prices that are 0, blank or not for Linux."
            .to_owned()
    };
    let message = format!("{} {fix}", sentences.join(" "));

    let is_affected = |node: &&Node| {
        is_missing_from_file(cluster, node)
            || has_source(node, PriceSource::Estimate)
            || has_list_price_of_other_region(cluster, node)
            || has_assumed_spot_discount(cluster, node)
    };
    let objects = workers(cluster)
        .filter(is_affected)
        .map(|node| cluster.text(node.name))
        .chain(listed.iter().copied());
    Some(Warning::new(WarningReason::EstimatedPrices, message).with_objects(objects))
}

/// Returns a sentence about the nodes that the price file lacks, if there are any.
fn describe_missing(cluster: &Cluster, missing: &[&Node]) -> Option<String> {
    if missing.is_empty() {
        return None;
    }

    let rows: BTreeSet<String> = missing
        .iter()
        .map(|node| describe_row(cluster, node))
        .collect();
    let examples = abbreviated(&rows.iter().map(String::as_str).collect());
    let count = if missing.len() == workers(cluster).count() {
        "any node".into()
    } else {
        counted(missing.len(), "node")
    };
    Some(format!(
        "The price file has no price for {count}, such as {examples}."
    ))
}

/// Returns the warning's sentences about estimated prices. A spot node with an assumed discount is not also counted
/// among the nodes that are estimated from their resources.
fn describe_estimates(cluster: &Cluster, listed: &BTreeSet<&str>) -> Vec<String> {
    let mut sentences = Vec::new();

    let estimates = workers(cluster)
        .filter(|node| {
            has_source(node, PriceSource::Estimate) && !has_assumed_spot_discount(cluster, node)
        })
        .count();
    if estimates > 0 {
        sentences.push(format!(
            "Prices are estimated from CPU, memory and GPUs for {}.",
            counted(estimates, "node")
        ));
    }

    let regions: BTreeSet<&str> = workers(cluster)
        .filter(|node| has_list_price_of_other_region(cluster, node))
        .map(|node| region(cluster, node).unwrap_or("unknown"))
        .collect();
    if !regions.is_empty() {
        sentences.push(format!(
            "List prices are for {}, but the cluster's region is {}.",
            list::REGION,
            abbreviated(&regions)
        ));
    }

    let discounted = workers(cluster)
        .filter(|node| has_assumed_spot_discount(cluster, node))
        .count();
    if discounted > 0 {
        let percent = SPOT_SHARE * 100.0;
        sentences.push(format!(
            "Spot is assumed to cost {percent:.0}% of on-demand ({}).",
            counted(discounted, "node")
        ));
    }

    let has_only_list_prices =
        workers(cluster).all(|node| has_source(node, PriceSource::ListPrice));
    if !listed.is_empty() && regions.is_empty() && !has_only_list_prices {
        sentences.push(format!(
            "The price of {} is based on the list for {}.",
            abbreviated(listed),
            list::REGION
        ));
    }

    sentences
}

fn has_source(node: &Node, source: PriceSource) -> bool {
    node.price_source == Some(source)
}

fn is_missing_from_file(cluster: &Cluster, node: &Node) -> bool {
    cluster.price_info.has_file && !has_source(node, PriceSource::File)
}

fn has_list_price_of_other_region(cluster: &Cluster, node: &Node) -> bool {
    has_source(node, PriceSource::ListPrice) && region(cluster, node) != Some(list::REGION)
}

fn has_assumed_spot_discount(cluster: &Cluster, node: &Node) -> bool {
    capacity_type(cluster, node) == SPOT
        && matches!(
            node.price_source,
            Some(PriceSource::Estimate | PriceSource::ListPrice)
        )
}

fn workers(cluster: &Cluster) -> impl Iterator<Item = &Node> {
    cluster
        .nodes
        .iter()
        .filter(|node| node.ignored_because.is_none())
}

fn label<'a>(cluster: &'a Cluster, node: &Node, key: &str) -> Option<&'a str> {
    let key = cluster.names.find(key)?;
    node.label(key).map(|value| cluster.text(value))
}

fn region<'a>(cluster: &'a Cluster, node: &Node) -> Option<&'a str> {
    Location::from_labels(|key| label(cluster, node, key)).region
}

fn capacity_type<'a>(cluster: &'a Cluster, node: &Node) -> &'a str {
    node.capacity_type
        .map_or(ON_DEMAND, |name| cluster.text(name))
}

/// Describes the row that a price file needs for a node, such as `m5.large (spot, eu-west-1a)`.
fn describe_row(cluster: &Cluster, node: &Node) -> String {
    let Some(name) = prices::instance_type(|key| label(cluster, node, key)) else {
        return format!(
            "{}, which has no instance type label",
            cluster.text(node.name)
        );
    };

    let location = Location::from_labels(|key| label(cluster, node, key));
    format!(
        "{name} ({}, {})",
        capacity_type(cluster, node),
        location.zone.or(location.region).unwrap_or("no zone")
    )
}

/// Lists the first names, and counts the others.
fn abbreviated(names: &BTreeSet<&str>) -> String {
    let first = names
        .iter()
        .copied()
        .take(MAX_SHOWN)
        .collect::<Vec<_>>()
        .join(", ");
    if names.len() > MAX_SHOWN {
        format!("{first} or {} more", names.len() - MAX_SHOWN)
    } else {
        first
    }
}

#[cfg(test)]
mod tests;
