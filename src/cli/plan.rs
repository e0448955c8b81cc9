//! `belay plan`: which nodes could go now, and why not the others.
//!
//! It reads the cluster, or what others wrote of it, and changes nothing.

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
use args::Form;
pub(super) use args::PlanArgs;
use belay_api::ConsolidationPlanStatus;
use belay_api::execution::{Execution, Refused};
use belay_snapshot::karpenter_metrics;

/// What is read for a plan besides objects, and what cannot be told without it.
const BESIDES: [(&str, &str); 2] = [
    (
        karpenter_metrics::KIND,
        "Karpenter's prices and its own failures are not known, unless --karpenter-metrics has them",
    ),
    (
        "ConfigMap",
        "Belay's configuration in the cluster is not known, its zoneBudgets included, unless --config has it",
    ),
];

pub(super) const HELP: &str = "Examples:
  belay plan
  belay plan --coverage NodePool --context production
  belay plan --output html > plan.html
  kubectl get nodes,pods,nodepools,nodeclaims,pdb,ds -A -o yaml | belay plan --from -

Exit codes: 0 planned (also where nothing can go), 1 it could not be, 2 the command line is not understood.";

/// What is printed: the same object as in the cluster.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct Report<'a> {
    api_version: &'static str,
    kind: &'static str,
    status: Status<'a>,
}

/// The plan of now, and what the controller does about its own.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Status<'a> {
    #[serde(flatten)]
    plan: &'a Plan,
    #[serde(skip_serializing_if = "Option::is_none")]
    execution: Option<Execution>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    refused: Vec<Refused>,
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
        None => configuration::found(&about.configurations, &args.belay.belay_namespace)?.unwrap_or_default(),
    };
    let cluster = builder.finish(now, args.input.over(consolidation.rules(options)));
    let options = args.search.options(&consolidation);
    let pools = cluster.pool_names();
    if let Some(unknown) = options.node_pools.iter().find(|name| !pools.contains(&name.as_str())) {
        anyhow::bail!("--node-pool: there is no pool {unknown}; the pools are {pools:?}");
    }
    let deadline = args.search.deadline(&consolidation);
    let begun = Instant::now();
    let mut plan = plan(&cluster, &options, &mut || begun.elapsed() < deadline);
    about.add_unread_reasons(&BESIDES, &mut plan.unread);
    plan.diagnosis.extend(time_was_up(&plan, deadline));
    let output = |is_json| OutputArgs::new(is_json, args.color);
    let ConsolidationPlanStatus { execution, refused, .. } = if args.input.source.is_live() {
        execution::read(args.connect.connect().await?).await
    } else {
        ConsolidationPlanStatus::default()
    };
    let status = Status { plan: &plan, execution, refused };
    let report = Report { api_version: "belay.dev/v1alpha1", kind: "ConsolidationPlan", status };
    match args.output {
        Form::Text => output(false).print(&report),
        Form::Json => output(true).print(&report),
        Form::Html => write_out(html::page(&plan, &cluster.picture())?.as_bytes()),
    }
}

/// What one simulation takes, where there was no time for all.
fn time_was_up(plan: &Plan, deadline: Duration) -> Option<String> {
    let sets: usize = plan.lanes.iter().map(|lane| lane.sets).sum();
    let each = deadline.checked_div(u32::try_from(sets).ok()?)?;
    let is_cut = plan.lanes.iter().any(|lane| !lane.searched_to_end);
    is_cut.then(|| format!("One simulation took {each:.1?}; --deadline gives the search more time than {deadline:?}."))
}
