//! Compares Belay's plans with Karpenter and kube-scheduler.

use std::collections::BTreeSet;

use belay_messages::Reason;
use belay_oracles::karpenter::Karpenter;
use belay_oracles::planned::cluster;
use belay_oracles::snapshots::{Recipe, Snapshot};
use belay_plan::PlanOptions;
use belay_planner::plan;
use belay_scheduler::scheduler::Search;
use serde_json::{Value, json};

use crate::chance::chance;
use crate::plan::command;
use crate::referee::Referee;

/// The environment variable that overrides the number of snapshots.
const SNAPSHOTS: &str = "BELAY_ORACLE_SNAPSHOTS";

/// Reasons that never appear in a plan, because they apply only to pods that are not on a removable node.
const PENDING_POD_REASONS: [Reason; 5] = [
    Reason::SchedulingGates,
    Reason::ClaimNotFound,
    Reason::ScaleUpFailed,
    Reason::AutoscalerNotReady,
    Reason::VolumeNotProvisioned,
];

/// Reasons of the target's node verdicts and of Belay's own rules. Karpenter's code has no counterpart for them.
const TARGET_REASONS: [Reason; 7] = [
    Reason::NotRecreated,
    Reason::ReplacementRejected,
    Reason::TemplateChanged,
    Reason::Dedicated,
    Reason::DisruptionBudget,
    Reason::MinSize,
    Reason::NotSearched,
];

/// A run continues after a disagreement, up to this many.
const MAX_DISAGREEMENTS: usize = 20;

fn snapshot_count(default: usize) -> usize {
    std::env::var(SNAPSHOTS).map_or(default, |count| count.parse().expect("a number"))
}

/// Returns the plan's status. The command is limited to NodePools, because Karpenter does not manage node groups.
pub(crate) fn status(snapshot: &Snapshot, search: Search) -> Value {
    let cluster = cluster(snapshot);
    let plan = |node_pools| {
        let options = PlanOptions {
            search,
            node_pools,
            // The result of this search is compared with Karpenter's.
            splits_shared_disks: search == Search::Prefixes,
            ..PlanOptions::default()
        };
        serde_json::to_value(plan(&cluster, &options, &mut || true)).expect("a plan is JSON")
    };
    let mut plan_status = plan(Vec::new());
    if plan_status["command"]["lane"]
        .as_str()
        .is_some_and(|lane| lane.starts_with("NodeGroup"))
    {
        plan_status["command"] = plan(snapshot.names("NodePool"))["command"].take();
    }
    plan_status
}

#[test]
fn prefix_search_matches_karpenter_and_scheduler() {
    let mut chance = chance();
    let recipes = std::iter::repeat_with(|| Recipe::draw(&mut chance)).take(snapshot_count(600));
    let (tally, disagreements) = Referee::start().check_planner(
        &|snapshot| status(snapshot, Search::Prefixes),
        recipes,
        MAX_DISAGREEMENTS,
    );
    assert!(
        disagreements.is_empty(),
        "{} disagreements, each printed above",
        disagreements.len()
    );
    assert!(
        tally.commands * 3 > tally.snapshots,
        "only {} of {} plans have a command",
        tally.commands,
        tally.snapshots
    );
    let reported: BTreeSet<&str> = tally.reasons.keys().map(String::as_str).collect();
    let silent = |reason: &&Reason| {
        !reported.contains(reason.as_str())
            && !PENDING_POD_REASONS.contains(reason)
            && !TARGET_REASONS.contains(reason)
            && !(Reason::InvalidResources..=Reason::UncertainManifest).contains(*reason)
            && !reason.is_unpredictable()
            // Only `Execute` has this reason, and Karpenter has no counterpart.
            && **reason != Reason::ExcludedNamespace
    };
    let silent: Vec<&Reason> = Reason::ALL.iter().filter(silent).collect();
    assert!(silent.is_empty(), "no plan reported {silent:?}");
}

/// Returns a copy in which no pod keeps its node because it would not return. Karpenter has no such rule, so the two
/// searches would otherwise have different candidates.
fn with_evictable_pods(snapshot: &Snapshot) -> Snapshot {
    let mut copy = snapshot.clone();
    for pod in copy
        .objects
        .iter_mut()
        .filter(|object| object["kind"] == "Pod")
    {
        if pod["metadata"]["ownerReferences"].is_null() {
            pod["metadata"]["annotations"]["cluster-autoscaler.kubernetes.io/safe-to-evict"] =
                "true".into();
        }
    }
    let spec = snapshot
        .of_kind("Pod")
        .map(|pod| &pod["spec"])
        .find(|spec| spec["runtimeClassName"].is_string());
    copy.objects.extend(spec.map(|spec| {
        let (name, overhead) = (&spec["runtimeClassName"], &spec["overhead"]);
        json!({"kind": "RuntimeClass", "metadata": {"name": name}, "overhead": {"podFixed": overhead}})
    }));
    copy
}

#[test]
fn full_search_saves_at_least_as_much_as_karpenter() {
    let mut chance = chance();
    let (mut karpenter, mut referee) = (Karpenter::start(), Referee::start());
    let (mut better, mut pending) = (0, 0);
    let count = snapshot_count(300);
    for _ in 0..count {
        let recipe = Recipe::draw(&mut chance);
        let snapshot = recipe.snapshot();
        let status = status(&with_evictable_pods(&snapshot), Search::Full);
        let ours = command(&status);
        let refusal = ours
            .as_ref()
            .and_then(|command| referee.rejected_move(&snapshot, command));
        assert_eq!(refusal, None, "{ours:?}\n{recipe:?}\n{snapshot}");
        let Some(theirs) = karpenter.decide(&snapshot, 1).command else {
            continue;
        };
        let savings = ours.map_or(0.0, |command| command.savings);
        // A plan rounds savings to four decimals.
        if savings > theirs.savings + 0.000_1 {
            better += 1;
        } else if savings < theirs.savings - 0.000_1 {
            // Karpenter ignores the attachment limit of a new node, which Belay infers from the CSINodes.
            if theirs.decision == "replace" && snapshot.of_kind("CSINode").next().is_some() {
                continue;
            }
            let left_pending = referee.rejected_move_now(&snapshot, &theirs);
            assert!(
                left_pending.is_some(),
                "Belay saves {savings}, less than {theirs:?}\n{recipe:?}\n{snapshot}"
            );
            pending += 1;
        }
    }
    println!(
        "of {count}: {better} save more than Karpenter; {pending} save less, since it would leave a pod pending"
    );
    assert!(better > 0);
}
