//! Decides the next step of a command.
//!
//! ```text
//! Tainting ─┬─ Launching  ─┬─ final check ─┬─ Evicting ─┬─ Deleting ─── the record is cleared
//!           └─ Validating ─┘               └────────────┘
//! ```
//!
//! A command enters `Launching` if it has replacements to create, and `Evicting` if Belay steers its pods. A check that
//! fails returns a [`Withdrawal`]. The command then enters the step `Withdrawing`, and is undone.
//!
//! # Events
//!
//! - `ConsolidationCompleted` (Normal, Consolidate, ConsolidationPlan): The nodes in the message were removed. No action
//!   is needed.
//! - `ConsolidationWithdrawn` (Warning, Consolidate, ConsolidationPlan): Belay canceled a consolidation command, and
//!   undoes it. If this repeats, fix the reason in the message.
//! - `ConsolidationLeftDraining` (Warning, Consolidate, ConsolidationPlan): Karpenter is still draining the nodes after
//!   30 minutes. They count against the disruption budgets, but the next consolidation command can start. Check for
//!   pods that cannot be evicted.

use belay_kube_rules::do_not_disrupt::DO_NOT_DISRUPT;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value as Json;

use super::action::regarding;
use super::undo::{clear_nominations, leftovers, undo};
use super::{
    Action, Clearance, Execution, NodeClaimView, NodeView, ObservedState, PodMove, Reason,
    Replacement, Source, Step, Withdrawal,
};
use belay_holds::view::ObjectRef;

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
    let observed = input.observed;
    let (Some(plan), Some(execution)) = (&observed.plan, &observed.execution) else {
        return clean_up_without_command(observed);
    };
    let command = Command {
        input,
        plan,
        execution,
    };

    match execution.step {
        Step::Withdrawing => Next::Write(command.cleanup_actions()),
        Step::Deleting if !command.has_live_source() => command.await_drain(),
        Step::Deleting if !input.executes => command.abandon(),
        _ => match command.advance() {
            Ok(next) => next,
            Err(withdrawal) => command.withdraw(withdrawal),
        },
    }
}

fn clean_up_without_command(observed: &ObservedState) -> Next {
    let actions = leftovers(observed);
    if actions.is_empty() {
        Next::Idle
    } else {
        Next::Write(actions)
    }
}

/// A recorded command, with the input for deciding its next step.
struct Command<'a> {
    input: &'a Input<'a>,
    plan: &'a ObjectRef,
    execution: &'a Execution,
}

impl Command<'_> {
    /// Advances a command until its sources are deleted. Fails if the command must be withdrawn.
    fn advance(&self) -> Result<Next, Withdrawal> {
        let execution = self.execution;
        self.check_mode_and_last_write()?;
        self.check_step_timeout()?;
        let sources = self.live_sources()?;

        let taints = self.missing_taints(&sources)?;
        if !taints.is_empty() {
            return Ok(Next::Write(taints));
        }
        if execution.step == Step::Tainting {
            return self.first_validation(&sources);
        }

        let are_replacements_initialized = self.are_replacements_initialized()?;
        let in_bind_grace_period =
            execution.step == Step::Validating && self.time_in_step() < BIND_GRACE_PERIOD;
        if in_bind_grace_period || !are_replacements_initialized {
            return Ok(Next::Wait);
        }

        // `must_keep_nodes` can withdraw the command, so it also runs while pods are still being evicted.
        let is_evicting = execution.step == Step::Evicting && self.is_evicting()?;
        let must_keep_nodes =
            execution.evicting_since.is_some() && !sources.is_empty() && self.must_keep_nodes()?;
        if is_evicting || must_keep_nodes {
            return Ok(Next::Wait);
        }

        match execution.step {
            Step::Evicting => {
                let deleting = execution.with_step(Step::Deleting, self.input.now);
                Ok(self.delete(deleting, &sources))
            }
            Step::Deleting => self.resume_deleting(&sources),
            _ => self.final_validation(&sources),
        }
    }

    fn check_mode_and_last_write(&self) -> Result<(), Withdrawal> {
        if !self.input.executes {
            return Err(Reason::ModeChanged.because(MODE_CHANGED));
        }
        if let Some(refusal) = self.input.refusal {
            return Err(Reason::WriteRefused.because(refusal));
        }
        Ok(())
    }

    fn check_step_timeout(&self) -> Result<(), Withdrawal> {
        let limit = match self.execution.step {
            Step::Launching => INITIALIZATION_TIMEOUT + STEP_TIMEOUT,
            Step::Evicting => EVICTION_TIMEOUT + STEP_TIMEOUT,
            _ => STEP_TIMEOUT,
        };

        if self.time_in_step() > limit {
            let step = self.execution.step.as_str();
            let message = format!(
                "step {step} did not finish within {limit:#}; check Belay's controller logs"
            );
            return Err(Reason::TimedOut.because(message));
        }
        Ok(())
    }

    fn has_live_source(&self) -> bool {
        let sources = &self.execution.sources;
        sources
            .iter()
            .any(|source| self.input.observed.is_live(source))
    }

    /// Returns the sources that are not being removed yet. Before the evictions start, that must be all of them.
    fn live_sources(&self) -> Result<Vec<&Source>, Withdrawal> {
        let (live, already_removed): (Vec<&Source>, Vec<&Source>) = self
            .execution
            .sources
            .iter()
            .partition(|source| self.input.observed.is_live(source));

        // Karpenter can remove a node as soon as the evictions have emptied it.
        let has_started = matches!(self.execution.step, Step::Evicting | Step::Deleting);
        if !has_started && let Some(source) = already_removed.first() {
            let message = format!(
                "node {} is already being removed by another controller or a user",
                source.node
            );
            return Err(Reason::NoCandidate.because(message));
        }
        Ok(live)
    }

    /// Returns the taints to add. Withdraws the command if a node no longer exists, has `karpenter.sh/do-not-disrupt`,
    /// or lacks the taint after the step `Tainting`.
    fn missing_taints(&self, sources: &[&Source]) -> Result<Vec<Action>, Withdrawal> {
        let mut taints = Vec::new();
        for source in sources {
            let node = self.source_node(source)?;
            // This annotation is how users cancel a command, so do not wait for the replacement to start.
            if node.do_not_disrupt {
                let message = format!("node {} has the {DO_NOT_DISRUPT} annotation", node.name);
                return Err(Reason::NoCandidate.because(message));
            }
            if node.is_tainted {
                continue;
            }

            if self.execution.step != Step::Tainting {
                let message = format!(
                    "another controller or a user removed Belay's taint from node {}",
                    node.name
                );
                return Err(Reason::TaintRemoved.because(message));
            }
            taints.push(Action::Taint {
                node: node.name.clone(),
                provider_id: node.provider_id.clone(),
            });
        }
        Ok(taints)
    }

    /// Returns the node of the source's NodeClaim, if it still has the recorded name.
    fn source_node(&self, source: &Source) -> Result<&NodeView, Withdrawal> {
        let observed = self.input.observed;
        if let Some(claim) = observed.claim_of(source)
            && let Some(node) = observed.node_of(claim)
            && node.name == source.node
        {
            return Ok(node);
        }
        Err(Reason::NoCandidate.because(format!("node {} no longer exists", source.node)))
    }

    /// Validates the command after tainting. The step is recorded before the NodeClaims are created, so a missing
    /// NodeClaim is never requested twice.
    fn first_validation(&self, sources: &[&Source]) -> Result<Next, Withdrawal> {
        let Some(verdict) = self.input.verdict else {
            return Ok(Next::Validate(ValidationRequest {
                launch: self.execution.replacements.clone(),
                ..self.validation_request(sources)
            }));
        };

        let actions = match verdict.clone()? {
            Validated::Launch(claims) if !claims.is_empty() => {
                let mut actions = vec![self.enter(Step::Launching)];
                actions.extend(claims.into_iter().map(Action::CreateNodeClaim));
                actions
            }
            _ => vec![self.enter(Step::Validating)],
        };
        Ok(Next::Write(actions))
    }

    /// Checks every replacement, so that a failed launch withdraws the command while others are still starting.
    fn are_replacements_initialized(&self) -> Result<bool, Withdrawal> {
        let mut are_all_initialized = true;
        for replacement in &self.execution.replacements {
            let claim = self.replacement_claim(replacement)?;
            if !claim.is_initialized {
                are_all_initialized = false;
            }
        }
        Ok(are_all_initialized)
    }

    /// Returns a replacement's NodeClaim. Withdraws the command if the NodeClaim is missing or being deleted, or was
    /// not launched or initialized in time.
    fn replacement_claim(&self, replacement: &Replacement) -> Result<&NodeClaimView, Withdrawal> {
        let name = &replacement.node_claim;
        let failed = |problem: &str| {
            let message = format!("replacement NodeClaim {name} {problem}; check Karpenter's logs");
            Err(Reason::ReplacementFailed.because(message))
        };

        let claims = &self.input.observed.claims;
        let claim = claims
            .iter()
            .find(|claim| claim.object.name == *name && !claim.is_deleting);
        let Some(claim) = claim else {
            // Karpenter deletes a NodeClaim if there is no capacity (`pkg/controllers/nodeclaim/lifecycle/launch.go`).
            return failed("was deleted or never created");
        };

        let is_launched = !claim.provider_id.is_empty();
        if !is_launched && self.time_in_step() > LAUNCH_TIMEOUT {
            return failed(&format!("was not launched within {LAUNCH_TIMEOUT:#}"));
        }
        if !claim.is_initialized && self.time_in_step() > INITIALIZATION_TIMEOUT {
            return failed(&format!(
                "was not initialized within {INITIALIZATION_TIMEOUT:#}"
            ));
        }
        Ok(claim)
    }

    /// Validates the command with the replacements that were launched. Starts the removal if the command is still
    /// valid and the replacement nodes have the drivers that their pods need.
    fn final_validation(&self, sources: &[&Source]) -> Result<Next, Withdrawal> {
        let validated = self.input.verdict.cloned().transpose()?;
        match validated {
            None | Some(Validated::Launch(_)) => {
                let replacements = self.execution.replacements.iter();
                Ok(Next::Validate(ValidationRequest {
                    started: replacements
                        .map(|replacement| replacement.node_claim.clone())
                        .collect(),
                    ..self.validation_request(sources)
                }))
            }
            Some(Validated::Waiting(_)) if self.time_in_step() <= INITIALIZATION_TIMEOUT => {
                Ok(Next::Wait)
            }
            Some(Validated::Waiting(problem)) => {
                let message = format!("after {INITIALIZATION_TIMEOUT:#}, {problem}");
                Err(Reason::ReplacementFailed.because(message))
            }
            Some(Validated::Ready {
                moves,
                savings_per_hour,
            }) => Ok(self.start_removal(moves, savings_per_hour, sources)),
        }
    }

    /// Enters the step `Evicting`, or deletes the sources immediately if Belay does not steer or `moves` is empty.
    fn start_removal(
        &self,
        moves: Vec<PodMove>,
        savings_per_hour: Option<String>,
        sources: &[&Source],
    ) -> Next {
        let now = self.input.now;
        let deleting = Execution {
            moves,
            savings_per_hour,
            ..self.execution.with_step(Step::Deleting, now)
        };
        if !self.input.steers || deleting.moves.is_empty() {
            return self.delete(deleting, sources);
        }

        // Karpenter also excludes a node from load balancers before it evicts (`terminator/terminator.go`, `Taint`).
        let mut actions: Vec<Action> = sources
            .iter()
            .map(|source| Action::ExcludeFromLoadBalancers {
                node: source.node.clone(),
            })
            .collect();

        let evicting = Execution {
            step: Step::Evicting,
            evicting_since: Some(now),
            ..deleting
        };
        actions.push(self.record(Some(evicting)));
        Next::Write(actions)
    }

    /// Returns whether pods remain to be evicted or steered, and Belay still steers and has time for that. Withdraws
    /// the command if a remaining pod has `karpenter.sh/do-not-disrupt`.
    fn is_evicting(&self) -> Result<bool, Withdrawal> {
        let pods = &self.input.observed.pods;
        let protected = self
            .execution
            .remaining(pods)
            .find(|(_, pod)| pod.do_not_disrupt && !pod.is_terminating);
        if let Some((_, pod)) = protected {
            let message = format!(
                "pod {}/{} has the {DO_NOT_DISRUPT} annotation",
                pod.object.namespace, pod.object.name
            );
            return Err(Reason::NoCandidate.because(message));
        }

        let has_work = self.execution.remaining(pods).next().is_some() || self.has_steered_pods();
        let has_time = self.time_in_step() <= EVICTION_TIMEOUT;
        Ok(has_work && has_time && self.input.steers)
    }

    fn has_steered_pods(&self) -> bool {
        self.execution
            .steered(&self.input.observed.pods, self.input.now)
            .next()
            .is_some()
    }

    /// Returns whether the nodes must not be deleted yet, because of a budget or because an evicted pod may need to
    /// return. Withdraws the command if the clearance is revoked, or if either wait lasts too long.
    fn must_keep_nodes(&self) -> Result<bool, Withdrawal> {
        let Input { observed, now, .. } = *self.input;
        let awaits_replacement_pods = self.awaits_replacement_pods()?;
        let is_pause_too_long = observed
            .paused_since
            .is_some_and(|since| now.duration_since(since) > MAX_PAUSE);

        match &observed.clearance {
            Clearance::Revoked(withdrawal) => Err(withdrawal.clone()),
            Clearance::Paused(message) if is_pause_too_long => {
                Err(Reason::NoBudget.because(message))
            }
            Clearance::Paused(_) => Ok(true),
            Clearance::Granted => Ok(awaits_replacement_pods),
        }
    }

    /// Returns whether the replacement of an evicted pod has no node yet, or does not exist yet. Withdraws the command
    /// if that lasts too long.
    fn awaits_replacement_pods(&self) -> Result<bool, Withdrawal> {
        let Input { observed, now, .. } = *self.input;
        let oldest_unplaced = self
            .execution
            .unplaced(&observed.pods)
            .min_by_key(|pod| pod.created);
        if let Some(pod) = oldest_unplaced
            && !pod.is_younger_than(PLACEMENT_TIMEOUT, now)
        {
            let ObjectRef {
                namespace, name, ..
            } = &pod.object;
            let message = format!(
                "replacement pod {namespace}/{name} has no node after {PLACEMENT_TIMEOUT:#}; check its Events"
            );
            return Err(Reason::NoPlace.because(message));
        }

        if let Some(workload) = &observed.unreplaced
            && self.time_in_step() > EVICTION_TIMEOUT
        {
            let message =
                format!("{workload} has no replacement for an evicted pod; check its Events");
            return Err(Reason::NoPlace.because(message));
        }

        Ok(oldest_unplaced.is_some() || observed.unreplaced.is_some())
    }

    /// Deletes the sources that remain although the step `Deleting` is already recorded.
    fn resume_deleting(&self, sources: &[&Source]) -> Result<Next, Withdrawal> {
        if self.execution.evicting_since.is_some() {
            return Ok(self.delete(self.execution.clone(), sources));
        }

        // After a leader change, the last validation may be stale. The request omits the replacements: if some nodes
        // are already deleted, the remaining ones can be cheaper than the replacements.
        match self.input.verdict {
            None => Ok(Next::Validate(self.validation_request(sources))),
            Some(Err(withdrawal)) => Err(withdrawal.clone()),
            Some(Ok(_)) => Ok(self.delete(self.execution.clone(), sources)),
        }
    }

    /// Deletes the sources. The record is written on every attempt, so that its resource version precondition stops a
    /// stale leader before it deletes a node.
    fn delete(&self, deleting: Execution, sources: &[&Source]) -> Next {
        let mut actions = vec![self.record(Some(deleting))];
        actions.extend(sources.iter().map(|source| Action::DeleteSource {
            name: source.node_claim.clone(),
            uid: source.uid.clone(),
        }));
        Next::Write(actions)
    }

    /// Waits for the drain and the steering after all sources have been deleted, then finishes the command. Stops
    /// waiting once [`ObservedState::is_draining`] is false, or if the mode is no longer `Execute`.
    fn await_drain(&self) -> Next {
        let Input {
            observed,
            executes,
            now,
            ..
        } = *self.input;
        let is_steering = self.execution.is_steering(now) && self.has_steered_pods();
        if executes && (observed.is_draining(now) || is_steering) {
            return Next::Wait;
        }

        let is_still_draining = self
            .execution
            .sources
            .iter()
            .any(|source| observed.claim_of(source).is_some());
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
        self.finish(event)
    }

    /// Abandons the command in the step `Deleting` after the mode has changed. Keeps the replacements, because a leader
    /// may still be deleting the nodes.
    fn abandon(&self) -> Next {
        let note = format!(
            "Stopped the removal of {}: {MODE_CHANGED}. Karpenter still drains any node that was already deleted",
            self.execution.node_list()
        );
        let event = Action::event(regarding(self.plan), true, "ConsolidationWithdrawn", note);
        self.finish(event)
    }

    /// Records the step `Withdrawing`. The next call of [`next`] undoes the command.
    fn withdraw(&self, withdrawal: Withdrawal) -> Next {
        let reason = withdrawal.reason.as_str();
        let withdrawing = Execution {
            withdrawal: Some(withdrawal),
            ..self.execution.with_step(Step::Withdrawing, self.input.now)
        };

        let note = format!("{} ({reason})", withdrawing.message());
        let event = Action::event(regarding(self.plan), true, "ConsolidationWithdrawn", note);
        Next::Write(vec![self.record(Some(withdrawing)), event])
    }

    /// Cleans up, and then emits `event`.
    fn finish(&self, event: Action) -> Next {
        let mut actions = self.cleanup_actions();
        actions.push(event);
        Next::Write(actions)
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

    fn validation_request(&self, sources: &[&Source]) -> ValidationRequest {
        ValidationRequest {
            nodes: sources.iter().map(|source| source.node.clone()).collect(),
            node_pools: self.execution.node_pools.clone(),
            moves: self.execution.moves.clone(),
            ..ValidationRequest::default()
        }
    }

    fn time_in_step(&self) -> SignedDuration {
        self.input.now.duration_since(self.execution.since)
    }

    /// Returns the write that replaces the command's record. `None` clears it.
    fn record(&self, execution: Option<Execution>) -> Action {
        Action::Record {
            plan: self.plan.clone(),
            execution,
            others: self.input.observed.others.clone(),
        }
    }

    /// Returns the write that records the start of `step`.
    fn enter(&self, step: Step) -> Action {
        self.record(Some(self.execution.with_step(step, self.input.now)))
    }
}
