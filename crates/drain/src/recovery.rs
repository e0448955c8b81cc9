//! Waits until the workloads of evicted pods have their pods back.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashSet};

use belay_core::eviction::Controller;
use belay_decide::view::{PodView, STALL_WAIT};
use belay_forecast::{FindingReason, Forecast};
use belay_objects::Pod;
use tokio::time::Instant;

use crate::availability::workload_of;
use crate::event::Wait;
use crate::session::{Session, Stop};

/// The replacements that a drain has caused.
#[derive(Default)]
pub(crate) struct Recovery {
    workloads: BTreeMap<String, Expected>,
    /// The UIDs of the evicted pods, which the cache can still show as ready.
    evicted: HashSet<String>,
}

struct Expected {
    /// The number of ready pods before the drain.
    ready: usize,
    /// The user has accepted that a replacement cannot be created or scheduled.
    may_fail: bool,
    /// The workload had a replica count, so the absence of one means that it was deleted.
    has_scale: bool,
}

/// What is known about a workload that has lost pods.
#[derive(Clone, Copy, Debug)]
enum State {
    Recovered,
    /// A pod has a node, or the scheduler has not rejected it.
    Starting,
    /// A pod is unschedulable, or is missing although the replica count requires it.
    Stuck,
    /// A pod is missing, but its controller may not need it any more.
    Unknown,
}

impl State {
    /// Returns whether the next drain can start. `has_waited` means that a controller or the scheduler has had time to react.
    fn is_final(self, may_fail: bool, returns_nodes: bool, has_waited: bool) -> bool {
        match self {
            Self::Recovered => true,
            Self::Starting => false,
            // A pod that is pinned to the drained node starts once that node is uncordoned.
            Self::Stuck => may_fail && (has_waited || !returns_nodes),
            Self::Unknown => has_waited,
        }
    }
}

impl Recovery {
    /// Records the workloads of the pods that are about to be evicted. A task ends by itself, so it is not awaited.
    pub(crate) fn expect(&mut self, session: &Session<'_>, pods: &[Pod], forecast: &Forecast) {
        let failures = [FindingReason::NoNodeForReplacement, FindingReason::ReplacementRejected];
        for pod in pods.iter().filter(|pod| pod.status.is_ready() && !pod.spec.runs_to_completion()) {
            let (workload, controller) = (workload_of(&pod.metadata), pod.metadata.pod_controller());
            if controller.replacement().is_some() || controller == Controller::Detached {
                let availability = &session.cache.availability;
                availability.track(&workload);
                let ready = availability.active_pods(&workload).iter().filter(|pod| pod.ready_since.is_some()).count();
                let may_fail =
                    forecast.findings.iter().any(|one| one.workload == workload && failures.contains(&one.reason));
                let has_scale = session.cache.scale(&workload).is_some();
                self.workloads.entry(workload).or_insert(Expected { ready: ready.max(1), may_fail, has_scale });
                self.evicted.insert(pod.metadata.uid.clone());
            }
        }
    }

    /// Waits for all recorded workloads, and forgets them.
    pub(crate) async fn wait(&mut self, session: &mut Session<'_>) -> Result<(), Stop> {
        let started = Instant::now();
        loop {
            session.await_cache().await?;
            let has_waited = started.elapsed() >= STALL_WAIT.unsigned_abs();
            let waits = self
                .workloads
                .iter()
                .filter_map(|(workload, expected)| self.awaited(session, workload, expected, has_waited));
            let waits: Vec<Wait> = waits.collect();
            if waits.is_empty() {
                *self = Self::default();
                return Ok(());
            }
            session.pause(waits).await?;
        }
    }

    fn awaited(&self, session: &Session<'_>, workload: &str, expected: &Expected, has_waited: bool) -> Option<Wait> {
        let (scale, now) = (session.cache.scale(workload), session.now());
        if scale.map_or(expected.has_scale, |scale| scale.replicas == 0) {
            session.cache.availability.forget(workload);
            return None;
        }
        let pods = session
            .cache
            .availability
            .active_pods(workload)
            .into_iter()
            .filter(|pod| !self.evicted.contains(&*pod.uid));
        let (available, others): (Vec<PodView>, Vec<PodView>) =
            pods.partition(|pod| pod.is_available(scale.map_or(0, |scale| scale.min_ready_seconds), now));
        let needed = scale.map_or(expected.ready, |scale| scale.replicas.min(expected.ready));
        // Older pods can have been unready before the drain.
        let newest = others.iter().max_by_key(|pod| (pod.created_at, !pod.unschedulable));
        let state = match newest {
            _ if available.len() >= needed => State::Recovered,
            Some(pod) if !pod.unschedulable => State::Starting,
            None if scale.is_none() => State::Unknown,
            _ => State::Stuck,
        };
        let problem =
            newest.and_then(|pod| pod.problem.as_ref()).map(|problem| format!(" ({problem})")).unwrap_or_default();
        (!state.is_final(expected.may_fail, session.options.query.returns_nodes, has_waited)).then(|| Wait {
            pod: newest.map(|pod| format!("{}/{}", pod.namespace, pod.name)),
            message: format!("{workload} has {} of {needed} available pods{problem}", available.len()),
        })
    }
}
