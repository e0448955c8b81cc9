use jiff::{SignedDuration, Timestamp};

use super::world::{pod, pod_move};
use crate::*;

fn at(second: i64) -> Timestamp {
    Timestamp::UNIX_EPOCH + SignedDuration::from_secs(100 + second)
}

/// Returns a command that moves the pods `p0`, `p1` and so on to the nodes `d0`, `d1` and so on, and those pods.
fn evicting(count: usize) -> (Execution, Vec<PodView>) {
    let execution = Execution {
        sources: vec![Source {
            node: "n1".into(),
            node_claim: "c1".into(),
            uid: "u1".into(),
        }],
        moves: (0..count)
            .map(|index| pod_move(&format!("p{index}"), &format!("d{index}")))
            .collect(),
        evicting_since: Some(at(0)),
        ..Execution::new(Step::Evicting, at(0))
    };
    (
        execution,
        (0..count)
            .map(|index| pod(&format!("p{index}"), "n1", at(-50)))
            .collect(),
    )
}

impl Drain {
    fn next(&mut self, execution: &Execution, pods: &[PodView], now: Timestamp) -> Vec<Action> {
        [
            self.nominations(execution, pods, now),
            self.evictions(execution, pods, &Clearance::Granted, now),
        ]
        .concat()
    }
}

fn describe(actions: &[Action]) -> String {
    let describe_one = |action: &Action| match action {
        Action::Evict(pod) => pod.name.clone(),
        Action::Nominate { pod, node } => format!("{}>{node}", pod.name),
        other => panic!("unexpected {other:?}"),
    };
    actions
        .iter()
        .map(describe_one)
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn each_evicted_pod_needs_its_own_replacement() {
    let (execution, old) = evicting(3);
    assert_eq!(execution.evicted(&old), []);
    let [evicted] = execution.evicted(&old[2..])[..] else {
        panic!("the pods have one workload")
    };
    assert_eq!(evicted.count, 2);
    let new = |name| pod(name, "d0", at(1));
    let table = [
        (vec![old[2].clone()], Some(1)),
        (vec![old[2].clone(), new("a")], Some(2)),
        (
            vec![
                new("a"),
                PodView {
                    is_terminating: true,
                    ..new("b")
                },
            ],
            Some(1),
        ),
        (vec![new("a"), pod("b", "", at(0))], None),
    ];
    for (pods, expected) in table {
        assert_eq!(
            execution
                .shortfall(&evicted, &pods, &[])
                .map(|shortfall| shortfall.pods),
            expected,
            "{pods:?}"
        );
    }
}

#[test]
fn terminating_pod_needs_a_replacement() {
    let (execution, mut old) = evicting(2);
    old[0].is_terminating = true;
    assert!(matches!(
        execution.evicted(&old)[..],
        [Evicted { count: 1, .. }]
    ));
}

#[test]
fn succeeded_pod_replaces_one_evicted_pod_and_is_not_running() {
    let (execution, _) = evicting(2);
    let evicted = execution.evicted(&[])[0];
    for (created, expected) in [([1, 1], None), ([1, -1], Some(Shortfall { pods: 0 }))] {
        let succeeded = created.map(|second| pod("done", "d0", at(second)));
        assert_eq!(
            execution.shortfall(&evicted, &[], &succeeded),
            expected,
            "{created:?}"
        );
    }
}

#[test]
fn evictions_are_paced_and_denied_pods_do_not_starve_others() {
    let (execution, mut pods) = evicting(14);
    (pods[1].is_terminating, pods[2].do_not_disrupt) = (true, true);
    let mut drain = Drain::new(&execution, &pods, at(0));
    let table = [
        (0, ""),
        (1, "p0 p3 p4 p5 p6"),
        (1, "p7 p8 p9 p10 p11"),
        (1, ""),
        (6, "p12 p13 p0 p3 p4"),
        (7, "p5 p6 p7 p8 p9"),
    ];
    for (second, expected) in table {
        assert_eq!(
            describe(&drain.next(&execution, &pods, at(second))),
            expected,
            "at {second} s"
        );
    }
}

#[test]
fn critical_and_unsteered_pods_are_evicted_last() {
    let (execution, mut pods) = evicting(3);
    (pods[0].is_critical, pods[1].is_steerable) = (true, false);
    let mut drain = Drain::new(&execution, &pods, at(0));
    assert_eq!(describe(&drain.next(&execution, &pods, at(1))), "p2 p1");
    (pods[1].is_terminating, pods[2].is_terminating) = (true, true);
    assert_eq!(describe(&drain.next(&execution, &pods, at(9))), "");
    assert_eq!(describe(&drain.next(&execution, &pods[..1], at(9))), "p0");
}

#[test]
fn unschedulable_replacement_pod_pauses_evictions_and_is_left_to_karpenter() {
    let (execution, mut pods) = evicting(2);
    let mut drain = Drain::new(&execution, &pods, at(0));
    pods[0] = PodView {
        is_unschedulable: true,
        nominated_node: "d0".into(),
        ..pod("a", "", at(1))
    };
    assert_eq!(
        drain.next(&execution, &pods, at(1)),
        [Action::ClearNomination(pods[0].object.clone())]
    );
    pods[0].nominated_node.clear();
    assert_eq!(
        [2, 60].map(|second| describe(&drain.next(&execution, &pods, at(second)))),
        ["", ""]
    );
    assert_eq!(describe(&drain.next(&execution, &pods[1..], at(61))), "p1");
}

#[test]
fn each_replacement_pod_keeps_one_planned_node() {
    let (execution, old) = evicting(4);
    // The first pod was evicted by an earlier leader.
    let mut drain = Drain::new(&execution, &old[1..], at(0));
    let other_workload = PodView {
        workload: "Deployment/other".into(),
        ..pod("x", "", at(1))
    };
    let mut pods = ["p2", "a", "b", "surplus"]
        .map(|name| pod(name, "", at(1)))
        .to_vec();
    pods.extend([other_workload, pod("pending-before", "", at(-1))]);
    assert_eq!(
        describe(&drain.next(&execution, &pods, at(1))),
        "p2>d2 a>d1 b>d3"
    );
    pods[1].nominated_node = "d1".into();
    assert_eq!(
        describe(&drain.next(&execution, &pods, at(2))),
        "p2>d2 b>d3",
        "a cleared nomination is set again"
    );
    assert_eq!(
        describe(&drain.next(&execution, &pods, at(11))),
        "",
        "an old pod is no longer steered"
    );
}

#[test]
fn binding_is_denied_only_briefly_and_only_for_moved_workloads() {
    let (execution, _) = evicting(1);
    let new = |created| pod("a", "", at(created));
    let in_step = |step| Execution {
        step,
        ..execution.clone()
    };
    let table = [
        ("not nominated", in_step(Step::Evicting), new(1), 1, true),
        (
            "nominated elsewhere",
            in_step(Step::Evicting),
            PodView {
                nominated_node: "d1".into(),
                ..new(1)
            },
            1,
            true,
        ),
        (
            "nominated",
            in_step(Step::Evicting),
            PodView {
                nominated_node: "d0".into(),
                ..new(1)
            },
            1,
            false,
        ),
        (
            "not steerable",
            in_step(Step::Evicting),
            PodView {
                is_steerable: false,
                ..new(1)
            },
            1,
            false,
        ),
        ("old", in_step(Step::Evicting), new(1), 6, false),
        (
            "from the future",
            in_step(Step::Evicting),
            new(60),
            1,
            false,
        ),
        (
            "other workload",
            in_step(Step::Evicting),
            PodView {
                workload: "Job/web".into(),
                ..new(1)
            },
            1,
            false,
        ),
        (
            "abandoned record",
            in_step(Step::Evicting),
            new(600),
            600,
            false,
        ),
        ("just deleted", in_step(Step::Deleting), new(1), 1, true),
        ("long drain", in_step(Step::Deleting), new(30), 30, false),
        (
            "drained by Karpenter",
            Execution {
                evicting_since: None,
                ..in_step(Step::Deleting)
            },
            new(1),
            1,
            false,
        ),
        ("launching", in_step(Step::Launching), new(1), 1, false),
        ("withdrawn", in_step(Step::Withdrawing), new(1), 1, false),
    ];
    for (case, execution, pod, second, is_denied) in table {
        assert_eq!(
            SteeredWorkloads::new(&[execution])
                .denial(&pod, "d0", at(second))
                .is_some(),
            is_denied,
            "{case}"
        );
    }
}

#[test]
fn slow_binding_pauses_evictions() {
    let (execution, mut pods) = evicting(2);
    let drain = Drain::new(&execution, &pods, at(0));
    pods[0] = pod("a", "", at(1));
    assert_eq!(
        [5, 6].map(|second| drain.has_evictions(&execution, &pods, at(second))),
        [true, false]
    );
}

#[test]
fn evicting_step_waits_withdraws_or_deletes() {
    let (execution, old) = evicting(1);
    let node = NodeView {
        name: "n1".into(),
        provider_id: "n1".into(),
        is_tainted: true,
        ..NodeView::default()
    };
    let mut claim = super::world::claim("c1", "n1");
    claim.object.uid = "u1".into();
    let (plan, execution) = (Some(super::world::object("cluster")), Some(execution));
    let empty = ObservedState {
        plan,
        execution,
        nodes: vec![node],
        claims: vec![claim],
        ..ObservedState::default()
    };
    let with = |pod| ObservedState {
        pods: vec![pod],
        ..empty.clone()
    };
    let unsteered = with(PodView {
        is_steerable: false,
        ..pod("a", "", at(1))
    });
    let unreplaced = ObservedState {
        unreplaced: Some("shop/Deployment/web".into()),
        ..empty.clone()
    };
    let paused = ObservedState {
        clearance: Clearance::Paused("in use".into()),
        paused_since: Some(at(10)),
        ..empty.clone()
    };
    let table = [
        (
            &with(PodView {
                do_not_disrupt: true,
                ..old[0].clone()
            }),
            1,
            "NoCandidate: pod shop/p0",
        ),
        (&unreplaced, 600, "Wait"),
        (
            &unreplaced,
            601,
            "NoPlace: shop/Deployment/web has no replacement",
        ),
        (&empty, 1, "Deleting"),
        (&unsteered, 60, "Wait"),
        (&unsteered, 61, "NoPlace: replacement pod shop/a"),
        (&with(pod("a", "", at(590))), 601, "Wait"),
        (&with(pod("pending-before", "", at(-1))), 3, "Deleting"),
        (&paused, 70, "Wait"),
        (&paused, 71, "NoBudget: in use"),
    ];
    for (observed, second, expected) in table {
        let input = Input {
            observed,
            executes: true,
            steers: true,
            refusal: None,
            verdict: None,
            now: at(second),
        };
        let found = match next(&input) {
            Next::Write(actions) => {
                let Execution {
                    step, withdrawal, ..
                } = actions[0].recorded().unwrap().remove(0);
                withdrawal.map_or(format!("{step:?}"), |it| {
                    format!("{:?}: {}", it.reason, it.message)
                })
            }
            other => format!("{other:?}"),
        };
        assert!(
            found.starts_with(expected),
            "{found} instead of {expected} at {second} s"
        );
    }
}
