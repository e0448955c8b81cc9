use super::*;
use crate::action::Action;
use crate::evictors::KARPENTER;
use crate::handover::plan::Outlook;
use crate::policy::{Consent, Mode};
use crate::testing::{OLD, Scene, cordoned_long_ago, pod};
use crate::view::hold::Outcome;
use crate::view::{PodPhase, Spread, Starting, Startup};
use belay_testing::{START, after};

type Change = fn(&mut Scene);

/// All pods run on a cordoned node, and each has a new hold.
fn drained(replicas: i32) -> Scene {
    let mut scene = Scene::crowded(Mode::Detach, replicas);
    scene.settings().consent = Consent::Default;
    scene.settings().max_detached_pods = 1;
    scene.removals.insert("node-1", cordoned_long_ago());
    scene
}

fn add_available_pod(scene: &mut Scene) {
    scene.pods.push(pod("other", OLD, "node-2"));
}

#[test]
fn only_the_last_pod_on_a_drained_node_is_held() {
    let table: [(&str, Change, Option<Allowed>); 8] = [
        ("the last pod", |_| {}, None),
        (
            "no signal",
            |scene| scene.removals.clear(),
            Some(Allowed::NoRemovalSignal),
        ),
        (
            "another available pod",
            add_available_pod,
            Some(Allowed::OtherPodAvailable),
        ),
        (
            "the other pod's node is drained too",
            |scene| {
                add_available_pod(scene);
                scene.leaving.push("node-2");
            },
            None,
        ),
        (
            "the other pod's eviction was allowed",
            |scene| {
                add_available_pod(scene);
                scene.named("other").shutdown.is_evicted = true;
            },
            None,
        ),
        (
            "the ReplicaSet can be deleting the other pod",
            |scene| {
                add_available_pod(scene);
                scene.sets[0].may_delete_pods = true;
            },
            None,
        ),
        (
            "the other pod is not ready",
            |scene| _ = scene.add_pod("other"),
            None,
        ),
        (
            "the owner opted in",
            |scene| {
                add_available_pod(scene);
                scene.removals.clear();
                scene.settings().consent = Consent::Owner;
            },
            None,
        ),
    ];
    for (name, change, expected) in table {
        let mut scene = drained(1).with(change);
        let settings = scene.settings().clone();
        let found = exemption(&scene.workload(), &settings, &scene.pods[0], START);
        assert_eq!(found, expected, "{name}");
    }
}

#[test]
fn budget_decides_before_the_other_pods() {
    assert_eq!(
        reason_to_allow(BudgetEffect::KeepsLastPod, false),
        Some(Allowed::LeftToBudget)
    );
    assert_eq!(reason_to_allow(BudgetEffect::NeedsExtraPod, true), None);
}

#[test]
fn one_handover_releases_all_pods_of_a_node() {
    let mut scene = drained(3);
    scene.settle();
    assert_eq!(scene.pods.iter().filter(|pod| pod.is_detached()).count(), 1);

    scene.now = after(20);
    scene.add_pod("new").ready_since = Some(after(10));
    scene.settle();

    let outcomes: Vec<_> = scene.holds.iter().map(|hold| hold.status.outcome).collect();
    let not_needed = Some(Outcome::NotNeeded);
    assert_eq!(
        outcomes,
        [Some(Outcome::HandedOver), not_needed, not_needed]
    );
}

#[test]
fn stalled_rollout_leaves_no_surge_for_a_handover() {
    let mut scene = drained(1);
    scene.add_pod("rolled-out").created_at = after(-600);
    scene.settle();
    assert!(!scene.named("a").is_detached());
}

/// Returns after how many seconds the last pod is released, if its replacement remains in this state.
fn released_after(
    mut scene: Scene,
    replacement: fn(&mut PodView),
    outlook: Outlook,
) -> Option<i64> {
    scene.settle();
    let new = scene.add_pod("new");
    new.startup = Startup::Underway(Box::new(Starting {
        since: START,
        ..Starting::default()
    }));
    replacement(new);

    (0..300).find(|second| {
        scene.now = after(*second);
        scene.settle_with(None, Some(outlook));
        scene.holds[0].status.outcome.is_some()
    })
}

fn unschedulable(pod: &mut PodView) {
    pod.node = None;
    pod.phase = PodPhase::Pending;
    pod.unschedulable = true;
}

#[test]
fn hold_without_progress_ends_within_90_seconds_unless_karpenter_drains() {
    let node_returns = Outlook {
        is_node_returning: true,
        ..Outlook::default()
    };
    let states: [fn(&mut PodView); 2] = [|_| {}, unschedulable];
    for state in states {
        let released = released_after(drained(1), state, node_returns);
        assert!(released.is_some_and(|second| second <= 90), "{released:?}");

        let by_karpenter = drained(1).with(|scene| {
            scene.removals.get_mut("node-1").unwrap().tainted_by = Some(&KARPENTER);
        });
        assert_eq!(released_after(by_karpenter, state, node_returns), None);
    }
}

#[test]
fn slow_startup_of_the_held_pod_is_progress() {
    let scene = drained(1).with(|scene| scene.victim().startup = Startup::Took(100));
    assert_eq!(released_after(scene, |_| {}, Outlook::default()), Some(200));
}

#[test]
fn stalled_hold_yields_to_a_stranded_pod() {
    let stranded = Outlook {
        stranded_since: Some(START),
        ..Outlook::default()
    };
    assert_eq!(released_after(drained(1), |_| {}, stranded), Some(15));
}

#[test]
fn time_that_a_leader_waited_for_its_lock_is_no_startup() {
    let long_ago: Change = |scene| scene.victim().startup = Startup::Took(7200);
    let with_standby: Change = |scene| {
        scene.victim().startup = Startup::Took(100);
        scene.scale_to(2);
        let standby = scene.add_pod("standby");
        standby.created_at = after(-3600);
        standby.unready_since = Some(after(-3600));
    };
    for change in [long_ago, with_standby] {
        let released = released_after(drained(1).with(change), |_| {}, Outlook::default());
        assert!(released.is_some_and(|second| second <= 90), "{released:?}");
    }
}

#[test]
fn only_a_stall_shows_that_the_last_replacement_waited_for_a_lock() {
    for (outcome, expected) in [(Outcome::Failed, 60), (Outcome::Expired, 200)] {
        let mut scene = drained(1);
        scene.victim().startup = Startup::Took(100);
        scene.victim().ready_since = Some(after(-990));

        let mut earlier = crate::testing::hold("earlier", OLD);
        earlier.spec.requested_at = after(-1090);
        earlier.status = earlier
            .status
            .released(outcome, String::new(), after(-1000));
        scene.holds.push(earlier);

        let released = released_after(scene, |_| {}, Outlook::default());
        assert_eq!(released, Some(expected), "{outcome:?}");
    }
}

#[test]
fn probes_show_the_startup_of_a_pod_that_was_unready_since() {
    let scene = drained(1).with(|scene| {
        scene.victim().startup = Startup::Took(7200);
        scene.deployment.template.declared_startup_seconds = 150;
    });
    assert_eq!(released_after(scene, |_| {}, Outlook::default()), Some(150));
}

#[test]
fn stranded_pod_waits_for_the_expected_startup_of_a_healthy_replacement() {
    let scene = drained(1).with(|scene| scene.victim().startup = Startup::Took(100));
    let stranded = Outlook {
        stranded_since: Some(START),
        ..Outlook::default()
    };
    assert_eq!(released_after(scene, |_| {}, stranded), Some(200));
}

#[test]
fn client_is_recognized_by_its_user_name_and_then_by_its_cordon() {
    struct Case {
        user: &'static str,
        manager: &'static str,
        expected: Option<Allowed>,
    }
    let ansible = "OpenAPI-Generator";
    let table = [
        Case {
            user: "system:serviceaccount:default:fleetlock",
            manager: "fleetlock",
            expected: Some(Allowed::IgnoredEvictor),
        },
        Case {
            user: "admin",
            manager: ansible,
            expected: Some(Allowed::IgnoredCordon(ansible.into())),
        },
        Case {
            user: "admin",
            manager: "kubectl",
            expected: None,
        },
        Case {
            user: "system:serviceaccount:kube-system:kured",
            manager: ansible,
            expected: None,
        },
    ];
    let settings = Settings {
        non_retrying_managers: vec![ansible.to_owned()],
        ..Settings::default()
    };

    for case in table {
        let mut removal = cordoned_long_ago();
        removal.traits.cordon_manager = Some(case.manager.into());
        let reason = client_without_retries(&settings, case.user, Some(&removal));
        assert_eq!(reason, case.expected, "{} {}", case.user, case.manager);
    }
}

#[test]
fn pod_gets_only_the_label_that_a_spread_needs() {
    let table = [
        (Consent::Default, None, HoldLabels::None),
        (Consent::Default, Some(Spread::Preferred), HoldLabels::Held),
        (Consent::Group, None, HoldLabels::All),
    ];
    for (consent, spread, expected) in table {
        let mut scene = drained(1);
        scene.settings().consent = consent;
        scene.deployment.template.spread = spread;

        let plan = scene.plan();
        let labels = plan.actions().find_map(|action| match action {
            Action::MarkPod { labels, .. } => Some(*labels),
            _ => None,
        });
        assert_eq!(labels, Some(expected));
    }
}

#[test]
fn uncordon_ends_the_drain_of_a_failed_hold_unless_its_client_pauses() {
    let cluster_autoscaler = "system:serviceaccount:kube-system:cluster-autoscaler";
    for (evictor, is_uncordoned, expected) in [
        ("drainer", true, true),
        ("drainer", false, false),
        (cluster_autoscaler, true, false),
    ] {
        let mut scene = drained(1);
        let hold = &mut scene.holds[0];
        evictor.clone_into(&mut hold.spec.evictor);
        hold.status = hold.status.released(Outcome::Failed, String::new(), START);
        if is_uncordoned {
            scene.removals.clear();
        }

        scene.settle();
        let settings = scene.settings().clone();
        assert_eq!(
            is_drain_canceled(&settings, &scene.holds[0]),
            expected,
            "{evictor}"
        );
    }
}
