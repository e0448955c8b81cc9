//! Forecasts the drains from the cluster's current state, and selects the findings that prevent them.

use anyhow::{bail, ensure};
use belay_cluster::live::snapshot::add_karpenter_metrics;
use belay_core::wording::list_at_most;
use belay_forecast::{Finding, Forecast, NodeSelection, Severity};
use belay_inspect::drain_plan::{self, DrainPlan, DrainQuery};
use belay_inspect::forecast::busy;
use belay_inspect::forecast::installation::Installation;
use belay_inspect::input::{Kinds, read_live_cluster};
use belay_objects::{Kind, RelatedKind};

use crate::options::Options;

/// Reads the cluster and plans the drain of `nodes`, without the `rejected` handovers. Fails if the input is incomplete.
pub(crate) async fn plan(options: &Options, nodes: NodeSelection, rejected: &[String]) -> anyhow::Result<DrainPlan> {
    let client = &options.client;
    let mut cluster = Box::pin(read_live_cluster(client, &options.belay_namespace, Kinds::WithRelated)).await?;
    let unread = cluster.related.header.unread.iter().chain(cluster.info.header.iter().flat_map(|one| &one.unread));
    let workloads = [RelatedKind::Deployment, RelatedKind::ReplicaSet, RelatedKind::StatefulSet].map(RelatedKind::name);
    let others = [Kind::PodDisruptionBudget, Kind::PersistentVolumeClaim].map(Kind::name);
    if let Some(one) = unread.into_iter().find(|one| workloads.iter().chain(&others).any(|kind| *kind == one.kind)) {
        bail!("cannot list the {}s, which a drain requires: {}", one.kind, one.message);
    }
    if options.query.scale_up {
        add_karpenter_metrics(&mut cluster, client).await;
    }
    cluster.info.name.clone_from(&options.cluster_name);
    let installation = Installation::find(&cluster, None, &options.belay_namespace)?;
    Box::pin(busy::record_verdicts(client, &installation, &mut cluster.related.header)).await;
    let skipped = [&options.query.skipped, rejected].concat();
    let mut plan = drain_plan::plan(cluster, installation, &DrainQuery { nodes, skipped, ..options.query.clone() })?;
    ensure!(
        !plan.forecast.is_input_incomplete,
        "cannot read all objects of the cluster; run `belay forecast` for details"
    );
    if let Some(baseline) = &options.baseline {
        plan.forecast.accept(baseline);
    }
    Ok(plan)
}

/// Returns the findings that prevent a drain: each blocked drain, and the open findings of at least this severity.
pub(crate) fn obstacles(forecast: &Forecast, fail_on: Severity) -> Vec<&Finding> {
    let prevents = |one: &&Finding| one.severity == Severity::Blocked || (!one.accepted && one.severity <= fail_on);
    forecast.findings.iter().filter(prevents).collect()
}

/// Lists findings by their reasons and workloads.
pub(crate) fn list(findings: &[&Finding]) -> String {
    list_at_most(findings.iter().map(|one| format!("{:?} for {}", one.reason, one.workload)), 3)
}
