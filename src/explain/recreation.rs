//! Describes who recreates an evicted pod.

use belay_core::eviction::{Controller, Template, Timing};
use belay_decide::removers::PodFacts;
use serde::Serialize;

/// What follows the pod's eviction.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Recreation {
    /// Whether a replacement pod needs another node if this pod's node is removed.
    /// False for a pod without a controller, and for a pod that belongs to its node.
    pub(super) elsewhere: bool,
    /// Who creates the replacement, when, and from which template.
    pub(super) message: String,
}

impl Recreation {
    pub(super) fn new(pod: &PodFacts<'_>) -> Self {
        let state = pod.state;
        let kind = pod.controller_kind.unwrap_or("controller");
        let replacement = state.controller.replacement().filter(|_| state.needs_another_node());
        let message = match (replacement, state.controller) {
            (Some(replacement), _) => {
                let timing = match replacement.timing {
                    Timing::Immediately => "immediately",
                    Timing::AfterTermination => "once the pod has terminated",
                };
                let template = match replacement.template {
                    Template::Same => "the same template",
                    Template::Current => "its current template",
                };
                let verb = if state.controller == Controller::Custom { "is assumed to create" } else { "creates" };
                format!("the {kind} {verb} a replacement {timing}, from {template}")
            }
            (None, Controller::None) => "the pod has no controller, so nothing recreates it".to_owned(),
            (None, Controller::NodeOperator(operator)) => {
                format!("{} runs the pod for this node, and does not move it", operator.profile().name)
            }
            (None, controller) if controller.belongs_to_node() => "the pod belongs to its node".to_owned(),
            (None, _) => "the pod has finished or is terminating, so an eviction causes no replacement".to_owned(),
        };
        Self { elsewhere: replacement.is_some(), message }
    }
}
