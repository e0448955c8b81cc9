use proptest::prelude::*;

use super::*;
use crate::handover::plan::{Input, Preflight};
use crate::testing::{NEW, Scene, cordoned_long_ago, describe_plan, pod, replica_set};
use crate::view::hold::{HoldStatus, HoldTrigger, Mode, Phase};
use crate::view::{PodPhase, Startup, Strategy};
use belay_testing::{START, after, runner};

const STARTING: &str = "ReplacementNotReady detached";
const DONE: &str = "HandedOver evicted";

/// Every pod is detached, and the replacements `x`, `y`, … are starting.
fn detached(replicas: i32) -> Scene {
    let mut scene = Scene::crowded(Mode::Detach, replicas);
    scene.settle();
    scene.now = after(1);
    for name in ["x", "y", "z"].into_iter().take(scene.holds.len()) {
        scene.add_pod(name);
    }
    scene.settle();
    scene
}

fn ready(scene: &mut Scene, name: &str) {
    scene.named(name).ready_since = Some(scene.now);
    scene.settle();
}

#[test]
fn hold_is_updated_before_the_pod_is_detached_and_nothing_else_is_written() {
    let plan = Scene::crowded(Mode::Detach, 1).plan();
    assert_eq!(
        describe_plan(&plan),
        [[
            "a: Active AwaitingDetach",
            "event: EvictionHeld",
            "a: detach"
        ]]
    );
    let status = &detached(1).holds[0].status;
    assert_eq!(
        (status.method, &*status.method_reason),
        (Some(Mode::Detach), "Specified")
    );
}

#[test]
fn handover_costs_eight_writes() {
    let steps: [fn(&mut Scene); 7] = [
        |_| (),
        |_| (),
        |scene| {
            let pod = scene.add_pod("x");
            pod.phase = PodPhase::Pending;
            pod.node = None;
        },
        |scene| scene.named("x").node = Some("node-2".into()),
        |scene| scene.named("x").phase = PodPhase::Running,
        |scene| scene.named("x").ready_since = Some(scene.now),
        |scene| drop(scene.pods.remove(0)),
    ];

    let mut scene = Scene::crowded(Mode::Detach, 1);
    let mut writes = Vec::new();
    for step in steps {
        step(&mut scene);
        let plan = scene.plan();
        writes.extend(plan.actions().cloned());
        scene.apply(plan);
    }

    assert_eq!(scene.holds[0].status.phase, Phase::Completed);
    // The webhook's creation of the hold is the eighth.
    assert_eq!(writes.len(), 7, "{writes:#?}");
}

#[test]
fn missing_replacement_is_reported_after_five_seconds() {
    let mut scene = Scene::crowded(Mode::Detach, 1);
    scene.settle();
    assert_eq!(scene.summary(), ["AwaitingDetach detached"]);
    assert_eq!(scene.plan().wake_at, Some(after(5)));

    scene.now = after(5);
    scene.settle();
    assert_eq!(scene.summary(), ["ReplacementNotCreated detached"]);
    assert_eq!(scene.holds[0].status.wait.unwrap().since, START);
}

#[test]
fn failed_pod_above_max_surge_is_evicted_without_its_client() {
    for (has_second_extra_pod, expected) in [(false, "Failed detached"), (true, "Failed evicted")] {
        let mut scene = detached(1);
        scene.settings().consent = crate::policy::Consent::Default;
        scene.removals.insert("node-1", cordoned_long_ago());
        if has_second_extra_pod {
            scene.add_pod("y");
        }
        scene.preflight = Some(Preflight {
            member_rejection: Some("exceeded quota".into()),
            ..Preflight::default()
        });

        scene.settle();
        assert_eq!(scene.summary(), [expected]);
    }
}

#[test]
fn pods_are_detached_concurrently_within_the_limit() {
    let table = [
        (10, None, 3),
        (2, None, 2),
        (10, Some(Spread::Preferred), 3),
        (10, Some(Spread::Required), 1),
    ];
    for (limit, spread, expected) in table {
        let mut scene = Scene::crowded(Mode::Detach, 3);
        (
            scene.settings().max_detached_pods,
            scene.deployment.template.spread,
        ) = (limit, spread);
        assert_eq!(scene.settle(), []);
        assert_eq!(
            scene.pods.iter().filter(|pod| pod.is_detached()).count(),
            expected,
            "{limit} {spread:?}"
        );
    }
}

#[test]
fn each_available_replacement_releases_one_pod() {
    let mut scene = detached(3);
    assert_eq!(scene.summary(), [STARTING; 3]);
    ready(&mut scene, "z");
    assert_eq!(scene.summary(), [DONE, STARTING, STARTING]);
    ready(&mut scene, "x");
    assert_eq!(scene.summary(), [DONE, DONE, STARTING]);
}

#[test]
fn replacement_on_a_leaving_node_releases_only_a_pod_whose_eviction_was_requested() {
    for (trigger, expected) in [
        (HoldTrigger::Eviction, DONE),
        (HoldTrigger::NodeRemoval, "ReplacementOnDoomedNode detached"),
    ] {
        let mut scene = detached(1).with(|scene| scene.leaving.push("node-2"));
        scene.holds[0].spec.trigger = trigger;
        ready(&mut scene, "x");
        assert_eq!(scene.summary(), [expected]);
    }
}

#[test]
fn concurrent_drains_do_not_wait_for_each_other() {
    let mut scene =
        Scene::crowded(Mode::Detach, 2).with(|scene| scene.settings().max_detached_pods = 1);
    let mut second = scene.holds.remove(1);
    // The second pod replaced another one in an earlier drain, whose hold ended after the first hold had started.
    let earlier = HoldView {
        created_at: after(-20),
        ..crate::testing::hold("gone", crate::testing::OLD)
    };
    let status = earlier
        .status
        .released(Outcome::HandedOver, String::new(), START);
    scene.holds.push(HoldView { status, ..earlier });
    (scene.named("b").created_at, scene.named("b").node) = (after(-10), Some("node-4".into()));
    scene.leaving.push("node-4");
    scene.settle();
    second.spec.victim_node = "node-4".into();
    scene.holds.push(second);
    scene.add_pod("x");
    ready(&mut scene, "x");
    assert_eq!(
        [&scene.summary()[0], &scene.summary()[2]],
        [DONE, "AwaitingDetach detached"]
    );
}

#[test]
fn pod_without_a_pre_stop_hook_is_released_after_a_delay() {
    let mut without_hook =
        detached(1).with(|scene| scene.deployment.template.lacks_pre_stop_hook = true);
    ready(&mut without_hook, "x");
    assert_eq!(without_hook.plan().wake_at, Some(after(4)));
    without_hook.now = after(4);
    without_hook.settle();
    assert_eq!(without_hook.summary(), [DONE]);
}

#[test]
fn pod_that_was_already_broken_does_not_block_the_release() {
    let mut scene = detached(1);
    scene.pods.push(PodView {
        ready_since: None,
        ..pod("broken", crate::testing::OLD, "node-3")
    });
    scene.scale_to(2);
    scene.settle();
    assert_eq!(scene.summary(), [STARTING]);
    ready(&mut scene, "x");
    assert_eq!(scene.summary(), [DONE]);
}

#[test]
fn pods_wait_their_turn_next_to_a_broken_pod() {
    let mut scene =
        Scene::crowded(Mode::Detach, 2).with(|scene| scene.settings().max_detached_pods = 1);
    scene.pods.push(PodView {
        ready_since: None,
        ..pod("broken", crate::testing::OLD, "node-3")
    });
    scene.scale_to(3);
    scene.settle();
    for (name, expected) in [
        ("x", [DONE, "ReplacementNotCreated detached"]),
        ("y", [DONE, DONE]),
    ] {
        scene.now += jiff::SignedDuration::from_secs(10);
        scene.add_pod(name);
        ready(&mut scene, name);
        assert_eq!(scene.summary(), expected);
    }
}

#[test]
fn return_of_one_pod_does_not_release_another() {
    let mut scene = Scene::crowded(Mode::Detach, 2);
    let later = scene.holds.remove(1);
    scene.settle();
    scene.add_pod("x");
    scene.now = after(100);
    scene.holds.push(HoldView {
        created_at: after(100),
        ..later
    });
    scene.settle();
    scene.add_pod("y");
    scene.holds[0].status =
        scene.holds[0]
            .status
            .released(Outcome::Abandoned, String::new(), after(100));
    scene.settle();
    assert_eq!(scene.summary(), ["Abandoned", STARTING]);
}

#[test]
fn deletion_of_one_pod_does_not_release_another() {
    let mut scene =
        Scene::crowded(Mode::Detach, 3).with(|scene| scene.settings().max_detached_pods = 1);
    scene.settle();
    scene.named("a").terminating = true;
    scene.settle();
    scene.add_pod("x").ready_since = Some(START);
    scene.add_pod("y").ready_since = Some(START);
    scene.settle();
    assert_eq!(
        scene.summary(),
        ["VictimGone evicted", DONE, "AwaitingDetach detached"]
    );
}

#[test]
fn replaced_pod_is_evicted_until_its_deadline_and_then_returned() {
    let mut scene = detached(1);
    scene.named("x").ready_since = Some(scene.now);
    scene.apply(scene.plan());
    for (second, expected) in [(1, "a: evict"), (599, "a: evict"), (600, "a: unmark")] {
        // A PodDisruptionBudget denies the eviction, and the requests continue.
        (scene.now, scene.holds[0].status.last_requested_at) = (after(second), Some(after(second)));
        assert_eq!(describe_plan(&scene.plan()), [[expected]]);
    }
}

#[test]
fn released_pod_is_not_evicted_while_its_replacement_is_down() {
    let mut scene = detached(1);
    scene.named("x").ready_since = Some(scene.now);
    scene.apply(scene.plan());
    scene.named("x").ready_since = None;
    scene.settle();
    assert_eq!(scene.summary(), ["HandedOver detached"]);
    ready(&mut scene, "x");
    assert_eq!(scene.summary(), [DONE]);
}

#[test]
fn pod_whose_replica_set_was_deleted_serves_until_another_pod_is_available() {
    let mut scene = detached(1).with(|scene| scene.sets.clear());
    scene.settle();
    assert!(scene.named("a").is_detached() && scene.holds[0].status.outcome.is_none());
    ready(&mut scene, "x");
    assert_eq!(scene.summary(), ["HandedOver"]);
}

#[test]
fn new_hold_of_a_pod_that_is_still_detached_waits_for_the_earlier_replacement() {
    let mut scene = detached(1);
    scene.now = after(30);
    (scene.holds[0].created_at, scene.holds[0].status) = (after(30), HoldStatus::default());
    scene.settle();
    assert_eq!(scene.summary(), [STARTING]);
}

#[test]
fn pod_is_detached_during_a_rollout_only_if_the_rollout_is_stuck() {
    type Change = fn(&mut Scene);
    let table: [(&str, Change, bool); 7] = [
        ("progressing", |_| {}, false),
        (
            "as slow as the held pod",
            |scene| scene.named("a").startup = Startup::Took(46),
            false,
        ),
        (
            "twice as slow as the held pod",
            |scene| scene.named("a").startup = Startup::Took(45),
            true,
        ),
        (
            "failed",
            |scene| scene.deployment.has_failed_rollout = true,
            true,
        ),
        ("paused", |scene| scene.deployment.paused = true, true),
        (
            "the image is missing",
            |scene| scene.named("new").problem = Some("ImagePullBackOff".into()),
            true,
        ),
        (
            "never ready",
            |scene| scene.deployment.progress_deadline_seconds = Some(60),
            true,
        ),
    ];
    for (name, change, expected) in table {
        let mut scene = Scene::crowded(Mode::Detach, 1);
        scene.sets.push(replica_set(NEW, 2, None));
        scene.pods.push(PodView {
            created_at: after(-90),
            ready_since: None,
            ..pod("new", NEW, "node-2")
        });
        (scene.deployment.revision, scene.deployment.status.replicas) = (Some(2), 2);
        scene.named("a").startup = Startup::Took(100);
        let mut scene = scene.with(change);
        scene.settle();
        assert_eq!(scene.named("a").is_detached(), expected, "{name}");
        assert!(!scene.holds[0].status.phase.is_released(), "{name}");
    }
}

#[test]
fn pod_is_not_detached_while_its_replica_set_scales_down() {
    let mut scene = Scene::crowded(Mode::Detach, 2).with(|scene| scene.scale_to(1));
    scene.settle();
    assert_eq!(scene.summary(), ["RolloutNotObserved"; 2]);
}

#[test]
fn detached_pod_is_returned_as_soon_as_no_handover_is_needed() {
    type Change = fn(&mut Scene);
    let table: [(&str, Change, &str); 6] = [
        ("scaled to zero", |scene| scene.scale_to(0), "NotNeeded"),
        (
            "its ReplicaSet was scaled down",
            |scene| scene.sets[0].replicas = 0,
            "NotNeeded",
        ),
        ("opted out", |scene| scene.protection = None, "NotNeeded"),
        (
            "disabled",
            |scene| scene.settings().disabled = vec![Mode::Detach],
            "NotNeeded",
        ),
        (
            "Recreate",
            |scene| scene.deployment.strategy = Strategy::Recreate,
            "NotNeeded",
        ),
        (
            "abandoned",
            |scene| {
                (scene.named("x").node, scene.named("x").unschedulable) = (None, true);
                scene.now = after(400);
            },
            "Abandoned",
        ),
    ];
    for (name, change, expected) in table {
        let mut scene = detached(1).with(change);
        scene.settle();
        assert_eq!(scene.summary(), [expected], "{name}");
    }
}

#[test]
fn scale_down_releases_the_pods_that_are_no_longer_needed() {
    let mut scene = detached(3);
    scene.named("x").ready_since = Some(scene.now);
    scene.pods.retain(|pod| &*pod.name != "z");
    scene.scale_to(2);
    scene.settle();
    assert_eq!(scene.summary(), [DONE, DONE, STARTING]);
}

#[test]
fn expired_pod_is_left_to_its_client_for_a_minute_and_then_returned() {
    let mut scene = detached(1);
    for (second, expected) in [
        (600, "Expired detached"),
        (659, "Expired detached"),
        (660, "Expired"),
    ] {
        scene.now = after(second);
        scene.settle();
        assert_eq!(scene.summary(), [expected], "{second}");
    }
}

#[test]
fn expired_pod_is_evicted_with_the_requested_grace_period_if_its_node_terminates() {
    let mut scene = detached(1).with(|scene| scene.now = after(600));
    scene.holds[0].spec.grace_period_seconds = Some(7);
    scene.settle();
    let eviction = vec![Action::EvictPod {
        pod: scene.pods[0].object(),
        grace_period_seconds: Some(7),
    }];
    for (terminates_at, is_evicted) in [(600, true), (7200, false)] {
        let removal = crate::node_removal::NodeRemoval {
            deadline: Some(after(terminates_at)),
            ..cordoned_long_ago()
        };
        let workload = Workload {
            node_removals: [("node-1", &removal)].into(),
            ..scene.workload()
        };
        let plan = crate::handover::reconcile(&Input {
            preflight: None,
            trials: &[],
            workload: Some(&workload),
            protection: scene.protection.as_ref(),
            holds: vec![(&scene.holds[0], Some(&scene.pods[0]))],
            live: None,
            outlook: None,
            refused: None,
            rules: &crate::handover::HandoverRules::default(),
            now: scene.now,
        });
        assert_eq!(plan.sequences.contains(&eviction), is_evicted);
    }
}

#[test]
fn pod_that_another_client_returns_is_detached_once_more() {
    let mut scene = detached(1);
    for expected in ["ReplacementNotCreated detached", "Reverted"] {
        scene.pods.truncate(1);
        scene.named("a").hold_mark = None;
        scene.settle();
        assert_eq!(scene.summary(), [expected]);
    }
}

#[test]
fn switch_to_another_method_finishes_the_detached_pod_and_detaches_no_other() {
    let mut scene =
        Scene::crowded(Mode::Detach, 2).with(|scene| scene.settings().max_detached_pods = 1);
    scene.settle();
    (scene.settings().mode, scene.settings().max_detached_pods) = (Mode::Scale, 10);
    assert_eq!(scene.settle(), []);
    assert_eq!(
        scene.summary(),
        ["AwaitingDetach detached", "AwaitingDetach"]
    );
    scene.add_pod("x").ready_since = Some(START);
    assert!(
        scene
            .settle()
            .iter()
            .any(|action| matches!(action, Action::Surge { .. }))
    );
    assert_eq!(scene.summary(), [DONE, "AwaitingSurge"]);
}

proptest! {
    #![proptest_config(runner(300))]

    /// Holds arrive and replacements become ready in any order, with any limit.
    #[test]
    fn available_pods_never_drop_and_every_pod_is_handed_over(
        replicas in 1..6_i32,
        limit in 1..4_i32,
        choices in prop::collection::vec(0..12_usize, 0..40),
    ) {
        let mut scene = Scene::crowded(Mode::Detach, replicas).with(|scene| scene.settings().max_detached_pods = limit);
        let (mut unrequested, desired) = (std::mem::take(&mut scene.holds), replicas.unsigned_abs() as usize);
        // The last steps request the remaining evictions, and start the remaining pods.
        let steps = choices.into_iter().chain(std::iter::repeat_n([0, 1, 2], 2 * desired).flatten());
        for (second, choice) in (1..).zip(steps) {
            scene.now = after(second);
            let is_starting = |pod: &&mut PodView| pod.ready_since.is_none();
            let attached = scene.pods.iter().filter(|pod| pod.is_active() && !pod.is_detached()).count();
            match choice % 3 {
                0 => scene.holds.extend(unrequested.pop().map(|hold| HoldView { created_at: after(second), ..hold })),
                1 if attached < desired => scene.add_pod(&format!("new-{second}")).ready_since = None,
                _ => {
                    let mut starting: Vec<_> = scene.pods.iter_mut().filter(is_starting).collect();
                    let count = starting.len().max(1);
                    if let Some(pod) = starting.get_mut(choice / 3 % count) {
                        pod.ready_since = Some(after(second));
                    }
                }
            }
            prop_assert_eq!(scene.settle(), []);
            let serving = scene.pods.iter().filter(|pod| pod.is_active() && pod.ready_since.is_some()).count();
            prop_assert_eq!(serving, desired, "{:?}", scene.summary());
            let detached = scene.pods.iter().filter(|pod| pod.is_active() && pod.is_detached()).count();
            prop_assert!(detached <= limit.unsigned_abs() as usize);
        }
        prop_assert_eq!(scene.summary(), vec![DONE; desired]);
    }
}

#[test]
fn sibling_counts_only_after_its_replica_set_has_scaled_down() {
    struct Case {
        may_delete_pods: bool,
        unavailable_replicas: u32,
        is_released: bool,
    }
    let table = [
        Case {
            may_delete_pods: true,
            unavailable_replicas: 0,
            is_released: false,
        },
        // The ReplicaSet has deleted the sibling, which the cache does not show yet.
        Case {
            may_delete_pods: false,
            unavailable_replicas: 1,
            is_released: false,
        },
        Case {
            may_delete_pods: false,
            unavailable_replicas: 0,
            is_released: true,
        },
    ];
    for case in table {
        let mut scene = Scene::crowded(Mode::Detach, 2).with(|scene| scene.holds.truncate(1));
        scene.settle();

        scene.scale_to(1);
        scene.sets[0].may_delete_pods = case.may_delete_pods;
        scene.sets[0].unavailable_replicas = case.unavailable_replicas;
        scene.settle();
        assert_eq!(scene.pods[0].terminating, case.is_released);
    }
}

#[test]
fn replaced_pod_is_evicted_instead_of_returned_during_a_drain() {
    for (is_replaced, is_cordoned, is_evicted) in [
        (true, true, true),
        (true, false, false),
        (false, true, false),
    ] {
        let mut scene = detached(1).with(|scene| scene.protection = None);
        scene.named("x").ready_since = is_replaced.then_some(scene.now);
        if is_cordoned {
            scene.removals.insert("node-1", cordoned_long_ago());
        }

        scene.settle();
        assert_eq!(
            scene.pods[0].terminating, is_evicted,
            "{is_replaced} {is_cordoned}"
        );
        assert!(!scene.pods[0].is_detached());
    }
}
