//! `belay plan`: shows how much the cluster could save, the steps to get there, and what blocks further savings.
//!
//! It reads the cluster or a dump of it, and changes nothing.

mod args;
mod configuration;
mod execution;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use belay_input::karpenter_metrics;
use belay_kube_rules::api_versions::BELAY_V1ALPHA1;
use belay_plan::{Plan, PlanOptions, Savings};
use belay_plan_controller::execution::{Execution, RefusedNodePool};
use belay_plan_controller::resource::ConsolidationPlanStatus;
use belay_plan_report::html;
use belay_plan_report::plan::{write_screen, write_wide};
use belay_planner::{plan, savings};
use belay_scheduler::NodePicture;
use belay_scheduler_input::Input;
use belay_terminal::page::{HumanReadable, Page};
use serde::Serialize;

use super::output::{OutputArgs, write_out};
use args::PlanFormat;
use configuration::PlanConfiguration;

pub(super) use args::PlanArgs;

/// Additional inputs of a plan, and the message to show if each could not be read.
const OPTIONAL_INPUTS: [(&str, &str); 2] = [
    (
        karpenter_metrics::KIND,
        "Karpenter's prices and failure counts are unknown; provide them with --karpenter-metrics",
    ),
    (
        "ConfigMap",
        "Belay's configuration, including its zoneBudgets, is unknown; provide it with --config",
    ),
];

pub(super) const HELP: &str = "Examples:
  belay plan
  belay plan --coverage NodePool --output wide
  belay plan --output html > plan.html
  kubectl get nodes,pods,nodepools,nodeclaims,pdb,ds -A -o yaml \\
    | belay plan --from -

Exit codes:
  0  The plan was computed, even if no node can be removed.
  1  The input cannot be read, or a --node-pool was not found.
  2  Invalid arguments.";

/// The output, which has the same format as the ConsolidationPlan in the cluster.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct Report {
    /// `belay.dev/v1alpha1`.
    api_version: &'static str,
    /// `ConsolidationPlan`.
    kind: &'static str,
    /// The plan. `target` is always present. Its lower bound is never above `costPerHour.after`, and a pod can move in
    /// several steps. A command's `savingsPerHour` is omitted if a price is only a list price or an estimate. The lanes
    /// list the obstacles of the smallest sets: 500 per plan, and at least 10 per lane.
    status: Status,
    #[serde(skip)]
    is_wide: bool,
}

/// The computed plan, and the execution status of the controller's plan.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Status {
    #[serde(flatten)]
    savings: Savings,
    #[serde(flatten)]
    plan: Plan,
    /// The command that the controller is executing. Omitted with `--from`.
    #[serde(skip_serializing_if = "Option::is_none")]
    execution: Option<Execution>,
    /// The other running commands.
    #[serde(rename = "concurrentExecutions", skip_serializing_if = "Vec::is_empty")]
    concurrent_executions: Vec<Execution>,
    /// The pools in `consolidation.executeNodePools` that Belay skips. Omitted with `--from`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    refused: Vec<RefusedNodePool>,
}

impl HumanReadable for Report {
    fn write(&self, page: &mut Page) {
        let Status { savings, plan, .. } = &self.status;
        let write_execution = |page: &mut Page| execution::write(page, &self.status);
        if self.is_wide {
            write_wide(page, savings, plan, &write_execution);
        } else {
            write_screen(page, savings, &plan.unread, &write_execution);
        }
    }
}

pub(super) async fn run(args: PlanArgs) -> anyhow::Result<()> {
    let (report, picture) = compute(&args).await?;
    match args.output {
        PlanFormat::Html => {
            let Status { savings, plan, .. } = &report.status;
            let page = html::page(savings, plan, &picture)?;
            write_out(page.as_bytes())
        }
        format => OutputArgs::new(format == PlanFormat::Json, args.color).print(&report),
    }
}

/// Reads the input and computes the report. For the HTML page, it also returns the nodes to draw.
async fn compute(args: &PlanArgs) -> anyhow::Result<(Report, Vec<NodePicture>)> {
    let configured = args
        .config
        .as_deref()
        .map(|path| configuration::load(path, &args.belay.belay_namespace))
        .transpose()?;
    let Input {
        builder,
        now,
        options,
        info,
    } = args
        .input
        .read(
            Input::for_evictions,
            &args.connect,
            &args.belay,
            &mut |_| {},
        )
        .await?;

    let PlanConfiguration {
        consolidation,
        namespace_exclusions,
    } = match configured {
        Some(configured) => configured,
        None => configuration::from_input(&info.configurations, &args.belay.belay_namespace)?
            .unwrap_or_default(),
    };
    let options = args
        .input
        .override_options(consolidation.simulation_options(options));
    let plan_options = PlanOptions {
        namespace_exclusions,
        ..args.search.options(&consolidation)
    };

    let started = Instant::now();
    let cluster = builder.clone().finish(now, options.clone());
    ensure_pools_exist(&plan_options.node_pools, &cluster.pool_names())?;
    let deadline = search_time_limit(args.search.deadline(&consolidation), started.elapsed());

    let command_limit = command_time_limit(args.output, deadline);
    let mut plan = plan(&cluster, &plan_options, &mut || {
        started.elapsed() < command_limit
    });
    let spent = started.elapsed().min(command_limit);
    info.add_unread_reasons(&OPTIONAL_INPUTS, &mut plan.unread);
    plan.diagnosis.extend(deadline_hint(&plan, spent));

    let picture = if args.output == PlanFormat::Html {
        cluster.picture()
    } else {
        Vec::new()
    };
    // `savings` builds its own clusters, so free this one first.
    drop(cluster);

    let mut savings = savings(builder, now, &options, &plan_options, &mut || {
        started.elapsed() < deadline
    });
    savings.warnings.extend(info.input_warnings());
    savings.warnings.sort_by_key(|warning| warning.reason);

    let controller_status = read_controller_status(args).await?;
    let report = Report {
        api_version: BELAY_V1ALPHA1,
        kind: "ConsolidationPlan",
        status: Status {
            savings,
            plan,
            execution: controller_status.execution,
            concurrent_executions: controller_status.concurrent_executions,
            refused: controller_status.refused,
        },
        is_wide: args.output == PlanFormat::Wide,
    };
    Ok((report, picture))
}

/// Returns the status of the controller's ConsolidationPlan, which is empty with `--from`.
async fn read_controller_status(args: &PlanArgs) -> anyhow::Result<ConsolidationPlanStatus> {
    if !args.input.source.is_live() {
        return Ok(ConsolidationPlanStatus::default());
    }
    let client = args.connect.connect().await?;
    Ok(execution::read(client).await)
}

fn ensure_pools_exist(requested: &[String], pools: &[&str]) -> anyhow::Result<()> {
    let Some(unknown) = requested
        .iter()
        .find(|name| !pools.contains(&name.as_str()))
    else {
        return Ok(());
    };

    let available = if pools.is_empty() {
        "none".to_owned()
    } else {
        pools.join(", ")
    };
    anyhow::bail!("--node-pool: pool {unknown} not found; available pools: {available}")
}

/// Returns when the searches must stop, so that their steps can still be validated and described before the deadline.
/// That work takes a multiple of `model_time`, the time to build one model of the cluster. The searches get at least
/// half of the deadline.
fn search_time_limit(deadline: Duration, model_time: Duration) -> Duration {
    const MODELS_AFTER_SEARCH: u32 = 5;
    deadline
        .saturating_sub(model_time * MODELS_AFTER_SEARCH)
        .max(deadline / 2)
}

/// Returns the part of the deadline that the search for the next command can use. The target gets the rest. Formats
/// that do not show the command need no simulation, only the plan's time and its missing kinds.
fn command_time_limit(format: PlanFormat, deadline: Duration) -> Duration {
    match format {
        PlanFormat::Wide | PlanFormat::Json => deadline / 2,
        PlanFormat::Text | PlanFormat::Html => Duration::ZERO,
    }
}

/// Returns a hint with the average simulation time if the search for the next command timed out after `spent`.
fn deadline_hint(plan: &Plan, spent: Duration) -> Option<String> {
    let reached_deadline = plan.lanes.iter().any(|lane| !lane.searched_to_end);
    if !reached_deadline {
        return None;
    }

    let sets: usize = plan.lanes.iter().map(|lane| lane.sets).sum();
    let simulations = u32::try_from(sets).ok()?;
    let average = spent.checked_div(simulations)?;
    Some(format!(
        "One simulation took {average:.1?} on average. To search longer than {spent:?}, increase --deadline, of \
         which this search uses half."
    ))
}
