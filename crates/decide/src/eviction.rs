//! The answer to an eviction: the order of questions, composed once for the webhook, the responder and `belay explain`.
//!
//! As in `docs/eviction-hold.md`, "The order of questions":
//!
//! 1. the pod's busy rule ([`crate::busy::eviction::decide`]), which may answer by itself;
//! 2. the policy that protects its workload ([`crate::hold::decide`]);
//! 3. whether the cache was behind ([`crate::hold::unseen`]), which only the webhook asks;
//! 4. a dry run is told what came of that, and passes. Nothing is kept of it: each of the above sees to that.

#[cfg(test)]
mod tests;

use crate::answer::{Allowed, Answer, Held};
use crate::busy::eviction::{PassReason, Step};
use crate::hold::{self, Request};
use crate::view::hold::HoldSpec;

/// What came of the first question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ByRule {
    /// No rule governs the pod.
    NoRule,
    /// One may, and nobody knows.
    NotSynced,
    /// Its rule says this.
    Says(Step),
}

/// What rule and policy say of a request, were it no dry run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvictionOutcome {
    /// The answer.
    pub answer: Answer,
    /// A hold that is yet to be recorded.
    pub record: Option<HoldSpec>,
    /// The rule has answered, and no policy was asked.
    pub is_of_rule: bool,
    /// The rule has judged a pod that runs, and lets it go: no look at the pod alone knows better.
    pub is_allowed_by_rule: bool,
    /// A capability that is on has anything to do with the pod.
    pub is_counted: bool,
}

/// Asks the rule and then the policy. `by_policy` is called only where the rule leaves the pod to it, and answers nothing
/// where handovers are switched off.
pub fn decide(by_rule: ByRule, by_policy: impl FnOnce() -> Option<hold::Decision>) -> EvictionOutcome {
    let is_allowed_by_rule = matches!(&by_rule, ByRule::Says(step) if step.is_allowed_by_rule());
    // Why the pod goes where no policy protects it.
    let unprotected = match by_rule {
        ByRule::NoRule | ByRule::Says(Step::Pass(PassReason::NotHeld) | Step::ReadLive) => Allowed::NotProtected,
        // Fail open, and say so.
        ByRule::NotSynced => Allowed::NotSynced,
        ByRule::Says(Step::Pass(PassReason::Idle | PassReason::NotBegun)) => Allowed::Idle,
        ByRule::Says(Step::Decided(decision)) => match decision.release() {
            // Released by its rule, it may still be its Deployment's only one.
            Some(released) => released.clone(),
            None => {
                let (answer, record) = (decision.answer, decision.record);
                return EvictionOutcome { answer, record, is_of_rule: true, is_allowed_by_rule, is_counted: true };
            }
        },
    };
    let by_policy = by_policy();
    let is_counted = by_policy.is_some() || unprotected != Allowed::NotProtected;
    let (answer, record) = match by_policy {
        Some(decision) if decision.answer != Answer::Allow(Allowed::NotProtected) => (decision.answer, decision.record),
        _ => (Answer::Allow(unprotected), None),
    };
    EvictionOutcome { answer, record, is_of_rule: false, is_allowed_by_rule, is_counted }
}

impl EvictionOutcome {
    /// What the evictor is told; `unseen` is the hold of a pod that has got further than the cache. Absent where Belay has
    /// nothing to say, and counts nothing.
    pub fn answer_to(self, request: &Request<'_>, unseen: Option<Held>) -> Option<Answer> {
        let answer = unseen.map(Answer::Hold).or(self.is_counted.then_some(self.answer))?;
        // These are said before anything about the pod is.
        let is_about_pod = !matches!(answer, Answer::Allow(Allowed::ExcludedNamespace | Allowed::NotSynced));
        Some(if request.dry_run && is_about_pod { Answer::Allow(Allowed::DryRun(Box::new(answer))) } else { answer })
    }
}
