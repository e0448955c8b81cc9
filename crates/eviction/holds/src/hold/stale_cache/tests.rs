use std::time::Duration;

use jiff::SignedDuration;

use super::*;
use crate::testing;

fn at(seconds: u64) -> Moment {
    let wall = Timestamp::UNIX_EPOCH + SignedDuration::from_secs(1_000_000 + seconds as i64);
    Moment {
        wall,
        uptime: Duration::from_secs(seconds),
    }
}

/// Returns a ready pod.
fn serving() -> PodView {
    PodView {
        ready_since: Some(at(0).wall),
        ..testing::pod("web-1", "hash", "node-1")
    }
}

fn request() -> Request<'static> {
    Request {
        namespace: "shop",
        name: "web-1",
        uid: None,
        dry_run: false,
        evictor: "drainer",
        grace_period_seconds: None,
    }
}

#[test]
fn transient_allow_reasons_may_be_stale() {
    let (young, old) = (at(20).wall, at(40).wall);
    for (answer, now, expected) in [
        (Answer::Allow(Allowed::UnknownPod), old, true),
        (Answer::Allow(Allowed::Terminating), old, true),
        (Answer::Allow(Allowed::Pending), old, true),
        (Answer::Allow(Allowed::NotReady), old, true),
        (Answer::Allow(Allowed::NotProtected), young, true),
        (Answer::Allow(Allowed::NotProtected), old, false),
        (Answer::Allow(Allowed::Released), young, false),
        (Answer::Allow(Allowed::Idle), young, false),
        (Answer::Allow(Allowed::NotSynced), young, false),
        (
            Answer::Hold(Held::new("web", "NotSeenYet", String::new(), old, young)),
            young,
            false,
        ),
    ] {
        assert_eq!(
            may_be_stale(&answer, Some(&serving()), now),
            expected,
            "{answer:?}"
        );
    }
    let waiting = PodView {
        phase: PodPhase::Pending,
        ..serving()
    };
    assert!(
        may_be_stale(&Answer::Allow(Allowed::Idle), Some(&waiting), old),
        "a pending pod may have started"
    );
    assert!(
        may_be_stale(&Answer::Allow(Allowed::NotProtected), None, old),
        "an unknown pod may be new"
    );
}

#[test]
#[expect(clippy::too_many_lines, reason = "one table of cases")]
fn protected_pod_ahead_of_cache_is_held_for_30_seconds() {
    let (rule, policy) = (
        PodProtection {
            rule: true,
            policy: false,
            unready: false,
        },
        PodProtection {
            rule: false,
            policy: true,
            unready: false,
        },
    );
    let unprotected = PodProtection {
        rule: false,
        policy: false,
        unready: false,
    };
    let unready = PodView {
        ready_since: None,
        ..serving()
    };
    let waiting = PodView {
        phase: PodPhase::Pending,
        ..unready.clone()
    };
    let unbound = PodView {
        node: None,
        ..waiting.clone()
    };
    let terminating = PodView {
        terminating: true,
        ..serving()
    };
    let ended = PodView {
        phase: PodPhase::Succeeded,
        ..serving()
    };
    let rules = Rules {
        ignore_evictors: vec!["harmless".into()],
        ignore_restarters: true,
        ..Rules::default()
    };
    let drainer = request();
    let ignored_client = Request {
        evictor: "harmless",
        ..request()
    };
    let other_uid = Request {
        uid: Some("other"),
        ..request()
    };
    let resizer = Request {
        evictor: "system:serviceaccount:kube-system:vpa-updater",
        ..request()
    };
    for (name, request, live, protection, seconds, expected) in [
        ("protected", drainer, serving(), policy, 0, true),
        ("selected by a busy rule", drainer, serving(), rule, 0, true),
        ("unprotected", drainer, serving(), unprotected, 0, false),
        (
            "selected by a busy rule and not ready",
            drainer,
            unready.clone(),
            rule,
            0,
            true,
        ),
        (
            "not ready, Recreate",
            drainer,
            unready.clone(),
            PodProtection {
                unready: true,
                ..policy
            },
            0,
            true,
        ),
        (
            "protected and not ready",
            drainer,
            unready,
            policy,
            0,
            false,
        ),
        ("not started", drainer, waiting, rule, 0, false),
        ("not bound", drainer, unbound, rule, 0, false),
        ("terminating", drainer, terminating, rule, 0, false),
        ("finished", drainer, ended, rule, 0, false),
        (
            "the request is for another UID",
            other_uid,
            serving(),
            rule,
            0,
            false,
        ),
        (
            "just before the grace period ends",
            drainer,
            serving(),
            policy,
            29,
            true,
        ),
        (
            "the grace period has ended",
            drainer,
            serving(),
            policy,
            30,
            false,
        ),
        (
            "an ignored client",
            ignored_client,
            serving(),
            rule,
            0,
            false,
        ),
        (
            "a restarter evicts a protected pod",
            resizer,
            serving(),
            policy,
            0,
            false,
        ),
        (
            "a restarter evicts a busy pod",
            resizer,
            serving(),
            rule,
            0,
            true,
        ),
    ] {
        let held = hold(&request, &rules, &live, protection, at(0), at(seconds));
        assert_eq!(held.is_some(), expected, "{name}");
        assert!(
            held.is_none_or(|held| held.deadline == at(30).wall),
            "{name}"
        );
    }
}
