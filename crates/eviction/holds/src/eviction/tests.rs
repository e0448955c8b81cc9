use jiff::Timestamp;

use super::*;
use crate::eviction::busy::Decision;

fn held(reason: &'static str) -> Held {
    let (victim, awaited, message) = (String::new(), String::new(), String::new());
    Held {
        victim,
        reason,
        awaited,
        message,
        deadline: Timestamp::MAX,
        retry_after_seconds: None,
        template: None,
    }
}

fn rule(answer: Answer) -> BusyRuleResult {
    BusyRuleResult::Evaluated(Step::Decided(Box::new(Decision {
        answer,
        memory: None,
        record: None,
    })))
}

fn response(
    by_rule: BusyRuleResult,
    by_policy: Option<Answer>,
    unseen: Option<Held>,
    dry_run: bool,
) -> Option<Answer> {
    let request = Request {
        namespace: "shop",
        name: "web",
        uid: None,
        dry_run,
        evictor: "drainer",
        grace_period_seconds: None,
    };
    let by_policy = || {
        by_policy.map(|answer| hold::Decision {
            answer,
            memory: None,
            record: None,
        })
    };
    decide(by_rule, by_policy).answer_to(&request, unseen)
}

#[test]
fn rule_precedes_policy_and_dry_run_reports_the_result() {
    let (idle, busy) = (
        BusyRuleResult::Evaluated(Step::Pass(PassReason::Idle)),
        rule(Answer::Hold(held("PodBusy"))),
    );
    let (policy_holds, not_protected) = (
        Some(Answer::Hold(held("AwaitingRestart"))),
        Some(Answer::Allow(Allowed::NotProtected)),
    );
    let released = rule(Answer::Allow(Allowed::DeadlinePassed));
    let table = [
        (busy, policy_holds.clone(), None, Some("PodBusy")),
        (
            idle.clone(),
            policy_holds.clone(),
            None,
            Some("AwaitingRestart"),
        ),
        (idle.clone(), not_protected.clone(), None, Some("Idle")),
        (idle, None, None, Some("Idle")),
        (
            released.clone(),
            policy_holds.clone(),
            None,
            Some("AwaitingRestart"),
        ),
        (
            released,
            not_protected.clone(),
            None,
            Some("DeadlinePassed"),
        ),
        (
            BusyRuleResult::NotSynced,
            policy_holds,
            None,
            Some("AwaitingRestart"),
        ),
        (
            BusyRuleResult::NoRule,
            not_protected,
            None,
            Some("NotProtected"),
        ),
        (
            BusyRuleResult::NoRule,
            None,
            Some(held("NotSeenYet")),
            Some("NotSeenYet"),
        ),
        (BusyRuleResult::NoRule, None, None, None),
    ];
    for (by_rule, by_policy, unseen, reason) in table {
        let real_response = response(by_rule.clone(), by_policy.clone(), unseen.clone(), false);
        assert_eq!(real_response.as_ref().map(Answer::reason), reason);
        let dry_run_response =
            real_response.map(|answer| Answer::Allow(Allowed::DryRun(Box::new(answer))));
        assert_eq!(response(by_rule, by_policy, unseen, true), dry_run_response);
    }
}

#[test]
fn unsynced_rules_allow_unprotected_pod_as_not_synced() {
    for dry_run in [false, true] {
        let not_protected = Some(Answer::Allow(Allowed::NotProtected));
        assert_eq!(
            response(BusyRuleResult::NotSynced, not_protected, None, dry_run),
            Some(Answer::Allow(Allowed::NotSynced))
        );
    }
}

#[test]
fn policy_is_not_evaluated_if_rule_holds_the_pod() {
    assert!(
        decide(rule(Answer::Hold(held("PodBusy"))), || panic!(
            "the policy was evaluated"
        ))
        .is_decided_by_rule
    );
}
