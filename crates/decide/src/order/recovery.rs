//! Derives a workload's [`Recovery`] from the pods that a real drain observes.

use jiff::{SignedDuration, Timestamp};

use super::state::Recovery;
use crate::view::{MAX_PENDING, PodPhase, PodView};

/// The current state of a workload.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observation<'a> {
    /// Its active pods, except those that the drain removes.
    pub others: &'a [PodView],
    /// Its pods on the node that [are serving](super::Pod::is_serving).
    pub serving: u32,
    /// Its pinned pods that were ready, and have left or are terminating.
    pub stranded: u32,
    /// One of its pods is terminating on the node, which can delay the replacement.
    pub is_terminating: bool,
    pub replicas: Option<u32>,
    pub min_ready_seconds: i32,
    /// An autoscaler adds nodes for unschedulable pods.
    pub scale_up: bool,
}

/// What a drain remembers about a workload.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecoveryWatch {
    /// The highest number of ready pods. A pod that was broken before the drain is not awaited.
    most_ready: u32,
    started_at: Option<Timestamp>,
    /// The latest number of ready pods, and when it changed or a pod made progress.
    latest: Option<(u32, Timestamp)>,
}

impl RecoveryWatch {
    /// Records an observation. The workload is stalled if it has made no progress for `patience`.
    pub fn observe(
        &mut self,
        seen: &Observation<'_>,
        patience: SignedDuration,
        now: Timestamp,
    ) -> Recovery {
        let count = |is_counted: &dyn Fn(&PodView) -> bool| {
            seen.others.iter().filter(|pod| is_counted(pod)).count() as u32
        };
        let is_available = |pod: &PodView| pod.is_available(seen.min_ready_seconds, now);
        let is_starting =
            |pod: &PodView| pod.node.is_some() && pod.problem.is_none() && !is_available(pod);
        let is_new = |pod: &PodView| {
            pod.phase == PodPhase::Pending && now.duration_since(pod.created_at) <= MAX_PENDING
        };
        let ready = count(&|pod| pod.ready_since.is_some());
        let available = count(&is_available);
        let total = ready + seen.serving;
        // The forecast assumes that a new pod becomes ready.
        self.most_ready = self
            .most_ready
            .max(total + count(&|pod| is_starting(pod) && is_new(pod)));
        let expected = self.most_ready.min(seen.replicas.unwrap_or(u32::MAX));
        let started_at = *self.started_at.get_or_insert(now);
        let is_replacement =
            |pod: &PodView| started_at.duration_since(pod.created_at) <= MAX_PENDING;
        let advances = |pod: &PodView| {
            is_replacement(pod) && (is_starting(pod) || pod.unschedulable && seen.scale_up)
        };
        let makes_progress = seen.is_terminating || ready > available || count(&advances) > 0;
        let since = self
            .latest
            .filter(|(before, _)| *before == total && !makes_progress)
            .map_or(now, |(_, since)| since);
        self.latest = Some((total, since));
        Recovery {
            ready,
            available,
            missing: expected.saturating_sub(available + seen.serving + seen.stranded),
            is_stalled: now.duration_since(since) > patience,
        }
    }
}
