//! Projects when a pod leaves its node, and how long that takes.

use belay_core::duration::{grace_period, saturating_seconds};
use belay_core::eviction::Controller;
use belay_decide::order::Group;
use belay_decide::view::Shutdown;
use belay_objects::Toleration;

use super::condition;
use super::removers::pod_controller;
use crate::watch::subset::PodSubset;

pub(super) fn view(pod: &PodSubset) -> Shutdown {
    let controller = pod_controller(&pod.metadata);
    Shutdown {
        group: Group::new(
            controller == Controller::DaemonSet,
            pod.spec.priority.unwrap_or(0),
        ),
        is_skipped_by_karpenter: controller == Controller::Kubelet
            || pod
                .spec
                .tolerations
                .iter()
                .any(Toleration::tolerates_disruption),
        // The Eviction API sets the condition before it deletes the pod (`pkg/registry/core/pod/storage/eviction.go`).
        is_evicted: condition(&pod.status.conditions, "DisruptionTarget").is_some_and(|it| {
            it.status == "True" && it.reason.as_deref() == Some("EvictionByEvictionAPI")
        }),
        grace_seconds: saturating_seconds(
            grace_period(pod.spec.termination_grace_period_seconds).as_secs(),
        ),
        deletion_second: pod
            .metadata
            .deletion_timestamp
            .as_ref()
            .map_or(0, |at| saturating_seconds(at.0.as_second())),
    }
}
