//! Compares forecasts of generated clusters with `kubectl drain`. `contributing/development.md` lists the rules.

mod fixes;
mod totals;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::ensure;
use belay_e2e::clock;
use belay_e2e::world::{Cluster, Namespace, test_alone};
use futures::StreamExt as _;
use serde_json::json;

use self::fixes::apply_fixes;
use self::totals::Totals;
use super::generate::{HOSTNAME, LIMITED, Order, SPREAD, Scenario, URGENT, zone};
use super::observe::{LiveCluster, Occurrence, Settled, app};
use super::output::{Finding, Forecast, forecast_of, workload_name};
use crate::support::number_from_env;

/// Environment variable for the minimum number of drains.
const DRAINS: &str = "BELAY_FORECAST_DRAINS";

/// Environment variable that selects a single seed.
const SEED: &str = "BELAY_FORECAST_SEED";

const DEFAULT_DRAINS: u64 = 24;

/// The number of generated clusters that run concurrently. They mostly wait for pods and for kubectl's retries.
const CONCURRENT_CLUSTERS: usize = 12;

#[test]
fn forecasts_match_real_drains() {
    test_alone("forecast", async |ns: &Namespace| {
        let seed = number_from_env(SEED)?;
        let scenarios = match seed {
            Some(seed) => vec![Scenario::from_seed(seed)],
            None => scenarios_for(number_from_env(DRAINS)?.unwrap_or(DEFAULT_DRAINS) as usize),
        };
        let (with_belay, without_belay): (Vec<_>, Vec<_>) =
            scenarios.into_iter().partition(Scenario::has_belay);
        for (name, value) in [(URGENT, 100), (LIMITED, 0)] {
            ns.kubectl(["create", "priorityclass", name, &format!("--value={value}")])
                .ok()
                .await?;
        }
        let mut totals = Totals::default();
        run_all(ns.cluster(), &without_belay, &mut totals).await;
        if !with_belay.is_empty() {
            // With one replica, a dry run and the drain after it use the same cache.
            Box::pin(ns.cluster().belay_with(json!({"webhook": {"replicas": 1}}))).await?;
            run_all(ns.cluster(), &with_belay, &mut totals).await;
        }
        eprintln!("{totals}");
        ensure!(
            totals.disagreements.is_empty(),
            "set {SEED} to repeat a seed\n{}",
            totals.disagreements.join("\n\n")
        );
        ensure!(
            seed.is_some() || totals.covers_every_rule(),
            "the generated clusters do not cover every rule: {totals}"
        );
        Ok(())
    });
}

/// Returns the scenarios of the first seeds that have at least this many drains in total.
fn scenarios_for(drains: usize) -> Vec<Scenario> {
    let mut scenarios: Vec<Scenario> = Vec::new();
    while scenarios.iter().map(Scenario::drains).sum::<usize>() < drains {
        scenarios.push(Scenario::from_seed(scenarios.len() as u64 + 1));
    }
    scenarios
}

async fn run_all(cluster: &Cluster, scenarios: &[Scenario], totals: &mut Totals) {
    let runs = futures::stream::iter(scenarios).map(|scenario| Box::pin(run(cluster, scenario)));
    for result in runs
        .buffer_unordered(CONCURRENT_CLUSTERS)
        .collect::<Vec<_>>()
        .await
    {
        totals.add(result);
    }
}

/// Runs one scenario in a new namespace. An error is treated as a disagreement, so that the other seeds continue.
async fn run(cluster: &Cluster, scenario: &Scenario) -> Totals {
    let (mut totals, mut log) = (Totals::default(), Vec::new());
    let result = match cluster.namespace(&format!("seed{}", scenario.seed)).await {
        Ok(ns) => {
            let result = match scenario.order {
                Order::Outage | Order::ZoneOutage => {
                    Box::pin(compare_outage(&ns, scenario, &mut totals, &mut log)).await
                }
                _ => Box::pin(compare_drains(&ns, scenario, &mut totals, &mut log)).await,
            };
            ns.clean_up().await;
            result
        }
        Err(error) => Err(error),
    };
    totals
        .disagreements
        .extend(result.err().map(|error| format!("{error:#}")));
    eprintln!(
        "seed {}: {} drains, {} disagreements",
        scenario.seed,
        totals.drains,
        totals.disagreements.len()
    );
    if !totals.disagreements.is_empty() {
        let (summary, details) = (totals.disagreements.join("; "), log.join("\n  "));
        totals.disagreements = vec![format!(
            "seed {}: {summary}\n  {scenario:?}\n  {details}",
            scenario.seed
        )];
    }
    totals
}

/// Loses the first node or zone. The findings must match exactly, because no placement is unknown before the outage.
async fn compare_outage(
    ns: &Namespace,
    scenario: &Scenario,
    totals: &mut Totals,
    log: &mut Vec<String>,
) -> anyhow::Result<()> {
    let mut live = Box::pin(LiveCluster::create(ns, scenario)).await?;
    let count = if scenario.order == Order::ZoneOutage {
        scenario.nodes
    } else {
        1
    };
    let nodes: Vec<String> = live.nodes[..count].iter().step_by(2).cloned().collect();
    let mut forecast = run_forecast(&live, &nodes, log).await?;
    // The test deletes the Nodes, so this finding does not apply.
    forecast
        .findings
        .retain(|finding| finding.reason != "SpreadCountsLostNodes");
    let occurrences = Box::pin(live.lose_nodes(&nodes)).await?;
    let is_degraded = occurrences
        .iter()
        .any(|one| matches!(one.reason, "NoNodeForReplacement" | "ReplacementRejected"));
    totals.count("degraded outages", is_degraded);
    totals.count("recovered outages", !is_degraded);
    totals.count("zone outages", scenario.order == Order::ZoneOutage);
    let occurred: BTreeSet<(&str, &str)> = occurrences
        .iter()
        .map(|one| (one.workload.as_str(), one.reason))
        .collect();
    let expected: BTreeSet<(&str, &str)> = forecast
        .findings
        .iter()
        .map(|finding| (workload_name(&finding.workload), finding.reason.as_str()))
        .collect();
    let (occurred, expected) = (without_implied(&occurred), without_implied(&expected));
    ensure!(
        occurred == expected,
        "the loss of {nodes:?} caused {occurred:?}, but the forecast has {expected:?}"
    );
    let result = if is_degraded { "Degraded" } else { "Recovers" };
    ensure!(
        forecast.result == result,
        "the result is {result}, but the forecast is {}",
        forecast.result
    );
    Ok(())
}

/// Returns the shortages that make one with this reason redundant in a forecast.
fn worse_shortages(reason: &str) -> &'static [&'static str] {
    match reason {
        "QuorumLost" => &["NoReplicaLeft"],
        "BelowBudget" => &["NoReplicaLeft", "QuorumLost"],
        _ => &[],
    }
}

fn without_implied<'a>(all: &BTreeSet<(&'a str, &'a str)>) -> BTreeSet<(&'a str, &'a str)> {
    let is_implied = |(workload, reason): &(&str, &str)| {
        worse_shortages(reason)
            .iter()
            .any(|worse| all.contains(&(*workload, *worse)))
    };
    all.iter().copied().filter(|one| !is_implied(one)).collect()
}

/// Checks that a pod that a finalizer has held for some minutes blocks its drain, and then releases the pod.
async fn check_stuck_pods(live: &LiveCluster<'_>, totals: &mut Totals) -> anyhow::Result<()> {
    for pod in live.settle().await?.stuck {
        let later = clock::now() + Duration::from_mins(10);
        let forecast = forecast_of(live.ns, &[pod.node.clone(), format!("--at={later}")]).await?;
        let is_named = forecast
            .findings
            .iter()
            .any(|finding| finding.reason == "PodNeverTerminates" && finding.certain);
        ensure!(
            forecast.result == "Blocked" && is_named,
            "{} is stuck, but the forecast is {forecast:?}",
            pod.name
        );
        live.ns
            .kubectl([
                "patch",
                "pod",
                &pod.name,
                "--type=merge",
                "--patch",
                r#"{"metadata":{"finalizers":null}}"#,
            ])
            .ok()
            .await?;
        totals.count("stuck pods", 1_usize);
    }
    Ok(())
}

async fn compare_drains(
    ns: &Namespace,
    scenario: &Scenario,
    totals: &mut Totals,
    log: &mut Vec<String>,
) -> anyhow::Result<()> {
    let mut live = Box::pin(LiveCluster::create(ns, scenario)).await?;
    let targets = live.nodes[..scenario.drains()].to_vec();
    let (fixed, is_fixed) = if scenario.applies_fixes() {
        Box::pin(apply_fixes(&live, &targets, log)).await?
    } else {
        <_>::default()
    };
    totals.count("clusters fixed", is_fixed);
    totals.count(
        "clusters without a runnable fix",
        scenario.applies_fixes() && !is_fixed,
    );
    let mut forecasts = vec![run_forecast(&live, &targets, log).await?];
    let mut occurred: BTreeSet<(String, &str)> = BTreeSet::new();
    let is_one_step = matches!(scenario.order, Order::BackToBack | Order::Concurrent);
    // `kubectl drain` cordons all its nodes first.
    for node in targets.iter().filter(|_| scenario.order == Order::Named) {
        live.set_cordon(node, true).await?;
    }
    for (index, nodes) in targets
        .chunks(if is_one_step { targets.len() } else { 1 })
        .enumerate()
    {
        let node = &nodes[0];
        let state = live.settle().await?;
        // With two nodes, and before the first drain, kube-scheduler has had no choice.
        if index > 0
            && live.nodes.len() > 2
            && forecasts
                .last()
                .is_some_and(|last| !has_same_pods(last, &state, node))
        {
            forecasts.push(run_forecast(&live, &targets[index..], log).await?);
            totals.count("forecasts repeated after other placements", 1_usize);
        }
        let expected = forecasts
            .last()
            .into_iter()
            .flat_map(|last| last.pods_on(node));
        let handed_over: BTreeSet<&str> = expected
            .filter(|pod| pod.outcome == "HandedOver")
            .map(|pod| workload_name(&pod.workload))
            .collect();
        let is_held = |app| {
            handed_over.contains(app) || (live.scenario.has_belay() && state.is_opted_in(app))
        };
        for pod in nodes
            .iter()
            .flat_map(|node| state.pods_on(node))
            .filter(|pod| is_held(app(pod)))
        {
            live.wait_for_hold(&pod.name).await?;
        }
        let occurrences = Box::pin(live.drain(nodes)).await?;
        Box::pin(check_stuck_pods(&live, totals)).await?;
        log.push(format!("drain of {nodes:?}: {occurrences:?}"));
        let is_blocked = occurrences.iter().any(|occurrence| occurrence.is_blocking);
        totals.drains += nodes.len();
        let moves = |name: &str| {
            nodes
                .iter()
                .flat_map(|node| state.pods_on(node))
                .any(|pod| app(pod) == name)
        };
        totals.count("concurrent drains", scenario.order == Order::Concurrent);
        totals.count("back-to-back drains", scenario.order == Order::BackToBack);
        totals.count("drains of zonal volumes", moves("zonal"));
        totals.count("drains of pods with a zone spread", moves("zones"));
        totals.count(
            "drains with Detach",
            scenario.has_belay()
                && scenario
                    .workloads
                    .iter()
                    .any(|one| one.is_detached() && moves(&one.name)),
        );
        totals.count("drains with surge", scenario.order == Order::Surge);
        totals.count(
            "drains of spread pods",
            state.pods_on(node).any(|pod| app(pod) == SPREAD),
        );
        totals.count("blocked drains", is_blocked);
        let with_reason = |reason: &str| {
            occurrences
                .iter()
                .filter(|occurrence| occurrence.reason == reason)
                .count()
        };
        totals.count("interrupted Jobs", with_reason("JobInterrupted"));
        totals.count("lost quorums", with_reason("QuorumLost"));
        totals.count("preemptions", with_reason("Preempted"));
        totals.count("rejected replacements", with_reason("ReplacementRejected"));
        totals.count("workload outages", with_reason("NoReplicaLeft"));
        if is_fixed && is_blocked {
            totals
                .disagreements
                .push(format!("{node} was blocked after the fixes"));
        }
        for Occurrence {
            workload, reason, ..
        } in occurrences
            .iter()
            .filter(|one| is_missed(one, nodes, &forecasts))
        {
            totals.disagreements.push(format!(
                "{reason} for {workload} on {node} was not forecast"
            ));
        }
        // A forecast that starts after the rejection has no pod to attribute the used budget to.
        if occurrences
            .iter()
            .any(|one| one.workload == LIMITED && one.is_blocking)
            && forecasts.len() > 1
        {
            occurred.insert((LIMITED.to_owned(), "BudgetUsedByUnhealthyPods"));
        }
        occurred.extend(
            occurrences
                .into_iter()
                .map(|occurrence| (occurrence.workload, occurrence.reason)),
        );
    }
    let occurred: BTreeSet<(&str, &str)> = occurred
        .iter()
        .map(|(name, reason)| (name.as_str(), *reason))
        .collect();
    check_certain_findings(&forecasts, &occurred, totals);
    for (workload, reason) in &fixed {
        totals.count("verified fixes", 1_usize);
        totals.count("workload outages fixed", reason == "NoReplicaLeft");
        if occurred.contains(&(workload, reason)) {
            totals.disagreements.push(format!(
                "{reason} for {workload} occurred after its verified fix"
            ));
        }
    }
    Ok(())
}

/// Records a disagreement for each certain finding whose workload and reason are not in `occurred`.
fn check_certain_findings(
    forecasts: &[Forecast],
    occurred: &BTreeSet<(&str, &str)>,
    totals: &mut Totals,
) {
    let certain: BTreeSet<(&str, &str)> = forecasts
        .iter()
        .flat_map(|forecast| &forecast.findings)
        .filter(|finding| finding.certain)
        .map(|finding| (workload_name(&finding.workload), finding.reason.as_str()))
        .collect();
    totals.count("certain findings", certain.len());

    for (workload, reason) in certain.difference(occurred) {
        totals.disagreements.push(format!(
            "the certain finding {reason} for {workload} did not occur"
        ));
    }
}

/// Returns whether a node has as many pods of each workload as forecast.
fn has_same_pods(forecast: &Forecast, state: &Settled, node: &str) -> bool {
    let mut expected: Vec<&str> = forecast
        .pods_on(node)
        .map(|pod| workload_name(&pod.workload))
        .collect();
    let mut actual: Vec<&str> = state.pods_on(node).map(app).collect();
    expected.sort_unstable();
    actual.sort_unstable();
    expected == actual
}

/// Returns whether an occurrence that is worse than a warning has no finding in any of the forecasts.
fn is_missed(occurrence: &Occurrence, nodes: &[String], forecasts: &[Forecast]) -> bool {
    let describes = |finding: &Finding| {
        if occurrence.is_blocking {
            finding.severity == "Blocked" && finding.nodes.iter().any(|name| nodes.contains(name))
        } else {
            finding.reason == occurrence.reason
                || worse_shortages(occurrence.reason).contains(&finding.reason.as_str())
        }
    };
    let findings = forecasts.iter().flat_map(|forecast| &forecast.findings);
    let mut of_workload =
        findings.filter(|finding| workload_name(&finding.workload) == occurrence.workload);
    occurrence.reason != "LocalDataLost" && !of_workload.any(describes)
}

/// Forecasts the drains or the loss of these nodes. Omits the findings of other generated clusters.
async fn run_forecast(
    live: &LiveCluster<'_>,
    nodes: &[String],
    log: &mut Vec<String>,
) -> anyhow::Result<Forecast> {
    let selection = match live.scenario.order {
        Order::Named | Order::BackToBack => nodes.to_vec(),
        Order::Concurrent => [nodes, &["--parallel=100%".to_owned()]].concat(),
        Order::ZoneOutage => vec![zone(live.ns.name(), 0), "--outage=zone".to_owned()],
        Order::Surge => [nodes, &["--surge=1".to_owned()]].concat(),
        Order::Outage => [nodes, &["--outage=node".to_owned()]].concat(),
        Order::Rolling => vec![format!("--selector={HOSTNAME} in ({})", nodes.join(","))],
    };
    let mut forecast = forecast_of(live.ns, &selection).await?;
    ensure!(
        (forecast.belay == "Installed") == live.scenario.has_belay(),
        "Belay is reported as {}",
        forecast.belay
    );
    forecast
        .findings
        .retain(|finding| finding.workload.split('/').nth(1) == Some(live.ns.name()));
    log.push(format!(
        "forecast of {selection:?}: {}, {:?}",
        forecast.result, forecast.nodes
    ));
    for Finding {
        reason,
        workload,
        nodes,
        certain,
        message,
        fix,
        fix_verified,
        ..
    } in &forecast.findings
    {
        log.push(format!(
            "  {reason} for {workload} on {nodes:?}, certain: {certain}, {message:?}, fix: {fix:?}"
        ));
        ensure!(
            *fix_verified || fix.lines().all(|line| line.starts_with('#')),
            "the fix for {workload} is not verified"
        );
        // No input bounds a startup, so a real outage could exceed any bound.
        ensure!(
            !message.contains("for at most"),
            "the finding for {workload} claims an upper bound"
        );
    }
    Ok(forecast)
}
