//! Undoes what a run has done to a node that it cannot finish now.

use jiff::Timestamp;

use super::{ClaimHolder, NodeRun, Phase};
use crate::event::{Event, EventKind, WaitMessage};
use crate::machine::context::Context;
use crate::machine::pause::{Flow, Pause};
use crate::machine::requests::Freshness;
use crate::progress::Step;
use crate::protocol::{ErrorKind, Request, Stop};

/// Each start can evict pods again and has new time limits, so a node must not start endlessly.
const MAX_REQUEUES: u32 = 3;

#[derive(Default)]
pub(super) struct Withdrawal {
    /// Since when no write to a pod is in flight, so that a list shows every detached pod.
    settled_at: Option<Timestamp>,
    requeues: u32,
    /// The node has given up its turn for a Job. It does so once, because Jobs that ignore the cordon can keep arriving.
    has_yielded: bool,
}

impl NodeRun {
    /// Returns whether only the cordon keeps an evicted pod down. After the start of its command, a node may be broken.
    pub(super) fn strands_pods(&self, cx: &Context<'_>) -> bool {
        if !cx.has_exec() || !self.is_cordoned || self.has_started_command() {
            return false;
        }

        let mut replacements = self
            .emptying
            .moved
            .iter()
            .flat_map(|workload| cx.cache.active_pods(workload));
        !self.record.stranded.is_empty() || replacements.any(|pod| pod.view.unschedulable)
    }

    /// Returns whether the stop must also return the pods that a crashed attempt has detached. A run that is refused or
    /// fails before its first write changes nothing.
    pub(super) fn must_undo_crashed_run(&self, cx: &Context<'_>) -> bool {
        if self.holder != ClaimHolder::CrashedRun {
            return false;
        }
        match cx.stop {
            Some((_, Stop::Interrupted | Stop::TimedOut(_))) => true,
            Some(_) => cx.has_written,
            None => false,
        }
    }

    /// Returns whether the run has cordoned a node that was schedulable, and that no command has modified.
    fn can_revert_cordon(&self, cx: &Context<'_>) -> bool {
        let is_cordoned_by_user = cx.proposal.cordoned.contains(&self.name)
            && !cx.proposal.unfinished().contains_key(&self.name);
        self.is_cordoned && !is_cordoned_by_user && !self.has_started_command()
    }

    /// Starts to undo the node's drain, and uncordons the node if an evicted pod needs it. With `--exec`, the run also
    /// reverts its own cordon to regain the capacity, but a stop keeps that of a drained node for the next attempt.
    pub(super) fn withdraw(&mut self, cx: &mut Context<'_>) -> Phase {
        let keeps_cordon =
            !cx.has_exec() || (cx.stop.is_some() && self.phase != Phase::AwaitingJobs);
        if self.strands_pods(cx) || (!keeps_cordon && self.can_revert_cordon(cx)) {
            self.set_cordon(cx, false);
            self.record_outages(cx);
            self.record.stranded.clear();
            self.store_record(cx);
        }

        self.forget_unstarted_command(cx);
        self.start_withdrawal(cx, false)
    }

    /// Lets a node that cannot continue wait like one that has not started. Fails after [`MAX_REQUEUES`] times.
    pub(super) fn requeue(&mut self, cx: &mut Context<'_>, cause: &str) -> Flow<Phase> {
        if self.withdrawal.requeues == MAX_REQUEUES {
            return Err(Pause::failed(format!(
                "node {} was queued again {MAX_REQUEUES} times, and now {cause}",
                self.name
            )));
        }

        self.withdrawal.requeues += 1;
        let message = format!("the node is queued again, because {cause}");
        cx.warn(&self.name, message);
        Ok(self.withdraw(cx))
    }

    /// Queues a draining node again if only Jobs delay it, it can be overtaken, and it strands no pod. Returns whether
    /// it did, which happens at most once. The node has no detached pod to return, and keeps its cordon.
    pub(in crate::machine) fn yield_for_jobs(&mut self, cx: &mut Context<'_>) -> bool {
        let can_yield = matches!(self.phase, Phase::Draining | Phase::Drained)
            && !self.withdrawal.has_yielded
            && self.can_be_overtaken(cx)
            && !self.strands_pods(cx);
        if !can_yield {
            return false;
        }
        let Some(jobs) = self.emptying.blocking_jobs(cx) else {
            return false;
        };

        cx.warn(
            &self.name,
            "the node is queued again, because a Job started after the forecast".to_owned(),
        );
        cx.marks(&self.name).set_exclusion(false);
        self.forget_unstarted_command(cx);
        self.leave_remaining_pods(cx);

        self.withdrawal.has_yielded = true;
        self.jobs = jobs;
        self.enter(cx, Phase::AwaitingJobs);
        true
    }

    /// Applies `--skip-blocked` to a queued node.
    pub(in crate::machine) fn skip(&mut self, cx: &mut Context<'_>, cause: &str) {
        if self.can_revert_cordon(cx) || self.strands_pods(cx) {
            self.set_cordon(cx, false);
        }
        if self.record.step == Step::Started {
            self.record.step = Step::Queued;
            self.store_record(cx);
        }

        let event = Event::new(EventKind::NodeSkipped, Some(&self.name)).with(cause);
        cx.events.push(event);
        cx.summary.skipped.push(self.name.clone());

        let phase = if self.holder == ClaimHolder::CrashedRun {
            self.start_withdrawal(cx, true)
        } else {
            Phase::Skipped
        };
        self.enter(cx, phase);
    }

    fn start_withdrawal(&mut self, cx: &mut Context<'_>, is_skipped: bool) -> Phase {
        if self.holder == ClaimHolder::CrashedRun {
            self.claim(cx);
        }
        // The label would keep the node out of its load balancers after an uncordon.
        cx.marks(&self.name).set_exclusion(false);
        self.withdrawal.settled_at = None;
        Phase::Withdrawing { is_skipped }
    }

    /// Waits until the node's pods are returned and its marks are written. Changes nothing if another run has the node.
    pub(super) fn undo(&mut self, cx: &mut Context<'_>) -> Flow {
        self.emptying.await_writes(cx)?;
        self.emptying.forget_handovers();
        let since = *self.withdrawal.settled_at.get_or_insert(cx.now);

        cx.refresh_node(&self.name, since)?;
        if cx.check_claim(&self.name).is_err() {
            return Ok(());
        }
        return_pods(cx, &self.name, since)?;
        cx.marks(&self.name).await_written()
    }

    /// The claim remains, so that the next attempt returns the pods.
    pub(super) fn give_up_withdrawal(&mut self, cx: &mut Context<'_>, cause: &Stop) {
        self.holder = ClaimHolder::None;
        cx.cleanup_problems.push(cause.to_string());

        if cx.stop.is_none() {
            let message = format!("cannot revert the changes to node {}", self.name);
            cx.stop(&self.name, Stop::Failed(message));
        }
    }

    pub(super) fn end_withdrawal(&mut self, cx: &mut Context<'_>, is_skipped: bool) -> Phase {
        self.leave_remaining_pods(cx);
        if is_skipped {
            Phase::Skipped
        } else {
            Phase::Queued
        }
    }

    fn leave_remaining_pods(&self, cx: &mut Context<'_>) {
        self.emptying.cancel(cx);
        cx.replacements.finish_node(&self.name, cx.server_time());
    }
}

/// Returns detached pods to their ReplicaSets. The failure of one does not delay the others.
fn return_pods(cx: &mut Context<'_>, node: &str, since: Timestamp) -> Flow {
    let mut is_pending = false;
    let mut waits = Vec::new();
    let mut rejection = None;
    for pod in cx.live_pods(node, Freshness::Since(since))? {
        if !pod.is_detached_by_drain() || pod.view.terminating {
            continue;
        }

        let object = pod.view.object();
        let request = Request::Return(object.clone());
        let Ok(result) = cx.requests.fetch(request, Freshness::Since(since), cx.now) else {
            is_pending = true;
            continue;
        };
        match result {
            Ok(_) => cx.report_pod_write(EventKind::Returned, node, &object),
            Err(failure) if failure.kind == ErrorKind::Gone => {}
            Err(failure) if failure.kind == ErrorKind::Rejected => rejection = Some(failure),
            // The user may still renew an expired login.
            Err(failure) => waits.extend(WaitMessage::only(failure.message)),
        }
    }

    if is_pending {
        Err(Pause::Pending)
    } else if !waits.is_empty() {
        Err(Pause::Waiting(waits))
    } else if let Some(failure) = rejection {
        Err(failure.into())
    } else {
        Ok(())
    }
}
