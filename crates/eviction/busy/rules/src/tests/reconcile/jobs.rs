//! Tests for a worker that runs consecutive jobs.

use super::*;
use crate::OnBusy;
use crate::reconcile::NodeDrain;
use belay_holds::view::hold::HoldReason;

fn worker() -> Scene {
    Scene::busy_for(0).with(|scene| scene.rule.max_busy = SignedDuration::from_secs(90))
}

/// Runs 20-second jobs with 3-second gaps for ten minutes, and returns the seconds in which the pod was unprotected.
fn free_seconds(mut scene: Scene) -> Vec<i64> {
    let is_free = |second: &i64| {
        scene.set_owner_phase(if second % 23 < 20 { "Busy" } else { "Idle" });
        scene.now = after(*second);
        scene.settle();
        scene.mark(&key(DO_NOT_DISRUPT)).is_none()
    };
    (1..600).filter(is_free).collect()
}

#[test]
fn short_jobs_do_not_add_up_to_max_busy() {
    assert_eq!(free_seconds(worker()), [0; 0]);
}

#[test]
fn jobs_add_up_during_drain_without_hold() {
    let table = [
        (NodeDrain::Removing, OnBusy::Hold, 92),
        (NodeDrain::Unknown, OnBusy::Hold, 92),
        (NodeDrain::Cordoned, OnBusy::Allow, 92),
        (NodeDrain::Cordoned, OnBusy::Hold, 600),
    ];
    for (node, on_busy, unprotected_from) in table {
        let free =
            free_seconds(worker().with(|scene| (scene.node, scene.rule.on_busy) = (node, on_busy)));
        assert_eq!(
            free,
            (unprotected_from..600).collect::<Vec<_>>(),
            "{node:?}, {on_busy:?}"
        );
    }
}

#[test]
fn busy_since_updates_are_rate_limited() {
    let mut scene = Scene::busy_for(0)
        .at(20)
        .with(|scene| scene.set_owner_phase("Idle"));
    scene.reconcile_once();
    let mut scene = scene.at(23).with(|scene| scene.set_owner_phase("Busy"));
    assert_quiet(&scene);
    assert_eq!(scene.reconcile_once().wake_at, Some(after(216)));
    let mut scene = scene.at(216);
    scene.reconcile_once();
    assert_eq!(scene.marks(), busy(&after(23).to_string()));
}

#[test]
fn jobs_add_up_until_drain_is_abandoned() {
    let mut scene = worker().holding(HoldReason::Busy, 0);
    scene.holds[0].spec.deadline = after(90);
    let still_cordoned = scene.clone().with(|scene| scene.node = NodeDrain::Cordoned);
    assert_eq!(free_seconds(still_cordoned), (92..600).collect::<Vec<_>>());
    // From the first job after the deadline to the first job that starts a minute after the release.
    assert_eq!(free_seconds(scene), (92..161).collect::<Vec<_>>());
}

#[test]
fn new_job_is_remembered_after_failed_patch() {
    let mut scene = worker().at(85).with(|scene| scene.set_owner_phase("Idle"));
    scene.reconcile_once();
    let mut scene = scene.at(88).with(|scene| scene.set_owner_phase("Busy"));
    scene.memory = scene
        .plan()
        .memory
        .and_then(|memory| memory.after_failed_patch(scene.memory.as_ref()));
    let mut scene = scene.at(95);
    assert_eq!(format_plan(&scene.reconcile_once()), [["w: patch"]]);
    assert_eq!(scene.marks(), busy(&after(88).to_string()));
}

#[test]
fn deletion_cost_is_not_debounced() {
    let mut scene = worker().with(|scene| scene.rule.hints.deletion_cost = true);
    for (phase, cost) in [
        ("Busy", Some("1048576")),
        ("Idle", None),
        ("Busy", Some("1048576")),
    ] {
        scene.set_owner_phase(phase);
        scene.reconcile_once();
        assert_eq!(
            (
                scene.mark(&key(DELETION_COST)),
                scene.mark(&key(SAFE_TO_EVICT))
            ),
            (cost, Some("false"))
        );
    }
}

#[test]
fn finished_busy_pod_gets_one_final_patch() {
    for phase in [PodPhase::Succeeded, PodPhase::Failed] {
        let mut scene = worker().with(|scene| scene.pod.phase = phase);
        scene.reconcile_once();
        assert_eq!(scene.marks(), FREE);
        assert_quiet(&scene);
    }
}
