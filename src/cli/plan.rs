//! `belay plan`: shows which nodes could be removed now, and what blocks the others.
//!
//! It reads the cluster or a dump of it, and changes nothing.

mod args;
mod configuration;
mod execution;

use std::time::{Duration, Instant};

use belay_report::html;
use belay_report::page::{HumanReadable, Page};
use belay_report::plan::{write_details, write_summary};
use belay_simulate::plan::{Plan, plan};
use serde::Serialize;

use super::output::{OutputArgs, write_out};
use crate::input::Input;
pub(super) use args::PlanArgs;
use args::PlanFormat;
use belay_api::ConsolidationPlanStatus;
use belay_api::execution::{Execution, RefusedNodePool};
use belay_snapshot::karpenter_metrics;

/// Additional inputs of a plan, and the message to show if each could not be read.
const OPTIONAL_INPUTS: [(&str, &str); 2] = [
    (
        karpenter_metrics::KIND,
        "Karpenter's prices and failure counts are unknown; provide them with --karpenter-metrics",
    ),
    ("ConfigMap", "Belay's configuration, including its zoneBudgets, is unknown; provide it with --config"),
];

pub(super) const HELP: &str = "Examples:
  belay plan
  belay plan --coverage NodePool --context production
  belay plan --output html > plan.html
  kubectl get nodes,pods,nodepools,nodeclaims,pdb,ds -A -o yaml | belay plan --from -

Exit codes:
  0  The plan was computed, even if no node can be removed.
  1  The input cannot be read, or a --node-pool was not found.
  2  Invalid arguments.";

/// The output, which has the same format as the ConsolidationPlan in the cluster.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct Report<'a> {
    api_version: &'static str,
    kind: &'static str,
    status: Status<'a>,
}

/// The computed plan, and the execution status of the controller's plan.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Status<'a> {
    #[serde(flatten)]
    plan: &'a Plan,
    #[serde(skip_serializing_if = "Option::is_none")]
    execution: Option<Execution>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    refused: Vec<RefusedNodePool>,
}

impl HumanReadable for Report<'_> {
    fn write(&self, page: &mut Page) {
        write_summary(page, self.status.plan);
        execution::write(page, &self.status);
        write_details(page, self.status.plan);
    }
}

pub(super) async fn run(args: PlanArgs) -> anyhow::Result<()> {
    let configured = args.config.as_deref().map(configuration::load).transpose()?;
    let Input { builder, now, options, about } = args.input.read(&args.connect, &args.belay, &mut |_| {}).await?;
    let consolidation = match configured {
        Some(configured) => configured,
        None => configuration::from_input(&about.configurations, &args.belay.belay_namespace)?.unwrap_or_default(),
    };
    let cluster = builder.finish(now, args.input.override_options(consolidation.simulation_options(options)));
    let options = args.search.options(&consolidation);
    let pools = cluster.pool_names();
    if let Some(unknown) = options.node_pools.iter().find(|name| !pools.contains(&name.as_str())) {
        anyhow::bail!("--node-pool: pool {unknown} not found; available pools: {pools:?}");
    }
    let deadline = args.search.deadline(&consolidation);
    let started = Instant::now();
    let mut plan = plan(&cluster, &options, &mut || started.elapsed() < deadline);
    about.add_unread_reasons(&OPTIONAL_INPUTS, &mut plan.unread);
    plan.diagnosis.extend(deadline_hint(&plan, deadline));
    let output = |is_json| OutputArgs::new(is_json, args.color);
    let ConsolidationPlanStatus { execution, refused, .. } = if args.input.source.is_live() {
        execution::read(args.connect.connect().await?).await
    } else {
        ConsolidationPlanStatus::default()
    };
    let status = Status { plan: &plan, execution, refused };
    let report = Report { api_version: "belay.dev/v1alpha1", kind: "ConsolidationPlan", status };
    match args.output {
        PlanFormat::Text => output(false).print(&report),
        PlanFormat::Json => output(true).print(&report),
        PlanFormat::Html => write_out(html::page(&plan, &cluster.picture())?.as_bytes()),
    }
}

/// Returns a hint with the average simulation time if the search reached its deadline.
fn deadline_hint(plan: &Plan, deadline: Duration) -> Option<String> {
    let sets: usize = plan.lanes.iter().map(|lane| lane.sets).sum();
    let average = deadline.checked_div(u32::try_from(sets).ok()?)?;
    let reached_deadline = plan.lanes.iter().any(|lane| !lane.searched_to_end);
    reached_deadline.then(|| {
        format!(
            "One simulation took {average:.1?} on average. To search longer than {deadline:?}, increase --deadline."
        )
    })
}
