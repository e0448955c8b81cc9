//! Finds the columns of a price table by their names.

use super::cells::normalize;
use super::period;

/// The normalized names of the instance type's column, the most specific first. The next lists are for other columns.
const NAME: [&str; 18] = [
    "apiname",
    "instancetype",
    "instancetypename",
    "nodekubernetesioinstancetype",
    "armskuname",
    "machinetype",
    "vmsize",
    "nodetype",
    "servertype",
    "instance",
    "machine",
    "flavor",
    "sku",
    "skuname",
    "instancename",
    "name",
    "type",
    "size",
];
const LOCATION: [&str; 9] = [
    "availabilityzone",
    "zone",
    "az",
    "armregionname",
    "regioncode",
    "region",
    "regionorzone",
    "regionzone",
    "location",
];
const CAPACITY_TYPE: [&str; 7] = [
    "capacitytype",
    "lifecycle",
    "purchaseoption",
    "pricingmodel",
    "markettype",
    "market",
    "priority",
];
pub(super) const UNIT: [&str; 11] = [
    "priceunit",
    "pricingunit",
    "costunit",
    "priceperiod",
    "unitofmeasure",
    "uom",
    "unit",
    "units",
    "per",
    "period",
    "billingperiod",
];
const OS: [&str; 3] = ["productdescription", "operatingsystem", "os"];
const TIME: [&str; 4] = ["timestamp", "effectivestartdate", "effectivedate", "date"];
const CPUS: [&str; 6] = ["vcpus", "vcpu", "cpus", "cpu", "cores", "cpucores"];
const MEMORY: [&str; 4] = ["memory", "instancememory", "ram", "mem"];
const MEMORY_UNITS: [&str; 6] = ["", "gib", "gb", "gi", "mib", "mb"];

/// Words in the names of price columns that are not the price of a whole Linux instance without a commitment.
const OTHER_PRICES: [&str; 24] = [
    "reserv",
    "saving",
    "commit",
    "upfront",
    "cud",
    "sud",
    "1y",
    "3y",
    "windows",
    "mswin",
    "sql",
    "rhel",
    "sles",
    "suse",
    "emr",
    "dedicated",
    "surcharge",
    "cpu",
    "core",
    "pergb",
    "pergib",
    "type",
    "interrupt",
    "discount",
];

/// A column of prices.
#[derive(Clone, Copy, Debug)]
pub(super) struct PriceColumn {
    pub(super) index: usize,
    /// The period that the column's name specifies, in hours.
    pub(super) hours: Option<f64>,
}

/// The drawbacks of a price column, the most serious first. The best column has the lowest rank.
type PriceRank = [bool; 6];

/// The positions of a table's columns.
#[derive(Debug, Default)]
pub(super) struct Columns {
    /// The normalized names of all columns.
    pub(super) names: Vec<String>,
    pub(super) name: usize,
    pub(super) price: Option<PriceColumn>,
    /// A second column that could equally be the price.
    pub(super) rival_price: Option<usize>,
    pub(super) spot_price: Option<PriceColumn>,
    /// The most specific first.
    pub(super) locations: Vec<usize>,
    pub(super) capacity_type: Option<usize>,
    /// The period of each row's price.
    pub(super) unit: Option<usize>,
    pub(super) os: Option<usize>,
    pub(super) time: Option<usize>,
    pub(super) cpus: Option<usize>,
    pub(super) memory: Option<usize>,
    pub(super) architecture: Option<usize>,
}

impl Columns {
    /// Returns the columns, or `None` if there is none for the instance type or none for a price.
    pub(super) fn from_header<'a>(header: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        let header: Vec<&str> = header.into_iter().collect();
        let names: Vec<String> = header.iter().copied().map(normalize).collect();
        let position = |wanted: &str| names.iter().position(|name| name == wanted);
        let find = |wanted: &[&str]| wanted.iter().find_map(|wanted| position(wanted));
        let name = find(&NAME)?;

        let regular = ranked_prices(&header, false);
        let spot = ranked_prices(&header, true);
        if regular.is_empty() && spot.is_empty() {
            return None;
        }

        let column = |&(_, index): &(PriceRank, usize)| PriceColumn {
            index,
            hours: period::hours(header[index]),
        };
        let price = regular.first().map(column);
        let rival_price = match regular[..] {
            [(best, _), (second, index), ..] if second == best => Some(index),
            _ => None,
        };

        // If the price column's name has a period, as `price_per_hour` does, a `period` column is that of an invoice or
        // a report.
        let has_period = price.is_some_and(|column| column.hours.is_some());
        let unit = match find(&UNIT) {
            Some(index) if has_period && names[index].ends_with("period") => None,
            unit => unit,
        };

        Some(Self {
            name,
            price,
            rival_price,
            spot_price: spot.first().map(column),
            locations: LOCATION.iter().filter_map(|name| position(name)).collect(),
            capacity_type: find(&CAPACITY_TYPE),
            unit,
            os: find(&OS),
            time: find(&TIME),
            cpus: find(&CPUS),
            memory: names.iter().position(|name| is_memory(name)),
            architecture: find(&["architecture", "arch"]),
            names,
        })
    }

    /// Returns the position of the column with this normalized name.
    pub(super) fn position(&self, name: &str) -> Option<usize> {
        self.names.iter().position(|other| other == name)
    }
}

/// Returns whether a normalized name is that of a memory column, such as `ramgb`.
fn is_memory(name: &str) -> bool {
    MEMORY
        .iter()
        .filter_map(|start| name.strip_prefix(start))
        .any(|unit| MEMORY_UNITS.contains(&unit))
}

/// Returns whether a name denotes a price that is not a spot price. `On-Demand` alone is treated as a capacity type.
pub(super) fn is_price(name: &str) -> bool {
    normalize(name) != "ondemand" && price_rank(name, false).is_some()
}

/// Returns the rank and the index of each column with spot prices, or with other prices. The best is first.
fn ranked_prices(header: &[&str], is_spot: bool) -> Vec<(PriceRank, usize)> {
    let mut ranked = Vec::new();
    for (index, title) in header.iter().enumerate() {
        if let Some(rank) = price_rank(title, is_spot) {
            ranked.push((rank, index));
        }
    }
    ranked.sort_unstable();
    ranked
}

/// Ranks a column as the spot price, or as the regular price. Returns `None` if its title denotes no such price.
fn price_rank(title: &str, is_spot: bool) -> Option<PriceRank> {
    let name = normalize(title);
    let has = |words: &[&str]| words.iter().any(|word| name.contains(word));

    let is_money = has(&["price", "cost", "usd", "eur", "rate"]) || title.contains(['$', '€', '£']);
    let is_duration = !is_money && mentions_usage(title);
    if is_duration || UNIT.contains(&&*name) {
        return None;
    }

    let is_hourly = period::hours(title).map(|hours| hours.total_cmp(&1.0).is_eq());
    let is_named =
        has(&["price", "cost", "ondemand", "usd", "spot", "preemptible"]) || name == "rate";
    if !is_named && is_hourly.is_none() {
        return None;
    }
    if has(&OTHER_PRICES) || has(&["spot", "preemptible"]) != is_spot {
        return None;
    }

    let is_preferred = has(&["ondemand", "retail", "average", "avg"]);
    // A period alone is weak evidence of a price, because `GB/h` has one too.
    let is_vague = !(is_named || is_money || name == "hourly");
    let is_for_other_period = is_hourly == Some(false);
    let lacks_period = is_hourly.is_none();
    Some([
        is_vague,
        is_for_other_period,
        !is_preferred,
        lacks_period,
        !has(&["usd"]),
        !has(&["price"]),
    ])
}

/// Returns whether the part of a title before any parenthesis refers to a time of use, as `Usage (hours)` does.
fn mentions_usage(title: &str) -> bool {
    let main_part = title.split_once('(').map_or(title, |(before, _)| before);
    period::words(main_part).iter().any(|word| {
        matches!(
            word.as_str(),
            "hours" | "hrs" | "usage" | "uptime" | "runtime"
        )
    })
}
