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
        let object = &autoscaler.object;
        let regarding = Reference::scaler(autoscaler.scaler_kind, &object.name, &object.uid);
        let event = Event::new(
            &object.namespace,
            regarding,
            "SurgeEnded",
            "ScaleBack",
            note,
        );
        steps.push(Action::Event(event));
    }
    steps
}

#[cfg(test)]
mod tests;
