use super::*;
use crate::policy::Consent;
use crate::policy::Mode;
use crate::testing::Scene;
use crate::testing::cordoned_long_ago;
use crate::view::HoldMark;
use belay_testing::{START, after};

struct Case {
    scene: Scene,
    removal: PodRemoval,
    rules: Rules,
    second: i64,
}

/// Returns the verdict on the eviction of a single replica from a drained node, after applying a modification.
fn verdict(modify: &dyn Fn(&mut Case)) -> &'static str {
    let scene = Scene::crowded(Mode::Detach, 1);
    let removal = PodRemoval {
        pod: scene.pods[0].clone(),
        at: START,
        loss: None,
        skipped: None,
        is_eviction: true,
        is_node_drained: true,
        node_removal: Some(cordoned_long_ago()),
        had_schedulable_node: true,
    };
    let mut case = Case {
        scene,
        removal,
        rules: Rules {
            ignore_restarters: true,
            ..Rules::default()
        },
        second: 2,
    };
    case.scene.pods.clear();
    modify(&mut case);
    let Case {
        scene,
        removal,
        rules,
        second,
    } = &case;
    let workload = scene.workload();
    let (protection, hold) = (scene.protection.as_ref(), scene.holds.first());
    let facts = Facts {
        synced: true,
        workload: Some(&workload),
        protection,
        hold,
        ..Facts::default()
    };
    match check(removal, &facts, rules, after(*second)) {
        Verdict::Undecided => "Undecided",
        Verdict::NotReported => "NotReported",
        Verdict::Unprotected { outcome, event } => {
            assert!(event.warning && event.regarding.name == "web", "{event:?}");
            outcome
        }
    }
}

fn node(case: &mut Case) -> &mut NodeRemoval {
    case.removal.node_removal.as_mut().unwrap()
}

fn end(case: &mut Case, outcome: Outcome) {
    let status = &mut case.scene.holds[0].status;
    *status = status.released(outcome, String::new(), START);
}

type Row = (&'static str, fn(&mut Case), &'static str);

#[test]
fn outcome_of_the_hold_decides() {
    let table: [Row; 10] = [
        ("the hold is open", |_| {}, "Undecided"),
        ("the hold remains open", |case| case.second = 30, BYPASSED),
        (
            "evicted during the hold",
            |case| end(case, Outcome::VictimGone),
            BYPASSED,
        ),
        (
            "restarted during the hold",
            |case| {
                end(case, Outcome::VictimGone);
                case.removal.is_node_drained = false;
            },
            "NotReported",
        ),
        (
            "rolled over after a canceled drain",
            |case| {
                end(case, Outcome::Expired);
                (case.removal.is_eviction, case.removal.is_node_drained) = (false, false);
            },
            "NotReported",
        ),
        (
            "handed over",
            |case| end(case, Outcome::HandedOver),
            "NotReported",
        ),
        ("expired", |case| end(case, Outcome::Expired), "Expired"),
        (
            "deleted during the hold",
            |case| {
                end(case, Outcome::VictimGone);
                case.removal.is_eviction = false;
            },
            "NotReported",
        ),
        (
            "deleted after a failure",
            |case| {
                end(case, Outcome::Failed);
                case.removal.is_eviction = false;
            },
            "Failed",
        ),
        (
            "the hold of an earlier drain",
            |case| {
                end(case, Outcome::Expired);
                case.scene.holds[0].status.completed_at = Some(after(-1));
            },
            BYPASSED,
        ),
    ];
    for (name, modify, expected) in table {
        assert_eq!(verdict(&modify), expected, "{name}");
    }
}

#[test]
fn eviction_without_a_hold_is_reported_only_if_the_webhook_would_have_denied_it() {
    let table: [Row; 13] = [
        ("protected", |_| {}, BYPASSED),
        (
            "the node's deadline had passed",
            |case| node(case).deadline = Some(after(-1)),
            "Expired",
        ),
        (
            "the node's deadline left time",
            |case| node(case).deadline = Some(after(1)),
            BYPASSED,
        ),
        (
            "every node was cordoned",
            |case| {
                case.scene.settings().consent = Consent::Default;
                case.removal.had_schedulable_node = false;
            },
            SKIPPED,
        ),
        (
            "the client does not retry",
            |case| {
                case.scene.settings().consent = Consent::Default;
                case.scene.settings().non_retrying_managers = vec!["ansible".into()];
                node(case).traits.cordon_manager = Some("ansible".into());
            },
            SKIPPED,
        ),
        (
            "the hold may not be cached yet",
            |case| case.second = 1,
            "Undecided",
        ),
        (
            "unprotected",
            |case| case.scene.protection = None,
            "NotReported",
        ),
        (
            "scaled to zero",
            |case| case.scene.scale_to(0),
            "NotReported",
        ),
        (
            "an excluded namespace",
            |case| case.rules.excluded_namespaces = vec!["shop".into()],
            "NotReported",
        ),
        (
            "a client is exempt",
            |case| case.scene.settings().ignore_evictors = vec!["a".into()],
            "NotReported",
        ),
        (
            "possibly a restart",
            |case| case.removal.is_node_drained = false,
            "NotReported",
        ),
        (
            "restarts are not exempt",
            |case| (case.removal.is_node_drained, case.rules.ignore_restarters) = (false, false),
            BYPASSED,
        ),
        (
            "belay drain",
            |case| case.removal.pod.hold_mark = Some(HoldMark::Drained { since: 0 }),
            "NotReported",
        ),
    ];
    for (name, modify, expected) in table {
        let without_hold = |case: &mut Case| {
            case.scene.holds.clear();
            modify(case);
        };
        assert_eq!(verdict(&without_hold), expected, "{name}");
    }
}
