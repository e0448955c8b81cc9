//! Tests for recovery rules: StatefulSet members, related objects and deadlines.

use std::sync::Arc;

use jiff::SignedDuration;
use serde_json::{Value as Json, json};

use crate::expression::EvaluationError;
use crate::members::Condition::{NeedsSameNode, NotReady, Ready, Terminating, Unscheduled};
use crate::members::{Condition, Member};
use crate::testing::{Scene, rule_of};
use crate::{OwnerRule, Related, RelatedRule, RuleSpec, State, StateReason, WaitFor};
use belay_holds::view::GroupKind;
use belay_holds::view::hold::{HoldReason, Outcome};
use belay_testing::after;

/// An ordinal, a condition, and the condition's age in seconds.
type Other = (u32, Condition, i64);

/// Returns the ready pod `w-0` of a StatefulSet with three replicas, `minReadySeconds: 10` and `maxBusy: 100s`.
pub(super) fn stateful_set(others: &[Other]) -> Scene {
    Scene::new("").with(|scene| {
        let owner = Some(OwnerRule {
            kind: GroupKind::new("apps", "StatefulSet"),
            through: None,
            job_fields: vec![],
        });
        let max_busy = SignedDuration::from_secs(100);
        scene.rule = RuleSpec {
            owner,
            wait_for: WaitFor::StatefulSet,
            max_busy,
            ..rule_of(&[])
        };
        scene.pod.name = "w-0".into();
        let set = scene.owner.as_mut().unwrap();
        set.object =
            json!({"spec": {"replicas": 3, "minReadySeconds": 10}, "status": {"replicas": 3}});
        set.written.insert("status.replicas".into(), after(-500));
        let member = |&(ordinal, condition, age): &Other| {
            (
                ordinal,
                Member {
                    condition,
                    since: after(-age),
                },
            )
        };
        scene.members = Some([(0, Ready, 500)].iter().chain(others).map(member).collect());
    })
}

fn awaited(scene: &Scene) -> String {
    let verdict = scene.evaluate_state();
    match (verdict.state, verdict.reason) {
        (State::Busy, StateReason::Member(member)) => {
            format!("{} {:?}", member.name, member.condition)
        }
        (State::Idle, StateReason::MemberOverdue(member)) => format!("overdue {}", member.name),
        (state, _) => state.as_str().to_owned(),
    }
}

#[test]
fn pod_waits_only_for_members_that_can_recover() {
    let up = (1, Ready, 500);
    let table: &[(&[Other], &str)] = &[
        (&[up, (2, Ready, 11)], "Idle"),
        (&[up, (2, Ready, 10)], "w-2 Ready"),
        (&[up, (2, Terminating, 0)], "w-2 Terminating"),
        (&[up], "w-2 Missing"),
        (&[up, (2, Unscheduled, 5)], "w-2 Unscheduled"),
        (&[up, (2, NeedsSameNode, 5)], "Idle"),
        (&[up, (2, NotReady, 99)], "w-2 NotReady"),
        (&[up, (2, NotReady, 100)], "overdue w-2"),
        (&[(1, NotReady, 500), (2, NotReady, 5)], "w-2 NotReady"),
        (&[(1, NotReady, 500)], "overdue w-1"),
        (&[(2, NotReady, 500)], "w-1 Missing"),
        (&[up, (2, Ready, 500), (3, Terminating, 0)], "Idle"),
    ];
    for (others, expected) in table {
        assert_eq!(awaited(&stateful_set(others)), *expected, "{others:?}");
    }
    assert_eq!(
        awaited(&stateful_set(&[]).with(|scene| scene.pod.ready_since = None)),
        "Idle"
    );
    assert_eq!(
        awaited(&stateful_set(&[]).with(|scene| scene.owner.as_mut().unwrap().terminating = true)),
        "Idle"
    );
    assert_eq!(
        stateful_set(&[up, (2, Ready, 4)])
            .evaluate_state()
            .changes_at,
        Some(after(7))
    );
}

#[test]
fn pod_waits_for_its_turn_unless_a_member_needs_its_node() {
    for (condition, expected) in [(Ready, "w-1 Leaving"), (NeedsSameNode, "Idle")] {
        let scene = stateful_set(&[(1, Ready, 500), (2, condition, 500)])
            .with(|scene| scene.departures.ahead = [1].into());
        assert_eq!(awaited(&scene), expected);
    }
}

#[test]
fn stateful_set_determines_the_desired_members() {
    let counted = |generation| {
        json!({"metadata": {"generation": generation}, "spec": {"replicas": 2},
            "status": {"replicas": 1, "observedGeneration": 1}})
    };
    let table: [(Json, &[Other], &str); 7] = [
        (json!({"spec": {"replicas": 1}}), &[], "Idle"),
        (json!({"spec": {"replicas": 2}}), &[(1, Ready, -5)], "Idle"),
        (
            json!({"spec": {"replicas": i32::MAX}}),
            &[(1, Ready, 5)],
            "w-2 Missing",
        ),
        (
            json!({"spec": {"replicas": 2, "ordinals": {"start": 5}}}),
            &[(5, Ready, 5)],
            "w-6 Missing",
        ),
        (
            json!({"spec": {"replicas": 3, "podManagementPolicy": "Parallel"}}),
            &[(1, NotReady, 500)],
            "w-2 Missing",
        ),
        (counted(1), &[], "overdue w-1"),
        (counted(2), &[], "w-1 Missing"),
    ];
    for (object, others, expected) in table {
        let mut scene = stateful_set(others);
        scene.owner.as_mut().unwrap().object = scene.compiled().owner_fields.project(&object);
        assert_eq!(awaited(&scene), expected, "{object}");
    }
}

#[test]
fn recovery_rule_sets_no_hints_and_removes_those_of_an_earlier_rule() {
    assert_eq!(stateful_set(&[]).plan(), crate::reconcile::Plan::default());
    let mut held = stateful_set(&[]).holding(HoldReason::Busy, 0);
    held.settle();
    assert_eq!(held.pod, stateful_set(&[]).pod);
    assert_eq!(
        held.holds[0].status.message,
        "waiting for StatefulSet member w-1, which is missing (busy rule worker)"
    );
    let mut marked = Scene::busy_for(5).with(|scene| scene.rule.wait_for = WaitFor::Recovery);
    marked.settle();
    assert_eq!((marked.marks(), marked.pod.managed), (vec![], None));
}

#[test]
fn hold_expires_only_if_the_member_has_not_recovered() {
    let table = [
        ((2, NotReady, 5), 0, Some(Outcome::Expired)),
        ((2, Ready, 20), 0, Some(Outcome::NotNeeded)),
        ((2, Ready, 20), 10, None),
        ((2, NotReady, 100), 10, Some(Outcome::Expired)),
        // The hold never waited for this member.
        ((2, NotReady, 500), 10, None),
    ];
    for (member, remaining, expected) in table {
        let mut scene = stateful_set(&[(1, Ready, 500), member]).holding(HoldReason::Busy, 90);
        scene.holds[0].spec.deadline = after(remaining);
        scene.settle();
        assert_eq!(
            scene.holds[0].status.outcome, expected,
            "{member:?} {remaining}"
        );
    }
}

#[test]
fn cost_of_related_objects_is_limited_by_their_actual_number() {
    let table = [
        ("related.exists(r, r.n < 0)", 10_000, true),
        ("related.exists(r, r.n < 0)", 10_001, false),
        ("related.exists(r, r.list.exists(n, n < 0))", 2000, true),
        ("related.filter(r, r.n < 0).size() > 0", 400, true),
        ("related.filter(r, r.n < 0).size() > 0", 2000, false),
        (
            "related.exists(a, related.exists(b, a.n < b.n))",
            2000,
            false,
        ),
        ("related.exists(r, r in related)", 2000, false),
        ("[related][0].exists(r, r.n < 0)", 2000, false),
    ];
    for (when, count, is_evaluated) in table {
        let mut scene = Scene::new("");
        let related = Some(RelatedRule {
            kind: GroupKind::new("a.io", "A"),
            namespace: None,
        });
        scene.rule = RuleSpec {
            related,
            ..rule_of(&[(State::Busy, when)])
        };
        let object = scene
            .compiled()
            .related_fields
            .project(&json!({"n": 1, "list": [1, 2, 3], "unread": 1}));
        assert_eq!(
            object.get("unread").is_some(),
            ["filter", " in ", "["]
                .iter()
                .any(|whole| when.contains(whole)),
            "{when}"
        );
        let mut list = Related::new();
        for name in 0..count {
            list.insert(format!("{name}").into(), object.clone());
        }
        assert!(
            !list.insert("0".into(), object),
            "an unchanged object is not a change"
        );
        scene.related = Some(Arc::new(list));
        let too_many = StateReason::Failed(0, EvaluationError::TooManyRelated(count));
        assert_eq!(
            scene.evaluate_state().reason,
            if is_evaluated {
                StateReason::NoneTrue
            } else {
                too_many
            },
            "{when}"
        );
    }
}
