//! The interface between a hold's life cycle and the methods.

use super::awaited::Awaited;
use super::hold_status::held_events;
use super::plan::Plan;
use crate::action::{Action, Event};
use crate::view::PodView;
use crate::view::hold::{HoldStatus, HoldView, Outcome};

/// A way to start a replacement pod.
pub(super) trait Method<'a> {
    /// Returns how far a pod's handover is. It is called once for each open hold, oldest first.
    fn stage(&mut self, hold: &'a HoldView, pod: &'a PodView, plan: &mut Plan) -> Stage;

    /// Returns whether the method has removed the hold's pod, which no longer runs.
    fn has_removed(&self, _hold: &HoldView) -> bool {
        false
    }

    /// Returns the write that must take back a failed handover before the pod's eviction, if there is one.
    fn undo(&self, _pod: &PodView) -> Option<Action> {
        None
    }

    /// Starts or continues the handovers, and writes the status of each hold.
    fn advance(&self, holds: Vec<OpenHold<'a>>, plan: &mut Plan);
}

/// How far a handover is, according to its method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Unfinished,
    /// The pod is replaced, but is still leaving its Services.
    LeavingServices,
    /// The handover has ended with this outcome and message.
    Ended(Outcome, String),
}

/// A hold that continues.
#[derive(Clone, Debug)]
pub(super) struct OpenHold<'a> {
    pub(super) hold: &'a HoldView,
    pub(super) victim: &'a PodView,
    pub(super) awaited: Awaited<'a>,
    /// The hold's next status. A method adds only the record of its own steps.
    pub(super) status: HoldStatus,
}

impl OpenHold<'_> {
    /// Returns the actions that store the status and report it, if it has changed.
    pub(super) fn update(&self) -> Vec<Action> {
        if self.status == self.hold.status {
            return Vec::new();
        }
        self.confirm()
    }

    /// Like [`Self::update`], but always writes. The `resourceVersion` precondition then stops a controller with a stale
    /// hold before it starts a replacement.
    pub(super) fn confirm(&self) -> Vec<Action> {
        let Self { hold, status, .. } = self;
        let mut steps = vec![Action::update(hold, status.clone())];
        steps.extend(held_events(hold));

        if status.is_blocked() && !hold.status.is_blocked() {
            let pod = &hold.spec.victim_name;
            let note = format!("Handover of pod {pod} is blocked: {}", status.message);
            let event = Event::for_hold(hold, "HandoverBlocked", "Hold", note);
            steps.push(Action::Event(event.warning()));
        }
        steps
    }
}
