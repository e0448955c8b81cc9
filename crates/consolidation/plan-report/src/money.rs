//! Formats the hourly prices of a plan as monthly amounts.

use belay_terminal::words::number;

/// The hours per month that cloud price lists use: one twelfth of a year.
pub(crate) const HOURS_PER_MONTH: f64 = 730.0;

/// Formats an hourly price as dollars per month, such as `$8,982`. Amounts below $10 have cents.
pub(crate) fn monthly(per_hour: f64) -> String {
    let dollars = per_hour * HOURS_PER_MONTH;
    if dollars > 0.0 && dollars < 10.0 {
        format!("${dollars:.2}")
    } else {
        format!("${}", number(dollars.round() as usize))
    }
}
