//! Ends the backoff of a replacement that has crashed on a lock of the held pod.
//!
//! After ten minutes of crashes, the kubelet restarts a container only every five minutes (`pkg/kubelet/kubelet.go`,
//! `MaxCrashLoopBackOff`). A new pod starts immediately. Only Detach needs this: Scale has deleted its surge pod, and after
//! a restart the old ReplicaSet creates a new pod.
//!
//! # Events
//!
//! - `ReplacementEvicted` (Normal, Evict, workload): The held pod is gone, and its replacement is in `CrashLoopBackOff`.
//!   Belay evicts the replacement once, so that a new pod starts without the backoff. If that pod crashes too, read
//!   its log.

#[cfg(test)]
mod tests;

use super::hold_status::event;
use super::plan::{Input, Plan};
use super::situation::Workload;
use crate::action::Action;
use crate::policy::{Mode, Settings};
use crate::view::PodView;
use crate::view::hold::{HoldView, Phase};

/// Evicts the crashing replacements of the pods that are gone, if the workload is down.
pub(super) fn reconcile(
    input: &Input<'_>,
    workload: &Workload<'_>,
    settings: &Settings,
    plan: &mut Plan,
) {
    let is_serving = workload.active_pods().any(|pod| pod.ready_since.is_some());
    if is_serving || !settings.can_evict_pods() {
        return;
    }

    let ended: Vec<&HoldView> = input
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
            "Evicting replacement pod {}, which is in CrashLoopBackOff, so that a new pod starts now that pod {} is gone",
            pod.name, hold.spec.victim_name
        );
        plan.add(vec![
            Action::EvictPod {
                pod: pod.object(),
                grace_period_seconds: None,
            },
            event(
                hold,
                workload.deployment,
                false,
                "ReplacementEvicted",
                "Evict",
                note,
            ),
        ]);
    }
}

fn is_backing_off(pod: &PodView) -> bool {
    let starting = pod.startup.underway();
    starting.is_some_and(|starting| starting.is_backing_off)
}

/// The successor of an evicted replacement is created after the release, so no record is needed to evict only once.
fn was_created_during(pod: &PodView, hold: &HoldView) -> bool {
    hold.status.released_at.is_some_and(|released_at| {
        (hold.created_at.as_second()..released_at.as_second()).contains(&pod.created_at.as_second())
    })
}
