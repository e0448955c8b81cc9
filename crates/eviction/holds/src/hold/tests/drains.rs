//! Which eviction requests belong to the same drain.

use super::*;
use crate::view::hold::HoldTrigger;

/// Returns a request at `second`, after a one-minute hold ended with `outcome` and its restart was rolled back.
fn request_after_release(outcome: Outcome, second: i64) -> Case {
    Case::new(Scene::reverted().with(|scene| {
        let hold = &mut scene.holds[0];
        hold.spec.deadline = after(60);
        hold.status = hold.status.released(outcome, "why".into(), after(30));
        scene.deployment.records[0] = HandoverRecord {
            deadline: after(60),
            rolled_back: true,
            ..record()
        };
        scene.now = after(second);
    }))
}

#[test]
fn request_after_abandon_after_gets_new_deadline() {
    let expired = |second| request_after_release(Outcome::Expired, second);
    let with_recorded_request = |case: Case| {
        case.with(|case| case.scene.holds[0].status.last_requested_at = Some(after(100)))
    };
    let with_trigger =
        |trigger, case: Case| case.with(|case| case.scene.holds[0].spec.trigger = trigger);
    let released_long_ago = expired(900).requested_ago(900).with(|case| {
        case.memory = case.memory.map(|memory| LocalHoldState {
            last: memory.first.uptime,
            released: true,
            ..memory
        });
    });
    let table = vec![
        (
            "the request arrives within abandonAfter",
            expired(360),
            None,
        ),
        (
            "the request arrives after abandonAfter",
            expired(361),
            Some(961),
        ),
        (
            "another replica received a request in between",
            with_recorded_request(expired(459)),
            None,
        ),
        (
            "abandonAfter has passed since the other replica's request",
            with_recorded_request(expired(461)),
            Some(1061),
        ),
        (
            "this replica received requests throughout, but none was recorded",
            expired(900).requested_ago(900),
            None,
        ),
        (
            "this replica released it in the drain before",
            released_long_ago,
            Some(1500),
        ),
        (
            "the hold was deleted, and the record remains",
            expired(5000).with(|case| case.scene.holds.clear()),
            Some(5600),
        ),
        (
            "the first request after a proactive hold",
            with_trigger(HoldTrigger::NodeRemoval, expired(70)),
            Some(670),
        ),
        (
            "a proactive hold with an earlier request",
            with_recorded_request(with_trigger(HoldTrigger::NodeRemoval, expired(110))),
            None,
        ),
        (
            "protection was disabled and re-enabled, so the drain's original deadline applies",
            request_after_release(Outcome::NotNeeded, 40),
            Some(60),
        ),
        (
            "protection was re-enabled at the original deadline",
            request_after_release(Outcome::NotNeeded, 60),
            None,
        ),
    ];
    for (name, case, deadline) in table {
        let decision = case.decide();
        assert_eq!(
            decision.answer.held().map(|held| held.deadline),
            deadline.map(after),
            "{name}"
        );
        assert_eq!(
            decision.record.map(|spec| spec.deadline),
            deadline.map(after),
            "{name}"
        );
    }
}

#[test]
fn paused_deployment_prevents_new_holds_only() {
    let paused = |case: Case| {
        case.with(|case| case.scene.deployment.paused = true)
            .decide()
            .answer
            .reason()
    };
    assert_eq!(paused(Case::new(Scene::starting())), "ReplacementStarting");
    assert_eq!(paused(Case::new(Scene::requested())), "HandoverBlocked");
    assert_eq!(
        paused(request_after_release(Outcome::Expired, 361)),
        "Paused"
    );
}
