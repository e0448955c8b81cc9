//! The webhook's responses during a surge.

use std::time::Duration;

use super::*;
use crate::answer::Answer;
use crate::hold::{Facts, Request, Rules, decide};
use belay_kube_rules::Moment;

pub(super) fn answer(stage: &Stage) -> Answer {
    let workload = stage.workload();
    let facts = Facts {
        synced: true,
        victim: stage.pods.iter().find(|pod| &*pod.name == "a"),
        workload: Some(&workload),
        protection: stage.protection.as_ref(),
        hold: stage.holds.iter().find(|hold| hold.spec.victim_name == "a"),
        opt_in_error: None,
        controller_is_stopped: false,
        assumes_drain: false,
    };
    let request = Request {
        namespace: "shop",
        name: "a",
        uid: None,
        dry_run: false,
        evictor: "drainer",
        grace_period_seconds: None,
    };
    let now = Moment {
        wall: stage.now,
        uptime: Duration::ZERO,
    };
    decide(&request, &Rules::default(), &facts, None, now).answer
}

#[test]
fn webhook_denial_matches_hold_status() {
    let starting =
        |stage: &mut Stage| stage.find("d").expect("pod d should exist").ready_since = None;
    let waiting = [
        Stage::requested(&["a"]),
        Stage::surged(&["a"], 1),
        Stage::surged(&["a"], 1)
            .with_surge_pod("d", 3)
            .with(starting),
        Stage::surged(&["a"], 1)
            .with_surge_pod("d", 3)
            .with(|stage| stage.deployment.min_ready_seconds = 60),
        Stage::requested(&["a"]).with(|stage| stage.deployment.generation = 2),
    ];
    for stage in waiting {
        let held = answer(&stage);
        let updated = stage.apply_status_updates();
        assert_eq!(held.reason(), updated.holds[0].status.reason);
        assert_eq!(
            held.held().map(|held| held.awaited.as_str()),
            Some(updated.holds[0].status.message.as_str())
        );
    }
}

#[test]
fn webhook_allows_only_pods_released_by_controller() {
    let enough = Stage::surged(&["a", "b"], 1).with_surge_pod("d", 3);
    let with_released = |victim: &'static str| {
        enough
            .clone()
            .with(move |stage| stage.record().released = vec![format!("{victim}-uid")])
    };
    let plenty = Stage::requested(&["a"]).with(|stage| stage.pods.push(pod("d", SET, "node-d")));
    let table = [
        (
            "enough pods are available, but none is released",
            enough.clone(),
            "AwaitingTurn",
        ),
        (
            "the record releases this pod",
            with_released("a"),
            "Released",
        ),
        (
            "the record releases another pod, which is replaced first",
            with_released("b"),
            "ReplacementNotCreated",
        ),
        (
            "enough pods are available without a surge",
            plenty,
            "AwaitingSurge",
        ),
    ];
    for (name, stage, reason) in table {
        assert_eq!(answer(&stage).reason(), reason, "{name}");
    }
}

#[test]
fn denial_reports_available_pod_count() {
    let stage = Stage::surged(&["a"], 1)
        .with_surge_pod("d", 3)
        .with(|stage| stage.deployment.min_ready_seconds = 2);
    let held = answer(&stage);
    let held = held.held().expect("the eviction should be held");
    assert_eq!(
        held.awaited,
        "replacement pod d on node node-d is not available yet (minReadySeconds: 2); this pod keeps serving until 3 other pods are \
         available (now 2)"
    );
    assert_eq!(
        held.retry_after_seconds,
        Some(1),
        "the surge pod becomes available within three seconds"
    );
}
