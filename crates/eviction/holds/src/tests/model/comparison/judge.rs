//! Compares the outcomes of a scenario. No definition or duration comes from the product.
//!
//! There is one tolerance: a released pod leaves at the client's next request, after the caches have shown each step.
//! That delay can change which pod gets scarce capacity, and the phase of a container's backoff. An outage is therefore also
//! compared with that of a plain drain in which the client needs a second request.
//!
//! There is one trade: a pod that needs the drained node back waits for a healthy replacement's expected startup.
//!
//! [`compare_outages`] lists the cases in which a pod can lose scarce capacity or quota to another one.

use super::drain::{Drain, LAUNCH, Outcome};
use super::scenario::{Capacity, Change, Client, Interruption, MinAvailable, Scenario};
use crate::policy::Mode;

/// The limits that the manual states, in seconds.
const TIMEOUT: i64 = 600;
const WITHOUT_PROGRESS: i64 = 60;
const STRANDED: i64 = 15;
const MAX_MIN_READY: i64 = 30;
const LEAVING_THE_SERVICES: i64 = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Harm {
    LongerOutage,
    LongerNeighborOutage,
    ShorterShutdown,
    FailedDrain,
    /// The drain waited longer than a handover can need, which a client with an unknown timeout does not survive.
    NeedlessDelay,
    /// A workload that Belay supports was down.
    AvoidableOutage,
}

/// Returns what is worse with Belay than it may be. A workload that has opted in accepts a long wait.
pub(super) fn harms(scenario: &Scenario, plain: &Outcome, held: &Outcome) -> Vec<Harm> {
    let mut harms = Vec::new();
    if held.outage > 0 && can_be_saved(scenario) {
        harms.push(Harm::AvoidableOutage);
    }
    if scenario.has_opted_in {
        return harms;
    }

    let tolerance = tolerance(scenario);
    if compare_outages(scenario, plain, held, tolerance).is_some() {
        let retried = Drain::with_one_denial(scenario).run().outcome;
        harms.extend(compare_outages(
            scenario,
            &retried,
            held,
            cache_lag(scenario),
        ));
    }

    // Such a budget then exceeds the replicas, so the pod leaves only if the scale-down happens to delete it.
    let is_left_to_chance = scenario.budget == Some(MinAvailable::AllReplicas)
        && scenario.change() == Some(Change::ScaleDown);
    if held.lost_shutdown > plain.lost_shutdown + cache_lag(scenario) && !is_left_to_chance {
        harms.push(Harm::ShorterShutdown);
    }
    match (plain.duration, held.duration) {
        (Some(_), None) if !is_left_to_chance => harms.push(Harm::FailedDrain),
        (Some(plain), Some(held)) if held > plain + tolerance + longest_hold(scenario) => {
            harms.push(Harm::NeedlessDelay);
        }
        _ => {}
    }
    harms
}

fn compare_outages(
    scenario: &Scenario,
    plain: &Outcome,
    held: &Outcome,
    tolerance: i64,
) -> Option<Harm> {
    let is_scarce = scenario.capacity != Capacity::Plenty || scenario.spare_quota.is_some();
    // The extra pod of a failed restart or surge keeps its place for a while. A rollout's pod takes the last place if it is
    // created first.
    let has_rival = matches!(scenario.method, Some(Mode::Restart | Mode::Scale))
        || scenario.change() == Some(Change::FailingRollout);
    if is_scarce && has_rival {
        return None;
    }

    let members = held.member_outages.iter().zip(&plain.member_outages);
    let differences = members.map(|(held, plain)| held - plain);

    // A hold can change which of two evicted pods gets the last place. What the Deployment loses, a member must gain.
    let gain = differences.clone().map(|it| -it).max().unwrap_or(0);
    let swapped = if is_scarce { gain.max(0) } else { 0 };
    if held.outage > plain.outage + tolerance + swapped && !can_stay_in_backoff(scenario) {
        return Some(Harm::LongerOutage);
    }

    // A pod that a budget blocks always gets its extra pod. The plain drain never evicts it.
    let is_blocked = scenario.min_available() >= scenario.final_replicas() as usize;
    if is_scarce && (is_blocked || plain.duration.is_none()) {
        return None;
    }
    let trade = if held.was_member_stranded {
        replacements(scenario) * hold_duration(scenario, STRANDED)
    } else {
        0
    };
    let loss = differences.max().unwrap_or(0);
    (loss > tolerance + trade).then_some(Harm::LongerNeighborOutage)
}

/// Returns whether a pod that has crashed on a lock can be later in its backoff than in a plain drain. That is a known harm.
/// Only Detach takes back its replacement, and only if the hold ends before the pod does. A launch or a concurrent change
/// also shifts the backoff.
fn can_stay_in_backoff(scenario: &Scenario) -> bool {
    let has_no_undo = matches!(scenario.method, Some(Mode::Restart | Mode::Scale))
        || (scenario.budget.is_some() && scenario.interruption.is_some());
    let is_shifted = launch(scenario) > 0 || scenario.concurrent.is_some();
    scenario.is_locked() && (has_no_undo || is_shifted)
}

/// A concurrent change can remove or supersede the first replacement.
fn replacements(scenario: &Scenario) -> i64 {
    if scenario.concurrent.is_some() { 2 } else { 1 }
}

fn tolerance(scenario: &Scenario) -> i64 {
    scenario.client.retry_interval() + cache_lag(scenario)
}

/// Returns the lag of the caches that show the hold, its replacement and each release.
fn cache_lag(scenario: &Scenario) -> i64 {
    let steps = 2 + i64::from(scenario.workload.replicas);
    steps * i64::from(scenario.lag)
}

/// Returns how long a replacement can wait for an autoscaler.
fn launch(scenario: &Scenario) -> i64 {
    if scenario.client.is_autoscaler() && scenario.capacity != Capacity::Plenty {
        LAUNCH
    } else {
        0
    }
}

/// Returns how long a new pod is expected to need: twice its startup, if anything shows that.
fn expected_startup(scenario: &Scenario) -> Option<i64> {
    let startup = scenario.startup;
    (startup.is_declared || !startup.has_flapped).then_some(2 * startup.seconds)
}

/// Returns how long after a replacement has become ready the old pod can remain.
fn overlap(scenario: &Scenario) -> i64 {
    let limit = if scenario.has_opted_in {
        i64::MAX
    } else {
        MAX_MIN_READY
    };
    scenario.workload.min_ready.min(limit) + LEAVING_THE_SERVICES
}

/// Returns whether it is clear from the start that no extra pod can run.
fn has_no_room(scenario: &Scenario) -> bool {
    // A second drain ends with an uncordon.
    let has_no_node = scenario.capacity == Capacity::AllCordoned
        && scenario.change() != Some(Change::SecondDrain)
        && !scenario.client.is_autoscaler();
    has_no_node || scenario.spare_quota == Some(0)
}

/// Returns how long a hold can last if a replacement that stands still gets `patience`.
fn hold_duration(scenario: &Scenario, patience: i64) -> i64 {
    if has_no_room(scenario) {
        return 0;
    }
    if scenario.startup.crashes || scenario.is_locked() {
        return patience;
    }
    patience.max(expected_startup(scenario).unwrap_or(0)) + overlap(scenario)
}

fn longest_hold(scenario: &Scenario) -> i64 {
    // Each of these can need several replacements, or keeps the last pod until the timeout.
    if scenario.concurrent.is_some() || scenario.client == Client::Karpenter {
        return replacements(scenario) * TIMEOUT;
    }

    launch(scenario) + hold_duration(scenario, WITHOUT_PROGRESS)
}

/// Returns whether Belay supports the workload, its client retries, and its replacement can start before the deadline.
fn can_be_saved(scenario: &Scenario) -> bool {
    let is_supported = scenario.method != Some(Mode::Restart) || scenario.workload.replicas == 1;
    let gets_node = scenario.capacity == Capacity::Plenty || scenario.client.is_autoscaler();
    let extra_pods = replacements(scenario) as usize;
    let has_room = gets_node && scenario.spare_quota.is_none_or(|spare| spare >= extra_pods);
    let is_healthy = !scenario.startup.crashes
        && !scenario.is_locked()
        && scenario.change() != Some(Change::FailingRollout)
        && scenario.neighbor.is_none_or(|it| !it.is_dependency);

    // Nothing shows the startup of a pod that has flapped, unless a probe declares it.
    let startup = scenario.startup.seconds;
    let is_expected = expected_startup(scenario).is_some() || startup < STRANDED;
    let needed = launch(scenario)
        + replacements(scenario) * (startup + overlap(scenario) + tolerance(scenario));

    is_supported
        && has_room
        && is_healthy
        && is_expected
        && scenario.client != Client::Ansible
        && needed < deadline(scenario)
}

/// Returns by when the pod must be evicted, so that it can stop before its node does and before its client gives up.
fn deadline(scenario: &Scenario) -> i64 {
    let notice = scenario.interruption.map(Interruption::notice);
    let limit = [notice, scenario.client.timeout()]
        .into_iter()
        .flatten()
        .min();
    let time_to_stop = scenario.grace_period().max(30);
    limit.map_or(TIMEOUT, |limit| limit - time_to_stop)
}
