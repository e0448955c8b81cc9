use jiff::Timestamp;

use super::*;
use crate::busy::eviction::Decision;

fn held(reason: &'static str) -> Held {
    let (victim, awaited, message) = (String::new(), String::new(), String::new());
    Held { victim, reason, awaited, message, deadline: Timestamp::MAX, retry_after_seconds: None, is_write_rejected: false }
}

fn rule(answer: Answer) -> ByRule {
    ByRule::Says(Step::Decided(Box::new(Decision { answer, memory: None, record: None })))
}

fn told(by_rule: ByRule, by_policy: Option<Answer>, unseen: Option<Held>, dry_run: bool) -> Option<Answer> {
    let request = Request { namespace: "shop", name: "web", uid: None, dry_run, evictor: "drainer" };
    let by_policy = || by_policy.map(|answer| hold::Decision { answer, memory: None, record: None });
    decide(by_rule, by_policy).answer_to(&request, unseen)
}

#[test]
fn the_rule_is_asked_before_the_policy_and_a_dry_run_is_told_what_came_of_both() {
    let (idle, busy) = (ByRule::Says(Step::Pass(PassReason::Idle)), rule(Answer::Hold(held("PodBusy"))));
    let (waits, free) = (Some(Answer::Hold(held("AwaitingRestart"))), Some(Answer::Allow(Allowed::NotProtected)));
    let released = rule(Answer::Allow(Allowed::DeadlinePassed));
    let table = [
        (busy, waits.clone(), None, Some("PodBusy")),
        (idle.clone(), waits.clone(), None, Some("AwaitingRestart")),
        (idle.clone(), free.clone(), None, Some("Idle")),
        (idle, None, None, Some("Idle")),
        (released.clone(), waits.clone(), None, Some("AwaitingRestart")),
        (released, free.clone(), None, Some("DeadlinePassed")),
        (ByRule::NotSynced, waits, None, Some("AwaitingRestart")),
        (ByRule::NoRule, free, None, Some("NotProtected")),
        (ByRule::NoRule, None, Some(held("NotSeenYet")), Some("NotSeenYet")),
        (ByRule::NoRule, None, None, None),
    ];
    for (by_rule, by_policy, unseen, reason) in table {
        let real = told(by_rule.clone(), by_policy.clone(), unseen.clone(), false);
        assert_eq!(real.as_ref().map(Answer::reason), reason);
        let dry = real.map(|answer| Answer::Allow(Allowed::DryRun(Box::new(answer))));
        assert_eq!(told(by_rule, by_policy, unseen, true), dry);
    }
}

#[test]
fn where_nobody_knows_of_rules_an_unprotected_pod_passes_with_that_said_to_a_dry_run_too() {
    for dry_run in [false, true] {
        let free = Some(Answer::Allow(Allowed::NotProtected));
        assert_eq!(told(ByRule::NotSynced, free, None, dry_run), Some(Answer::Allow(Allowed::NotSynced)));
    }
}

#[test]
fn no_policy_is_asked_about_a_pod_that_its_rule_holds() {
    assert!(decide(rule(Answer::Hold(held("PodBusy"))), || panic!("the policy was evaluated")).is_of_rule);
}
