mod freeze;

use super::*;
use crate::action::Action;
use crate::policy::Mode;
use crate::testing::{NEW, Scene, pod, replica_set};
use crate::view::hold::{HoldTrigger, Outcome};
use crate::view::{PodPhase, Starting, Startup};
use belay_testing::{START, after};

const NO_HELP: Outlook = Outlook {
    is_node_being_added: false,
    is_node_returning: false,
    is_excluded_by_own_pods: false,
    is_pulling_image: false,
    budget_denies: false,
    stranded_since: None,
};

const NODE_RETURNS: Outlook = Outlook {
    is_node_returning: true,
    ..NO_HELP
};

fn outcomes(scene: &Scene) -> Vec<Option<Outcome>> {
    scene.holds.iter().map(|hold| hold.status.outcome).collect()
}

/// Every pod is detached, and no node fits its replacement.
fn unschedulable(replicas: i32) -> Scene {
    let mut scene = Scene::crowded(Mode::Detach, replicas);
    scene.settle();
    for index in 0..replicas {
        let pod = scene.add_pod(&format!("new-{index}"));
        (pod.node, pod.phase, pod.unschedulable) = (None, PodPhase::Pending, true);
    }
    scene.settle();
    scene
}

#[test]
fn rejected_write_releases_the_pod_unless_the_policy_waits() {
    let table = [
        (OnBlocked::Release, 24, None),
        (OnBlocked::Release, 25, Some(Outcome::Failed)),
        (OnBlocked::Wait, 300, None),
    ];
    for mode in [Mode::Restart, Mode::Scale, Mode::Detach] {
        for (on_blocked, second, expected) in table {
            let mut scene =
                Scene::crowded(mode, 1).with(|scene| scene.settings().on_blocked = on_blocked);
            for now in [after(0), after(second)] {
                scene.now = now;
                scene.apply(scene.plan_with(Some("frozen"), Some(NO_HELP)));
                // The write failed.
                scene.named("a").hold_mark = None;
            }
            assert_eq!(
                outcomes(&scene),
                [expected],
                "{mode:?} {on_blocked:?} {second}"
            );
            assert!(scene.holds[0].status.message.contains("frozen"), "{mode:?}");
        }
    }
}

#[test]
fn rejected_replacement_releases_the_pod_unless_a_terminating_pod_frees_the_quota() {
    for (has_terminating_pod, expected) in [(false, Some(Outcome::Failed)), (true, None)] {
        let mut scene = Scene::crowded(Mode::Detach, 1);
        scene.sets[0].failure = Some("exceeded quota".into());
        if has_terminating_pod {
            scene.add_pod("earlier").terminating = true;
        }
        scene.settle();
        assert_eq!(scene.plan().wake_at == Some(after(25)), expected.is_some());
        scene.now = after(25);
        scene.settle_with(None, Some(NO_HELP));
        assert_eq!(outcomes(&scene), [expected]);
        assert_eq!(
            scene.named("a").is_detached(),
            expected.is_none(),
            "a released pod is returned immediately"
        );
    }
}

#[test]
fn rejected_replacement_releases_no_pod_that_a_budget_blocks() {
    let mut scene = Scene::crowded(Mode::Detach, 1);
    scene.sets[0].failure = Some("exceeded quota".into());
    scene.settle();

    scene.now = after(25);
    let blocked = Outlook {
        budget_denies: true,
        ..NO_HELP
    };
    scene.settle_with(None, Some(blocked));
    let wait = scene.holds[0].status.wait;
    assert_eq!(wait.map(|wait| wait.reason), Some(WaitReason::Budget));
}

#[test]
fn unschedulable_replacement_releases_the_pods_if_nothing_can_help() {
    let (failed, waiting) = (Some(Outcome::Failed), None);
    let table = [
        (59, NO_HELP, [waiting; 3]),
        (60, NO_HELP, [failed; 3]),
        (60, NODE_RETURNS, [failed, failed, waiting]),
        (
            60,
            Outlook {
                is_node_being_added: true,
                ..NO_HELP
            },
            [waiting; 3],
        ),
        (
            60,
            Outlook {
                budget_denies: true,
                ..NO_HELP
            },
            [waiting; 3],
        ),
    ];
    for (second, outlook, expected) in table {
        let mut scene = unschedulable(3).with(|scene| scene.now = after(second));
        assert_eq!(scene.plan().needs_outlook.is_some(), second >= 60);
        scene.settle_with(None, Some(outlook));
        assert_eq!(outcomes(&scene), expected, "{second} {outlook:?}");
    }
}

#[test]
fn last_pod_is_released_once_another_pod_is_available() {
    let mut scene = unschedulable(3).with(|scene| scene.now = after(60));
    scene.settle_with(None, Some(NODE_RETURNS));
    let replacement = scene.named("new-1");
    (replacement.node, replacement.ready_since) = (Some("node-2".into()), Some(after(60)));
    assert_eq!(outcomes(&scene)[2], None);
    scene.now = after(120);
    scene.settle_with(None, Some(NODE_RETURNS));
    assert_eq!(outcomes(&scene)[2], Some(Outcome::Failed));
}

type Change = fn(&mut Scene, &mut Outlook);

fn starting(scene: &mut Scene, phase: PodPhase, starting: Starting) {
    let pod = scene.named("new");
    (pod.phase, pod.startup) = (
        phase,
        Startup::Underway(Box::new(Starting {
            since: START,
            ..starting
        })),
    );
}

fn unscheduled(scene: &mut Scene, is_nominated: bool) {
    starting(
        scene,
        PodPhase::Pending,
        Starting {
            is_nominated,
            ..Starting::default()
        },
    );
    (scene.named("new").node, scene.named("new").unschedulable) = (None, true);
}

fn initializing(scene: &mut Scene) {
    scene.named("a").startup = Startup::Took(100);
    starting(
        scene,
        PodPhase::Pending,
        Starting {
            init_container: Some("wait".into()),
            ..Starting::default()
        },
    );
}

/// Returns when the hold of pod `a` ends, and its last reason. The pod took 10 seconds to start, and its replacement
/// runs without becoming ready.
fn end_of_hold(replicas: i32, change: Change) -> (i64, WaitReason) {
    let (mut scene, mut outlook) = (Scene::crowded(Mode::Detach, replicas), NO_HELP);
    scene.holds.truncate(1);
    scene.named("a").startup = Startup::Took(10);
    scene.settle();
    scene.add_pod("new");
    change(&mut scene, &mut outlook);
    loop {
        let last = scene.holds[0].status.wait.unwrap();
        scene.settle_with(None, Some(outlook));
        if scene.holds[0].status.phase.is_released() {
            return (scene.now.duration_since(START).as_secs(), last.reason);
        }
        // Nothing changes, so only the requested wake-ups can end the hold.
        scene.now = scene.plan_with(None, Some(outlook)).wake_at.unwrap();
        scene.holds[0].status.last_requested_at = Some(scene.now);
    }
}

#[test]
#[expect(clippy::too_many_lines, reason = "one table of cases")]
fn hold_lasts_as_long_as_its_reason() {
    use WaitReason::{Budget, LastPod, Policy, Progress};
    let table: [(&str, i32, Change, (i64, WaitReason)); 22] = [
        ("never ready", 2, |_, _| {}, (60, Progress)),
        ("waits for the last pod", 1, |_, _| {}, (600, LastPod)),
        (
            "slow held pod",
            2,
            |it, _| it.named("a").startup = Startup::Took(70),
            (140, Progress),
        ),
        (
            "startup probe, but a known startup",
            2,
            |it, _| it.deployment.template.declared_startup_seconds = 300,
            (60, Progress),
        ),
        (
            "unknown startup",
            2,
            |it, _| {
                it.named("a").startup = Startup::Unknown;
                it.deployment.template.declared_startup_seconds = 300;
            },
            (300, Progress),
        ),
        (
            "raised timeout",
            2,
            |it, _| it.settings().readiness_deadline_seconds = 601,
            (60, Progress),
        ),
        (
            "crash loop",
            1,
            |it, _| {
                it.named("a").startup = Startup::Unknown;
                starting(
                    it,
                    PodPhase::Running,
                    Starting {
                        is_failing: true,
                        ..Starting::default()
                    },
                );
            },
            (600, LastPod),
        ),
        (
            "minReadySeconds",
            2,
            |it, _| {
                (it.deployment.min_ready_seconds, it.named("new").ready_since) = (200, Some(START));
            },
            (200, Progress),
        ),
        (
            "stuck mount",
            2,
            |it, _| it.named("new").phase = PodPhase::Pending,
            (60, Progress),
        ),
        (
            "pull",
            2,
            |it, out| (it.named("new").phase, out.is_pulling_image) = (PodPhase::Pending, true),
            (600, Progress),
        ),
        (
            "gate",
            2,
            |it, _| (it.named("new").phase, it.named("new").node) = (PodPhase::Pending, None),
            (60, Progress),
        ),
        (
            "not created",
            2,
            |it, _| drop(it.pods.pop()),
            (60, Progress),
        ),
        (
            "unschedulable",
            2,
            |it, _| unscheduled(it, false),
            (60, Progress),
        ),
        (
            "nominated",
            2,
            |it, _| unscheduled(it, true),
            (600, Progress),
        ),
        (
            "last pod",
            1,
            |it, _| unscheduled(it, false),
            (60, Progress),
        ),
        (
            "last pod, stranded neighbor",
            1,
            |it, out| {
                unscheduled(it, false);
                out.is_node_returning = true;
                out.stranded_since = Some(after(7));
            },
            (67, LastPod),
        ),
        (
            "init container",
            2,
            |it, _| initializing(it),
            (200, Progress),
        ),
        (
            "init container of the last pod",
            1,
            |it, _| initializing(it),
            (600, LastPod),
        ),
        (
            "init container, stranded neighbor",
            1,
            |it, out| {
                initializing(it);
                out.stranded_since = Some(after(7));
            },
            (200, Progress),
        ),
        (
            "init container that started after the neighbor was stranded",
            1,
            |it, out| {
                let init_container = Some("wait".into());
                let starting = Starting {
                    since: after(100),
                    init_container,
                    ..Starting::default()
                };
                let pod = it.named("new");
                (pod.phase, pod.startup) =
                    (PodPhase::Pending, Startup::Underway(Box::new(starting)));
                out.stranded_since = Some(START);
            },
            (160, Progress),
        ),
        (
            "budget",
            2,
            |_, out| out.budget_denies = true,
            (600, Budget),
        ),
        (
            "onBlocked",
            2,
            |it, _| it.settings().on_blocked = OnBlocked::Wait,
            (600, Policy),
        ),
    ];
    for (name, replicas, change, expected) in table {
        assert_eq!(end_of_hold(replicas, change), expected, "{name}");
    }
}

#[test]
fn only_the_policy_keeps_a_hold_whose_own_pods_exclude_every_node() {
    struct Case {
        name: &'static str,
        replicas: i32,
        change: Change,
        end: (i64, WaitReason),
    }
    fn excluded(scene: &mut Scene, outlook: &mut Outlook) {
        unscheduled(scene, false);
        outlook.is_excluded_by_own_pods = true;
    }
    let cases = [
        Case {
            name: "two replicas",
            replicas: 2,
            change: excluded,
            end: (60, WaitReason::Progress),
        },
        Case {
            name: "closed budget",
            replicas: 2,
            change: |scene, outlook| {
                excluded(scene, outlook);
                outlook.budget_denies = true;
            },
            end: (60, WaitReason::Progress),
        },
        Case {
            name: "last pod with a raised timeout",
            replicas: 1,
            change: |scene, outlook| {
                excluded(scene, outlook);
                scene.settings().readiness_deadline_seconds = 601;
            },
            end: (60, WaitReason::Progress),
        },
        Case {
            name: "onBlocked",
            replicas: 2,
            change: |scene, outlook| {
                excluded(scene, outlook);
                scene.settings().on_blocked = OnBlocked::Wait;
            },
            end: (600, WaitReason::Policy),
        },
    ];
    for Case {
        name,
        replicas,
        change,
        end,
    } in cases
    {
        assert_eq!(end_of_hold(replicas, change), end, "{name}");
    }
}

#[test]
fn outlook_is_read_for_the_replacement_and_its_release_names_the_anti_affinity() {
    let mut scene = unschedulable(1).with(|scene| scene.now = after(60));
    let query = scene.plan().needs_outlook.unwrap();
    assert_eq!(query.replacement.as_deref(), Some("new-0"));
    assert_eq!(query.own_nodes, [query.node].into());

    scene.settle_with(
        None,
        Some(Outlook {
            is_excluded_by_own_pods: true,
            ..NO_HELP
        }),
    );
    let message = &scene.holds[0].status.message;
    assert!(message.contains("own pod anti-affinity"), "{message}");
}

#[test]
fn last_pod_waits_only_for_a_replacement_that_can_still_start() {
    use WaitReason::{LastPod, Policy, Progress};
    let table: [(&str, Change, (i64, WaitReason)); 5] = [
        (
            "another node is cordoned",
            |it, out| {
                unscheduled(it, false);
                out.is_node_returning = true;
            },
            (600, LastPod),
        ),
        (
            "raised timeout",
            |it, _| {
                unscheduled(it, false);
                it.settings().readiness_deadline_seconds = 601;
            },
            (60, Progress),
        ),
        (
            "onBlocked",
            |it, _| {
                unscheduled(it, false);
                it.settings().on_blocked = OnBlocked::Wait;
            },
            (600, Policy),
        ),
        (
            "the scheduler is down",
            |it, _| (it.named("new").phase, it.named("new").node) = (PodPhase::Pending, None),
            (600, LastPod),
        ),
        (
            "scheduling gate",
            |it, _| {
                let gated = Starting {
                    is_gated: true,
                    ..Starting::default()
                };
                starting(it, PodPhase::Pending, gated);
                it.named("new").node = None;
            },
            (60, Progress),
        ),
    ];
    for (name, change, expected) in table {
        assert_eq!(end_of_hold(1, change), expected, "{name}");
    }
}

#[test]
fn webhook_releases_all_but_the_last_pod_if_no_controller_runs() {
    let scene = Scene::crowded(Mode::Detach, 3);
    let (workload, settings) = (
        scene.workload(),
        &scene.protection.as_ref().unwrap().settings,
    );
    for (second, expected) in [(89, [false; 3]), (90, [true, true, false])] {
        let is_overdue = |at: usize| {
            is_overdue(
                &workload,
                settings,
                &scene.pods[at],
                Some(&scene.holds[at]),
                START,
                after(second),
            )
        };
        assert_eq!([0, 1, 2].map(is_overdue), expected, "{second}");
    }
}

#[test]
fn recreate_is_not_restarted_while_a_budget_denies_the_eviction() {
    for (outlook, expected) in [
        (None, None),
        (Some(true), Some(WaitReason::Budget)),
        (Some(false), None),
    ] {
        let mut scene = Scene::requested().recreated();
        let plan = scene.plan_with(
            None,
            outlook.map(|budget_denies| Outlook {
                budget_denies,
                ..NO_HELP
            }),
        );
        assert_eq!(plan.needs_outlook.is_some(), outlook.is_none());
        assert_eq!(
            scene.apply(plan).is_empty(),
            outlook != Some(false),
            "{outlook:?}"
        );
        assert_eq!(
            scene.holds[0].status.wait.unwrap().reason,
            expected.unwrap_or(WaitReason::Progress)
        );
    }
}

#[test]
fn restart_whose_pod_is_never_ready_is_rolled_back() {
    // The hold harms a neighbor, or the client gives up while the policy waits.
    let outlook = Outlook {
        stranded_since: Some(START),
        ..NO_HELP
    };
    for (on_blocked, second) in [(OnBlocked::Release, 60), (OnBlocked::Wait, 600)] {
        let mut scene = Scene::starting().with(|scene| scene.settings().on_blocked = on_blocked);
        (scene.victim().startup, scene.replacement().phase) = (Startup::Took(5), PodPhase::Running);
        scene.now = after(second);
        let actions = scene.settle_with(None, Some(outlook));
        assert!(
            matches!(actions[..], [Action::PatchTemplate { slot: None, .. }]),
            "{on_blocked:?}: {actions:?}"
        );
    }
}

#[test]
fn surge_pod_that_the_release_did_not_need_is_removed() {
    let mut scene = Scene::crowded(Mode::Scale, 2).with(|scene| scene.holds.truncate(1));
    let Some(Action::Surge { record, .. }) = scene.apply(scene.plan()).pop() else {
        panic!("no surge")
    };
    scene.deployment.surge = record;
    scene.scale_to(3);
    scene.add_pod("surge").node = None;
    scene.now = after(10);
    scene.holds[0].status =
        scene.holds[0]
            .status
            .released(Outcome::HandedOver, String::new(), scene.now);
    assert!(matches!(
        scene.settle()[..],
        [Action::Surge {
            number: Some(2),
            record: None,
            ..
        }]
    ));
}

#[test]
fn surge_ends_with_its_failed_hold_so_that_the_budget_allows_the_eviction() {
    ensure_surge_ends(60, NO_HELP, Outcome::Failed);
    ensure_surge_ends(
        600,
        Outlook {
            is_node_being_added: true,
            ..NO_HELP
        },
        Outcome::Expired,
    );
}

fn ensure_surge_ends(second: i64, outlook: Outlook, outcome: Outcome) {
    let written = |actions: Vec<Action>| {
        actions.into_iter().find_map(|it| {
            if let Action::Surge { number, record, .. } = it {
                Some((number, record))
            } else {
                None
            }
        })
    };
    let mut scene = Scene::crowded(Mode::Scale, 2).with(|scene| scene.holds.truncate(1));
    scene.deployment.surge = written(scene.apply(scene.plan())).unwrap().1;
    scene.scale_to(3);
    let surge_pod = scene.add_pod("surge");
    (surge_pod.node, surge_pod.unschedulable) = (None, true);
    scene.now = after(60);
    assert_eq!(
        scene.plan().needs_outlook.map(|query| query.surge_replicas),
        Some(1)
    );
    scene.now = after(second);
    assert_eq!(
        written(scene.settle_with(None, Some(outlook))),
        Some((Some(2), None))
    );
    assert_eq!(outcomes(&scene), [Some(outcome)]);
}

#[test]
fn hold_without_an_eviction_request_keeps_waiting() {
    let mut scene = unschedulable(2).with(|scene| scene.now = after(60));
    scene
        .holds
        .iter_mut()
        .for_each(|hold| hold.spec.trigger = HoldTrigger::NodeRemoval);
    scene.settle_with(None, Some(NO_HELP));
    assert_eq!(outcomes(&scene), [None, None]);
}

#[test]
fn failed_rollout_releases_the_pod_that_waits_for_it() {
    for mode in [Mode::Restart, Mode::Scale] {
        let mut scene = Scene::crowded(mode, 1);
        scene.sets.push(replica_set(NEW, 2, None));
        scene.pods.push(PodView {
            ready_since: None,
            ..pod("new", NEW, "node-2")
        });
        (scene.deployment.revision, scene.deployment.status.replicas) = (Some(2), 2);
        scene.settle();
        assert_eq!(outcomes(&scene), [None], "{mode:?}");
        scene.deployment.has_failed_rollout = true;
        scene.settle_with(None, Some(NO_HELP));
        assert_eq!(outcomes(&scene), [Some(Outcome::Failed)], "{mode:?}");
    }
}
