//! Forecasts `belay drain`, and lists the pods that it hands over.

use std::collections::{BTreeMap, BTreeSet};

pub use belay_forecast::PlannedHandover;
use belay_forecast::{Drain, EvictionClient, FindingReason, Forecast, Harm, NodeSelection, Query, Severity};
use belay_snapshot::Cluster;
use serde::Serialize;

use crate::forecast::installation::{self, Installation};
use crate::forecast::{ForecastInput, warnings};

/// The arguments of `belay drain` that affect its forecast.
#[derive(Clone, Debug)]
pub struct DrainQuery {
    pub nodes: NodeSelection,
    /// Each node is uncordoned after its drain (`--exec`). Otherwise all are cordoned first, and remain so.
    pub returns_nodes: bool,
    pub scale_up: bool,
    /// The limit for one node. 0 waits indefinitely.
    pub timeout_seconds: u64,
    /// The Deployments that are not handed over, as `NAMESPACE/NAME`.
    pub skipped: Vec<String>,
    /// The flags that select the cluster in suggested commands.
    pub kubectl_flags: String,
}

/// What `belay drain` will do, and its effects.
#[derive(Clone, Debug)]
pub struct DrainPlan {
    pub forecast: Forecast,
    /// In drain order: as named, and otherwise alphabetical.
    pub nodes: Vec<String>,
    pub handovers: Vec<PlannedHandover>,
    pub skipped: Vec<SkippedHandover>,
    /// The entries of [`DrainQuery::skipped`] that match no Deployment.
    pub unknown_skips: Vec<String>,
    /// Problems with the arguments, as clauses without a period.
    pub warnings: Vec<String>,
    /// For each workload with downtime, the total seconds without a ready pod. `None` if it does not recover.
    pub downtime: BTreeMap<String, Option<u64>>,
}

/// A Deployment with a `Blocked` or `Downtime` finding that lacks a handover.
#[derive(Clone, Debug, Serialize)]
pub struct SkippedHandover {
    pub workload: String,
    /// A clause without a period.
    pub why: String,
}

/// Plans the drains of a cluster that was read with its related objects. Fails if a selected node or pool is unknown.
pub fn plan(cluster: Cluster, installation: Installation, query: &DrainQuery) -> anyhow::Result<DrainPlan> {
    let client = EvictionClient::standalone(query.returns_nodes);
    let ForecastInput { input, mut facts } = ForecastInput::from_cluster(cluster, installation, Some(client), None)?;
    facts.kubectl_flags.clone_from(&query.kubectl_flags);
    for warning in &mut facts.warnings {
        warning.message = warning.message.replace(installation::CONFIG_HINT, "").replace(warnings::CONFIG_HINT, "");
    }
    let mut obstacles = BTreeMap::new();
    for workload in &mut facts.workloads {
        let Some(verdict) = &mut workload.standalone else { continue };
        let name = format!("{}/{}", workload.namespace, workload.name);
        if query.skipped.contains(&name) {
            *verdict = Err("--skip-handover excludes it".to_owned());
        }
        obstacles.insert(format!("Deployment/{name}"), verdict.clone().err());
    }
    let drain = Drain {
        nodes: query.nodes.clone(),
        client,
        // The estimates assume whole grace periods, and a timeout stops the run safely, so it is no reason to refuse.
        timeout_seconds: Some(0),
        scale_up: query.scale_up,
        ..Drain::default()
    };
    let mut forecast = belay_forecast::forecast(input.builder, input.now, input.options, facts, &Query::Drain(drain))?;
    forecast.source = input.about.name;
    let timeout = Some(query.timeout_seconds).filter(|seconds| *seconds > 0);
    if let Some(evictor) = &mut forecast.evictor {
        evictor.timeout_seconds = timeout;
    }
    let slow = forecast.nodes.iter().filter(|node| timeout.is_some() && node.estimated_seconds > timeout);
    let slow = slow.map(|node| format!("the drain of node {} can take longer than --timeout", node.name));
    let unknown = query.skipped.iter().filter(|name| !obstacles.contains_key(&format!("Deployment/{name}")));
    Ok(DrainPlan {
        warnings: slow.take(3).collect(),
        unknown_skips: unknown.cloned().collect(),
        nodes: forecast.nodes.iter().map(|node| node.name.clone()).collect(),
        handovers: forecast.handovers.planned.clone(),
        skipped: skipped(&forecast, obstacles),
        downtime: downtime(&forecast),
        forecast,
    })
}

/// `deployments` has every Deployment, with the cause if its settings exclude a handover.
fn skipped(forecast: &Forecast, mut deployments: BTreeMap<String, Option<String>>) -> Vec<SkippedHandover> {
    let handed_over: BTreeSet<&String> = forecast.handovers.planned.iter().map(|one| &one.workload).collect();
    let findings = forecast.findings.iter().filter(|finding| finding.severity <= Severity::Downtime);
    let skipped = findings.filter_map(|finding| {
        let workload = &finding.workload;
        let setting = deployments.remove(workload)?;
        let why = match forecast.handovers.obstacles.get(workload) {
            Some(why) => why.clone(),
            None if handed_over.contains(workload) => return None,
            None => setting.unwrap_or_else(|| format!("a handover does not remove the cause of {:?}", finding.reason)),
        };
        Some(SkippedHandover { workload: workload.clone(), why })
    });
    skipped.collect()
}

fn downtime(forecast: &Forecast) -> BTreeMap<String, Option<u64>> {
    let reasons = [FindingReason::NoReplicaLeft, FindingReason::WebhookLosesBackends];
    let findings = forecast.findings.iter().filter(|one| reasons.contains(&one.reason));
    findings
        .map(|one| (one.workload.clone(), (one.impact.harm != Harm::Endless).then_some(one.impact.total_seconds)))
        .collect()
}
