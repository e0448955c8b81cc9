//! Computes the status conditions of a HandoverPolicy.
//!
//! With these conditions, `kubectl describe handoverpolicy` shows before a drain whether the policy's workloads are
//! protected, and if not, why.
//!
//! # Policy conditions
//!
//! - `TargetSupported`: The policy selects at least one workload, and all selected workloads can be handed over.
//! - `ZeroDowntimeUpdateStrategy`: Rollouts of the selected workloads keep each pod until its replacement is available.
//! - `Protected`: Belay holds evictions for all selected workloads. False if any one of them is not protected.
//!
//! # Reasons of true policy conditions
//!
//! - `Supported`: The reason of `TargetSupported`.
//! - `SurgingStrategy`: The reason of `ZeroDowntimeUpdateStrategy`.
//! - `Protected`: The reason of `Protected`. Its message warns of a blocked handover, pods that Karpenter removes
//!   without an eviction, a busy rule that the method can bypass, and a missing preStop hook or readiness probe.
//!
//! # Reasons of false policy conditions
//!
//! - `InvalidPolicy` (all conditions): The policy's selector is invalid. The message describes the error.
//! - `TargetNotFound` (all conditions): No workload in the policy's namespace has that name or those labels.
//! - `LossyStrategy` (`ZeroDowntimeUpdateStrategy`): A rollout can delete a pod before its replacement is available.
//!   Set `maxUnavailable: 0` and `maxSurge: 1`.
//! - `Recreate` (`ZeroDowntimeUpdateStrategy`): The strategy stops the old pod first, so each handover causes downtime.
//! - `ReadWriteOnceVolume` (`ZeroDowntimeUpdateStrategy`): A replacement pod on another node would wait for the old
//!   pod's volume. Use the `Recreate` strategy.
//! - `OptedOut` (`Protected`): The workload has the annotation `belay.dev/handover: Off`.
//! - `GovernedByAnotherPolicy` (`Protected`): Another HandoverPolicy takes precedence. The message includes its name.
//! - `NamespaceExcluded` (`Protected`): Belay never holds evictions in this namespace.
//! - `QuotaExceeded` (`Protected`): A ResourceQuota has no room for the replacement pod. Raise the quota by one pod.
//! - `Released` (`Protected`): A handover failed, so the pod can be evicted for the rest of this drain. The message
//!   reports why.

pub mod evidence;
mod outage;

use belay_messages::wording::list_at_most;
use jiff::SignedDuration;

pub use self::outage::{Outage, Reachability};
use crate::policy::{
    self, AutoReason, BudgetEffect, Mode, PolicyView, Protection, Settings, Source, Trigger,
    Unsupported,
};
use crate::view::hold::{HoldView, Outcome};
use crate::view::{AutoscalerView, DeploymentView, Strategy, TemplateView};

/// Maximum number of Deployments that a message lists. The rest are counted.
const MAX_LISTED: usize = 5;

const TARGET_SUPPORTED: &str = "TargetSupported";
const UPDATE_STRATEGY: &str = "ZeroDowntimeUpdateStrategy";
const PROTECTED: &str = "Protected";

/// A status condition without its timestamps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// `type`.
    pub kind: &'static str,
    /// `status`. `None` means `Unknown`.
    pub status: Option<bool>,
    pub reason: &'static str,
    pub message: String,
}

impl Condition {
    fn met(kind: &'static str, reason: &'static str, message: String) -> Self {
        Self {
            kind,
            status: Some(true),
            reason,
            message,
        }
    }

    fn unmet(kind: &'static str, reason: &'static str, message: String) -> Self {
        Self {
            kind,
            status: Some(false),
            reason,
            message,
        }
    }
}

/// A Deployment that the policy selects.
#[derive(Clone, Debug)]
pub struct Target<'a> {
    pub deployment: &'a DeploymentView,
    /// `None` if the Deployment is not protected.
    pub protection: Option<&'a Protection>,
    /// The autoscaler that controls the Deployment's replicas, if any.
    pub autoscaler: Option<&'a AutoscalerView>,
    /// A PersistentVolumeClaim of the Deployment's pods that only one node can mount.
    pub exclusive_claim: Option<&'a str>,
    pub budget: BudgetEffect,
    /// The properties of the Deployment's pods.
    pub template: TemplateView,
    /// Why a ResourceQuota would reject another pod like the [`quota_sample`](crate::handover::preflight::quota_sample).
    pub quota_rejection: Option<&'a str>,
    /// The name of a busy rule that selects one of the Deployment's pods.
    pub busy_rule: Option<&'a str>,
    /// Holds whose pod still exists and whose drain has not ended.
    pub draining: Vec<&'a HoldView>,
    /// A drain ends after this long without an eviction request.
    pub abandon_after: SignedDuration,
}

impl Target<'_> {
    /// Returns warnings that apply even though the Deployment is protected.
    fn caveats(&self) -> impl Iterator<Item = String> {
        [
            self.blocked_handover_caveat(),
            self.busy_rule_caveat(),
            self.auto_method_caveat(),
            self.toleration_caveat(),
            policy::annotation_error(self.deployment),
        ]
        .into_iter()
        .flatten()
    }

    fn blocked_handover_caveat(&self) -> Option<String> {
        let hold = self.draining.iter().find(|hold| hold.status.is_blocked())?;
        Some(format!(
            "the handover of {} is blocked: {}",
            hold.spec.victim_name, hold.status.message
        ))
    }

    fn busy_rule_caveat(&self) -> Option<String> {
        let rule = self.busy_rule?;
        let mode = self.protection?.settings.mode;
        if mode == Mode::Detach {
            return None;
        }

        Some(format!(
            "busy rule {rule} selects the pods of {}, but a {} handover deletes a pod that becomes busy after the \
             handover has started; only Detach checks the rule again",
            self.deployment.name,
            mode.as_str()
        ))
    }

    fn auto_method_caveat(&self) -> Option<String> {
        let settings = &self.protection?.settings;
        let reason = settings.auto_reason?;
        if reason == AutoReason::Preferred {
            return None;
        }

        Some(format!(
            "Auto uses {} for {}, because {}",
            settings.mode.as_str(),
            self.deployment.name,
            reason.describe()
        ))
    }

    fn toleration_caveat(&self) -> Option<String> {
        if !self.deployment.tolerates_disruption {
            return None;
        }

        Some(format!(
            "the pods of {} tolerate the taint {}, so Karpenter removes their nodes without evicting them first: \
             narrow the toleration if you use Karpenter",
            self.deployment.name,
            belay_kube_rules::taints::DISRUPTED
        ))
    }

    /// Returns the reason and the message if the policy does not protect the Deployment.
    fn why_unprotected(&self, policy: &PolicyView) -> Option<(&'static str, String)> {
        let name = &self.deployment.name;
        let Some(protection) = self.protection else {
            let message = format!(
                "{name} is opted out by its annotation {}",
                policy::HANDOVER_ANNOTATION
            );
            return Some(("OptedOut", message));
        };
        if let Source::Policy(other) = &protection.source
            && *other != policy.name
        {
            let message = format!("HandoverPolicy {other} takes precedence for {name}");
            return Some(("GovernedByAnotherPolicy", message));
        }

        if let Err(unsupported) = self.supported(&protection.settings) {
            let message = format!("{name}: {}", unsupported.advice());
            return Some((unsupported.reason(), message));
        }
        if let Some(why) = self.quota_rejection {
            let message =
                format!("{name}: no replacement pod can be created: {why}; raise the quota");
            return Some(("QuotaExceeded", message));
        }

        let failed = self
            .draining
            .iter()
            .find(|hold| hold.status.outcome.is_some_and(Outcome::is_failure))?;
        let message = format!("{name}: {}", failed.allow_message(self.abandon_after));
        Some(("Released", message))
    }

    /// Checks whether the Deployment can be handed over. If it cannot, its evictions are allowed without a hold.
    fn supported(&self, settings: &Settings) -> Result<(), Unsupported> {
        policy::supported(
            self.deployment,
            settings,
            self.autoscaler,
            self.exclusive_claim,
        )?;
        self.budget.check(settings)
    }

    /// Returns the Deployment's effective settings, or the policy's settings if it is not protected.
    fn settings<'a>(&'a self, policy: &'a PolicyView) -> &'a Settings {
        self.protection
            .map_or(&policy.settings, |protection| &protection.settings)
    }

    /// Describes how many pods can be unavailable in a rollout, for example `web (1 of 4)`. Returns `None` if none can
    /// be, or if the strategy is Recreate. Uses the autoscaler's maximum, so that scaling does not cause status writes.
    fn describe_max_unavailable(&self) -> Option<String> {
        let replicas = match self.autoscaler {
            Some(autoscaler) => autoscaler.maximum.max(1),
            None => self.replicas_without_surge().max(1),
        };
        let unavailable = self.deployment.strategy.max_unavailable_pods(replicas)?;
        (unavailable > 0).then(|| {
            format!(
                "{} ({} of {replicas})",
                self.deployment.name,
                unavailable.min(replicas)
            )
        })
    }

    fn replicas_without_surge(&self) -> i32 {
        match &self.deployment.surge {
            Some(surge) => surge.base,
            None => self.deployment.replicas,
        }
    }
}

/// Returns the conditions `TargetSupported`, `ZeroDowntimeUpdateStrategy` and `Protected`, in that order.
///
/// `invalid` is the validation error of a policy that cannot select anything. `excluded` is true if evictions in the
/// policy's namespace are never held.
pub fn conditions(
    policy: &PolicyView,
    invalid: Option<&str>,
    excluded: bool,
    targets: &[Target<'_>],
) -> [Condition; 3] {
    let [supported, strategy, mut protected] = target_conditions(policy, invalid, targets);
    if excluded {
        // This takes precedence over all other reasons.
        let message = format!(
            "evictions in namespace {} are never held: Belay excludes kube-system, its own namespace, namespaces \
             excluded in its configuration or outside scope.namespaces, and namespaces with the label belay.dev/ignore",
            policy.namespace
        );
        protected = Condition::unmet(PROTECTED, "NamespaceExcluded", message);
    }
    [supported, strategy, protected]
}

fn target_conditions(
    policy: &PolicyView,
    invalid: Option<&str>,
    targets: &[Target<'_>],
) -> [Condition; 3] {
    if let Some(problem) = invalid {
        return conditions_without_targets("InvalidPolicy", problem);
    }
    if targets.is_empty() {
        let message = if policy.by_name {
            "the workload in spec.targetRef does not exist in this namespace; check its kind and name"
        } else {
            "no Deployment in this namespace matches spec.selector; check the Deployments' labels"
        };
        return conditions_without_targets("TargetNotFound", message);
    }

    [
        supported_condition(policy, targets),
        strategy_condition(policy, targets),
        protected_condition(policy, targets),
    ]
}

/// Returns the conditions of a policy that selects no workload.
fn conditions_without_targets(reason: &'static str, message: &str) -> [Condition; 3] {
    let unknown_strategy = Condition {
        kind: UPDATE_STRATEGY,
        status: None,
        reason,
        message: message.to_owned(),
    };
    [
        Condition::unmet(TARGET_SUPPORTED, reason, message.to_owned()),
        unknown_strategy,
        Condition::unmet(PROTECTED, reason, message.to_owned()),
    ]
}

/// Computes `TargetSupported`. `LossyStrategy` is reported in `ZeroDowntimeUpdateStrategy` instead.
fn supported_condition(policy: &PolicyView, targets: &[Target<'_>]) -> Condition {
    let mut failing = Vec::new();
    let mut first_problem = None;
    for target in targets {
        if let Err(problem) = target.supported(target.settings(policy))
            && problem != Unsupported::LossyStrategy
        {
            failing.push(target);
            first_problem.get_or_insert(problem);
        }
    }

    if let Some(problem) = first_problem {
        let message = format!("{}: {}", names(failing), problem.advice());
        return Condition::unmet(TARGET_SUPPORTED, problem.reason(), message);
    }
    let message = format!("{} can be handed over", names(targets));
    Condition::met(TARGET_SUPPORTED, "Supported", message)
}

/// Computes `ZeroDowntimeUpdateStrategy`: whether rollouts keep each pod until its replacement is available. It is also
/// false if a ReadWriteOnce volume would prevent the replacement from starting on another node.
fn strategy_condition(policy: &PolicyView, targets: &[Target<'_>]) -> Condition {
    let lossy: Vec<_> = targets
        .iter()
        .filter_map(Target::describe_max_unavailable)
        .collect();
    if !lossy.is_empty() {
        let by_restart = targets
            .iter()
            .any(|target| target.settings(policy).mode == Mode::Restart);
        let handovers = if by_restart {
            "; Restart handovers are also affected"
        } else {
            "; Scale and Detach handovers are not affected"
        };
        let message = format!(
            "rollouts can delete pods before their replacements are available: {}{handovers}; \
             set maxUnavailable: 0 and maxSurge: 1",
            list_at_most(&lossy, MAX_LISTED)
        );
        return Condition::unmet(UPDATE_STRATEGY, "LossyStrategy", message);
    }

    let recreate: Vec<_> = targets
        .iter()
        .filter(|target| target.deployment.strategy == Strategy::Recreate)
        .collect();
    if !recreate.is_empty() {
        let message = format!(
            "{}: the Recreate strategy stops the old pod before the new one starts, so rollouts and Restart handovers \
             cause downtime; no two copies run while an eviction is held",
            names(recreate)
        );
        return Condition::unmet(UPDATE_STRATEGY, "Recreate", message);
    }

    for target in targets {
        if let Some(claim) = target.exclusive_claim {
            let message = format!(
                "{}: PersistentVolumeClaim {claim} is ReadWriteOnce, so a replacement pod cannot start on another node \
                 while the old pod is running; use the Recreate strategy",
                target.deployment.name
            );
            return Condition::unmet(UPDATE_STRATEGY, "ReadWriteOnceVolume", message);
        }
    }

    let message = "rollouts keep the old pod until its replacement is available".to_owned();
    Condition::met(UPDATE_STRATEGY, "SurgingStrategy", message)
}

/// Computes `Protected`. The first Deployment that is not protected gives the reason.
fn protected_condition(policy: &PolicyView, targets: &[Target<'_>]) -> Condition {
    if let Some((reason, message)) = targets
        .iter()
        .find_map(|target| target.why_unprotected(policy))
    {
        return Condition::unmet(PROTECTED, reason, message);
    }

    // Template warnings are last, so that they do not displace a blocked handover.
    let warnings = targets
        .iter()
        .flat_map(|target| target.template.warnings(&target.deployment.title()));
    let caveats = targets
        .iter()
        .flat_map(Target::caveats)
        .chain(warnings)
        .take(MAX_LISTED);

    let mut clauses = vec![describe_protection(policy, targets)];
    clauses.extend(caveats);
    Condition::met(PROTECTED, "Protected", clauses.join("; "))
}

/// Describes what the evictions of the Deployments wait for, and for how long.
fn describe_protection(policy: &PolicyView, targets: &[Target<'_>]) -> String {
    let with_mode = |mode: Mode| {
        targets
            .iter()
            .filter(move |target| target.settings(policy).mode == mode)
    };
    let mut mode_clauses = Vec::new();

    let restarted: Vec<_> = with_mode(Mode::Restart).collect();
    if !restarted.is_empty() {
        mode_clauses.push(format!(
            "evictions of {} wait until Belay has restarted the Deployment to replace the pod",
            names(restarted)
        ));
    }

    let surges: Vec<_> = with_mode(Mode::Scale)
        .map(|target| describe_surge(target, target.settings(policy)))
        .collect();
    if !surges.is_empty() {
        mode_clauses.push(format!(
            "evictions of {} wait until a surge pod is available",
            list_at_most(&surges, MAX_LISTED)
        ));
    }

    let detached: Vec<_> = with_mode(Mode::Detach).collect();
    if !detached.is_empty() {
        mode_clauses.push(format!(
            "evictions of {} wait until Belay has detached the pod and its replacement is available",
            names(detached)
        ));
    }

    let trigger_clause = match policy.settings.trigger {
        Trigger::OnEviction => "",
        Trigger::OnNodeRemoval => {
            "; Belay also replaces a pod without an eviction when its node is about to be removed"
        }
    };
    format!(
        "{}, for at most {}s per replacement{trigger_clause}",
        mode_clauses.join(", "),
        policy.settings.readiness_deadline_seconds
    )
}

/// Describes a workload's surge, for example `web (3 replicas, 4 during a handover)`. Omits the replica count if an
/// autoscaler controls it, because it changes frequently.
fn describe_surge(target: &Target<'_>, settings: &Settings) -> String {
    let deployment = target.deployment;
    let added = settings.surge_replicas;
    match target.autoscaler {
        None => {
            let base = target.replicas_without_surge();
            let replicas = if base == 1 { "replica" } else { "replicas" };
            format!(
                "{} ({base} {replicas}, {} during a handover)",
                deployment.name,
                base.saturating_add(added)
            )
        }
        Some(autoscaler) => format!(
            "{} (adds {added} by raising the minimum of {} {}, up to {} replicas)",
            deployment.name,
            autoscaler.scaler_kind.kind(),
            autoscaler.object.name,
            autoscaler.maximum
        ),
    }
}

/// Lists the Deployments' names for a message.
fn names<'a>(targets: impl IntoIterator<Item = &'a Target<'a>>) -> String {
    let all: Vec<_> = targets
        .into_iter()
        .map(|target| target.deployment.name.clone())
        .collect();
    list_at_most(&all, MAX_LISTED)
}

#[cfg(test)]
mod tests;
