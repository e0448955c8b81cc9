//! The default policy's two rules: a running job may finish, and a StatefulSet without a budget keeps its majority.
//!
//! They apply to the pods that no configured rule selects, and read only the main cache. They set no hints, and hold a
//! pod only on a node with a hard removal signal. Their holds have the life cycle of every busy rule's holds.

mod jobs;
pub mod majority;

use std::collections::BTreeMap;

use belay_holds::answer::Allowed;
use belay_holds::handover::default_policy::harmless_until;
use belay_holds::node_removal::NodeRemoval;
use belay_holds::policy::{Settings, Skipped};
use belay_holds::time::{CLIENT_RETRY, earlier, later};
use belay_holds::view::hold::HoldSpec;
use belay_holds::view::{Job, PodView};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value as Json;

use self::majority::SetInputs;
use super::members::Departures;
use super::objects::{BusyPod, ControllerRef};
use super::rule::{Rule, State, WaitFor};
use super::verdict::{StateReason, Verdict};

/// A job or a StatefulSet's member in a namespace that the default policy covers.
#[derive(Clone, Debug)]
pub struct DefaultInputs<'a> {
    pub pod: &'a PodView,
    /// `None` for a job.
    pub set: Option<SetInputs<'a>>,
    pub settings: &'a Settings,
    /// One of the policy's `exclude` selectors matches the pod or its StatefulSet.
    pub is_excluded: bool,
    /// The hard removal signal of the pod's node.
    pub removal: Option<&'a NodeRemoval>,
    /// When the pod's hold started. Without one, it is when the first hold of the node's drain did, if any.
    pub held_since: Option<Timestamp>,
    /// Since when an evicted pod has been unschedulable, if the pod's node can return.
    pub stranded_since: Option<Timestamp>,
}

impl DefaultInputs<'_> {
    /// Returns the rule that applies to the pod. Its `maxBusy` is the hold's timeout.
    pub fn rule(&self) -> Rule {
        if self.set.is_some() {
            let timeout =
                SignedDuration::from_secs(self.settings.readiness_deadline_seconds.into());
            Rule::of_default_policy(WaitFor::StatefulSet, timeout)
        } else {
            Rule::of_default_policy(WaitFor::Job, self.job_wait())
        }
    }

    /// Returns the pod as the life cycle of a hold reads it.
    pub fn busy_pod(&self) -> BusyPod {
        let pod = self.pod;
        BusyPod {
            namespace: (*pod.namespace).into(),
            name: (*pod.name).into(),
            uid: (*pod.uid).into(),
            resource_version: Box::default(),
            created: pod.created_at,
            terminating: pod.terminating,
            mirror: false,
            node: pod.node.as_deref().map(Into::into),
            phase: pod.phase,
            ready_since: pod.ready_since,
            waiting: None,
            exited_containers: Vec::new(),
            grace_period_seconds: Some(pod.shutdown.grace_seconds.into()),
            controller: pod.owner.as_deref().map(ControllerRef::from),
            marks: BTreeMap::new(),
            managed: None,
            object: Json::Null,
        }
    }

    /// Returns the state of a pod that has not finished.
    pub fn evaluate(&self, departures: &Departures, now: Timestamp) -> Verdict {
        if self.removal.is_none() {
            return exempt(Allowed::NoRemovalSignal);
        }
        if self.pod.is_opted_out || self.set.as_ref().is_some_and(|set| set.is_opted_out) {
            return self.skip(Skipped::OptedOut);
        }
        if self.is_excluded {
            return self.skip(Skipped::Excluded);
        }

        match &self.set {
            Some(set) => majority::evaluate(self, set, departures, now),
            None => jobs::evaluate(self, now),
        }
    }

    /// Returns by when a hold must end, apart from its own timeout and its node's notice period.
    pub(super) fn deadline(&self, hold: &HoldSpec) -> Option<Timestamp> {
        // A client's timeout is for the whole node, and so is the wait for jobs.
        let in_drain = HoldSpec {
            requested_at: self.wait_started_at(hold.requested_at),
            ..hold.clone()
        };
        let own_grace_seconds = Some(self.pod.shutdown.grace_seconds.into());
        // Only the client evicts such a pod. It needs time to retry, and then to see that the pod is gone.
        let grace_seconds = own_grace_seconds
            .max(hold.grace_period_seconds)
            .map(|seconds| seconds.saturating_add(2 * CLIENT_RETRY.as_secs()));

        let of_jobs = later(in_drain.requested_at, self.job_wait());
        earlier(
            harmless_until(&in_drain, self.removal, grace_seconds),
            self.set.is_none().then_some(of_jobs),
        )
    }

    /// Returns until when a job that has ended is held, so that its owner sees the result.
    pub(super) fn result_seen_at(&self) -> Option<Timestamp> {
        let ended_at = self.pod.job.as_ref().and_then(Job::ended_at)?;
        Some(later(ended_at, jobs::RESULT_WAIT))
    }

    fn wait_started_at(&self, now: Timestamp) -> Timestamp {
        self.held_since.map_or(now, |since| since.min(now))
    }

    /// Returns how long the jobs of the pod's node can delay its drain.
    pub fn job_wait(&self) -> SignedDuration {
        let client = self.removal.and_then(|removal| removal.tainted_by);
        let job = self.pod.job.as_ref().and_then(Job::running);
        jobs::wait(self.settings.job_wait, job.map(|job| job.kind), client)
    }

    fn skip(&self, why: Skipped) -> Verdict {
        exempt(Allowed::Skipped(why, self.pod.workload_title()))
    }
}

fn exempt(reason: Allowed) -> Verdict {
    Verdict {
        state: State::Idle,
        reason: StateReason::Exempt(reason),
        changes_at: None,
    }
}
