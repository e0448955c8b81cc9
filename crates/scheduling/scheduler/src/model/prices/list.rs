//! The built-in AWS list prices and pod limits. `cargo xtask prices` generates `aws.txt`, which names its source.

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The region of the list prices.
pub const REGION: &str = "us-east-1";

const TABLE: &str = include_str!("aws.txt");

/// An AWS instance type in the list.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct ListedType {
    /// The hourly on-demand price in USD.
    pub(crate) price: f64,
    /// The pod limit with the VPC CNI and without prefix delegation, if known.
    pub(crate) max_pods: Option<i64>,
}

/// The listed types, by name.
pub(crate) static TYPES: LazyLock<BTreeMap<&str, ListedType>> = LazyLock::new(|| {
    TABLE
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(parse_row)
        .collect()
});

/// Parses `NAME PRICE [MAX_PODS]`.
fn parse_row(line: &str) -> Option<(&str, ListedType)> {
    let mut cells = line.split(' ');
    let name = cells.next()?;
    let price = cells.next()?.parse().ok()?;
    let max_pods = cells.next().and_then(|pods| pods.parse().ok());
    Some((name, ListedType { price, max_pods }))
}

/// Returns the date of the prices, such as `2026-07-06`.
pub fn date() -> &'static str {
    TABLE
        .lines()
        .find_map(|line| line.strip_prefix("# Date: "))
        .unwrap_or_default()
}
