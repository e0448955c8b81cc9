//! Decides in which ways the upgrade with Belay was worse than the plain one.

use std::time::Duration;

use super::case::{Case, Limit, Trait, Workload};
use super::upgrade::{Pair, Protection};

/// The seconds by which a workload's outage can grow. A hold without progress ends after about a minute.
const MAX_OUTAGE_GROWTH: u64 = 90;

/// The same under the default policy, as in the simulation of holds: a pod that needs the node back waits for the expected
/// startup (16 s at most), for the old pod to leave its Services (15 s at most), and for kubectl's next retry.
const MAX_DEFAULT_OUTAGE_GROWTH: u64 = 16 + 15 + 5;

/// Returns a description of each way in which Belay made the upgrade worse.
pub(super) fn violations(
    case: &Case,
    protection: Protection,
    Pair { plain, belay }: &Pair,
) -> Vec<String> {
    let mut found = Vec::new();
    found.extend(
        plain
            .leftover
            .iter()
            .map(|leftover| format!("the upgrade without Belay did not settle: {leftover}")),
    );
    found.extend(belay.leftover.clone());
    if belay.failed_writes.len() > plain.failed_writes.len() {
        found.extend(belay.failed_writes.clone());
    }
    for name in &belay.stalled {
        if !case
            .workloads
            .iter()
            .any(|workload| workload.name == *name && workload.excludes_replacement())
        {
            found.push(format!(
                "{name} stopped the drain, although its replacement can become ready"
            ));
        }
    }
    let is_canceled = matches!(case.limit, Limit::Cancel(_));
    for (node, (plain, belay)) in case
        .steps
        .concat()
        .into_iter()
        .zip(plain.drains().zip(belay.drains()))
    {
        if plain.is_finished && !belay.is_finished && !is_canceled {
            found.push(format!("the drain of node {} failed", node + 1));
        }
    }
    for (workload, (plain, belay)) in case
        .workloads
        .iter()
        .zip(plain.workloads.iter().zip(&belay.workloads))
    {
        let mut check = |is_ok: bool, problem: &str| {
            found.extend((!is_ok).then(|| format!("{} {problem}", workload.name)));
        };
        check(
            belay.fewest_ready >= plain.fewest_ready,
            "had fewer ready pods during the upgrade",
        );
        check(
            belay.finally_ready >= plain.finally_ready,
            "has fewer ready pods at the end",
        );
        check(
            belay.outage <= plain.outage + allowed_growth(workload, protection),
            "had a much longer outage",
        );
    }
    // Every generated cluster has a workload that Belay can protect. A fixed situation can lack one.
    if case.is_generated && belay.outage() >= plain.outage() {
        found.push("the summed outage is not lower".to_owned());
    }
    found
}

/// With `Recreate`, the replacement starts only after the old pod has terminated, however long that takes.
fn allowed_growth(workload: &Workload, protection: Protection) -> Duration {
    if protection == Protection::DefaultPolicy {
        return Duration::from_secs(MAX_DEFAULT_OUTAGE_GROWTH);
    }

    let shutdown = if workload.has(Trait::Recreate) {
        workload.shutdown
    } else {
        0
    };
    Duration::from_secs(MAX_OUTAGE_GROWTH.max(shutdown))
}

#[cfg(test)]
mod tests;
