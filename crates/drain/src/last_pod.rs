//! Keeps a workload's last ready pod if the forecast relied on another one.

use std::collections::HashMap;

use belay_decide::drain::DEFAULT_ABANDON_AFTER;
use belay_decide::view::{PodView, STALL_WAIT};
use belay_objects::Pod;
use jiff::Timestamp;

use crate::availability::workload_of;
use crate::session::{Session, Stop};

/// Returns the active pods of the pod's workload that are not on the current node.
pub(crate) fn siblings(session: &Session<'_>, pod: &Pod) -> Vec<PodView> {
    let mut pods = session.cache.availability.active_pods(&workload_of(&pod.metadata));
    pods.retain(|pod| pod.node.as_deref() != Some(&session.node));
    pods
}

/// For each workload that is expected to have a ready pod on another node, when it last had one or was starting one.
#[derive(Default)]
pub(crate) struct LastPods(HashMap<String, Timestamp>);

impl LastPods {
    /// Returns why a ready pod must not be evicted now. Fails if no other pod is going to be ready.
    ///
    /// `is_held` means that the installed Belay has denied the eviction. It would allow the next request if its handover failed.
    pub(crate) fn check(
        &mut self,
        workload: &str,
        siblings: &[PodView],
        is_held: bool,
        now: Timestamp,
    ) -> Result<Option<String>, Stop> {
        if siblings.iter().any(|pod| pod.ready_since.is_some()) {
            self.0.insert(workload.to_owned(), now);
            return Ok(None);
        }
        if !is_held && !self.0.contains_key(workload) {
            return Ok(None);
        }
        let since = self.0.entry(workload.to_owned()).or_insert(now);
        if siblings.iter().any(|pod| pod.node.is_some() && pod.problem.is_none()) {
            *since = now;
        }
        let problem = siblings.iter().find_map(|pod| Some(format!(" ({}: {})", pod.name, pod.problem.as_ref()?)));
        let message = format!("{workload} has no ready pod on another node{}", problem.unwrap_or_default());
        let limit = if is_held { DEFAULT_ABANDON_AFTER } else { STALL_WAIT };
        if now.duration_since(*since) > limit {
            return Err(Stop::Failed(format!(
                "{message}, so its last pod was not evicted. Fix the cause, and run the command again"
            )));
        }
        Ok(Some(message))
    }
}
