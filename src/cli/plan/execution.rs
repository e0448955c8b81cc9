//! What the controller does about plans, as its ConsolidationPlan says.

use kube::{Api, Client};

use crate::cli::output::write_err;
use belay_api::consolidation_plan::{NAME, OBJECT};
use belay_api::{ConsolidationPlan, ConsolidationPlanStatus};
use belay_cluster::client::describe;
use belay_report::page::Page;
use belay_report::words::few;

use super::Status;

/// The object's status; an empty one where there is none, or who asks may not see it.
pub(super) async fn read(client: Client) -> ConsolidationPlanStatus {
    match Api::<ConsolidationPlan>::all(client).get(NAME).await {
        Ok(object) => return object.status,
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => {}
        Err(error) => {
            write_err(format!("whether nodes are being removed is not known: {OBJECT}: {}", describe(&error)));
        }
    }
    ConsolidationPlanStatus::default()
}

/// For people.
pub(super) fn write(page: &mut Page, status: &Status<'_>) {
    if let Some(execution) = &status.execution {
        page.gap();
        let nodes = few(execution.nodes.iter().map(String::as_str).collect());
        let since = format!(" since {:.0}: {nodes}", execution.since.0);
        page.heading(&format!("Being carried out: {}", execution.step), &since);
        page.line(2, &execution.message);
    }
    for refused in &status.refused {
        page.gap();
        page.heading(&format!("Not carried out in {}", refused.node_pool), "");
        page.line(2, &refused.message);
    }
}
