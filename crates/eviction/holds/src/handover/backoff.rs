//! Ends the backoff of a replacement that has crashed on a lock of the held pod.
//!
//! After ten minutes of crashes, the kubelet restarts a container only every five minutes (`pkg/kubelet/kubelet.go`,
//! `MaxCrashLoopBackOff`). A new pod starts immediately. Only Detach needs this: Scale has deleted its surge pod, and after
//! a restart the old ReplicaSet creates a new pod.
//!
//! # Events
//!
//! - `ReplacementEvicted` (Normal, Evict, workload): The held pod is gone, and its replacement is in `CrashLoopBackOff`.
//!   Belay evicted the replacement once, so that a new pod starts without the backoff. If that pod crashes too, read
//!   its log.
//! - `ReplacementNotEvicted` (Warning, Evict, workload): The eviction of a replacement in `CrashLoopBackOff` was denied, so the
//!   workload is down until the backoff ends. Delete the pod. Set `unhealthyPodEvictionPolicy: AlwaysAllow` in the
//!   PodDisruptionBudget that the message specifies.

#[cfg(test)]
mod tests;

use super::plan::{Context, Plan};
use crate::action::{Action, Event};
use crate::policy::Mode;
use crate::view::PodView;
use crate::view::hold::{HoldView, Phase};

/// Evicts the crashing replacements of the pods that are gone, if the workload is down.
pub(super) fn reconcile(cx: Context<'_>, plan: &mut Plan) {
    let workload = cx.workload;
    let is_serving = workload.active_pods().any(|pod| pod.ready_since.is_some());
    if is_serving || !cx.settings.can_evict_pods() {
        return;
    }

    let ended: Vec<&HoldView> = cx
        .input
        .holds
        .iter()
        .filter(|(hold, victim)| {
            victim.is_none()
                && hold.status.phase == Phase::Released
                && hold.status.method == Some(Mode::Detach)
        })
        .map(|(hold, _)| *hold)
        .collect();

    for pod in workload.active_pods().filter(|pod| is_backing_off(pod)) {
        let Some(hold) = ended.iter().find(|hold| was_created_during(pod, hold)) else {
            continue;
        };

        let note = format!(
            "Evicted replacement pod {}, which was in CrashLoopBackOff, so that a new pod starts now that pod {} is gone",
            pod.name, hold.spec.victim_name
        );
        let event = Event::for_hold(hold, "ReplacementEvicted", "Evict", note)
            .about_pod(&pod.name, &pod.uid);
        plan.add(vec![Action::EvictReplacement {
            pod: pod.object(),
            event,
        }]);
    }
}

/// Returns the Event that replaces `evicted` if the API server denies the eviction.
pub fn denial_event(evicted: &Event, pod: &str, explanation: &str) -> Event {
    let note = format!(
        "Cannot evict replacement pod {pod} to end its CrashLoopBackOff: {}. Delete the pod, and set \
         unhealthyPodEvictionPolicy: AlwaysAllow in its PodDisruptionBudget.",
        explanation.trim_end_matches('.')
    );
    Event {
        warning: true,
        reason: "ReplacementNotEvicted",
        note,
        ..evicted.clone()
    }
}

pub(super) fn is_backing_off(pod: &PodView) -> bool {
    let starting = pod.startup.underway();
    starting.is_some_and(|starting| starting.is_backing_off)
}

/// The successor of an evicted replacement is created after the release, so no record is needed to evict only once.
fn was_created_during(pod: &PodView, hold: &HoldView) -> bool {
    hold.status.released_at.is_some_and(|released_at| {
        (hold.created_at.as_second()..released_at.as_second()).contains(&pod.created_at.as_second())
    })
}
