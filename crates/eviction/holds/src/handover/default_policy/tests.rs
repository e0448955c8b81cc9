use belay_kube_rules::Moment;

use super::*;
use crate::action::Action;
use crate::answer::Answer;
use crate::evictors::KARPENTER;
use crate::handover::plan::{Outlook, Preflight};
use crate::hold::{Facts, Request, Rules};
use crate::policy::{Consent, Mode};
use crate::testing::{NEW, OLD, Scene, cordoned_long_ago, pod, replica_set};
use crate::view::hold::Outcome;
use crate::view::{IntOrPercent, PodPhase, Spread, Starting, Startup, Strategy};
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
fn hold_without_a_replacement_yields_to_a_stranded_pod() {
    let mut scene = drained(1);
    scene.sets[0].may_delete_pods = true;
    let stranded = Outlook {
        stranded_since: Some(START),
        ..Outlook::default()
    };

    let released = (0..600).find(|second| {
        scene.now = after(*second);
        scene.settle_with(None, Some(stranded));
        scene.holds[0].status.phase.is_released()
    });
    assert_eq!(released, Some(15));
}

#[test]
fn full_quota_ends_no_hold_that_a_rollout_may_serve() {
    for (is_rolling_out, expected) in [(false, Some(Outcome::Failed)), (true, None)] {
        let mut scene = drained(1);
        scene.deployment.generation += i64::from(is_rolling_out);
        scene.preflight = Some(Preflight {
            quota_rejection: Some("exceeded quota".into()),
            ..Preflight::default()
        });

        scene.settle();
        assert_eq!(scene.holds[0].status.outcome, expected);
    }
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

fn node(scene: &mut Scene) -> &mut NodeRemoval {
    scene.removals.get_mut("node-1").unwrap()
}

/// Returns the webhook's response to a first request.
fn first_response(scene: &Scene, budget: BudgetEffect, has_schedulable_node: bool) -> Answer {
    let pod = &scene.pods[0];
    let workload = Workload {
        budget,
        has_schedulable_node,
        ..scene.workload()
    };
    let request = Request {
        namespace: &pod.namespace,
        name: &pod.name,
        uid: None,
        dry_run: false,
        evictor: &scene.holds[0].spec.evictor,
        grace_period_seconds: scene.holds[0].spec.grace_period_seconds,
    };
    let facts = Facts {
        synced: true,
        victim: Some(pod),
        workload: Some(&workload),
        protection: scene.protection.as_ref(),
        ..Facts::default()
    };
    let now = Moment {
        wall: START,
        uptime: std::time::Duration::ZERO,
    };
    crate::hold::decide(&request, &Rules::default(), &facts, None, now).answer
}

#[test]
fn hold_starts_only_if_it_can_succeed_or_a_budget_blocks_the_pod() {
    struct Case {
        name: &'static str,
        change: Change,
        has_schedulable_node: bool,
        /// The reason without a budget, and with one that needs an extra pod.
        expected: [&'static str; 2],
    }
    const HELD: &str = "AwaitingDetach";
    let table = [
        Case {
            name: "a soft signal",
            change: |scene| node(scene).soft = true,
            has_schedulable_node: true,
            expected: ["NoRemovalSignal"; 2],
        },
        Case {
            name: "a client that does not retry",
            change: |scene| {
                scene.holds[0].spec.evictor = "system:serviceaccount:default:fleetlock".into();
            },
            has_schedulable_node: true,
            expected: ["IgnoredEvictor", HELD],
        },
        Case {
            name: "every node is cordoned",
            change: |_| {},
            has_schedulable_node: false,
            expected: ["NoSchedulableNode", HELD],
        },
        Case {
            name: "the node's group can grow",
            change: |scene| node(scene).traits.is_in_node_group = true,
            has_schedulable_node: false,
            expected: [HELD; 2],
        },
    ];

    for case in table {
        let scene = drained(1).with(case.change);
        let reasons = [BudgetEffect::None, BudgetEffect::NeedsExtraPod]
            .map(|budget| first_response(&scene, budget, case.has_schedulable_node).reason());
        assert_eq!(reasons, case.expected, "{}", case.name);
    }
}

#[test]
fn azure_spot_notice_leaves_no_time_for_a_hold() {
    let tainted = drained(1).with(|scene| node(scene).notice = Some(SignedDuration::from_secs(20)));
    let untainted = drained(1).with(|scene| {
        let user = "system:serviceaccount:kube-system:aks-node-termination-handler";
        scene.holds[0].spec.evictor = user.into();
    });

    for scene in [tainted, untainted] {
        let response = first_response(&scene, BudgetEffect::None, true);
        assert_eq!(response, Answer::Allow(Allowed::DeadlinePassed));
    }
}

#[test]
fn deadline_leaves_the_client_and_the_pod_their_time() {
    struct Case {
        name: &'static str,
        change: Change,
        /// The deadline with a grace period of 60 seconds.
        second: i64,
    }
    fn on_spot_instance(scene: &mut Scene, cordoned_at: i64) {
        let removal = node(scene);
        removal.traits.is_aws_spot = true;
        removal.only_cordoned = true;
        removal.since = after(cordoned_at);
    }
    let table = [
        Case {
            name: "an unknown client",
            change: |_| {},
            second: 600,
        },
        Case {
            name: "draino waits 510 seconds for the pod to be gone",
            change: |scene| scene.holds[0].spec.evictor = "system:serviceaccount:a:draino".into(),
            second: 450,
        },
        Case {
            name: "Cluster Autoscaler limits only the eviction",
            change: |scene| scene.holds[0].spec.evictor = "cluster-autoscaler".into(),
            second: 90,
        },
        Case {
            name: "a recent cordon of a Spot instance",
            change: |scene| on_spot_instance(scene, -20),
            second: 35,
        },
        Case {
            name: "an old cordon of a Spot instance",
            change: |scene| on_spot_instance(scene, -3600),
            second: 55,
        },
        Case {
            name: "the eviction has a longer grace period",
            change: |scene| {
                on_spot_instance(scene, -3600);
                scene.holds[0].spec.grace_period_seconds = Some(100);
            },
            second: 15,
        },
    ];

    for case in table {
        let mut scene = drained(1).with(case.change);
        scene.deployment.template.grace_period_seconds = Some(60);
        let deadline = |scene: &Scene| {
            let response = first_response(scene, BudgetEffect::None, true);
            response.held().map(|held| held.deadline)
        };
        assert_eq!(deadline(&scene), Some(after(case.second)), "{}", case.name);

        scene.settings().consent = Consent::Owner;
        assert_eq!(
            deadline(&scene),
            Some(after(600)),
            "{}, opted in",
            case.name
        );
    }
}

#[test]
fn only_the_default_policy_limits_min_ready_seconds() {
    let table = [
        (Consent::Default, 30),
        (Consent::Group, 180),
        (Consent::Owner, 180),
    ];
    for (consent, expected) in table {
        let mut scene = drained(1);
        scene.settings().consent = consent;
        scene.deployment.min_ready_seconds = 180;
        scene.settle();
        scene.add_pod("new").ready_since = Some(START);

        let released = (0..600).find(|second| {
            scene.now = after(*second);
            scene.settle();
            scene.holds[0].status.outcome == Some(Outcome::HandedOver)
        });
        assert_eq!(released, Some(expected), "{consent:?}");
    }
}

#[test]
fn no_pod_is_detached_while_a_stalled_rollout_uses_all_of_max_surge() {
    for (max_surge, is_detached) in [(1, false), (2, true)] {
        let mut scene = drained(1);
        scene.deployment.strategy = Strategy::RollingUpdate {
            max_surge: IntOrPercent::Int(max_surge),
            max_unavailable: IntOrPercent::Int(0),
        };
        scene.sets.push(replica_set(NEW, 2, None));
        scene.pods.push(PodView {
            ready_since: None,
            problem: Some("ImagePullBackOff".into()),
            ..pod("new", NEW, "node-2")
        });
        scene.deployment.revision = Some(2);
        scene.deployment.status.replicas = 2;

        scene.settle();
        assert_eq!(scene.victim().is_detached(), is_detached, "{max_surge}");
    }
}
