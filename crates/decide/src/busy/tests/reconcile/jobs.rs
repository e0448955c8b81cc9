//! Tests for a worker that runs consecutive jobs.

use super::*;
use crate::busy::OnBusy;
use crate::busy::reconcile::NodeDrain;
use crate::view::hold::HoldReason;

fn worker() -> Scene {
    Scene::busy_for(0).with(|scene| scene.rule.max_busy = SignedDuration::from_secs(90))
}

/// Runs 20-second jobs with 3-second gaps for ten minutes, and returns the seconds in which the pod was unprotected.
fn free_seconds(mut scene: Scene) -> Vec<i64> {
    let is_free = |second: &i64| {
        scene.say(if second % 23 < 20 { "Busy" } else { "Idle" });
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
fn they_do_where_the_node_shows_a_drain_that_makes_no_hold() {
    let table = [
        (NodeDrain::Removing, OnBusy::Hold, 92),
        (NodeDrain::Unknown, OnBusy::Hold, 92),
        (NodeDrain::Cordoned, OnBusy::Allow, 92),
        (NodeDrain::Cordoned, OnBusy::Hold, 600),
    ];
    for (node, on_busy, from) in table {
        let free = free_seconds(worker().with(|scene| (scene.node, scene.rule.on_busy) = (node, on_busy)));
        assert_eq!(free, (from..600).collect::<Vec<_>>(), "{node:?}, {on_busy:?}");
    }
}

#[test]
fn the_beginning_of_the_next_job_is_written_a_hundredth_of_max_busy_after_the_last() {
    let mut scene = Scene::busy_for(0).at(20).with(|scene| scene.say("Idle"));
    scene.look();
    let mut scene = scene.at(23).with(|scene| scene.say("Busy"));
    assert_quiet(&scene);
    assert_eq!(scene.look().wake_at, Some(after(216)));
    let mut scene = scene.at(216);
    scene.look();
    assert_eq!(scene.marks(), busy(&after(23).to_string()));
}

#[test]
fn they_do_during_a_drain_and_no_more_once_it_was_given_up() {
    let mut scene = worker().holding(HoldReason::Busy, 0);
    scene.holds[0].spec.deadline = after(90);
    let going_on = scene.clone().with(|scene| scene.node = NodeDrain::Cordoned);
    assert_eq!(free_seconds(going_on), (92..600).collect::<Vec<_>>());
    // From the first job after the deadline to the first job that starts a minute after the release.
    assert_eq!(free_seconds(scene), (92..161).collect::<Vec<_>>());
}

#[test]
fn a_new_job_is_not_forgotten_when_its_patch_is_refused() {
    let mut scene = worker().at(85).with(|scene| scene.say("Idle"));
    scene.look();
    let mut scene = scene.at(88).with(|scene| scene.say("Busy"));
    scene.memory = scene.plan().memory.and_then(|memory| memory.unwritten(scene.memory.as_ref()));
    let mut scene = scene.at(95);
    assert_eq!(in_words(&scene.look()), [["w: patch"]]);
    assert_eq!(scene.marks(), busy(&after(88).to_string()));
}

#[test]
fn the_deletion_cost_goes_with_the_job_and_the_other_hints_after_the_debounce() {
    let mut scene = worker().with(|scene| scene.rule.hints.deletion_cost = true);
    for (phase, cost) in [("Busy", Some("1048576")), ("Idle", None), ("Busy", Some("1048576"))] {
        scene.say(phase);
        scene.look();
        assert_eq!((scene.mark(&key(DELETION_COST)), scene.mark(&key(SAFE_TO_EVICT))), (cost, Some("false")));
    }
}

#[test]
fn a_pod_that_ends_in_its_job_is_told_as_free_by_one_last_patch() {
    for phase in [PodPhase::Succeeded, PodPhase::Failed] {
        let mut scene = worker().with(|scene| scene.pod.phase = phase);
        scene.look();
        assert_eq!(scene.marks(), FREE);
        assert_quiet(&scene);
    }
}
