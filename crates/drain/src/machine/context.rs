//! The state that all nodes of a run share: what is known about the cluster, and what the run has done to it.

mod observe;
mod reads;
mod writes;

use std::collections::{BTreeMap, BTreeSet};

use belay_forecast::{PlannedPrePull, WorkloadId};
use jiff::{SignedDuration, Timestamp};

use super::cache::Cache;
use super::marks::Marks;
use super::nodes::Nodes;
use super::pause::{Flow, Pause, Timeout};
use super::replacements::Replacements;
use super::requests::Requests;
use crate::claim::Claimant;
use crate::event::{Event, EventKind};
use crate::options::Options;
use crate::progress::Series;
use crate::proposal::Proposal;
use crate::protocol::{Signal, Stop, WatchState};
use crate::residents::Residents;
use crate::summary::Summary;

/// How long a run that stops tries to undo its changes. A restart of the API server can take minutes.
const UNDO_LIMIT: SignedDuration = SignedDuration::from_mins(10);

/// How long a timeout waits for the lists that confirm it.
const LIST_LIMIT: SignedDuration = SignedDuration::from_secs(30);

#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct Context<'a> {
    pub(super) proposal: &'a Proposal,
    pub(super) options: &'a Options,
    pub(super) timeout: Timeout,
    claimant: Claimant,
    pub(super) series: Series,
    /// The node whose record keeps the series if `--exec` deletes the others.
    pub(super) series_holder: Option<String>,

    pub(super) started_at: Timestamp,
    /// The time of this step. No two steps have the same one.
    pub(super) now: Timestamp,
    /// How far the API server's clock is ahead.
    pub(super) skew: SignedDuration,

    pub(super) cache: Cache,
    watches: WatchState,
    /// A request has got no response in time, and none has succeeded since.
    is_disconnected: bool,
    pub(super) nodes: Nodes,
    pub(super) requests: Requests,

    marks: BTreeMap<String, Marks>,
    /// A write can have taken effect.
    pub(super) has_written: bool,
    /// The UIDs of the pods whose eviction can have taken effect, although the cache may not show it yet.
    pub(super) evicted: BTreeSet<String>,
    /// The latest of the events `Detached` and `Returned`, by the pod's UID.
    pod_events: BTreeMap<String, EventKind>,
    /// Whether admission lets the user detach the pods of each Deployment that was tried.
    pub(super) detachable: BTreeMap<WorkloadId, bool>,
    /// When admission last rejected a detachment. An earlier forecast still assumes that handover.
    pub(super) rejected_at: Timestamp,
    pub(super) replacements: Replacements,
    /// The pre-pulls that nodes have requested in this step.
    pub(super) new_pre_pulls: Vec<PrePullOrder>,
    /// The workloads whose evictions wait for a pre-pull.
    pub(super) awaited_images: BTreeMap<WorkloadId, ImageWait>,
    /// How many pre-pull pods and test pods the run has named.
    pub(super) own_pods: usize,
    /// Those that have become obsolete in this step, by `NAMESPACE/NAME`.
    pub(super) obsolete_pods: Vec<String>,
    /// A finished node has got no test pod.
    pub(super) has_omitted_test: bool,

    /// The nodes that are draining or in maintenance. It is derived from their phases.
    pub(super) in_progress: Vec<String>,
    /// The nodes that have yet to start, for the forecast of a late pod. It is updated before the nodes advance.
    pub(super) queued: Vec<String>,
    /// The nodes that are back from their maintenance, in this attempt or an earlier one.
    pub(super) maintained: BTreeMap<String, Residents>,
    /// Since when one of those is not healthy.
    pub(super) unhealthy_since: Option<Timestamp>,
    /// Those that this attempt has cordoned, because they did not become healthy.
    pub(super) broken: BTreeSet<String>,
    /// `--exec` has succeeded for a node in this attempt, and that node is back.
    pub(super) has_proven_command: bool,

    pub(super) signal: Option<Signal>,
    /// The first reason to stop, and its node.
    pub(super) stop: Option<(Option<String>, Stop)>,
    /// What the run could not undo.
    pub(super) cleanup_problems: Vec<String>,
    pub(super) events: Vec<Event>,
    pub(super) summary: Summary,
}

/// A node's request for a pre-pull.
pub(super) struct PrePullOrder {
    pub(super) planned: PlannedPrePull,
    pub(super) node: String,
    /// When the node's drain started.
    pub(super) started_at: Timestamp,
    /// The workloads that the node hands over.
    pub(super) handovers: BTreeSet<WorkloadId>,
}

/// Why the evictions of a workload wait for its pre-pull.
pub(super) struct ImageWait {
    pub(super) message: String,
    /// The pull has had an error, so even a pod that is down remains.
    pub(super) is_required: bool,
}

/// Returns the series of the earlier attempt, or a new one.
fn series(proposal: &Proposal, run_id: &str) -> Series {
    let mut series = match &proposal.earlier {
        Some(earlier) => earlier.series.clone(),
        None => Series {
            command: proposal.options.digest(),
            id: run_id.to_owned(),
            ..Series::default()
        },
    };

    series.closed_at_start.clone_from(&proposal.closed_at_start);

    let schedule = &proposal.plan.forecast.schedule;
    let selects_control_plane = !schedule.control_plane_nodes.is_empty();
    if selects_control_plane && series.control_plane.is_empty() {
        series
            .control_plane
            .clone_from(&proposal.ready_control_plane);
    }

    series
}

impl<'a> Context<'a> {
    pub(super) fn new(proposal: &'a Proposal, run_id: String, now: Timestamp) -> Self {
        let options = &proposal.options;
        let mut context = Self {
            proposal,
            options,
            timeout: Timeout(options.query.timeout_seconds),
            series: series(proposal, &run_id),
            series_holder: None,
            claimant: Claimant::new(run_id, options.digest(), proposal.claims.clone()),
            started_at: now,
            now,
            skew: SignedDuration::ZERO,
            cache: Cache::new(&proposal.plan.role_services),
            watches: WatchState::Listing,
            is_disconnected: false,
            nodes: Nodes::default(),
            requests: Requests::default(),
            marks: BTreeMap::new(),
            has_written: false,
            evicted: BTreeSet::new(),
            pod_events: BTreeMap::new(),
            detachable: BTreeMap::new(),
            rejected_at: now,
            replacements: Replacements::default(),
            new_pre_pulls: Vec::new(),
            awaited_images: BTreeMap::new(),
            own_pods: 0,
            obsolete_pods: Vec::new(),
            has_omitted_test: false,
            in_progress: Vec::new(),
            queued: Vec::new(),
            maintained: BTreeMap::new(),
            unhealthy_since: None,
            broken: BTreeSet::new(),
            has_proven_command: false,
            signal: None,
            stop: None,
            cleanup_problems: Vec::new(),
            events: Vec::new(),
            summary: Summary {
                skipped: proposal.blocked.keys().cloned().collect(),
                ..Summary::default()
            },
        };

        context.continue_earlier_attempt();
        context
    }

    /// Takes over the finished nodes, the awaited replacements and the outages of an earlier attempt.
    fn continue_earlier_attempt(&mut self) {
        for name in &self.proposal.finished {
            self.maintained.insert(name.clone(), Residents::default());
        }
        let Some(earlier) = &self.proposal.earlier else {
            return;
        };

        for (name, record) in &earlier.finished_records {
            let residents = record.residents.clone().unwrap_or_default();
            self.maintained.insert(name.clone(), residents);
        }

        for (workload, recovery) in &earlier.series.awaited {
            if self.options.consent.covers(workload) {
                continue;
            }
            self.replacements.resume(workload, recovery);
            if !self.proposal.plan.nodes.contains(&recovery.node) {
                self.replacements.finish_node(&recovery.node, self.now);
            }
        }

        let outages = &mut self.cache.earlier_outages;
        let finished = earlier.finished_records.values();
        for record in finished.chain(earlier.unfinished.values()) {
            // A crash can have followed the eviction before the outage was recorded.
            for workload in &record.stranded {
                outages.insert(workload.clone(), record.updated_at);
            }
            outages.extend(record.down_since.clone());
        }
    }

    pub(super) fn run_id(&self) -> &str {
        &self.claimant.run
    }

    /// Returns whether another run holds the node's claim.
    pub(super) fn is_taken(&self, name: &str) -> bool {
        let node = self.nodes.get(name);
        node.is_some_and(|node| self.claimant.is_taken(node))
    }

    /// Returns the nodes that other runs are draining or maintaining.
    pub(super) fn nodes_of_other_runs(&self) -> Vec<String> {
        self.claimant.other_nodes().cloned().collect()
    }

    pub(super) fn has_exec(&self) -> bool {
        self.options.exec.is_some()
    }

    /// Returns the time to compare with timestamps from the cluster.
    pub(super) fn server_time(&self) -> Timestamp {
        self.now.saturating_add(self.skew).unwrap_or(self.now)
    }

    pub(super) fn elapsed(&self, since: Timestamp) -> SignedDuration {
        self.now.duration_since(since)
    }

    /// No decision about pods is made while the cache can be out of date.
    pub(super) fn await_watches(&self) -> Flow {
        match &self.watches {
            WatchState::Failing(problem) => Err(Pause::waiting(problem)),
            _ if self.is_disconnected => Err(Pause::waiting("the API server does not respond")),
            WatchState::Listing => Err(Pause::Pending),
            WatchState::Current if self.cache.needs_list.get() => Err(Pause::Pending),
            WatchState::Current => Ok(()),
        }
    }

    /// Returns whether the watches must be started again, and then expects their lists.
    pub(super) fn take_list_request(&mut self) -> bool {
        let is_needed = self.cache.needs_list.take();
        if is_needed {
            self.cache.listed_at = self.now;
            self.watches = WatchState::Listing;
        }
        is_needed
    }

    /// Returns whether a wait has exceeded `--timeout`, according to objects that were listed afterward.
    pub(super) fn has_expired(&self, elapsed: SignedDuration) -> bool {
        let Some(remaining) = self.timeout.remaining(elapsed) else {
            return false;
        };
        if remaining.is_positive() {
            return false;
        }

        // A list from the last second before the deadline also counts, because the skew can change.
        let deadline = self.now + remaining - SignedDuration::from_secs(1);
        let is_confirmed = self.cache.is_listed_since(deadline) && self.await_watches().is_ok();
        is_confirmed || -remaining >= LIST_LIMIT
    }

    /// Returns whether the run has tried long enough to undo a change or to remove its marks.
    pub(super) fn must_give_up(&self, elapsed: SignedDuration) -> bool {
        elapsed >= UNDO_LIMIT && (self.stop.is_some() || self.timeout.is_exceeded(elapsed))
    }

    pub(super) fn update_replacements(&mut self) {
        if self.await_watches().is_ok() {
            self.replacements
                .update(&self.cache, self.has_exec(), self.server_time());
            self.series.awaited = self.replacements.outstanding();
        }
    }

    pub(super) fn emit(&mut self, kind: EventKind, node: &str) {
        self.events.push(Event::new(kind, Some(node)));
    }

    pub(super) fn emit_for_pod(&mut self, kind: EventKind, node: &str, pod: String) {
        self.events.push(Event {
            pod: Some(pod),
            ..Event::new(kind, Some(node))
        });
    }

    pub(super) fn warn(&mut self, node: &str, message: String) {
        self.events
            .push(Event::new(EventKind::Warning, Some(node)).with(message));
    }

    pub(super) fn warn_about_recovery(&mut self, node: &str, workload: &WorkloadId) {
        let problem = self.cache.describe_problem(workload);
        let message = format!(
            "{workload} has not recovered within --timeout{problem}, but --accept specifies it"
        );
        self.warn(node, message);
    }

    /// Reports a warning that is not about one node.
    pub(super) fn warn_about_run(&mut self, message: String) {
        self.events
            .push(Event::new(EventKind::Warning, None).with(message));
    }

    /// Stops the run. No further node starts, and only the nodes in maintenance continue. The first reason to stop is
    /// kept, and a later failure becomes a warning.
    pub(super) fn stop(&mut self, node: &str, stop: Stop) {
        if self.stop.is_some() {
            if !matches!(stop, Stop::Interrupted) {
                self.warn(node, stop.to_string());
            }
            return;
        }

        let has_other_nodes = self.in_progress.iter().any(|other| other != node);
        if has_other_nodes {
            let message =
                format!("no further node starts, and a running --exec can finish: {stop}");
            self.warn(node, message);
        }
        self.stop = Some((Some(node.to_owned()), stop));
    }
}
