//! Collects the facts that only a forecast of `belay drain` needs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use belay_cluster::cache::index::is_ignored;
use belay_cluster::held_pod::is_held_by_drain;
use belay_core::eviction::Controller;
use belay_forecast::{Facts, PodFacts, WorkloadKind};
use belay_objects::{Meta, Pod};
use jiff::Timestamp;

use super::claims::Claims;
use super::handovers::Handovers;
use super::indexes::{PodIndex, WorkloadIndex};
use super::installation::Installation;

/// The pods of a workload that are not terminating.
#[derive(Default)]
struct Members {
    left_detached: Vec<PodIndex>,
    /// With their creation times.
    attached: Vec<(PodIndex, Option<Timestamp>)>,
}

#[derive(Default)]
pub(super) struct Standalone {
    ignored_namespaces: HashSet<String>,
    members: BTreeMap<WorkloadIndex, Members>,
}

impl Standalone {
    pub(super) fn add_namespace(&mut self, namespace: &Meta) {
        if is_ignored(&namespace.labels) {
            self.ignored_namespaces.insert(namespace.name.clone());
        }
    }

    pub(super) fn add_pod(&mut self, pod: &Pod, index: PodIndex, facts: &PodFacts) {
        if facts.is_terminating {
            return;
        }
        let members = self
            .members
            .entry(WorkloadIndex(facts.workload))
            .or_default();
        if pod.metadata.pod_controller() != Controller::Detached {
            members
                .attached
                .push((index, pod.metadata.creation_timestamp));
        } else if is_held_by_drain(&pod.metadata.labels) {
            members.left_detached.push(index);
        }
    }

    /// Sets [`belay_forecast::Workload::standalone`] and [`PodFacts::is_left_detached`].
    pub(super) fn apply(
        self,
        handovers: &Handovers,
        installation: &Installation,
        claims: &Claims,
        facts: &mut Facts,
    ) {
        for (position, workload) in facts.workloads.iter_mut().enumerate() {
            if workload.kind != WorkloadKind::Deployment {
                continue;
            }
            // The command needs no opt-in, so no fix suggests one.
            workload.opt_in = None;
            workload.standalone = Some(if self.ignored_namespaces.contains(&workload.namespace) {
                Err("its namespace has the label belay.dev/ignore".to_owned())
            } else {
                handovers.standalone(WorkloadIndex(position), workload, installation, claims)
            });
        }
        for Members {
            left_detached,
            mut attached,
        } in self.members.into_values()
        {
            // The newest pods are the replacements. One that runs, but is not ready yet, is not broken.
            attached.sort_by_key(|(pod, created)| (Reverse(*created), facts.pods[pod.0].is_ready));
            for (pod, _) in attached.into_iter().take(left_detached.len()) {
                let pod = &mut facts.pods[pod.0];
                pod.is_starting = !pod.is_ready;
            }
            for pod in left_detached {
                facts.pods[pod.0].is_left_detached = true;
            }
        }
    }
}
