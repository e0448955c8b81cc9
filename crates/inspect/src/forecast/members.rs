//! Finds the StatefulSet pods that a busy rule holds for the other members. This needs no live cluster.

use belay_api::config::MemberRules;
use belay_core::duration::saturating_seconds;
use belay_forecast::{BusyHold, Facts, Workload};
use belay_objects::Pod;
use jiff::Timestamp;

use super::indexes::PodIndex;
use super::installation::Installation;

pub(super) struct Members {
    rules: MemberRules,
    /// Each StatefulSet pod, its hold, and when its readiness last changed.
    pods: Vec<(PodIndex, Option<BusyHold>, Option<Timestamp>)>,
}

impl Members {
    pub(super) fn new(installation: &Installation) -> Self {
        Self {
            rules: installation.config.busy_hints.member_rules(),
            pods: Vec::new(),
        }
    }

    pub(super) fn add_pod(&mut self, pod: &Pod, position: PodIndex, workload: &Workload) {
        if !workload.is_stateful_set() {
            return;
        }
        let hold = self
            .rules
            .find(&pod.metadata.namespace, &pod.metadata.labels)
            .map(|rule| BusyHold {
                rule: rule.name.clone(),
                limit_seconds: u32::try_from(rule.max_busy.as_secs()).unwrap_or(u32::MAX),
            });
        let ready = pod
            .status
            .conditions
            .iter()
            .find(|condition| condition.type_ == "Ready");
        let changed = ready
            .and_then(|ready| ready.last_transition_time)
            .or(pod.metadata.creation_timestamp);
        self.pods.push((position, hold, changed));
    }

    /// Call this after all namespaces have been added to the installation.
    pub(super) fn apply(self, installation: &Installation, now: Timestamp, facts: &mut Facts) {
        for (position, hold, changed) in self.pods {
            let pod = &mut facts.pods[position.0];
            let is_excluded = installation
                .settings
                .rules
                .excludes(&facts.workloads[pod.workload].namespace);
            pod.member_hold = hold.filter(|_| !is_excluded);
            pod.readiness_age_seconds =
                changed.map(|time| saturating_seconds(now.duration_since(time).as_secs()));
        }
    }
}
