//! The pages of plans and of devices.

use belay_simulate::Reason;

use super::assert_documented;

fn is_of_plans(reason: Reason) -> bool {
    reason != Reason::SchedulingGates && !reason.is_unpredictable()
}

#[test]
fn every_reason_of_a_plan_is_explained() {
    let reasons = Reason::ALL.iter().filter(|reason| is_of_plans(**reason));
    assert_documented("docs/consolidation.md", reasons.map(|reason| reason.as_str()));
}

#[test]
fn every_reason_that_only_fit_and_template_have_is_explained() {
    let reasons = Reason::ALL.iter().filter(|reason| !is_of_plans(**reason));
    assert_documented("docs/devices.md", reasons.map(|reason| reason.as_str()));
}

#[test]
fn every_gate_of_devices_is_explained() {
    assert_documented("docs/devices.md", belay_simulate::devices::Features::GATES);
}

#[test]
fn every_step_of_a_command_and_every_reason_to_withdraw_it_is_explained() {
    use belay_decide::consolidation::{Reason, Step};
    assert_documented(
        "docs/execute.md",
        Step::ALL.map(Step::as_str).into_iter().chain(Reason::ALL.map(Reason::as_str)),
    );
}
