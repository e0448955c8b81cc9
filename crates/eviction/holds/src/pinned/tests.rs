use jiff::SignedDuration;

use super::*;
use crate::eviction::busy::{Decision as BusyDecision, PassReason};
use crate::testing::{OLD, Scene, VICTIM, cordoned_long_ago, pod};
use crate::view::hold::Phase;
use belay_testing::{START, after};

const REQUEST: Request<'static> = Request {
    namespace: "shop",
    name: VICTIM,
    uid: None,
    dry_run: false,
    evictor: "admin",
    grace_period_seconds: None,
};

fn at(seconds: u32) -> Moment {
    Moment {
        wall: after(seconds.into()),
        uptime: Duration::from_secs(seconds.into()),
    }
}

fn candidate(scene: &Scene, request: &Request<'_>, by_rule: &BusyRuleResult) -> Option<LastPod> {
    let rules = Rules {
        excluded_namespaces: vec!["kube-system".into()],
        ignore_evictors: vec!["descheduler".into()],
        ignore_restarters: true,
        ..Rules::default()
    };
    let workload = scene.workload();
    let facts = Facts {
        synced: true,
        victim: scene.pods.first(),
        workload: Some(&workload),
        protection: scene.protection.as_ref(),
        hold: scene.holds.first(),
        ..Facts::default()
    };
    super::candidate(request, &rules, by_rule, &facts, at(0))
}

fn unprotected() -> Scene {
    Scene::quiet().with(|scene| scene.protection = None)
}

#[test]
fn only_a_ready_pod_that_would_stop_now_is_a_candidate() {
    let recreate =
        |scene: Scene| scene.with(|scene| scene.deployment.strategy = Strategy::Recreate);
    let table = [
        ("unprotected", unprotected(), true),
        (
            "unsupported",
            Scene::quiet().with(|scene| scene.deployment.template.is_pinned_to_node = true),
            true,
        ),
        ("before a Recreate restart", recreate(Scene::quiet()), true),
        (
            "during a Recreate restart",
            recreate(Scene::requested()),
            false,
        ),
        (
            "unready, with Recreate",
            recreate(Scene::quiet()).with(|scene| scene.victim().ready_since = None),
            false,
        ),
        ("before a handover", Scene::quiet(), false),
        (
            "released",
            Scene::requested().with(|scene| scene.holds[0].status.phase = Phase::Released),
            false,
        ),
        (
            "scaled to zero",
            Scene::quiet().with(|scene| scene.deployment.replicas = 0),
            false,
        ),
        (
            "unready",
            unprotected().with(|scene| scene.victim().ready_since = None),
            false,
        ),
        (
            "terminating",
            unprotected().with(|scene| scene.victim().terminating = true),
            false,
        ),
    ];
    for (name, scene, expected) in table {
        for dry_run in [false, true] {
            let found = candidate(
                &scene,
                &Request { dry_run, ..REQUEST },
                &BusyRuleResult::NoRule,
            );
            assert_eq!(found.is_some(), expected, "{name}, dry run: {dry_run}");
        }
    }
}

#[test]
fn exempt_request_has_no_candidate() {
    let table = [
        Request {
            namespace: "kube-system",
            ..REQUEST
        },
        Request {
            evictor: "descheduler",
            ..REQUEST
        },
        Request {
            evictor: "system:serviceaccount:kube-system:vpa-updater",
            ..REQUEST
        },
        Request {
            uid: Some("another"),
            ..REQUEST
        },
    ];
    for request in table {
        assert_eq!(
            candidate(&unprotected(), &request, &BusyRuleResult::NoRule),
            None,
            "{request:?}"
        );
    }
}

#[test]
fn pod_with_a_busy_rule_is_a_candidate_only_while_idle() {
    let with_step = |step| candidate(&unprotected(), &REQUEST, &BusyRuleResult::Evaluated(step));
    assert_eq!(
        with_step(Step::Pass(PassReason::Idle)),
        Some(LastPod {
            can_become_busy: true,
            ..LastPod::default()
        })
    );
    let timed_out = BusyDecision {
        answer: Answer::Allow(Allowed::DeadlinePassed),
        memory: None,
        record: None,
    };
    assert_eq!(with_step(Step::Decided(Box::new(timed_out))), None);
}

#[test]
fn leaving_pod_is_awaited_within_its_grace_period_and_the_limit_of_the_holds() {
    // The end of the grace period, the limit, and the end of the wait, seen at second 10.
    for (deletion, limit, expected) in [
        (None, 630, Some(630)),
        (Some(40), 630, Some(40)),
        (Some(900), 630, Some(630)),
        (Some(10), 630, None),
        (Some(40), 10, None),
    ] {
        let mut pod = PodView {
            terminating: deletion.is_some(),
            ..pod("web", OLD, "node-1")
        };
        pod.shutdown.deletion_second =
            deletion.map_or(0, |second| after(second).as_second() as u32);
        let awaited = AwaitedNeighbor::leaving(&pod, after(limit), after(10));
        assert_eq!(
            awaited.map(|it| (it.deadline, it.has_started())),
            expected.map(|end| (after(end), pod.terminating))
        );
    }
}

fn neighbor(name: &str, is_recorded: bool, deadline: i64) -> AwaitedNeighbor {
    let activity = if is_recorded {
        Activity::Held(Cause::Handover)
    } else {
        Activity::Queued(Some(Cause::Handover))
    };
    AwaitedNeighbor {
        pod: pod(name, OLD, "node-1"),
        activity,
        deadline: after(deadline),
    }
}

/// Sends requests at these seconds, each with these neighbors, and returns the responses.
fn drain(
    request: &Request<'_>,
    removal: &NodeRemoval,
    grace_period_seconds: Option<u32>,
    requests: &[(u32, &[AwaitedNeighbor])],
) -> Vec<Option<Held>> {
    let mut pod = pod("db-0", OLD, "node-1");
    pod.shutdown.grace_seconds = grace_period_seconds.unwrap_or(30);
    let pinned = PinnedPod { pod: &pod, removal };
    let mut memory = None;
    let respond = |(second, neighbors): &(u32, &[AwaitedNeighbor])| {
        let decision = decide(
            request,
            &Rules::default(),
            &pinned,
            neighbors,
            memory,
            at(*second),
        );
        memory = Some(decision.memory);
        decision.held
    };
    requests.iter().map(respond).collect()
}

#[test]
fn hold_ends_with_the_other_holds() {
    let (open, unrequested) = (
        &[neighbor("web", true, 600)][..],
        &[neighbor("web", false, 900)][..],
    );
    let table = [
        (
            "the other hold ends",
            vec![(0, unrequested), (5, open), (300, open), (305, &[])],
            "held held held allowed",
        ),
        (
            "its deadline passes",
            vec![(0, open), (599, open), (600, open)],
            "held held allowed",
        ),
        (
            "the other pod is never requested",
            vec![
                (0, unrequested),
                (29, unrequested),
                (30, unrequested),
                (380, unrequested),
            ],
            "held held allowed allowed",
        ),
        (
            "a handover follows a job",
            vec![
                (0, open),
                (200, open),
                (205, unrequested),
                (230, unrequested),
            ],
            "held held held allowed",
        ),
        (
            "a later drain",
            vec![(0, unrequested), (30, unrequested), (390, unrequested)],
            "held allowed held",
        ),
    ];
    for (name, requests, expected) in table {
        let responses = drain(&REQUEST, &cordoned_long_ago(), None, &requests);
        let words: Vec<_> = responses
            .iter()
            .map(|held| if held.is_some() { "held" } else { "allowed" })
            .collect();
        assert_eq!(words.join(" "), expected, "{name}");
    }
}

#[test]
fn unknown_placement_is_denied_at_most_twice_and_for_ten_seconds() {
    struct Case {
        name: &'static str,
        is_counted: bool,
        seconds: [u32; 4],
        denials: [bool; 4],
    }
    let cases = [
        Case {
            name: "rapid retries",
            is_counted: true,
            seconds: [0, 1, 2, 3],
            denials: [true, true, false, false],
        },
        Case {
            name: "only standby entries reach the replica",
            is_counted: false,
            seconds: [0, 1, 9, 10],
            denials: [true, true, true, false],
        },
        Case {
            name: "a later drain",
            is_counted: true,
            seconds: [0, 5, 10, 400],
            denials: [true, true, false, true],
        },
    ];
    let pod = pod("db-0", OLD, "node-1");
    let pinned = PinnedPod {
        pod: &pod,
        removal: &cordoned_long_ago(),
    };
    let neighbors = [neighbor("web", true, 600)];

    for case in cases {
        let mut memory = None;
        let denials = case.seconds.map(|second| {
            let now = at(second);
            let rules = Rules::default();
            let if_pinned = decide(&REQUEST, &rules, &pinned, &neighbors, memory, now);
            let decision = limit_to_read(&pod, if_pinned, case.is_counted, now);
            memory = Some(decision.memory);
            decision.held.is_some()
        });
        assert_eq!(denials, case.denials, "{}", case.name);
    }
}

#[test]
fn terminating_node_leaves_the_pod_its_grace_period() {
    let open = &[neighbor("web", true, 600)][..];
    let spot = NodeRemoval {
        since: START,
        notice: Some(SignedDuration::from_secs(90)),
        ..cordoned_long_ago()
    };
    let handler = Request {
        evictor: "system:serviceaccount:kube-system:aws-node-termination-handler",
        ..REQUEST
    };
    let cordon = cordoned_long_ago();
    let of_client = client_deadline(handler.evictor, None, START, Some(60)).unwrap();
    for (request, removal, deadline) in [(REQUEST, &spot, after(60)), (handler, &cordon, of_client)]
    {
        let second = u32::try_from(deadline.duration_since(START).as_secs()).unwrap();
        let responses = drain(
            &request,
            removal,
            Some(60),
            &[(0, open), (second - 1, open), (second, open)],
        );
        let deadlines: Vec<_> = responses
            .into_iter()
            .map(|held| held.map(|held| held.deadline))
            .collect();
        assert_eq!(
            deadlines,
            [Some(deadline), Some(deadline), None],
            "{}",
            request.evictor
        );
    }
}

#[test]
fn denial_names_the_open_hold_that_can_last_longest() {
    let neighbors = [
        neighbor("api", true, 60),
        neighbor("web", true, 120),
        neighbor("cart", false, 600),
    ];
    let held = drain(&REQUEST, &cordoned_long_ago(), None, &[(0, &neighbors)])
        .remove(0)
        .unwrap();
    assert_eq!(
        held.message,
        "belay: holding db-0: the pod can run only on this node, so it is evicted last; waiting for the handover of pod \
         shop/web and 2 more; released by 14:10:00Z at the latest"
    );
}
