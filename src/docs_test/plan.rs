//! The pages of plans and of devices.

use belay_simulate::Reason;

use super::assert_documented;

/// Of pods that never ran, which no plan moves.
const OF_NEW_PODS: [Reason; 2] = [Reason::SchedulingGates, Reason::ClaimNotFound];

/// What cannot be told of fresh nodes.
const UNPREDICTABLE: [Reason; 8] = [
    Reason::NonLocalDevice,
    Reason::PinnedDevice,
    Reason::IncompletePool,
    Reason::InvalidSelector,
    Reason::StaticPodClaim,
    Reason::SharedClaim,
    Reason::UnknownDevices,
    Reason::SearchLimit,
];

#[test]
fn every_reason_of_a_plan_is_explained() {
    let reasons = Reason::ALL.iter().filter(|reason| !OF_NEW_PODS.contains(reason) && !UNPREDICTABLE.contains(reason));
    assert_documented("docs/consolidation.md", reasons.map(|reason| reason.as_str()));
}

#[test]
fn every_reason_that_only_fit_and_template_have_is_explained() {
    assert_documented("docs/devices.md", OF_NEW_PODS.iter().chain(&UNPREDICTABLE).map(|reason| reason.as_str()));
}
