//! Decides the next step of a command.
//!
//! # Events
//!
//! - `ConsolidationCompleted` (Normal, Consolidate, ConsolidationPlan): The nodes in the message were removed. No action
//!   is needed.
//! - `ConsolidationWithdrawn` (Warning, Consolidate, ConsolidationPlan): Belay canceled a consolidation command, and
//!   undoes it. The message includes the reason. If this repeats, fix that cause.
//! - `ConsolidationLeftDraining` (Warning, Consolidate, ConsolidationPlan): Karpenter is still draining the nodes after
//!   30 minutes. The drain continues and counts against the NodePool disruption budgets, and the next consolidation
//!   command can start. Check for pods that cannot be evicted.

use belay_core::do_not_disrupt::DO_NOT_DISRUPT;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value as Json;

use super::action::regarding;
use super::undo::{clear_nominations, leftovers, undo};
use super::{
    Action, Clearance, Execution, NodeClaimView, ObservedState, PodMove, Reason, Replacement,
    Source, Step, Withdrawal,
};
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

/// After this time, Karpenter evicts the remaining pods. It also enforces the NodeClaim's `terminationGracePeriod`.
pub(super) const EVICTION_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

/// The time in which a replacement pod must get a node. Karpenter can usually launch one within this time.
const PLACEMENT_TIMEOUT: SignedDuration = SignedDuration::from_mins(1);

/// A pause is short, because the nodes receive no traffic from load balancers in the meantime.
const MAX_PAUSE: SignedDuration = SignedDuration::from_mins(1);

/// A blocked drain must not delay other commands forever. The drain continues, and counts against disruption budgets.
pub(super) const DRAIN_TIMEOUT: SignedDuration = SignedDuration::from_mins(30);

const MODE_CHANGED: &str = "consolidation.mode is no longer Execute, or belay cleanup was run";

/// The input of [`next`].
#[derive(Clone, Copy, Debug)]
pub struct Input<'a> {
    pub observed: &'a ObservedState,
    /// Whether the mode is `Execute`.
    pub executes: bool,
    /// Whether Belay evicts and steers the pods. Otherwise Karpenter evicts them.
    pub steers: bool,
    /// The API server's message, if it permanently rejected the last write.
    pub refusal: Option<&'a str>,
    /// The result of the [`ValidationRequest`] that [`next`] returned for the same input.
    pub verdict: Option<&'a ValidationResult>,
    pub now: Timestamp,
}

/// `Ok` if the command is still valid.
pub type ValidationResult = Result<Validated, Withdrawal>;

/// What the validation of a valid command found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Validated {
    /// The NodeClaims to create.
    Launch(Vec<Json>),
    /// A replacement node lacks a driver that its pods need. The message says which.
    Waiting(String),
    /// Every pod fits. The moves are in the order of eviction.
    Ready {
        moves: Vec<PodMove>,
        savings_per_hour: Option<String>,
    },
}

/// A request to check that these nodes can be removed from the cluster in its current state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ValidationRequest {
    pub nodes: Vec<String>,
    pub node_pools: Vec<String>,
    /// The replacements, if they have not been created yet.
    pub launch: Vec<Replacement>,
    /// The names of the replacement NodeClaims, if they have started and must be checked.
    pub started: Vec<String>,
    pub moves: Vec<PodMove>,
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

/// Decides what the executor does next.
pub fn next(input: &Input<'_>) -> Next {
    let Some((plan, execution)) = input
        .observed
        .plan
        .as_ref()
        .zip(input.observed.execution.as_ref())
    else {
        let actions = leftovers(input.observed);
        return if actions.is_empty() {
            Next::Idle
        } else {
            Next::Write(actions)
        };
    };
    let command = Command {
        input,
        plan,
        execution,
    };
    let next = match execution.step {
        Step::Withdrawing => Ok(Next::Write(command.cleanup_actions())),
        Step::Deleting
            if !execution
                .sources
                .iter()
                .any(|source| input.observed.is_live(source)) =>
        {
            Ok(command.await_drain())
        }
        Step::Deleting if !input.executes => Ok(command.abandon()),
        _ => command.advance(),
    };
    next.unwrap_or_else(|withdrawal| {
        let reason = withdrawal.reason.as_str();
        let execution = Execution {
            withdrawal: Some(withdrawal),
            ..execution.with_step(Step::Withdrawing, input.now)
        };
        let note = format!("{} ({reason})", execution.message());
        let event = Action::event(regarding(plan), true, "ConsolidationWithdrawn", note);
        Next::Write(vec![command.record(Some(execution)), event])
    })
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

    fn record(&self, execution: Option<Execution>) -> Action {
        Action::Record {
            plan: self.plan.clone(),
            execution,
            others: self.input.observed.others.clone(),
        }
    }

    fn enter(&self, step: Step) -> Action {
        self.record(Some(self.execution.with_step(step, self.input.now)))
    }

    /// Advances a command that still has a node to delete.
    fn advance(&self) -> Result<Next, Withdrawal> {
        let Self {
            input, execution, ..
        } = *self;
        if !input.executes {
            return Err(Reason::ModeChanged.because(MODE_CHANGED));
        }
        if let Some(refusal) = input.refusal {
            return Err(Reason::WriteRefused.because(refusal));
        }
        let limit = match execution.step {
            Step::Launching => INITIALIZATION_TIMEOUT + STEP_TIMEOUT,
            Step::Evicting => EVICTION_TIMEOUT + STEP_TIMEOUT,
            _ => STEP_TIMEOUT,
        };
        if self.time_in_step() > limit {
            let step = execution.step.as_str();
            let message = format!(
                "step {step} did not finish within {limit:#}; check Belay's controller logs"
            );
            return Err(Reason::TimedOut.because(message));
        }
        let (sources, already_removed): (Vec<&Source>, Vec<&Source>) = execution
            .sources
            .iter()
            .partition(|source| input.observed.is_live(source));
        // Karpenter can remove a node as soon as the evictions have emptied it.
        let has_started = matches!(execution.step, Step::Evicting | Step::Deleting);
        if let Some(source) = already_removed.first().filter(|_| !has_started) {
            let message = format!(
                "node {} is already being removed by another controller or a user",
                source.node
            );
            return Err(Reason::NoCandidate.because(message));
        }
        let taints = self.missing_taints(&sources)?;
        if !taints.is_empty() {
            return Ok(Next::Write(taints));
        }
        let request = ValidationRequest {
            nodes: sources.iter().map(|source| source.node.clone()).collect(),
            node_pools: execution.node_pools.clone(),
            moves: execution.moves.clone(),
            ..ValidationRequest::default()
        };
        if execution.step == Step::Tainting {
            return self.first_validation(request);
        }
        let replacements: Vec<&NodeClaimView> = execution
            .replacements
            .iter()
            .map(|one| self.replacement(one))
            .collect::<Result<_, _>>()?;
        let in_bind_grace_period =
            execution.step == Step::Validating && self.time_in_step() < BIND_GRACE_PERIOD;
        if in_bind_grace_period || replacements.iter().any(|claim| !claim.is_initialized) {
            return Ok(Next::Wait);
        }
        let is_evicting = execution.step == Step::Evicting && self.is_evicting()?;
        let must_keep_nodes =
            execution.evicting_since.is_some() && !sources.is_empty() && self.must_keep_nodes()?;
        match execution.step {
            _ if is_evicting || must_keep_nodes => Ok(Next::Wait),
            Step::Evicting => {
                Ok(self.delete(execution.with_step(Step::Deleting, input.now), &sources))
            }
            Step::Deleting if execution.evicting_since.is_some() => {
                Ok(self.delete(execution.clone(), &sources))
            }
            // A new leader that finds some nodes already deleted also validates, because the last validation may be
            // stale. The remaining nodes alone need not cost more than the replacements.
            Step::Deleting => match input.verdict {
                Some(verdict) => verdict
                    .clone()
                    .map(|_| self.delete(execution.clone(), &sources)),
                None => Ok(Next::Validate(request)),
            },
            _ => {
                let started = replacements
                    .iter()
                    .map(|claim| claim.object.name.clone())
                    .collect();
                self.final_validation(ValidationRequest { started, ..request }, &sources)
            }
        }
    }

    fn final_validation(
        &self,
        request: ValidationRequest,
        sources: &[&Source],
    ) -> Result<Next, Withdrawal> {
        let now = self.input.now;
        match self.input.verdict.cloned().transpose()? {
            None | Some(Validated::Launch(_)) => Ok(Next::Validate(request)),
            Some(Validated::Waiting(_)) if self.time_in_step() <= INITIALIZATION_TIMEOUT => {
                Ok(Next::Wait)
            }
            Some(Validated::Waiting(message)) => Err(Reason::ReplacementFailed
                .because(format!("after {INITIALIZATION_TIMEOUT:#}, {message}"))),
            Some(Validated::Ready {
                moves,
                savings_per_hour,
            }) => {
                let ready = Execution {
                    moves,
                    savings_per_hour,
                    ..self.execution.with_step(Step::Deleting, now)
                };
                Ok(if self.input.steers && !ready.moves.is_empty() {
                    let evicting = Execution {
                        step: Step::Evicting,
                        evicting_since: Some(now),
                        ..ready
                    };
                    // Karpenter does the same before its first eviction (`terminator/terminator.go`, `Taint`).
                    let labels = sources
                        .iter()
                        .map(|source| Action::ExcludeFromLoadBalancers {
                            node: source.node.clone(),
                        });
                    Next::Write(labels.chain([self.record(Some(evicting))]).collect())
                } else {
                    self.delete(ready, sources)
                })
            }
        }
    }

    /// Returns whether pods remain to be evicted or steered, and there is time for that.
    fn is_evicting(&self) -> Result<bool, Withdrawal> {
        let Self {
            input, execution, ..
        } = *self;
        let pods = &input.observed.pods;
        if let Some((_, pod)) = execution
            .remaining(pods)
            .find(|(_, pod)| pod.do_not_disrupt && !pod.is_terminating)
        {
            let message = format!(
                "pod {}/{} has the {DO_NOT_DISRUPT} annotation",
                pod.object.namespace, pod.object.name
            );
            return Err(Reason::NoCandidate.because(message));
        }
        let has_work = execution.remaining(pods).next().is_some() || self.has_steered_pods();
        Ok(has_work && input.steers && self.time_in_step() <= EVICTION_TIMEOUT)
    }

    /// Returns whether the nodes must not be deleted yet, because of a budget or because an evicted pod may need to return.
    fn must_keep_nodes(&self) -> Result<bool, Withdrawal> {
        let Input { observed, now, .. } = *self.input;
        let is_late = self.time_in_step() > EVICTION_TIMEOUT;
        let oldest = self
            .execution
            .unplaced(&observed.pods)
            .min_by_key(|pod| pod.created);
        if let Some(pod) = oldest.filter(|pod| !pod.is_younger_than(PLACEMENT_TIMEOUT, now)) {
            let ObjectRef {
                namespace, name, ..
            } = &pod.object;
            let message = format!(
                "replacement pod {namespace}/{name} has no node after {PLACEMENT_TIMEOUT:#}; check its Events"
            );
            return Err(Reason::NoPlace.because(message));
        }
        if let Some(workload) = observed.unreplaced.as_ref().filter(|_| is_late) {
            let message =
                format!("{workload} has no replacement for an evicted pod; check its Events");
            return Err(Reason::NoPlace.because(message));
        }
        match &observed.clearance {
            Clearance::Revoked(withdrawal) => Err(withdrawal.clone()),
            Clearance::Paused(message)
                if observed
                    .paused_since
                    .is_some_and(|since| now.duration_since(since) > MAX_PAUSE) =>
            {
                Err(Reason::NoBudget.because(message))
            }
            Clearance::Paused(_) => Ok(true),
            Clearance::Granted => Ok(oldest.is_some() || observed.unreplaced.is_some()),
        }
    }

    fn has_steered_pods(&self) -> bool {
        self.execution
            .steered(&self.input.observed.pods, self.input.now)
            .next()
            .is_some()
    }

    /// Deletes the sources. The record is written on every attempt, so that its resource version precondition stops a
    /// stale leader before it deletes a node.
    fn delete(&self, deleting: Execution, sources: &[&Source]) -> Next {
        let delete = |source: &&Source| Action::DeleteSource {
            name: source.node_claim.clone(),
            uid: source.uid.clone(),
        };
        Next::Write(
            [self.record(Some(deleting))]
                .into_iter()
                .chain(sources.iter().map(delete))
                .collect(),
        )
    }

    fn missing_taints(&self, sources: &[&Source]) -> Result<Vec<Action>, Withdrawal> {
        let observed = self.input.observed;
        let mut taints = Vec::new();
        for source in sources {
            let node = observed
                .claim_of(source)
                .and_then(|claim| observed.node_of(claim));
            let node = node.filter(|node| node.name == source.node);
            match node.ok_or_else(|| {
                Reason::NoCandidate.because(format!("node {} no longer exists", source.node))
            })? {
                // This annotation is how users cancel a command, so do not wait for the replacement to start.
                node if node.do_not_disrupt => {
                    let message = format!("node {} has the {DO_NOT_DISRUPT} annotation", node.name);
                    return Err(Reason::NoCandidate.because(message));
                }
                node if node.is_tainted => {}
                node if self.execution.step == Step::Tainting => {
                    taints.push(Action::Taint {
                        node: node.name.clone(),
                        provider_id: node.provider_id.clone(),
                    });
                }
                node => {
                    let message = format!(
                        "another controller or a user removed Belay's taint from node {}",
                        node.name
                    );
                    return Err(Reason::TaintRemoved.because(message));
                }
            }
        }
        Ok(taints)
    }

    /// Validates the command after tainting. The step is recorded before the NodeClaims are created, so a missing
    /// NodeClaim is never requested twice.
    fn first_validation(&self, request: ValidationRequest) -> Result<Next, Withdrawal> {
        let Some(verdict) = self.input.verdict else {
            return Ok(Next::Validate(ValidationRequest {
                launch: self.execution.replacements.clone(),
                ..request
            }));
        };
        Ok(Next::Write(match verdict.clone()? {
            Validated::Launch(claims) if !claims.is_empty() => [self.enter(Step::Launching)]
                .into_iter()
                .chain(claims.into_iter().map(Action::CreateNodeClaim))
                .collect(),
            _ => vec![self.enter(Step::Validating)],
        }))
    }

    /// Returns a replacement's NodeClaim, unless the launch has failed.
    fn replacement(
        &self,
        Replacement {
            node_claim: name, ..
        }: &Replacement,
    ) -> Result<&NodeClaimView, Withdrawal> {
        let failed = |problem: &str| {
            let message = format!("replacement NodeClaim {name} {problem}; check Karpenter's logs");
            Err(Reason::ReplacementFailed.because(message))
        };
        match self
            .input
            .observed
            .claims
            .iter()
            .find(|claim| claim.object.name == *name && !claim.is_deleting)
        {
            // Karpenter deletes a NodeClaim if there is no capacity (`pkg/controllers/nodeclaim/lifecycle/launch.go`).
            None => failed("was deleted or never created"),
            Some(claim) if claim.provider_id.is_empty() && self.time_in_step() > LAUNCH_TIMEOUT => {
                failed(&format!("was not launched within {LAUNCH_TIMEOUT:#}"))
            }
            Some(claim)
                if !claim.is_initialized && self.time_in_step() > INITIALIZATION_TIMEOUT =>
            {
                failed(&format!(
                    "was not initialized within {INITIALIZATION_TIMEOUT:#}"
                ))
            }
            Some(claim) => Ok(claim),
        }
    }

    /// Waits for the drain after all NodeClaims have been deleted, then finishes the command.
    fn await_drain(&self) -> Next {
        let is_still_draining = self
            .execution
            .sources
            .iter()
            .any(|source| self.input.observed.claim_of(source).is_some());
        let is_steering = self.execution.is_steering(self.input.now) && self.has_steered_pods();
        if self.input.executes && (self.input.observed.is_draining(self.input.now) || is_steering) {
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

    /// Abandons the command in the step `Deleting` after the mode has changed. Keeps the replacements, because a leader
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
        let pods_move =
            *step == Step::Deleting || sources.iter().any(|source| !observed.is_live(source));
        let mut actions = undo(
            &observed.without_others(),
            &self.execution.nodes(),
            pods_move,
        );
        actions.extend(clear_nominations(observed, self.execution));
        actions.push(self.record(None));
        actions
    }
}
