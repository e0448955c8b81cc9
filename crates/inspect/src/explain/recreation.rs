//! Describes whether an evicted pod returns.

use belay_core::eviction::{Controller, Template, Timing};
use belay_decide::removers::PodFacts;
use belay_simulate::{NotRecreated, Recreation as Verdict};
use serde::Serialize;

/// What follows the pod's eviction.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub(super) struct Recreation {
    /// Whether a replacement pod needs another node if this pod's node is removed.
    /// False if nothing recreates the pod, or if the API server would reject the replacement.
    pub(super) elsewhere: bool,
    /// `Recreated`, `Updated` (from a newer template), `AlreadyReplaced`, `NotRecreated`, `Rejected`, or `Unknown` if
    /// Belay could not check the replacement's admission.
    pub(super) reason: &'static str,
    /// Who creates the replacement, when, and from which template.
    pub(super) message: String,
}

impl Recreation {
    pub(super) fn new(pod: &PodFacts<'_>, verdict: &Verdict) -> Self {
        let (controller, kind) = (
            pod.state.controller,
            pod.controller_kind.unwrap_or("controller"),
        );
        let created = |source: &str| {
            let verb = if controller == Controller::Custom {
                "is assumed to create"
            } else {
                "creates"
            };
            let timing = match controller
                .replacement()
                .map(|replacement| replacement.timing)
            {
                Some(Timing::Immediately) => "immediately",
                Some(Timing::AfterTermination) | None => "once the pod has terminated",
            };
            format!("the {kind} {verb} a replacement {timing}, from {source}")
        };
        let own_template = || match controller
            .replacement()
            .map(|replacement| replacement.template)
        {
            Some(Template::Same) => created("the same template"),
            Some(Template::Current) | None => created("its current template"),
        };
        let (elsewhere, reason, message) = match verdict {
            Verdict::Recreated => (true, "Recreated", own_template()),
            Verdict::Updated {
                has_failed: true, ..
            } => (
                true,
                "Updated",
                created("a newer template, of which no pod is ready"),
            ),
            Verdict::Updated {
                needs_more: false, ..
            } => (true, "Updated", created("a newer template")),
            Verdict::Updated {
                needs_more: true, ..
            } => (
                true,
                "Updated",
                created("a newer template that requests more or has other constraints"),
            ),
            Verdict::Unknown => (
                true,
                "Unknown",
                format!(
                    "{}; Belay could not check whether it is admitted",
                    own_template()
                ),
            ),
            Verdict::Rejected(rejection) => {
                let verb = if rejection.is_certain { "would" } else { "may" };
                (
                    false,
                    "Rejected",
                    format!(
                        "the API server {verb} reject the replacement: {}",
                        rejection.message
                    ),
                )
            }
            Verdict::AlreadyReplaced => {
                let message =
                    "a handover has detached the pod, so its ReplicaSet has already replaced it";
                (false, "AlreadyReplaced", message.to_owned())
            }
            Verdict::NotRecreated(cause) => {
                (false, "NotRecreated", describe(*cause, controller, kind))
            }
        };
        Self {
            elsewhere,
            reason,
            message,
        }
    }
}

fn describe(cause: NotRecreated, controller: Controller, kind: &str) -> String {
    match (cause, controller) {
        (NotRecreated::Unmanaged, _) => {
            "the pod has no controller, so nothing recreates it".to_owned()
        }
        (NotRecreated::BelongsToNode, Controller::NodeOperator(operator)) => {
            format!(
                "{} runs the pod for this node, and does not move it",
                operator.profile().name
            )
        }
        (NotRecreated::BelongsToNode, _) => "the pod belongs to its node".to_owned(),
        (NotRecreated::Task, _) => {
            format!("the pod runs a task, and the {kind} may not start it again")
        }
        (NotRecreated::Ended, _) => {
            "the pod has finished or is terminating, so an eviction causes no replacement"
                .to_owned()
        }
    }
}
