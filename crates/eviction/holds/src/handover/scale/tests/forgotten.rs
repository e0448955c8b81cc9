//! Held pods that no client evicts, because the client gave up or no eviction was ever requested.

use super::*;
use crate::action::Action;
use crate::policy::Trigger;
use crate::view::hold::{HoldTrigger, Outcome};

/// Returns a state in which the eviction of `c` was abandoned an hour ago, and that of `a` was just requested.
fn with_earlier_abandoned_hold() -> Stage {
    Stage::requested(&["c", "a"]).with(|stage| {
        let status = stage.holds[0].status.clone();
        stage.holds[0].status = status.released(Outcome::Abandoned, String::new(), after(-3600));
        stage.leaving.retain(|node| *node == "node-a");
    })
}

fn surge_of(plan: &Plan) -> Option<SurgeRecord> {
    plan.sequences
        .concat()
        .into_iter()
        .find_map(|action| match action {
            Action::Surge { record, .. } | Action::UpdateSurgeRecord { record, .. } => record,
            _ => None,
        })
}

#[test]
fn pod_of_abandoned_hold_counts_in_later_surges() {
    let stage = with_earlier_abandoned_hold();
    assert_eq!(
        surge_of(&stage.plan()).map(|record| record.floor),
        Some(3),
        "pod c counts as available"
    );

    let surged = stage.with(|stage| {
        stage.deployment.surge = Some(SurgeRecord {
            awaited: vec!["a-uid".into()],
            ..super::record()
        });
        stage.scaled(4);
        stage.holds[1].status.phase = Phase::Active;
        stage.holds[1].status.restarted_at = Some(after(2));
        stage.mark_for_scale_down("a");
    });
    let waiting = surged.clone().apply_status_updates();
    assert_eq!(
        waiting.words(),
        [[""; 0]; 0],
        "a release needs a surge pod, which does not exist yet"
    );
    let served = surged.with_surge_pod("d", 3);
    let released: Expected<'_> = &[&["Deployment: 3, record", "a-auid: Released HandedOver"]];
    let gone = served.clone().with(|stage| {
        let record = stage.record();
        (record.surge, record.awaited, record.released) = (0, Vec::new(), vec!["a-uid".into()]);
        stage.scaled(3);
        stage.pods.remove(0);
        let status = stage.holds[1].status.clone();
        stage.holds[1].status = status.released(Outcome::HandedOver, String::new(), stage.now);
    });
    check(vec![
        ("the surge pod is available", served, released),
        (
            "the surge ends when pod a is gone",
            gone,
            &[
                &["a-auid: Completed HandedOver"],
                &["Deployment: no record"],
            ],
        ),
    ]);
}

/// Returns a surge of one replica that was triggered only by cordoning these pods' nodes.
fn cordoned(victims: &[&'static str]) -> Stage {
    Stage::surged(victims, 1).with(|stage| {
        stage
            .protection
            .as_mut()
            .expect("protection should be set")
            .settings
            .trigger = Trigger::OnNodeRemoval;
        stage.cordoned = stage.leaving.clone();
        for hold in &mut stage.holds {
            hold.spec.trigger = HoldTrigger::NodeRemoval;
        }
    })
}

#[test]
fn proactive_handover_scales_down_one_pod_at_a_time() {
    let both = cordoned(&["a", "b"]).with_surge_pod("d", 3);
    let first = both.clone().with(|stage| {
        stage.values.remove("b");
        stage.find("b").expect("pod b should exist").scale_down_mark = ScaleDownMark::Free;
    });
    let released: Expected<'_> = &[&["Deployment: 3, record", "a-auid: Released HandedOver"]];
    let first_released = first.clone().with(|stage| {
        let record = stage.record();
        (record.surge, record.awaited, record.released) =
            (0, vec!["b-uid".into()], vec!["a-uid".into()]);
        stage.scaled(3);
        let status = stage.holds[0].status.clone();
        stage.holds[0].status = status.released(Outcome::HandedOver, String::new(), stage.now);
    });
    let going = first_released.apply_status_updates();
    let first_terminating = going.clone().with(|stage| stage.pods[0].terminating = true);
    let status_lagging = first_terminating
        .clone()
        .with(|stage| stage.deployment.status.replicas = 4);
    let requested = both.clone().with(|stage| {
        for hold in &mut stage.holds {
            hold.status.last_requested_at = Some(after(3));
        }
    });
    let released_for_eviction: Expected<'_> = &[
        &["b: patch"],
        &["b-buid: Active AwaitingTurn"],
        &["Deployment: record", "a-auid: Released HandedOver"],
    ];
    let other_pod_cheaper = first
        .clone()
        .with(|stage| stage.values.extend([("c", i32::MIN)]));
    check(vec![
        (
            "a scale-down could remove either pod",
            both.with(|stage| stage.find("d").expect("pod d should exist").ready_since = None)
                .apply_status_updates(),
            &[&["b: patch"]],
        ),
        (
            "only the first pod is marked, so it is released",
            first,
            released,
        ),
        ("the first pod is still running", going, &[]),
        (
            "the eviction client evicts the pod, if there is one",
            requested,
            released_for_eviction,
        ),
        (
            "no release if a scale-down would remove another pod",
            other_pod_cheaper,
            &[],
        ),
    ]);
    let actions = first_terminating.words().concat();
    assert!(
        actions.contains(&"Deployment: 4, record".to_owned()),
        "the next surge pod is added: {actions:?}"
    );
    assert!(
        !status_lagging
            .words()
            .concat()
            .iter()
            .any(|action| action.contains("no record")),
        "the surge does not end earlier"
    );
}

#[test]
fn unrequested_hold_is_deleted_instead_of_released() {
    let at_deadline = cordoned(&["a"]).with(|stage| stage.now = after(600));
    let requested = at_deadline
        .clone()
        .with(|stage| stage.holds[0].status.last_requested_at = Some(after(599)));
    let hold_deleted = at_deadline.clone().with(|stage| stage.holds.clear());
    let uncordoned = cordoned(&["a"]).apply_status_updates().with(|stage| {
        stage.now = after(500);
        stage.cordoned.clear();
    });
    check(vec![
        (
            "the hold's deadline passes",
            at_deadline,
            &[&["a-auid: delete", "event: HandoverPutOff"]],
        ),
        (
            "eviction was requested",
            requested,
            &[&["a-auid: Released Expired", "warning: HandoverFailed"]],
        ),
        (
            "the node is no longer being removed",
            uncordoned.clone(),
            &[&["a-auid: delete", "event: NodeStays"]],
        ),
        (
            "its hold is deleted",
            uncordoned.with(|stage| stage.holds.clear()),
            &[&["Deployment: 3, no record", "event: SurgeEnded"]],
        ),
    ]);
    let actions = hold_deleted.words().concat();
    assert!(
        actions.iter().any(|word| word.contains("a: hold, Doom")),
        "the hold is recreated: {actions:?}"
    );
    assert!(
        !actions.iter().any(|word| word.contains("Deployment")),
        "the surge continues: {actions:?}"
    );
}

#[test]
fn surge_ends_when_pod_and_hold_are_deleted() {
    let deleted = Stage::surged(&["a"], 1).with(|stage| stage.holds.clear());
    let gone = deleted.clone().with(|stage| drop(stage.pods.remove(0)));
    check(vec![
        ("only the hold was deleted", deleted, &[]),
        (
            "the hold and the pod were deleted",
            gone,
            &[&["Deployment: 3, no record", "event: SurgeEnded"]],
        ),
    ]);
}
