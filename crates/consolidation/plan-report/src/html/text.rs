//! The formats of counts and amounts.

use belay_messages::wording::plural;
use belay_objects::Quantity;
use belay_scheduler::Amounts;

pub(super) use belay_terminal::words::number;

/// Formats a count with thousands separators, such as `1 node` or `10,000 nodes`.
pub(super) fn number_of(count: usize, one: &str, several: &str) -> String {
    format!("{} {}", number(count), plural(count, one, several))
}

/// Formats CPU cores without a unit, such as `0.25` or `4`.
pub(super) fn cores(amount: Quantity) -> String {
    let text = format!("{:.3}", amount.milli() as f64 / 1000.0);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Formats memory, such as `512 MiB` or `3.5 GiB`.
pub(super) fn memory(amount: Quantity) -> String {
    const MEBIBYTE: f64 = 1_048_576.0;
    let mebibytes = amount.milli() as f64 / 1000.0 / MEBIBYTE;
    if mebibytes < 1024.0 {
        format!("{mebibytes:.0} MiB")
    } else {
        format!("{:.1} GiB", mebibytes / 1024.0)
    }
}

/// Formats CPU and memory, such as `0.25 CPU, 512 MiB`.
pub(super) fn amounts(amounts: Amounts) -> String {
    format!("{} CPU, {}", cores(amounts.cpu), memory(amounts.memory))
}

pub(super) fn sum(all: impl IntoIterator<Item = Amounts>) -> Amounts {
    all.into_iter()
        .fold(Amounts::default(), |sum, one| Amounts {
            cpu: sum.cpu + one.cpu,
            memory: sum.memory + one.memory,
        })
}

/// Returns `part` as a rounded percentage of `whole`.
pub(super) fn percent(part: f64, whole: f64) -> u64 {
    if whole > 0.0 {
        (part * 100.0 / whole).round() as u64
    } else {
        0
    }
}
