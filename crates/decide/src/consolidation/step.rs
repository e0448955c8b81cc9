//! Decides the next step of a command.
//!
//! # Events
//!
//! - `ConsolidationStarted` (Normal, Consolidate, ConsolidationPlan): Belay started to remove or replace the nodes in
//!   the message. To cancel the command, annotate one of the nodes with `karpenter.sh/do-not-disrupt=true` before the
//!   step `Deleting`.
//! - `ConsolidationCompleted` (Normal, Consolidate, ConsolidationPlan): The command's nodes were removed. No action is
//!   needed.
//! - `ConsolidationWithdrawn` (Warning, Consolidate, ConsolidationPlan): Belay canceled a command, and undoes it. The
//!   message includes the reason. If this repeats, fix that cause.
//! - `ConsolidationLeftDraining` (Warning, Consolidate, ConsolidationPlan): Karpenter is still draining the nodes after
//!   30 minutes. The drain continues and counts against the NodePool disruption budgets, and the next command can
//!   start. Check for pods that cannot be evicted.

use belay_core::do_not_disrupt::DO_NOT_DISRUPT;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value as Json;

use super::action::regarding;
use super::undo::{leftovers, undo};
use super::{Action, Execution, NodeClaimView, ObservedState, Reason, Replacement, Source, Step, Withdrawal};
use crate::view::ObjectRef;

/// kube-scheduler can still bind a pod to a node that it chose before it saw the taint. The record stores whole
/// seconds, so the actual wait is at least two seconds.
const BIND_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(3);

/// Limit for a step that only reads and writes. Allows for a leader change and a plan queued ahead on the same thread.
const STEP_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);

/// Karpenter makes no decisions while a NodeClaim is not launched (`pkg/controllers/state/cluster.go`, `Synced`).
const LAUNCH_TIMEOUT: SignedDuration = SignedDuration::from_mins(1);

/// Matches how long Karpenter waits for its own replacements (`pkg/controllers/disruption/queue.go`).
const INITIALIZATION_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

/// A blocked drain must not delay other commands forever. The drain continues, and counts against disruption budgets.
const DRAIN_TIMEOUT: SignedDuration = SignedDuration::from_mins(30);

const MODE_CHANGED: &str = "consolidation.mode is no longer Execute, or belay cleanup was run";

/// The input of [`next`].
#[derive(Clone, Copy, Debug)]
pub struct Input<'a> {
    pub observed: &'a ObservedState,
    /// Whether the mode is `Execute`.
    pub executes: bool,
    /// The API server's message, if it permanently rejected the last write.
    pub refusal: Option<&'a str>,
    /// The result of the [`ValidationRequest`] that [`next`] returned for the same input.
    pub verdict: Option<&'a ValidationResult>,
    pub now: Timestamp,
}

/// `Ok` if the command is still valid, with the NodeClaim to create if one was requested.
pub type ValidationResult = Result<Option<Json>, Withdrawal>;

/// A request to check that these nodes can be removed from the cluster in its current state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidationRequest {
    pub nodes: Vec<String>,
    pub node_pools: Vec<String>,
    /// The replacement, if it has not been created yet.
    pub launch: Option<Replacement>,
    /// The name of the replacement NodeClaim, if it has started.
    pub started: Option<String>,
}

/// The result of [`next`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// No command is in progress, and nothing needs to be cleaned up.
    Idle,
    /// Check again soon.
    Wait,
    /// Run this validation, then call [`next`] again with the [`ValidationResult`].
    Validate(ValidationRequest),
    /// Perform these writes in order.
    Write(Vec<Action>),
}

/// Records a new command, which must precede all its other writes. `replacement` is the replacement node's NodePool.
pub fn begin(
    plan: &ObjectRef,
    sources: Vec<Source>,
    node_pools: Vec<String>,
    replacement: Option<&str>,
    now: Timestamp,
) -> Vec<Action> {
    let replacement =
        replacement.map(|pool| Replacement { node_pool: pool.to_owned(), node_claim: claim_name(pool, now) });
    let execution = Execution { step: Step::Tainting, since: now, sources, node_pools, replacement, withdrawal: None };
    let note = match &execution.replacement {
        Some(planned_node) => {
            format!(
                "Replacing {} with NodeClaim {} to consolidate nodes",
                execution.node_list(),
                planned_node.node_claim
            )
        }
        None => format!("Removing {} to consolidate nodes", execution.node_list()),
    };
    vec![record(plan, execution), Action::event(regarding(plan), false, "ConsolidationStarted", note)]
}

/// Generates a NodeClaim name. Only one command runs at a time, so the timestamp makes it unique. Providers copy the
/// name into a label value, which is limited to 63 characters.
fn claim_name(pool: &str, now: Timestamp) -> String {
    let suffix = format!("-{:x}", now.as_millisecond());
    let prefix: String = pool.chars().take(63 - suffix.len()).collect();
    format!("{}{suffix}", prefix.trim_end_matches(['.', '-']))
}

/// Decides what the executor does next.
pub fn next(input: &Input<'_>) -> Next {
    let Some((plan, execution)) = input.observed.plan.as_ref().zip(input.observed.execution.as_ref()) else {
        let actions = leftovers(input.observed);
        return if actions.is_empty() { Next::Idle } else { Next::Write(actions) };
    };
    let command = Command { input, plan, execution };
    let next = match execution.step {
        Step::Withdrawing => Ok(Next::Write(command.cleanup_actions())),
        Step::Deleting if !execution.sources.iter().any(|source| input.observed.is_live(source)) => {
            Ok(command.await_drain())
        }
        Step::Deleting if !input.executes => Ok(command.abandon()),
        _ => command.advance(),
    };
    next.unwrap_or_else(|withdrawal| {
        let reason = withdrawal.reason.as_str();
        let execution = Execution { withdrawal: Some(withdrawal), ..execution.with_step(Step::Withdrawing, input.now) };
        let note = format!("{} ({reason})", execution.message());
        Next::Write(vec![record(plan, execution), Action::event(regarding(plan), true, "ConsolidationWithdrawn", note)])
    })
}

fn record(plan: &ObjectRef, execution: Execution) -> Action {
    Action::Record { plan: plan.clone(), execution: Some(execution) }
}

struct Command<'a> {
    input: &'a Input<'a>,
    plan: &'a ObjectRef,
    execution: &'a Execution,
}

impl Command<'_> {
    fn time_in_step(&self) -> SignedDuration {
        self.input.now.duration_since(self.execution.since)
    }

    fn enter(&self, step: Step) -> Action {
        record(self.plan, self.execution.with_step(step, self.input.now))
    }

    /// Advances a command that still has a node to delete.
    fn advance(&self) -> Result<Next, Withdrawal> {
        let Self { input, execution, .. } = *self;
        if !input.executes {
            return Err(Reason::ModeChanged.because(MODE_CHANGED));
        }
        if let Some(refusal) = input.refusal {
            return Err(Reason::WriteRefused.because(refusal));
        }
        let limit =
            if execution.step == Step::Launching { INITIALIZATION_TIMEOUT + STEP_TIMEOUT } else { STEP_TIMEOUT };
        if self.time_in_step() > limit {
            let step = execution.step.as_str();
            let message = format!("step {step} did not finish within {limit:#}; check Belay's controller logs");
            return Err(Reason::TimedOut.because(message));
        }
        let (sources, already_removed): (Vec<&Source>, Vec<&Source>) =
            execution.sources.iter().partition(|source| input.observed.is_live(source));
        if let Some(source) = already_removed.first().filter(|_| execution.step != Step::Deleting) {
            let message = format!("node {} is already being removed by another controller or a user", source.node);
            return Err(Reason::NoCandidate.because(message));
        }
        let taints = self.missing_taints(&sources)?;
        if !taints.is_empty() {
            return Ok(Next::Write(taints));
        }
        let nodes = sources.iter().map(|source| source.node.clone()).collect();
        let request =
            ValidationRequest { nodes, node_pools: execution.node_pools.clone(), launch: None, started: None };
        if execution.step == Step::Tainting {
            return self.first_validation(request);
        }
        let replacement = self.replacement()?;
        let in_bind_grace_period = execution.step == Step::Validating && self.time_in_step() < BIND_GRACE_PERIOD;
        if in_bind_grace_period || replacement.is_some_and(|claim| !claim.is_initialized) {
            return Ok(Next::Wait);
        }
        // A new leader that finds some nodes already deleted also validates, because the last validation may be stale.
        let Some(verdict) = input.verdict else {
            let started = replacement.map(|claim| claim.object.name.clone());
            return Ok(Next::Validate(ValidationRequest { started, ..request }));
        };
        verdict.clone()?;
        let delete =
            |source: &&Source| Action::DeleteSource { name: source.node_claim.clone(), uid: source.uid.clone() };
        // Write the record on every attempt, so that its resource version precondition stops a stale leader before it
        // deletes a node. The step's start time is preserved.
        let since = if execution.step == Step::Deleting { execution.since } else { input.now };
        let recorded = record(self.plan, execution.with_step(Step::Deleting, since));
        Ok(Next::Write([recorded].into_iter().chain(sources.iter().map(delete)).collect()))
    }

    fn missing_taints(&self, sources: &[&Source]) -> Result<Vec<Action>, Withdrawal> {
        let observed = self.input.observed;
        let mut taints = Vec::new();
        for source in sources {
            let node = observed.claim_of(source).and_then(|claim| observed.node_of(claim));
            let node = node.filter(|node| node.name == source.node);
            match node.ok_or_else(|| Reason::NoCandidate.because(format!("node {} no longer exists", source.node)))? {
                // This annotation is how users cancel a command, so do not wait for the replacement to start.
                node if node.do_not_disrupt => {
                    let message = format!("node {} has the {DO_NOT_DISRUPT} annotation", node.name);
                    return Err(Reason::NoCandidate.because(message));
                }
                node if node.is_tainted => {}
                node if self.execution.step == Step::Tainting => {
                    taints.push(Action::Taint { node: node.name.clone(), provider_id: node.provider_id.clone() });
                }
                node => {
                    let message = format!("another controller or a user removed Belay's taint from node {}", node.name);
                    return Err(Reason::TaintRemoved.because(message));
                }
            }
        }
        Ok(taints)
    }

    /// Validates the command after tainting. The step is recorded before the NodeClaim is created, so a missing
    /// NodeClaim is never requested twice.
    fn first_validation(&self, request: ValidationRequest) -> Result<Next, Withdrawal> {
        let Some(verdict) = self.input.verdict else {
            return Ok(Next::Validate(ValidationRequest { launch: self.execution.replacement.clone(), ..request }));
        };
        Ok(Next::Write(match verdict.clone()? {
            Some(claim) => vec![self.enter(Step::Launching), Action::CreateNodeClaim(claim)],
            None => vec![self.enter(Step::Validating)],
        }))
    }

    /// Returns the replacement NodeClaim, or `None` if the command has no replacement.
    fn replacement(&self) -> Result<Option<&NodeClaimView>, Withdrawal> {
        let Some(Replacement { node_claim: name, .. }) = &self.execution.replacement else { return Ok(None) };
        let failed = |problem: &str| {
            let message = format!("replacement NodeClaim {name} {problem}; check Karpenter's logs");
            Err(Reason::ReplacementFailed.because(message))
        };
        match self.input.observed.claims.iter().find(|claim| claim.object.name == *name && !claim.is_deleting) {
            // Karpenter deletes a NodeClaim if there is no capacity (`pkg/controllers/nodeclaim/lifecycle/launch.go`).
            None => failed("was deleted or never created"),
            Some(claim) if claim.provider_id.is_empty() && self.time_in_step() > LAUNCH_TIMEOUT => {
                failed(&format!("was not launched within {LAUNCH_TIMEOUT:#}"))
            }
            Some(claim) if !claim.is_initialized && self.time_in_step() > INITIALIZATION_TIMEOUT => {
                failed(&format!("was not initialized within {INITIALIZATION_TIMEOUT:#}"))
            }
            claim => Ok(claim),
        }
    }

    /// Waits for the drain after all NodeClaims have been deleted, then finishes the command.
    fn await_drain(&self) -> Next {
        let is_still_draining =
            self.execution.sources.iter().any(|source| self.input.observed.claim_of(source).is_some());
        if is_still_draining && self.input.executes && self.time_in_step() <= DRAIN_TIMEOUT {
            return Next::Wait;
        }
        let nodes = self.execution.node_list();
        let (reason, note) = if is_still_draining {
            let note = format!(
                "Karpenter is still draining {nodes}, and Belay has stopped waiting. If the drain is stuck, check for \
                 pods that cannot be evicted"
            );
            ("ConsolidationLeftDraining", note)
        } else {
            ("ConsolidationCompleted", format!("Removed {nodes}"))
        };
        let event = Action::event(regarding(self.plan), is_still_draining, reason, note);
        Next::Write(self.cleanup_actions().into_iter().chain([event]).collect())
    }

    /// Abandons the command in the step `Deleting` after the mode has changed. Keeps the replacement, because a leader
    /// may still be deleting the nodes.
    fn abandon(&self) -> Next {
        let note = format!(
            "Stopped the removal of {}: {MODE_CHANGED}. Karpenter still drains any node that was already deleted",
            self.execution.node_list()
        );
        let event = Action::event(regarding(self.plan), true, "ConsolidationWithdrawn", note);
        Next::Write(self.cleanup_actions().into_iter().chain([event]).collect())
    }

    /// Returns the cleanup actions. The record is cleared last.
    fn cleanup_actions(&self) -> Vec<Action> {
        let observed = self.input.observed;
        let Execution { step, sources, .. } = self.execution;
        let pods_move = *step == Step::Deleting || sources.iter().any(|source| !observed.is_live(source));
        let mut actions = undo(observed, &self.execution.nodes(), pods_move);
        actions.push(Action::Record { plan: self.plan.clone(), execution: None });
        actions
    }
}
