//! Cleans up a surge on an autoscaler whose Deployment was deleted, or that now targets a different workload. Nothing
//! else would restore the autoscaler's minimum.
//!
//! # Events
//!
//! - `SurgeEnded` (Normal, ScaleBack, HorizontalPodAutoscaler or ScaledObject): Belay restored the minimum, because the
//!   autoscaler's workload was deleted or the autoscaler now targets another workload. No action is needed.

use super::scale_target::{ScaleTarget, describe_number};
use crate::action::{Action, Event, Reference};
use crate::view::AutoscalerView;

/// Returns the actions that end the surge of an autoscaler that no longer scales the workload that it was raised for.
pub fn leftover(autoscaler: &AutoscalerView) -> Vec<Action> {
    let scale_target = ScaleTarget::of_autoscaler(autoscaler);
    let Some(record) = scale_target.record else {
        return Vec::new();
    };

    let mut steps = vec![scale_target.restore()];
    if record.is_raised() && !scale_target.was_changed() {
        let number = describe_number(record.original);
        let note = format!(
            "{} was restored to {number}: the workload that it was raised for was deleted or is no longer the target",
            scale_target.field()
        );
        steps.push(surge_ended_event(autoscaler, note));
    }
    steps
}

fn surge_ended_event(autoscaler: &AutoscalerView, note: String) -> Action {
    let object = &autoscaler.object;
    Action::Event(Event {
        namespace: object.namespace.clone(),
        regarding: Reference {
            api_version: autoscaler.scaler_kind.api_version(),
            kind: autoscaler.scaler_kind.kind(),
            name: object.name.clone(),
            uid: object.uid.clone(),
            field: None,
        },
        related: None,
        warning: false,
        reason: "SurgeEnded",
        action: "ScaleBack",
        note,
    })
}

#[cfg(test)]
mod tests;
