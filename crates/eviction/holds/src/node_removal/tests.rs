use super::*;
use belay_testing::{START, after};

fn node(unschedulable: bool, taints: &[&str], conditions: &[&str]) -> NodeView {
    let boxed = |words: &[&str]| words.iter().map(|word| (*word).into()).collect();
    NodeView {
        name: "n".into(),
        unschedulable,
        taints: boxed(taints),
        conditions: boxed(conditions),
        ..NodeView::default()
    }
}

#[test]
fn hardest_and_most_urgent_signal_wins() {
    let seconds = |seconds| Some(SignedDuration::from_secs(seconds));
    let custom_signals = Signals {
        taints: vec![
            ("example.com/going".into(), seconds(60)),
            (
                "cloud.google.com/impending-node-termination".into(),
                seconds(3000),
            ),
            ("DeletionCandidateOfClusterAutoscaler".into(), None),
        ],
        conditions: vec!["KernelDeadlock".into()],
    };
    let none = Signals::default();
    let soft = "DeletionCandidateOfClusterAutoscaler";
    let spot = "aws-node-termination-handler/spot-itn";
    let table = [
        ("no signal", node(false, &[], &["Ready"]), &none, None),
        (
            "other taints",
            node(false, &["dedicated", "node.kubernetes.io/not-ready"], &[]),
            &none,
            None,
        ),
        (
            "a cordon",
            node(true, &[], &[]),
            &none,
            Some(("cordoned", false, None)),
        ),
        (
            "a taint",
            node(false, &["x", "karpenter.sh/disrupted"], &[]),
            &none,
            Some(("Karpenter", false, None)),
        ),
        (
            "a soft taint",
            node(false, &[soft], &[]),
            &none,
            Some(("Cluster Autoscaler", true, None)),
        ),
        (
            "a cordon and a soft taint",
            node(true, &[soft], &[]),
            &none,
            Some(("cordoned", false, None)),
        ),
        (
            "a notice and a cordon",
            node(true, &[spot], &[]),
            &none,
            Some((NTH, false, seconds(90))),
        ),
        (
            "a condition",
            node(false, &[], &["PreemptionScheduled"]),
            &none,
            Some(("AKS", false, seconds(20))),
        ),
        (
            "an unknown condition",
            node(false, &[], &["KernelDeadlock"]),
            &none,
            None,
        ),
        (
            "a configured condition",
            node(false, &[], &["KernelDeadlock"]),
            &custom_signals,
            Some(("condition KernelDeadlock", false, None)),
        ),
        (
            "a configured taint",
            node(true, &["example.com/going"], &[]),
            &custom_signals,
            Some(("taint example.com/going", false, seconds(60))),
        ),
        (
            "a configured notice period overrides the built-in one",
            node(false, &["cloud.google.com/impending-node-termination"], &[]),
            &custom_signals,
            Some((
                "taint cloud.google.com/impending-node-termination",
                false,
                seconds(3000),
            )),
        ),
        (
            "a soft taint that is configured as hard",
            node(false, &[soft], &[]),
            &custom_signals,
            Some(("taint DeletionCandidateOfClusterAutoscaler", false, None)),
        ),
    ];
    for (name, node, signals, expected) in table {
        let summary = evaluate_signals(&node, signals);
        let summary = summary
            .as_ref()
            .map(|judged| (judged.by.as_ref(), judged.soft, judged.notice));
        assert_eq!(summary, expected, "{name}");
    }
    assert_eq!(
        reason(&node(false, &[soft], &[])),
        None,
        "a soft signal removes no node"
    );
    assert_eq!(reason(&node(true, &[], &[])).as_deref(), Some("cordoned"));
}

#[test]
fn aks_condition_message_determines_softness_and_deadline() {
    for (message, soft, until) in [
        (
            "SpotRebalanceRecommendation Advisory: . For more information, see",
            true,
            None,
        ),
        (
            "Preempt Scheduled: Mon, 30 Nov 2026 14:01:00 GMT. For more information, see",
            false,
            Some(50),
        ),
        (
            "Preempt Scheduled:  Tue, 1 Dec 2026 14:00:10 GMT",
            false,
            Some(86_400),
        ),
        (
            "Preempt Scheduled: Mon, 30 Nov 2026 13:59:00 GMT.",
            false,
            Some(-70),
        ),
        ("Preempt Scheduled: tomorrow", false, Some(20)),
        ("Preempt Started: . EventId: 1", false, Some(20)),
        ("", false, Some(20)),
    ] {
        let preemption = Some(Preemption::parse(message));
        let node = NodeView {
            preemption,
            ..node(false, &[], &[PREEMPTION_SCHEDULED])
        };
        let removal = NodeRemoval::observe(
            None,
            evaluate_signals(&node, &Signals::default()).unwrap(),
            START,
        );
        assert_eq!(
            (removal.soft, removal.until()),
            (soft, until.map(after)),
            "{message}"
        );
        assert_eq!(reason(&node).is_none(), soft, "{message}");
    }
}

#[test]
fn only_cordoned_is_false_with_another_hard_signal() {
    for (taint, expected) in [
        ("x", true),
        ("DeletionCandidateOfClusterAutoscaler", true),
        (taints::TO_BE_DELETED, false),
    ] {
        assert_eq!(
            evaluate_signals(&node(true, &[taint], &[]), &Signals::default())
                .unwrap()
                .only_cordoned,
            expected,
            "{taint}"
        );
    }
}

#[test]
fn own_taint_is_a_hard_signal_that_every_other_hard_signal_overrides() {
    let own = taints::CONSOLIDATING;
    let table = [
        ("alone", node(false, &[own], &[]), true, false),
        (
            "with a soft taint",
            node(false, &[own, "DeletionCandidateOfClusterAutoscaler"], &[]),
            true,
            false,
        ),
        (
            "with a hard taint",
            node(false, &[own, "node.kubernetes.io/out-of-service"], &[]),
            false,
            false,
        ),
        ("with a cordon", node(true, &[own], &[]), false, true),
    ];
    for (name, node, is_own_command, only_cordoned) in table {
        let removal = NodeRemoval::observe(
            None,
            evaluate_signals(&node, &Signals::default()).unwrap(),
            START,
        );
        let actual = (
            removal.soft,
            removal.is_own_command(),
            removal.only_cordoned,
        );
        assert_eq!(actual, (false, is_own_command, only_cordoned), "{name}");
    }
}

#[test]
fn start_time_is_kept_while_signals_are_equivalent() {
    let hard = || NodeRemoval {
        by: "cordoned".into(),
        ..NodeRemoval::default()
    };
    let soft = || NodeRemoval {
        soft: true,
        ..hard()
    };
    let with_notice_period = || NodeRemoval {
        notice: Some(SignedDuration::from_secs(90)),
        ..hard()
    };
    let first = NodeRemoval::observe(None, hard(), START);
    assert_eq!((first.since, first.until()), (START, None));
    let other = NodeRemoval {
        by: "Karpenter".into(),
        ..hard()
    };
    let next = NodeRemoval::observe(Some(&first), other, after(9));
    assert_eq!(
        (next.since, &*next.by),
        (START, "Karpenter"),
        "the source of the signal can change"
    );
    let urgent = NodeRemoval::observe(Some(&next), with_notice_period(), after(20));
    assert_eq!(
        urgent.until(),
        Some(after(110)),
        "the notice period starts when the signal is observed"
    );
    assert_eq!(
        NodeRemoval::observe(Some(&urgent), with_notice_period(), after(30)).until(),
        Some(after(110))
    );
    let soft_removal = NodeRemoval::observe(None, soft(), START);
    assert_eq!(
        NodeRemoval::observe(Some(&soft_removal), hard(), after(40)).since,
        after(40),
        "a hard signal resets the time"
    );
}

#[test]
fn signal_entries_are_complete_and_unique() {
    for (index, signal) in SIGNALS.iter().enumerate() {
        assert!(
            !signal.by.is_empty() && !signal.source.is_empty(),
            "{}",
            signal.key
        );
        assert!(
            SIGNALS[index + 1..]
                .iter()
                .all(|other| other.key != signal.key),
            "{} is listed twice",
            signal.key
        );
    }
}

#[test]
fn deadline_leaves_each_pod_its_grace_period() {
    let (karpenter, spot) = (taints::DISRUPTED, "aws-node-termination-handler/spot-itn");
    // The taint, the announced terminations, the pod's grace period and the deadline, in seconds.
    let table = [
        (karpenter, vec![], Some(100), None),
        (karpenter, vec![120], None, Some(90)),
        (karpenter, vec![120], Some(5), Some(90)),
        (karpenter, vec![3600, 120], Some(100), Some(20)),
        (karpenter, vec![-1800], None, None),
        (
            "DeletionCandidateOfClusterAutoscaler",
            vec![120],
            None,
            None,
        ),
        (spot, vec![], Some(60), Some(60)),
        (spot, vec![3600], None, Some(90)),
        (spot, vec![], Some(i64::MAX), Some(-START.as_second())),
    ];
    for (taint, terminations, grace_period, expected) in table {
        let signals = evaluate_signals(&node(false, &[taint], &[]), &Signals::default()).unwrap();
        let removal = NodeRemoval::observe(None, signals, START)
            .with_interruptions(terminations.iter().map(|it| after(*it)));
        assert_eq!(
            removal.until_for(grace_period, Group::Regular),
            expected.map(after),
            "{taint} {terminations:?} {grace_period:?}"
        );
    }
}

#[test]
fn hard_taint_identifies_its_client() {
    let lifecycle_hook = "aws-node-termination-handler/asg-lifecycle-termination";
    let longer_hook = Signals {
        taints: vec![(lifecycle_hook.into(), Some(SignedDuration::from_hours(1)))],
        ..Signals::default()
    };
    let table = [
        (vec![taints::TO_BE_DELETED], Some("Cluster Autoscaler")),
        (vec!["DeletionCandidateOfClusterAutoscaler"], None),
        (vec![lifecycle_hook], Some(NTH)),
        (vec!["medik8s.io/drain"], None),
        (vec![], None),
    ];
    for (taints, expected) in table {
        let summary = evaluate_signals(&node(true, &taints, &[]), &longer_hook).unwrap();
        assert_eq!(
            summary.tainted_by.map(|client| client.name),
            expected,
            "{taints:?}"
        );
    }
}

#[test]
fn only_a_client_with_a_final_deadline_and_no_taint_limits_a_hold() {
    let handler = "system:serviceaccount:kube-system:aws-node-termination-handler";
    // The user, the client that tainted the node, the pod's grace period and the deadline, in seconds.
    let table = [
        (handler, "", None, Some(90)),
        (handler, "", Some(100), Some(20)),
        (handler, KARPENTER, None, Some(90)),
        (handler, NTH, None, None),
        ("cluster-autoscaler", "", None, None),
        ("eks:node-manager", "", None, None),
        ("alice", "", None, None),
    ];
    for (user, tainted_by, grace_period, expected) in table {
        let deadline = client_deadline(user, evictors::named(tainted_by), START, grace_period);
        assert_eq!(
            deadline,
            expected.map(after),
            "{user} {tainted_by} {grace_period:?}"
        );
    }
}

#[test]
fn only_an_interruption_reserves_time_for_later_groups() {
    use Group::{Critical, CriticalDaemon, Daemon, Regular};
    let pods = [
        (Regular, 25, false),
        (Daemon, 5, false),
        (Daemon, 300, false),
        (Critical, 10, false),
        (CriticalDaemon, 40, true),
    ];
    let pods = pods.map(|(group, grace_seconds, is_skipped_by_karpenter)| PodView {
        shutdown: crate::view::Shutdown {
            group,
            is_skipped_by_karpenter,
            grace_seconds,
            ..<_>::default()
        },
        ..crate::testing::pod("a", crate::testing::OLD, "node-1")
    });
    for (taint, group, expected) in [
        (taints::DISRUPTED, Regular, 75),
        (taints::DISRUPTED, Daemon, 80),
        (taints::DISRUPTED, Critical, 90),
        (taints::TO_BE_DELETED, Regular, 90),
    ] {
        let signals = evaluate_signals(&node(false, &[taint], &[]), &Signals::default()).unwrap();
        let removal = NodeRemoval::observe(None, signals, START);
        let until = |removal: NodeRemoval| removal.with_pods(pods.iter()).until_for(None, group);
        let at = |second| std::iter::once(after(second));

        let interrupted = removal.clone().with_interruptions(at(120));
        assert_eq!(
            until(interrupted.clone()),
            Some(after(expected)),
            "{taint} {group:?}"
        );
        assert_eq!(
            until(removal.with_grace_period_ends(at(120))),
            Some(after(90))
        );
        assert_eq!(
            until(interrupted.with_grace_period_ends(at(100))),
            Some(after(70))
        );
    }
}
