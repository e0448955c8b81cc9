//! The properties of a pod template that affect a handover.

use super::PodView;
use super::hold::Mode;

/// The properties of a workload's pod template. All have their default values if the template is unknown, as in a
/// Rollout that uses `workloadRef`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct TemplateView {
    /// A serving container has no `preStop` hook that sleeps, so it can stop serving as soon as the pod is deleted.
    pub lacks_pre_stop_hook: bool,
    /// A regular container has a `preStop` hook of any kind, so Belay must not change when the containers stop.
    pub has_pre_stop_hook: bool,
    pub has_readiness_gate: bool,
    /// The pod has no readiness probe, startup probe or readiness gate, so it is ready before it can serve.
    pub lacks_readiness_probe: bool,
    /// The pod can run only on one node, which the template specifies by name.
    pub is_pinned_to_node: bool,
    /// The template selects nodes or has claims, so only the API server can show whether a pod has another node.
    pub can_be_pinned: bool,
    /// A required pod affinity selects the template's own pods on the same node. While one of them runs, a replacement
    /// cannot start on a node that has none, even on a new node.
    pub has_self_affinity: bool,
    /// The pod is a well-known database, broker or cache.
    pub is_data_store: bool,
    /// The pod can write to a claim, a network volume or a `hostPath` volume.
    pub has_writable_volume: bool,
    /// The strictest of the topology spread constraints.
    pub spread: Option<Spread>,
    /// `terminationGracePeriodSeconds`.
    pub grace_period_seconds: Option<i64>,
    /// How long the probes allow the slowest container to start.
    pub declared_startup_seconds: u32,
}

/// How strict a topology spread constraint is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Spread {
    /// `ScheduleAnyway`.
    Preferred,
    /// `DoNotSchedule`.
    Required,
}

impl TemplateView {
    /// Returns the properties of these pods, which differ from their template if Belay added a sleep to all of them.
    #[must_use]
    pub fn of_pods<'a>(self, pods: impl IntoIterator<Item = &'a PodView>) -> Self {
        let mut active = pods.into_iter().filter(|pod| pod.is_active()).peekable();
        let has_pod = active.peek().is_some();
        if has_pod && active.all(|pod| pod.shutdown.has_added_sleep) {
            return self.with_delayed_stop();
        }
        self
    }

    /// Returns whether a detached pod would stop immediately, and has nothing that removes it from its Services.
    pub fn needs_endpoint_removal(self) -> bool {
        self.lacks_pre_stop_hook && !self.has_pre_stop_hook && !self.has_readiness_gate
    }

    /// Returns the properties of pods that this method hands over. Detach removes a pod from its Services before it
    /// stops, which has the effect of a sleep.
    #[must_use]
    pub fn handed_over_by(self, mode: Mode) -> Self {
        if mode == Mode::Detach && self.needs_endpoint_removal() {
            return self.with_delayed_stop();
        }
        self
    }

    /// Belay delays the stop only of a pod without a hook.
    fn with_delayed_stop(self) -> Self {
        Self {
            lacks_pre_stop_hook: self.lacks_pre_stop_hook && self.has_pre_stop_hook,
            ..self
        }
    }

    /// Describes the properties that make a handover lose requests, each with its fix. `subject` is the pod or workload.
    pub fn warnings(self, subject: &str) -> Vec<String> {
        let mut warnings = Vec::new();
        // During a sleep, the replacement of an evicted pod already writes to the same volume.
        if self.lacks_pre_stop_hook && !self.has_writable_volume {
            warnings.push(format!(
                "{subject} has no preStop hook that delays its serving containers, so a few requests can fail when the \
                 old pod stops; add lifecycle.preStop.sleep.seconds: 5"
            ));
        }
        if self.lacks_readiness_probe {
            warnings.push(format!(
                "{subject} has no readiness probe, so the old pod can stop before its replacement serves; add one"
            ));
        }
        warnings
    }
}
