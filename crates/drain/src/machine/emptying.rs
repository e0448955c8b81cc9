//! Removes the pods of a cordoned node, including those that arrive late.

mod completion;
mod steps;

use std::collections::BTreeSet;
use std::rc::Rc;

use belay_core::eviction::Controller;
use belay_forecast::{WorkloadId, label_matcher};
use jiff::Timestamp;

use self::completion::Completion;
use super::context::Context;
use super::departures::{self, Departures};
use super::evictions::Evictions;
use super::handovers::{self, Handovers};
use super::health;
use super::load_balancers::Deregistration;
use super::pause::{Flow, Pause};
use super::recheck::{self, NodePlan, Recheck, Verdict};
use crate::pod::Pod;
use crate::progress::Record;

#[derive(Default)]
pub(super) struct Emptying {
    plan: NodePlan,
    started_at: Timestamp,
    /// The forecast for the pods that `plan` does not know.
    recheck: Option<Recheck>,
    departures: Departures,
    handovers: Handovers,
    evictions: Evictions,
    /// The workloads with a pod whose eviction or handover has started.
    pub(super) moved: BTreeSet<WorkloadId>,
    deregistration: Deregistration,
    /// Since when an unhealthy node has held the pinned pods or the command.
    pub(super) held_since: Option<Timestamp>,
    completion: Option<Completion>,
}

pub(super) enum Emptied {
    Completely,
    /// A late pod cannot leave now for this reason, so the node must wait like one that has not started.
    Delayed(String),
}

/// Returns the pods that a drain removes.
fn evictable<'a>(cx: &Context<'_>, pods: impl Iterator<Item = &'a Pod>) -> Flow<Vec<&'a Pod>> {
    let mut pods: Vec<&Pod> = pods
        .filter(|pod| {
            !pod.controller.is_skipped_by_drains()
                && !departures::is_abandoned(cx, pod)
                && !departures::is_completed(pod)
        })
        .collect();

    if let Some(selector) = &cx.options.query.pod_selector {
        let mut matches =
            label_matcher(selector).map_err(|error| Pause::failed(error.to_string()))?;
        // A detached pod lacks a label of its template, but must not remain detached.
        pods.retain(|pod| matches(&pod.labels) || pod.controller == Controller::Detached);
    }
    Ok(pods)
}

impl Emptying {
    pub(super) fn new(cx: &mut Context<'_>, plan: NodePlan) -> Self {
        let mut emptying = Self {
            started_at: cx.now,
            ..Self::default()
        };
        emptying.set_plan(cx, plan);
        emptying
    }

    fn set_plan(&mut self, cx: &mut Context<'_>, mut plan: NodePlan) {
        for warning in plan.warnings.drain(..) {
            cx.warn(&plan.node, warning);
        }
        self.plan = plan;
    }

    pub(super) fn advance(&mut self, cx: &mut Context<'_>, record: &mut Record) -> Flow<Emptied> {
        self.await_writes(cx)?;
        self.evictions.check_denials(cx)?;
        cx.await_watches()?;
        self.departures.update(cx, &self.plan.node);

        // A replacement that ignores the cordon would return after each eviction.
        let unknown = cx
            .cache
            .pods_on(&self.plan.node)
            .map(AsRef::as_ref)
            .filter(|pod| !self.departures.contains(pod));
        let (returned, arrivals): (Vec<Rc<Pod>>, Vec<Rc<Pod>>) = evictable(cx, unknown)?
            .into_iter()
            .cloned()
            .map(Rc::new)
            .partition(|pod| self.moved.contains(&pod.workload));
        if let Some(delay) = self.forecast_late_pods(cx, &arrivals)? {
            return Ok(Emptied::Delayed(delay));
        }
        self.add_departures(cx, record, arrivals)?;

        // The wait overlaps the drain. It pauses only the pinned pods and the command.
        if let Err(Pause::Stop(stop)) = self.await_load_balancers(cx, record) {
            return Err(Pause::Stop(stop));
        }
        if self.departures.remaining().next().is_some() {
            self.completion = None;
            return Err(Pause::Waiting(self.take_steps(cx, record)?));
        }

        let completion = self.completion.get_or_insert(Completion::Volumes(cx.now));
        completion.advance(cx, &self.plan, record, &returned)?;
        Ok(Emptied::Completely)
    }

    /// Waits for the responses to all writes to pods. One that was abandoned could take effect after the pods are returned.
    pub(super) fn await_writes(&mut self, cx: &mut Context<'_>) -> Flow {
        let is_detaching = self.handovers.report_writes(cx, &self.plan.node);
        let is_evicting = self.evictions.collect(cx, &self.plan.node);
        if is_detaching || is_evicting {
            return Err(Pause::Pending);
        }
        Ok(())
    }

    /// Replaces the plan until it knows all `arrivals`. Returns why the drain cannot continue with them.
    fn forecast_late_pods(
        &mut self,
        cx: &mut Context<'_>,
        arrivals: &[Rc<Pod>],
    ) -> Flow<Option<String>> {
        loop {
            let late: BTreeSet<WorkloadId> = arrivals
                .iter()
                .filter(|pod| self.is_late(cx, pod))
                .map(|pod| pod.workload.clone())
                .collect();
            if late.is_empty() {
                self.recheck = None;
                return Ok(None);
            }

            let recheck = self
                .recheck
                .get_or_insert_with(|| late_recheck(cx, &self.plan.node, &late));
            // The forecast also includes the pods that have arrived since it was requested.
            recheck.late_workloads = Some(late);
            match recheck.verdict(cx)? {
                Verdict::Drain(plan) => self.set_plan(cx, plan),
                Verdict::Delay(delay) => return Ok(Some(delay.message)),
            }
            self.recheck = None;
        }
    }

    fn is_late(&self, cx: &Context<'_>, pod: &Pod) -> bool {
        // A forecast for late pods has judged only the pods that the cache had.
        let is_judged = self.plan.read_at <= self.started_at
            && self.plan.handovers.pods.contains_key(&pod.name());
        pod.view.is_active() && !is_judged && !cx.cache.was_present_at(pod, self.plan.read_at)
    }

    /// Records the pods' volumes first, because a later attempt could not find them after the evictions.
    fn add_departures(
        &mut self,
        cx: &mut Context<'_>,
        record: &mut Record,
        pods: Vec<Rc<Pod>>,
    ) -> Flow {
        if pods.is_empty() {
            return Ok(());
        }
        record.volumes.extend(cx.volumes(&pods, self.started_at)?);
        cx.save(&self.plan.node, record)?;

        for pod in pods {
            self.departures.add(cx, &self.plan, pod);
        }
        Ok(())
    }

    fn await_load_balancers(&mut self, cx: &mut Context<'_>, record: &Record) -> Flow {
        if !cx.has_exec() {
            return Ok(());
        }
        let has_movable_pods = self.departures.has_movable_pods();
        self.deregistration.advance(
            cx,
            &self.plan.node,
            record,
            has_movable_pods,
            self.started_at,
        )
    }

    /// Waits until nothing but the node's pods would delay the command. The pinned pods leave only then.
    pub(super) fn await_clearance(&mut self, cx: &mut Context<'_>, record: &Record) -> Flow {
        self.await_load_balancers(cx, record)?;

        let health = health::await_healthy(cx);
        match health {
            Ok(()) => self.held_since = None,
            Err(Pause::Waiting(_)) => self.held_since = self.held_since.or(Some(cx.now)),
            Err(Pause::Pending | Pause::Stop(_)) => {}
        }
        health
    }

    pub(super) fn forget_handovers(&mut self) {
        self.handovers = Handovers::default();
    }

    /// Lets the pods that were not evicted count for their workloads again.
    pub(super) fn cancel(&self, cx: &mut Context<'_>) {
        for pod in self
            .departures
            .remaining()
            .filter(|pod| !self.evictions.is_allowed(pod))
        {
            cx.replacements.departing.remove(pod.uid());
            cx.evicted.remove(pod.uid());
        }
    }

    /// Explains how to continue after a timeout.
    pub(super) fn advice(&self) -> Option<String> {
        self.handovers.unfinished().map(handovers::advice)
    }
}

/// Asks whether the node could start now, apart from the effects of its own evictions.
fn late_recheck(cx: &Context<'_>, node: &str, late: &BTreeSet<WorkloadId>) -> Recheck {
    let mut progress = recheck::progress(cx);
    progress.nodes.retain(|other| other != node);
    progress
        .missing_pods
        .retain(|workload, _| late.contains(workload));

    Recheck {
        since: cx.now,
        node: node.to_owned(),
        later_nodes: Vec::new(),
        is_alone: progress.nodes.is_empty() && progress.missing_pods.is_empty(),
        progress,
        late_workloads: None,
    }
}
