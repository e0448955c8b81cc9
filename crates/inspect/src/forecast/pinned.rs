//! Finds the pods that the webhook evicts last, because they can run only on their node.

use std::collections::HashMap;
use std::time::Duration;

use belay_cluster::cache::index::{Index, IndexSink};
use belay_cluster::project;
use belay_cluster::watch::Sink as _;
use belay_cluster::watch::subset::PodSubset;
use belay_decide::drain::Moment;
use belay_decide::eviction::BusyRuleResult;
use belay_decide::hold::Request;
use belay_decide::pinned::{Candidate, is_recreated_after_drain};
use belay_decide::view::PodView;
use belay_forecast::Facts;
use belay_objects::{PersistentVolume, PersistentVolumeSpec, Pod};
use jiff::Timestamp;

use super::claims::Claims;
use super::handovers::Handovers;
use super::indexes::PodIndex;
use super::installation::Installation;

/// The pods and volumes that can be tied to one node.
#[derive(Default)]
pub(super) struct PinnedPods {
    /// The PersistentVolumes that have a node affinity, by name.
    volumes: HashMap<String, PersistentVolumeSpec>,
    pods: Vec<PossiblyPinned>,
}

struct PossiblyPinned {
    position: PodIndex,
    view: PodView,
    specifies_node: bool,
    claims: Vec<String>,
}

impl PinnedPods {
    pub(super) fn add_volume(&mut self, volume: &PersistentVolume) {
        if volume.spec.node_affinity.required.is_some() {
            self.volumes.insert(volume.metadata.name.clone(), volume.spec.clone());
        }
    }

    pub(super) fn add_pod(&mut self, pod: &Pod, position: PodIndex) {
        if !is_recreated_after_drain(pod.metadata.controller().map(|owner| &*owner.kind)) {
            return;
        }
        let claims = pod.spec.volumes.iter().filter_map(|volume| volume.persistent_volume_claim.as_ref());
        let claims: Vec<String> = claims.map(|claim| claim.claim_name.clone()).collect();
        let specifies_node = pod.spec.selects_one_node();
        if specifies_node || !claims.is_empty() {
            let view = project::pod(&PodSubset::from(pod), false);
            self.pods.push(PossiblyPinned { position, view, specifies_node, claims });
        }
    }

    /// Sets [`belay_forecast::PodFacts::pinned`]. Call this after the other holds have been decided.
    pub(super) fn apply(
        self,
        installation: &Installation,
        claims: &Claims,
        handovers: &Handovers,
        now: Timestamp,
        facts: &mut Facts,
    ) {
        for PossiblyPinned { position, view, specifies_node, claims: names } in self.pods {
            let pod = &mut facts.pods[position.0];
            let mut volumes =
                names.iter().filter_map(|name| self.volumes.get(claims.volume_name(&view.namespace, name)?));
            pod.needs_own_node =
                specifies_node || volumes.any(|volume| volume.is_local_to(view.node.as_deref().unwrap_or_default()));
            let would_stop = pod.busy.is_none() && pod.handover.is_none_or(|handover| handover.stops_first);
            let is_last = pod.needs_own_node && installation.settings.pinned_pods_last;
            if is_last && would_stop && !handovers.is_opted_out(&facts.workloads[pod.workload]) {
                pod.pinned = candidate(installation, view, now);
            }
        }
    }
}

fn candidate(installation: &Installation, pod: PodView, now: Timestamp) -> Option<Candidate> {
    let (settings, namespace, name) = (&installation.settings, pod.namespace.clone(), pod.name.clone());
    let index = Index::new(Vec::new());
    IndexSink(index.clone()).apply(pod);
    let request = Request {
        namespace: &namespace,
        name: &name,
        uid: None,
        dry_run: false,
        evictor: &installation.evictor,
        grace_period_seconds: None,
    };
    let now = Moment { wall: now, uptime: Duration::ZERO };
    index.with_eviction_facts(&namespace, &name, &settings.default_policy, true, |facts| {
        Candidate::new(&request, &settings.rules, &BusyRuleResult::NoRule, facts, now)
    })
}
