//! Undoes unfinished consolidation commands, as the controller does after it leaves `Execute` mode.

use anyhow::bail;
use belay_execute_steps::{Action, Input, Next, ObservedState, Step, next};
use belay_holds::view::ObjectRef;
use belay_kube_rules::labels::REPLACEMENT;
use belay_kube_rules::taints::CONSOLIDATING;
use kube::{Api, Client};
use parking_lot::Mutex;

use super::lists::list_all;
use super::report::Cleaned;
use super::{PASSES, is_retryable, read_error};
use belay_client::call::{ApplyError, read, with_timeout};
use belay_client::clock::Clock;
use belay_client::connection::{node_claims, nodes};
use belay_client::rate::TokenBucket;
use belay_execute_controller::live::{
    check_replacement_pods, claim_view, node_view, nominated_pods, recorded_state,
};
use belay_execute_controller::writes::{perform, perform_in_order, target};
use belay_plan_controller::resource::{ConsolidationPlan, NAME, OBJECT};

/// Returns what [`undo`] would remove. Returns `None` if Karpenter is not installed or a read is forbidden.
pub(super) async fn leftovers(client: &Client) -> anyhow::Result<Option<Vec<Cleaned>>> {
    let Some(mut state) = read_state(client).await? else {
        return Ok(None);
    };

    // Unless a command is in the step `Deleting`, its undo first records the step `Withdrawing`. Assume that this has
    // happened, so that `actions` returns the removals that follow it.
    let mut removals = Vec::new();
    loop {
        if let Some(execution) = &mut state.execution
            && execution.step != Step::Deleting
        {
            execution.step = Step::Withdrawing;
        }
        for removal in actions(&state).iter().filter_map(cleaned) {
            if !removals.contains(&removal) {
                removals.push(removal);
            }
        }

        let Some(other) = state.others.pop() else {
            return Ok(Some(removals));
        };
        state.execution = Some(other);
    }
}

/// Undoes the commands and adds the changed objects to `changed`.
///
/// Like the controller, it records the withdrawal first. A leader that is still running then sees the changed record,
/// and does not delete a node whose replacement this function removes. A command in the step `Deleting` is ended
/// without a withdrawal, and keeps the replacements that are initialized or have pods.
pub(super) async fn undo(
    client: &Client,
    rate: &TokenBucket,
    changed: &mut Vec<Cleaned>,
) -> anyhow::Result<()> {
    let shared_changed = &Mutex::new(changed);

    // A command can need two passes: one records the withdrawal, and the next removes the leftovers.
    for _ in 0..PASSES * 2 {
        let Some(state) = read_state(client).await? else {
            return Ok(());
        };
        let actions = actions(&state);
        if actions.is_empty() {
            return Ok(());
        }

        let written = perform_in_order(&actions, |action| async move {
            rate.take().await;
            let (kind, name) = target(action);
            let is_changed =
                with_timeout(format!("{kind} {name}"), perform(client, action)).await?;
            if is_changed {
                shared_changed.lock().extend(cleaned(action));
            }
            Ok(())
        });
        if let Err(error) = written.await
            && !is_retryable(&error)
        {
            bail!("failed to undo the consolidation: {error}; fix the cause and retry");
        }
    }

    bail!(
        "cleanup undid a node consolidation repeatedly, but one is still in progress; set consolidation.mode to Off so \
         that the controller starts no more, and run cleanup again"
    )
}

/// Returns the next writes of a controller that is not in `Execute` mode.
fn actions(state: &ObservedState) -> Vec<Action> {
    let input = Input {
        observed: state,
        executes: false,
        steers: false,
        refusal: None,
        verdict: None,
        now: Clock::wall(),
    };

    match next(&input) {
        Next::Write(actions) => actions,
        Next::Idle | Next::Wait | Next::Validate(_) => Vec::new(),
    }
}

/// Reads the state of all commands. Returns `None` if Karpenter is not installed or a read is forbidden.
async fn read_state(client: &Client) -> anyhow::Result<Option<ObservedState>> {
    match try_read_state(client).await {
        Ok(observed) => Ok(Some(observed)),
        // Without Karpenter there is no command.
        Err(ApplyError::Gone { .. }) => Ok(None),
        // The chart grants this permission only if Execute mode may have been enabled.
        Err(ApplyError::Forbidden { message, .. }) => {
            tracing::info!(
                why = message,
                "missing permission to check for an unfinished node consolidation; if consolidation.mode was Execute, \
                 run `belay cleanup` with your own credentials"
            );
            Ok(None)
        }
        Err(error) => Err(read_error(error)
            .context("consolidation cleanup failed (skip it with --keep-consolidation)")),
    }
}

async fn try_read_state(client: &Client) -> Result<ObservedState, ApplyError> {
    let claims = list_all(&node_claims(client), "NodeClaims", |claim| {
        Ok(claim_view(&read(claim)?))
    })
    .await?;
    let nodes = list_all(&nodes(client), "nodes", |node| Ok(node_view(&read(node)?))).await?;
    let plans = Api::<ConsolidationPlan>::all(client.clone());
    let plan = with_timeout(OBJECT.to_owned(), plans.get_opt(NAME)).await?;
    let mut state = ObservedState {
        nodes,
        claims,
        ..recorded_state(plan.as_ref(), None)
    };

    let is_any_evicting = state
        .others
        .iter()
        .any(|execution| execution.evicting_since.is_some());
    if is_any_evicting {
        state.pods = nominated_pods(client).await?;
    }

    state.execution = state.others.pop();
    check_replacement_pods(client, &mut state).await?;
    Ok(state)
}

/// Returns the report entry for an action, or `None` if the action removes none of a command's leftovers.
fn cleaned(action: &Action) -> Option<Cleaned> {
    let key = match action {
        Action::Record {
            execution: None, ..
        } => "status.execution",
        Action::Untaint { .. } => CONSOLIDATING,
        Action::UnlabelNode(_) | Action::UnlabelNodeClaim(_) => REPLACEMENT,
        Action::DeleteReplacement(_) => "unused replacement NodeClaim",
        Action::ClearNomination(pod) => {
            return Some(Cleaned::new("Pod", pod, ["status.nominatedNodeName"]));
        }
        Action::Record { .. }
        | Action::Evict(_)
        | Action::Nominate { .. }
        | Action::Taint { .. }
        | Action::ExcludeFromLoadBalancers { .. }
        | Action::CreateNodeClaim(_)
        | Action::DeleteSource { .. }
        | Action::Event(_) => {
            return None;
        }
    };

    let (kind, name) = target(action);
    let object = ObjectRef {
        namespace: String::new(),
        name: name.to_owned(),
        uid: String::new(),
        resource_version: String::new(),
    };
    Some(Cleaned::new(kind, &object, [key]))
}
