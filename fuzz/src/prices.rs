//! Price tables in all formats, and Karpenter's metrics.

use std::path::Path;

use belay_input::{ReadError, karpenter_metrics};
use belay_objects::{InstanceType, Quantity};

use super::{assert_one_line, with_file};

/// Runs both parsers. Returns the name of the parser that accepts the input.
pub fn check(data: &[u8]) -> Option<&'static str> {
    let (table, metrics) = with_file(data, |path| (table(path), metrics(path)));
    metrics.or(table)
}

fn check_error(error: &ReadError) {
    assert_one_line(&error.to_string());
    assert_ne!(error.line, Some(0), "{error}");
}

/// Checks that every instance type has a name, valid prices and no negative resources.
fn table(path: &Path) -> Option<&'static str> {
    let types = belay_prices::load(path).inspect_err(check_error).ok()?;
    assert!(!types.is_empty());
    for parsed in types.into_iter().map(InstanceType::from) {
        assert!(
            !parsed.name.is_empty() && !parsed.offerings.is_empty(),
            "{parsed:?}"
        );
        for offering in &parsed.offerings {
            assert!(
                offering
                    .price
                    .is_some_and(|price| price.is_finite() && price >= 0.0),
                "{parsed:?}"
            );
        }
        let mut resources = parsed
            .capacity
            .iter()
            .chain(parsed.allocatable.iter().flatten());
        assert!(
            resources.all(|(_, amount)| *amount >= Quantity::ZERO),
            "{parsed:?}"
        );
    }
    Some("table")
}

/// Checks that every price is unknown or positive.
fn metrics(path: &Path) -> Option<&'static str> {
    let metrics = karpenter_metrics::load(path)
        .inspect_err(check_error)
        .ok()?;
    for (_, offering) in metrics
        .instance_types
        .values()
        .flat_map(|reported| reported.offerings.values())
        .flatten()
    {
        assert!(
            offering
                .price
                .is_none_or(|price| price.is_finite() && price > 0.0),
            "{offering:?}"
        );
    }
    (!metrics.instance_types.is_empty()).then_some("metrics")
}
