//! What a command does next.

use belay_core::do_not_disrupt::DO_NOT_DISRUPT;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value as Json;

use super::action::regarding;
use super::undo::{leftovers, undo};
use super::{Action, Execution, NodeClaimView, ObservedState, Reason, Replacement, Source, Step, Withdrawal};
use crate::view::ObjectRef;

/// kube-scheduler may still bind a pod for which it chose the node before it saw the taint. The record has whole seconds, so
/// this is two at least.
const BINDINGS: SignedDuration = SignedDuration::from_secs(3);

/// For a step that only looks and writes: enough for a change of leaders and a plan that has the thread before it.
const STEP: SignedDuration = SignedDuration::from_mins(5);

/// Karpenter decides nothing while a NodeClaim is not launched (`pkg/controllers/state/cluster.go`, `Synced`).
const LAUNCH: SignedDuration = SignedDuration::from_mins(1);

/// As long as Karpenter waits for its own replacements (`pkg/controllers/disruption/queue.go`).
const START: SignedDuration = SignedDuration::from_mins(10);

/// A drain that something blocks must not keep all other commands for ever. It goes on, and counts against the budgets.
const DRAIN: SignedDuration = SignedDuration::from_mins(30);

const MODE_CHANGED: &str = "consolidation.mode is not Execute any more, or a cleanup has asked for it";

/// What [`next`] decides from.
#[derive(Clone, Copy, Debug)]
pub struct Input<'a> {
    /// The cluster.
    pub seen: &'a ObservedState,
    /// The mode is `Execute`.
    pub executes: bool,
    /// What the API server said where it refused the last write for good.
    pub refusal: Option<&'a str>,
    /// The answer to the [`ValidationRequest`] that the same input gave.
    pub verdict: Option<&'a ValidationResult>,
    /// The time.
    pub now: Timestamp,
}

/// The command holds, with the NodeClaim to create where one was asked for; or why it does not.
pub type ValidationResult = Result<Option<Json>, Withdrawal>;

/// Can these nodes go, on the cluster of now?
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidationRequest {
    /// Their names.
    pub nodes: Vec<String>,
    /// Their pools.
    pub node_pools: Vec<String>,
    /// With this replacement, which is yet to be created.
    pub launch: Option<Replacement>,
    /// With the NodeClaim of this name, which has started.
    pub started: Option<String>,
}

/// What to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// No command is under way, and nothing is left of one.
    Idle,
    /// Look again soon.
    Wait,
    /// Answer this, and decide again with the [`ValidationResult`].
    Validate(ValidationRequest),
    /// Write these, in their order.
    Write(Vec<Action>),
}

/// Records a command; nothing else is written before that. `replacement` is the pool of the node that comes.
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
        Some(new) => format!("Replacing {} by the NodeClaim {}", execution.named(), new.node_claim),
        None => format!("Removing {}", execution.named()),
    };
    vec![record(plan, execution), Action::event(regarding(plan), false, "ConsolidationStarted", note)]
}

/// One command at a time, so the time makes it one of a kind. Providers put it into a label, whose value has 63 letters at most.
fn claim_name(pool: &str, now: Timestamp) -> String {
    let suffix = format!("-{:x}", now.as_millisecond());
    let prefix: String = pool.chars().take(63 - suffix.len()).collect();
    format!("{}{suffix}", prefix.trim_end_matches(['.', '-']))
}

/// What to do now.
pub fn next(input: &Input<'_>) -> Next {
    let Some((plan, execution)) = input.seen.plan.as_ref().zip(input.seen.execution.as_ref()) else {
        let actions = leftovers(input.seen);
        return if actions.is_empty() { Next::Idle } else { Next::Write(actions) };
    };
    let command = Command { input, plan, execution };
    let next = match execution.step {
        Step::Withdrawing => Ok(Next::Write(command.end())),
        Step::Deleting if !execution.sources.iter().any(|source| input.seen.stays(source)) => Ok(command.drain()),
        Step::Deleting if !input.executes => Ok(command.leave()),
        _ => command.advance(),
    };
    next.unwrap_or_else(|withdrawal| {
        let reason = withdrawal.reason.as_str();
        let execution = Execution { withdrawal: Some(withdrawal), ..execution.at(Step::Withdrawing, input.now) };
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
    fn waited(&self) -> SignedDuration {
        self.input.now.duration_since(self.execution.since)
    }

    fn enter(&self, step: Step) -> Action {
        record(self.plan, self.execution.at(step, self.input.now))
    }

    /// While a node is not deleted yet.
    fn advance(&self) -> Result<Next, Withdrawal> {
        let Self { input, execution, .. } = *self;
        if !input.executes {
            return Err(Reason::ModeChanged.because(MODE_CHANGED));
        }
        if let Some(refusal) = input.refusal {
            return Err(Reason::WriteRefused.because(refusal));
        }
        let limit = if execution.step == Step::Launching { START + STEP } else { STEP };
        if self.waited() > limit {
            let message =
                format!("the step {} has not ended within {limit:#}; see Belay's log", execution.step.as_str());
            return Err(Reason::TimedOut.because(message));
        }
        let (sources, going): (Vec<&Source>, Vec<&Source>) =
            execution.sources.iter().partition(|source| input.seen.stays(source));
        if let Some(source) = going.first().filter(|_| execution.step != Step::Deleting) {
            return Err(Reason::NoCandidate.because(format!("somebody else removes {}", source.node)));
        }
        let taints = self.missing_taints(&sources)?;
        if !taints.is_empty() {
            return Ok(Next::Write(taints));
        }
        let nodes = sources.iter().map(|source| source.node.clone()).collect();
        let question =
            ValidationRequest { nodes, node_pools: execution.node_pools.clone(), launch: None, started: None };
        if execution.step == Step::Tainting {
            return self.first_validation(question);
        }
        let replacement = self.replacement()?;
        let is_early = execution.step == Step::Validating && self.waited() < BINDINGS;
        if is_early || replacement.is_some_and(|claim| !claim.is_initialized) {
            return Ok(Next::Wait);
        }
        // Also for a leader that finds some nodes deleted: what its predecessor saw may be long ago.
        let Some(verdict) = input.verdict else {
            let started = replacement.map(|claim| claim.object.name.clone());
            return Ok(Next::Validate(ValidationRequest { started, ..question }));
        };
        verdict.clone()?;
        let delete =
            |source: &&Source| Action::DeleteSource { name: source.node_claim.clone(), uid: source.uid.clone() };
        // Recorded each time, for its precondition; the step's time runs on.
        let since = if execution.step == Step::Deleting { execution.since } else { input.now };
        let recorded = record(self.plan, execution.at(Step::Deleting, since));
        Ok(Next::Write([recorded].into_iter().chain(sources.iter().map(delete)).collect()))
    }

    fn missing_taints(&self, sources: &[&Source]) -> Result<Vec<Action>, Withdrawal> {
        let seen = self.input.seen;
        let mut taints = Vec::new();
        for source in sources {
            let node = seen.claim_of(source).and_then(|claim| seen.node_of(claim));
            let node = node.filter(|node| node.name == source.node);
            match node.ok_or_else(|| Reason::NoCandidate.because(format!("{} is gone", source.node)))? {
                // The way to stop a command, which should not have to wait until the replacement has started.
                node if node.do_not_disrupt => {
                    return Err(Reason::NoCandidate.because(format!("{} has {DO_NOT_DISRUPT}", node.name)));
                }
                node if node.is_tainted => {}
                node if self.execution.step == Step::Tainting => {
                    taints.push(Action::Taint { node: node.name.clone(), provider_id: node.provider_id.clone() });
                }
                node => return Err(Reason::TaintRemoved.because(format!("somebody took the taint off {}", node.name))),
            }
        }
        Ok(taints)
    }

    /// The step is recorded before the NodeClaim is created: one that is missing then is never asked for a second time.
    fn first_validation(&self, question: ValidationRequest) -> Result<Next, Withdrawal> {
        let Some(verdict) = self.input.verdict else {
            return Ok(Next::Validate(ValidationRequest { launch: self.execution.replacement.clone(), ..question }));
        };
        Ok(Next::Write(match verdict.clone()? {
            Some(claim) => vec![self.enter(Step::Launching), Action::CreateNodeClaim(claim)],
            None => vec![self.enter(Step::Validating)],
        }))
    }

    /// Absent where the command has none.
    fn replacement(&self) -> Result<Option<&NodeClaimView>, Withdrawal> {
        let Some(Replacement { node_claim: name, .. }) = &self.execution.replacement else { return Ok(None) };
        let failed = |what: &str| {
            Err(Reason::ReplacementFailed.because(format!("the NodeClaim {name} {what}; Karpenter's log may say why")))
        };
        match self.input.seen.claims.iter().find(|claim| claim.object.name == *name && !claim.is_deleting) {
            // Karpenter deletes one for which there is no capacity (`pkg/controllers/nodeclaim/lifecycle/launch.go`).
            None => failed("is gone, or was never created"),
            Some(claim) if claim.provider_id.is_empty() && self.waited() > LAUNCH => {
                failed(&format!("was not launched within {LAUNCH:#}"))
            }
            Some(claim) if !claim.is_initialized && self.waited() > START => {
                failed(&format!("was not initialized within {START:#}"))
            }
            claim => Ok(claim),
        }
    }

    /// All nodes are deleted.
    fn drain(&self) -> Next {
        let is_there = self.execution.sources.iter().any(|source| self.input.seen.claim_of(source).is_some());
        if is_there && self.input.executes && self.waited() <= DRAIN {
            return Next::Wait;
        }
        let nodes = self.execution.named();
        let (reason, note) = if is_there {
            ("ConsolidationLeftDraining", format!("Karpenter still drains {nodes}; Belay does not wait for that"))
        } else {
            ("ConsolidationCompleted", format!("Removed {nodes}"))
        };
        let event = Action::event(regarding(self.plan), is_there, reason, note);
        Next::Write(self.end().into_iter().chain([event]).collect())
    }

    /// A leader that was told to delete the nodes may be doing so this moment, so the replacement stays.
    fn leave(&self) -> Next {
        let note = format!("The removal of {} is left where it is: {MODE_CHANGED}", self.execution.named());
        let event = Action::event(regarding(self.plan), true, "ConsolidationWithdrawn", note);
        Next::Write(self.end().into_iter().chain([event]).collect())
    }

    /// The record goes last.
    fn end(&self) -> Vec<Action> {
        let seen = self.input.seen;
        let Execution { step, sources, .. } = self.execution;
        let pods_move = *step == Step::Deleting || sources.iter().any(|source| !seen.stays(source));
        let mut actions = undo(seen, &self.execution.nodes(), pods_move);
        actions.push(Action::Record { plan: self.plan.clone(), execution: None });
        actions
    }
}
