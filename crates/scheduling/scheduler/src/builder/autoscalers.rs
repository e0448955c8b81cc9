//! Reads the settings of Cluster Autoscaler and Karpenter from their pods, and what Cluster Autoscaler reads of a pod.

use std::collections::{BTreeMap, BTreeSet};

use belay_kube_rules::PodPhase;
use belay_kube_rules::annotations::{MIRROR, SAFE_TO_EVICT, SafeToEvict};
use belay_kube_rules::drainability::{self, DAEMON_SET_POD, SAFE_LOCAL_VOLUMES};
use belay_kube_rules::duration::grace_period;
use belay_kube_rules::eviction::Readiness;
use belay_objects::autoscaler_flags::{CLUSTER_AUTOSCALER, KARPENTER, SPOT_TO_SPOT};
use belay_objects::{Event, NodePool, Options, Owner, Pod, Preferences};
use jiff::Timestamp;

use crate::model::PoolKind;
use crate::model::autoscaler::DrainFacts;
use crate::names::{Name, Names};

/// What the input shows about the settings and the state of Cluster Autoscaler and Karpenter.
#[derive(Clone, Debug, Default)]
pub(super) struct Autoscalers {
    pub(super) pods: AutoscalerPods,
    /// The `status` key of Cluster Autoscaler's status ConfigMap.
    pub(super) status: Option<String>,
    pub(super) group_priorities: Option<BTreeMap<String, i64>>,
    /// The model gets a warning about the empty groups in the status.
    pub(super) reports_empty_groups: bool,
    /// `NAMESPACE/NAME` of each CapacityBuffer.
    pub(super) capacity_buffers: BTreeSet<String>,
    /// Only the Events with which Karpenter nominates a node for a pod are used.
    pub(super) events: Vec<Event>,
}

/// The newest unfinished pod of each autoscaler.
#[derive(Clone, Debug, Default)]
pub(super) struct AutoscalerPods {
    pub(super) cluster_autoscaler: Option<AutoscalerPod>,
    karpenter: Option<AutoscalerPod>,
    /// Whether each pod is unready, by the kind of pool that it scales and by `NAMESPACE/NAME`.
    is_unready: BTreeMap<PoolKind, BTreeMap<String, bool>>,
}

/// Ordered by age first, so that the choice of a pod does not depend on the order of the input.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AutoscalerPod {
    created: Option<Timestamp>,
    pub(super) image: String,
    pub(super) flags: Vec<String>,
}

impl AutoscalerPods {
    /// Records the pod if it runs an autoscaler.
    pub(super) fn observe(&mut self, pod: &Pod) {
        if PodPhase::parse(Some(&pod.status.phase)).is_finished() {
            return;
        }

        for container in &pod.spec.containers {
            let (kind, newest) = match container.image.split(':').next() {
                Some(CLUSTER_AUTOSCALER) => (PoolKind::NodeGroup, &mut self.cluster_autoscaler),
                Some(KARPENTER) => (PoolKind::NodePool, &mut self.karpenter),
                _ => continue,
            };

            let state = pod.eviction_state();
            let is_unready =
                state.readiness == Readiness::NotReady || state.phase == PodPhase::Pending;
            let name = format!("{}/{}", pod.metadata.namespace, pod.metadata.name);
            self.is_unready
                .entry(kind)
                .or_default()
                .insert(name, is_unready);

            let candidate = AutoscalerPod {
                created: pod.metadata.creation_timestamp,
                image: container.image.clone(),
                flags: container.args.clone(),
            };
            *newest = newest.take().max(Some(candidate));
        }
    }

    /// Returns one pod of each autoscaler whose pods are all unready.
    pub(super) fn unready(&self) -> BTreeMap<PoolKind, String> {
        self.is_unready
            .iter()
            .filter(|(_, pods)| pods.values().all(|is_unready| *is_unready))
            .filter_map(|(kind, pods)| pods.keys().next().map(|pod| (*kind, pod.clone())))
            .collect()
    }

    /// Sets spot-to-spot consolidation and the preference policy from Karpenter's pod, unless the user specified them.
    pub(super) fn complete<'a>(
        &self,
        options: &mut Options,
        mut pools: impl ExactSizeIterator<Item = &'a NodePool>,
    ) {
        let has_spot_gate = options
            .feature_gates
            .iter()
            .any(|(gate, _)| gate == SPOT_TO_SPOT);
        if options.spot_to_spot || has_spot_gate {
            options.is_spot_to_spot_set = true;
        }

        if !options.is_spot_to_spot_set {
            if let Some(value) = self.karpenter_flag(&format!("--feature-gates={SPOT_TO_SPOT}=")) {
                options.spot_to_spot = value == "true";
                options.is_spot_to_spot_set = true;
            } else if pools.len() > 0 && pools.all(NodePool::is_eks_auto_mode) {
                // AWS enables the gate in EKS Auto Mode (aws/containers-roadmap#2612).
                options.spot_to_spot = true;
                options.is_spot_to_spot_set = true;
            }
        }

        if !options.is_preferences_set
            && self.karpenter_flag("--preference-policy=") == Some("Ignore")
        {
            options.preferences = Preferences::Ignore;
        }
    }

    /// Returns whether Karpenter's pod overrides the default, with which it launches no node for a ResourceClaim.
    pub(super) fn karpenter_reads_claims(&self) -> bool {
        self.karpenter_flag("--ignore-dra-requests=") == Some("false")
    }

    /// Returns what follows `prefix` in the last flag of Karpenter's pod that has it.
    fn karpenter_flag(&self, prefix: &str) -> Option<&str> {
        let flags = &self.karpenter.as_ref()?.flags;
        flags
            .iter()
            .rev()
            .find_map(|flag| flag.strip_prefix(prefix))
    }
}

/// Returns what Cluster Autoscaler reads of a pod to decide whether it can drain the pod's node.
pub(super) fn drain_facts(names: &mut Names, pod: &Pod) -> DrainFacts {
    let meta = &pod.metadata;
    let controller = meta.controller();
    let is_daemon = drainability::is_daemon(
        controller.map(|owner| &*owner.kind),
        meta.annotation(DAEMON_SET_POD),
    );
    let is_controller_missing =
        controller.is_some_and(|owner| is_in_unexpected_group(owner, is_daemon));

    let local_volumes: Vec<&str> = pod
        .spec
        .volumes
        .iter()
        .filter(|volume| volume.is_on_local_disk())
        .map(|volume| &*volume.name)
        .filter(|name| !drainability::is_safe_volume(meta.annotation(SAFE_LOCAL_VOLUMES), name))
        .collect();

    let fails_readiness = pod
        .status
        .conditions
        .iter()
        .any(|condition| condition.type_ == "Ready" && condition.status != "True");
    let grace = grace_period(pod.spec.termination_grace_period_seconds);

    DrainFacts {
        controller_kind: controller.map_or(Name::NONE, |owner| names.intern(&owner.kind)),
        is_controller_missing,
        is_daemon,
        is_mirror: meta.annotation(MIRROR).is_some(),
        is_finished: PodPhase::parse(Some(&pod.status.phase)).is_finished(),
        is_unready: pod.status.phase == "Pending" || fails_readiness,
        safe_to_evict: meta.annotation(SAFE_TO_EVICT).and_then(SafeToEvict::parse),
        local_volumes: names.intern_nonempty(&local_volumes.join(",")),
        overdue_at: meta
            .deletion_timestamp
            .map(|time| time.saturating_add(grace).unwrap_or(Timestamp::MAX)),
    }
}

/// Returns whether Cluster Autoscaler looks for a pod's controller in another API group than the controller's.
fn is_in_unexpected_group(controller: &Owner, is_daemon: bool) -> bool {
    let group = controller
        .api_version
        .split_once('/')
        .map_or("", |(group, _)| group);
    drainability::controller_lookup_group(&controller.kind, group, is_daemon)
        .is_some_and(|expected| expected != group)
}
