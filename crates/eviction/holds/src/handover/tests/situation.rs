//! The state of a workload relative to one held pod.

use crate::handover::awaited::Awaited;
use crate::handover::restart;
use crate::handover::situation::{Replacement, served_by};
use crate::testing::{NEW, OLD, REPLACEMENT, Scene, pod, replica_set};
use crate::view::{PodPhase, PodView, Strategy};
use belay_testing::after;

fn describe_situation(scene: &Scene) -> String {
    let workload = scene.workload();
    if let Some(pod) = served_by(&workload, &scene.pods[0], scene.now) {
        return format!("Served by {}", pod.name);
    }
    match restart::awaited(&workload, &scene.pods[0], scene.now) {
        Awaited::Rolling(replacement) => format!("Rolling: {}", replacement.reason()),
        Awaited::Rollout => "Settling".into(),
        Awaited::Restart | Awaited::NodeRemoval => "Steady".into(),
        other => format!("{other:?}"),
    }
}

fn check(table: Vec<(&str, Scene, &str)>) {
    for (name, scene, expected) in table {
        assert_eq!(describe_situation(&scene), expected, "{name}");
    }
}

#[test]
fn rolled_out_workload_is_steady() {
    let quiet_with = |modify: fn(&mut Scene)| Scene::quiet().with(modify);
    check(vec![
        (
            "one available pod of the newest revision",
            Scene::quiet(),
            "Steady",
        ),
        (
            "the node does not have to be marked for removal",
            quiet_with(|scene| scene.leaving.clear()),
            "Steady",
        ),
        (
            "the pod is not available yet",
            quiet_with(|scene| scene.deployment.status.available = 0),
            "Settling",
        ),
        (
            "a pod of an old revision still runs",
            quiet_with(|scene| scene.deployment.status.replicas = 2),
            "Settling",
        ),
        (
            "no pod is counted as updated, so the newest ReplicaSet does not exist yet",
            quiet_with(|scene| scene.deployment.status.updated = 0),
            "Unobserved",
        ),
        (
            "a newer spec was not observed",
            quiet_with(|scene| scene.deployment.generation = 2),
            "Unobserved",
        ),
    ]);
}

#[test]
fn newest_revision_needs_matching_slot_and_generation() {
    let rolling_with = |modify: fn(&mut Scene)| Scene::rolling().with(modify);
    check(vec![
        (
            "revision, slot and generation agree",
            Scene::rolling(),
            "Rolling: ReplacementNotCreated",
        ),
        (
            "the Deployment has no revision",
            rolling_with(|scene| scene.deployment.revision = None),
            "Unobserved",
        ),
        (
            "its ReplicaSet is not in the cache yet",
            rolling_with(|scene| drop(scene.sets.pop())),
            "Unobserved",
        ),
        (
            "the generation is observed, the revision is still the old ReplicaSet's",
            rolling_with(|scene| scene.deployment.revision = Some(1)),
            "Unobserved",
        ),
        (
            "the ReplicaSet of that revision is of another slot",
            rolling_with(|scene| scene.sets[1].slot = Some("b".into())),
            "Unobserved",
        ),
        (
            "another client removed the slot, and the rollback is not observed",
            rolling_with(|scene| (scene.deployment.slot, scene.deployment.generation) = (None, 3)),
            "Unobserved",
        ),
        (
            "a user's rollout with the same slot",
            Scene::quiet().with(|scene| {
                scene.deployment.revision = Some(2);
                scene.sets.push(replica_set(NEW, 2, None));
            }),
            "Rolling: ReplacementNotCreated",
        ),
    ]);
}

#[test]
fn replacement_must_be_newest_available_and_on_stable_node() {
    let ready_with = |modify: fn(&mut Scene)| Scene::ready_for(0).with(modify);
    let waiting =
        |seconds| Scene::ready_for(seconds).with(|scene| scene.deployment.min_ready_seconds = 10);
    check(vec![
        (
            "ready, and no minReadySeconds to wait for",
            Scene::ready_for(0),
            "Served by web-58c6-y",
        ),
        (
            "ready for minReadySeconds",
            waiting(10),
            "Served by web-58c6-y",
        ),
        (
            "ready for one second less than minReadySeconds",
            waiting(9),
            "Rolling: ReplacementNotAvailable",
        ),
        (
            "its node is being removed",
            ready_with(|scene| scene.leaving.push("node-2")),
            "Rolling: ReplacementOnDoomedNode",
        ),
        (
            "the replacement is on the held pod's node",
            ready_with(|scene| {
                scene.leaving.clear();
                scene.replacement().node = Some("node-1".into());
            }),
            "Rolling: ReplacementOnDoomedNode",
        ),
        (
            "terminating pod",
            ready_with(|scene| scene.replacement().terminating = true),
            "Rolling: ReplacementNotCreated",
        ),
        (
            "failed pod",
            ready_with(|scene| scene.replacement().phase = PodPhase::Failed),
            "Rolling: ReplacementNotCreated",
        ),
        (
            "unready pod",
            ready_with(|scene| scene.replacement().ready_since = None),
            "Rolling: ReplacementNotReady",
        ),
        (
            "the replacement belongs to an old revision",
            ready_with(|scene| scene.replacement().replica_set = Some("rs-older".into())),
            "Rolling: ReplacementNotCreated",
        ),
        (
            "a newer spec is not observed, so the replacement may belong to an old revision",
            ready_with(|scene| scene.deployment.generation = 3),
            "Unobserved",
        ),
        (
            "two pods of the newest revision are available, and only one is held",
            Scene::quiet().with(|scene| scene.pods.push(pod("web-7d9f-z", OLD, "node-2"))),
            "Served by web-7d9f-z",
        ),
    ]);
}

#[test]
fn reason_describes_most_advanced_replacement() {
    let candidate = |name: &str, modify: fn(&mut PodView)| {
        let mut candidate = pod(name, NEW, "node-2");
        modify(&mut candidate);
        candidate
    };
    // Ordered from closest to being available to farthest.
    let order = [
        candidate("available-soon", |pod| pod.ready_since = Some(after(-1))),
        candidate("not-ready", |pod| pod.ready_since = None),
        candidate("starting", |pod| {
            (pod.ready_since, pod.phase) = (None, PodPhase::Pending);
        }),
        candidate("nowhere", |pod| {
            (pod.ready_since, pod.phase, pod.node, pod.unschedulable) =
                (None, PodPhase::Pending, None, true);
        }),
        candidate("doomed", |pod| pod.node = Some("node-1".into())),
    ];
    let reasons = [
        "ReplacementNotAvailable",
        "ReplacementNotReady",
        "ReplacementStarting",
        "ReplacementUnschedulable",
        "ReplacementOnDoomedNode",
    ];
    for (first, reason) in reasons.iter().enumerate() {
        let mut scene = Scene::rolling();
        scene.deployment.min_ready_seconds = 10;
        scene.pods.extend(order[first..].iter().cloned());
        assert_eq!(describe_situation(&scene), format!("Rolling: {reason}"));
        scene.pods[1..].reverse();
        assert_eq!(
            describe_situation(&scene),
            format!("Rolling: {reason}"),
            "in the other order"
        );
    }
    let recreate = Scene::rolling().with(|scene| scene.deployment.strategy = Strategy::Recreate);
    assert_eq!(
        restart::awaited(&recreate.workload(), &recreate.pods[0], recreate.now),
        Awaited::Rolling(Replacement::AfterTermination)
    );
    assert_eq!(
        describe_situation(&Scene::starting()),
        "Rolling: ReplacementStarting",
        "{REPLACEMENT}"
    );
}
