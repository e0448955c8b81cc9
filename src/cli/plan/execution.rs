//! Shows the controller's execution status, from the ConsolidationPlan in the cluster.

use kube::{Api, Client};

use crate::cli::output::write_err;
use belay_client::connection::describe;
use belay_plan_controller::resource::{ConsolidationPlan, ConsolidationPlanStatus};
use belay_plan_controller::resource::{NAME, OBJECT};
use belay_terminal::page::Page;
use belay_terminal::words::list_within_width;

use super::Status;

/// Returns the ConsolidationPlan's status, or an empty status if it does not exist or cannot be read.
pub(super) async fn read(client: Client) -> ConsolidationPlanStatus {
    match Api::<ConsolidationPlan>::all(client).get(NAME).await {
        Ok(plan) => plan.status,
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => {
            ConsolidationPlanStatus::default()
        }
        Err(error) => {
            write_err(format!(
                "cannot read {OBJECT}, so running node removals are not shown: {}",
                describe(&error)
            ));
            ConsolidationPlanStatus::default()
        }
    }
}

/// Writes the execution status as text.
pub(super) fn write(page: &mut Page, status: &Status) {
    for execution in status.execution.iter().chain(&status.concurrent_executions) {
        page.gap();
        let nodes = list_within_width(execution.nodes.iter().map(String::as_str).collect());
        let since = format!(" since {:.0}: {nodes}", execution.since.0);
        page.heading(&format!("Executing: {}", execution.step), &since);
        page.line(2, &execution.message);
    }

    for refused in &status.refused {
        page.gap();
        page.heading(&format!("Cannot execute in {}", refused.node_pool), "");
        page.line(2, &refused.message);
    }
}
