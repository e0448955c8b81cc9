//! Formats the cost of the nodes that a sentence is about.

/// Formats a price as ` (0.1920 per hour)`, or returns an empty string if it is unknown.
pub(super) fn hourly_price_suffix(price: Option<f64>) -> String {
    price.map_or(String::new(), |price| format!(" ({price:.4} per hour)"))
}
