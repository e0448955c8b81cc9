//! What a HandoverPolicy's status says: whether the next drain will find its workloads protected, and if not, why.
//!
//! Told before the drain, not during it: `kubectl describe handoverpolicy` answers from these conditions.

use jiff::SignedDuration;

use crate::policy::{self, Mode, PolicyView, Protection, Settings, Source, Trigger, Unsupported};
use crate::view::hold::{HoldView, Outcome};
use crate::view::{AutoscalerView, DeploymentView, Strategy};

/// How many Deployments a message names; the rest is counted.
const NAMED: usize = 5;

/// One condition, without its times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// `type`.
    pub kind: &'static str,
    /// `status`; absent means Unknown.
    pub status: Option<bool>,
    /// `reason`.
    pub reason: &'static str,
    /// `message`.
    pub message: String,
}

/// One Deployment that the policy selects.
#[derive(Clone, Debug)]
pub struct Target<'a> {
    /// It.
    pub deployment: &'a DeploymentView,
    /// What protects it; absent where nothing does.
    pub protection: Option<&'a Protection>,
    /// What governs its replicas, where that is not the Deployment itself.
    pub autoscaler: Option<&'a AutoscalerView>,
    /// A claim of its pods that only one node can mount.
    pub exclusive_claim: Option<&'a str>,
    /// The holds of its pods that are still there, as far as their drains go on.
    pub draining: Vec<&'a HoldView>,
    /// The pause that ends a drain.
    pub abandon_after: SignedDuration,
}

impl Target<'_> {
    /// What its owner should know although it is protected.
    fn caveats(&self) -> impl Iterator<Item = String> {
        let blocked = self.draining.iter().find(|hold| hold.status.is_blocked());
        let blocked = blocked.map(|hold| format!("{} is held now: {}", hold.spec.victim_name, hold.status.message));
        let tolerates = self.deployment.tolerates_disruption.then(|| {
            format!(
                "the pods of {} tolerate the taint {}, so Karpenter neither evicts them nor waits for them: narrow \
                 the toleration where Karpenter runs",
                self.deployment.name,
                belay_core::taints::DISRUPTED
            )
        });
        [blocked, tolerates, policy::annotation_error(self.deployment)].into_iter().flatten()
    }

    /// Why an eviction of its pods would pass unheld, where it would.
    fn supported(&self, settings: &Settings) -> Result<(), Unsupported> {
        policy::supported(self.deployment, settings, self.autoscaler)
    }

    /// How it is handed over, as far as its own source says; else as the policy does.
    fn settings<'a>(&'a self, policy: &'a PolicyView) -> &'a Settings {
        self.protection.map_or(&policy.settings, |protection| &protection.settings)
    }

    /// Its rollouts' loss, for people: `web (1 of 4)`; absent where they lose none, or all at once. Of one that is
    /// scaled by itself, at its maximum: a status that followed its replicas would be written all day.
    fn loss(&self) -> Option<String> {
        let own = self.deployment.surge.as_ref().map_or(self.deployment.replicas, |surge| surge.base);
        let replicas = self.autoscaler.map_or(own, |autoscaler| autoscaler.maximum).max(1);
        let missing = self.deployment.strategy.max_missing(replicas)?;
        (missing > 0).then(|| format!("{} ({} of {replicas})", self.deployment.name, missing.min(replicas)))
    }
}

/// The conditions of a policy: `TargetSupported`, `ZeroDowntimeUpdateStrategy`, `Protected`, in this order.
///
/// `invalid` says why the policy selects nothing whatever there is; `excluded`, that no eviction in its namespace is
/// ever held.
pub fn conditions(
    policy: &PolicyView,
    invalid: Option<&str>,
    excluded: bool,
    targets: &[Target<'_>],
) -> [Condition; 3] {
    let [supported, strategy, mut protected] = by_targets(policy, invalid, targets);
    if excluded {
        // Whatever else is wrong, this is what keeps evictions from being held.
        protected = Condition {
            kind: protected.kind,
            status: Some(false),
            reason: "NamespaceExcluded",
            message: format!(
                "evictions in the namespace {} are never held: it is kube-system, Belay's own, or excluded by \
                 configuration or its label belay.dev/ignore",
                policy.namespace
            ),
        };
    }
    [supported, strategy, protected]
}

fn by_targets(policy: &PolicyView, invalid: Option<&str>, targets: &[Target<'_>]) -> [Condition; 3] {
    let unknown = |kind: &'static str, reason: &'static str, message: &str| Condition {
        kind,
        status: None,
        reason,
        message: message.to_owned(),
    };
    if let Some(problem) = invalid {
        let refuse =
            |kind| Condition { kind, status: Some(false), reason: "InvalidPolicy", message: problem.to_owned() };
        return [
            refuse("TargetSupported"),
            unknown("ZeroDowntimeUpdateStrategy", "InvalidPolicy", problem),
            refuse("Protected"),
        ];
    }
    if targets.is_empty() {
        let message = if policy.by_name {
            "no workload of that kind and name exists in this namespace"
        } else {
            "no Deployment in this namespace has labels that the selector matches"
        };
        let refuse =
            |kind| Condition { kind, status: Some(false), reason: "TargetNotFound", message: message.to_owned() };
        return [
            refuse("TargetSupported"),
            unknown("ZeroDowntimeUpdateStrategy", "TargetNotFound", message),
            refuse("Protected"),
        ];
    }
    [supported(policy, targets), strategy(policy, targets), protected(policy, targets)]
}

/// Whether each target can be handed over at all, leaving the strategy to its own condition.
fn supported(policy: &PolicyView, targets: &[Target<'_>]) -> Condition {
    let kind = "TargetSupported";
    let failing: Vec<_> = targets
        .iter()
        .filter_map(|target| target.supported(target.settings(policy)).err().map(|why| (target, why)))
        .filter(|(_, why)| *why != Unsupported::LossyStrategy)
        .collect();
    match failing.first() {
        Some((_, why)) => {
            let message = format!("{}: {}", names(failing.iter().map(|(target, _)| *target)), why.advice());
            Condition { kind, status: Some(false), reason: why.reason(), message }
        }
        None => {
            let message = format!("{} can be handed over", names(targets.iter()));
            Condition { kind, status: Some(true), reason: "Supported", message }
        }
    }
}

/// Whether the targets' own rollouts lose no pod before its replacement serves.
fn strategy(policy: &PolicyView, targets: &[Target<'_>]) -> Condition {
    let kind = "ZeroDowntimeUpdateStrategy";
    let lossy: Vec<_> = targets.iter().filter_map(Target::loss).collect();
    if !lossy.is_empty() {
        let by_restart = targets.iter().any(|target| target.settings(policy).mode == Mode::Restart);
        let handovers = if by_restart { ", and a handover by a rollout would too" } else { "; handovers are not" };
        let message = format!(
            "maxUnavailable and maxSurge let rollouts take pods away before their replacements serve: {}{handovers}; \
             set maxUnavailable: 0 and maxSurge: 1",
            shown(&lossy)
        );
        return Condition { kind, status: Some(false), reason: "LossyStrategy", message };
    }
    let recreate: Vec<_> = targets.iter().filter(|target| target.deployment.strategy == Strategy::Recreate).collect();
    if !recreate.is_empty() {
        let message = format!(
            "{}: strategy Recreate stops the old pod before the new one starts, so each rollout has a gap, and so has \
             a handover by Restart; no two copies run while an eviction is held",
            names(recreate.into_iter())
        );
        return Condition { kind, status: Some(false), reason: "Recreate", message };
    }
    if let Some((target, claim)) = targets.iter().find_map(|target| Some((target, target.exclusive_claim?))) {
        let message = format!(
            "{}: the volume of PersistentVolumeClaim {claim} is ReadWriteOnce, so a replacement on another node cannot \
             start while the old pod runs; set strategy Recreate",
            target.deployment.name
        );
        return Condition { kind, status: Some(false), reason: "ReadWriteOnceVolume", message };
    }
    let message = "the replacement serves before the old pod goes".to_owned();
    Condition { kind, status: Some(true), reason: "SurgingStrategy", message }
}

fn protected(policy: &PolicyView, targets: &[Target<'_>]) -> Condition {
    let kind = "Protected";
    let refuse = |reason, message| Condition { kind, status: Some(false), reason, message };
    for target in targets {
        let deployment = target.deployment;
        match target.protection.map(|protection| &protection.source) {
            None => {
                let message =
                    format!("{} is opted out by its annotation {}", deployment.name, policy::HANDOVER_ANNOTATION);
                return refuse("OptedOut", message);
            }
            Some(Source::Policy(name)) if *name != policy.name => {
                let message = format!("{} is governed by HandoverPolicy {name}", deployment.name);
                return refuse("GovernedByAnotherPolicy", message);
            }
            Some(_) => {}
        }
        if let Err(why) = target.supported(target.settings(policy)) {
            return refuse(why.reason(), format!("{}: {}", deployment.name, why.advice()));
        }
        if let Some(hold) = target.draining.iter().find(|hold| hold.status.outcome.is_some_and(Outcome::is_failure)) {
            return refuse("Released", format!("{}: {}", deployment.name, hold.allow_message(target.abandon_after)));
        }
    }
    let of_mode = |mode: Mode| targets.iter().filter(move |target| target.settings(policy).mode == mode);
    let by_restart = of_mode(Mode::Restart).next().map(|_| {
        format!(
            "an eviction of {} is held while its Deployment replaces it by one rollout",
            names(of_mode(Mode::Restart))
        )
    });
    let surges: Vec<_> = of_mode(Mode::Scale).map(|target| surge(target, target.settings(policy))).collect();
    let by_scale = (!surges.is_empty())
        .then(|| format!("an eviction of {} is held until a stand-in is available", shown(&surges)));
    let both: Vec<_> = by_restart.into_iter().chain(by_scale).collect();
    let by_itself = match policy.settings.trigger {
        Trigger::OnEviction => "",
        Trigger::OnNodeRemoval => "; a handover begins by itself when a pod's node is seen to be about to go",
    };
    let promise = format!(
        "{}, for {} s at most in each drain{by_itself}",
        both.join(", "),
        policy.settings.readiness_deadline_seconds
    );
    let rarely = targets.first().map(|target| {
        format!(
            "a request after a pause of {:#} (abandonAfter) begins a new drain, so an evictor that asks more rarely is \
             refused for as long as no replacement can start",
            target.abandon_after
        )
    });
    let caveats = targets.iter().flat_map(Target::caveats).take(NAMED);
    let message = std::iter::once(promise).chain(caveats).chain(rarely).collect::<Vec<_>>().join("; ");
    Condition { kind, status: Some(true), reason: "Protected", message }
}

/// What the next victims of a workload bring about, for people: `web (3 replicas, 4 meanwhile)`; without the number that
/// an autoscaler changes all day.
fn surge(target: &Target<'_>, settings: &Settings) -> String {
    let (deployment, more) = (target.deployment, settings.surge_replicas);
    match target.autoscaler {
        None => {
            let base = deployment.surge.as_ref().map_or(deployment.replicas, |record| record.base);
            format!("{} ({base} replicas, {} meanwhile)", deployment.name, base.saturating_add(more))
        }
        Some(autoscaler) => format!(
            "{} ({more} more meanwhile, by the minimum of {} {}, {} at most)",
            deployment.name,
            autoscaler.scaler_kind.kind(),
            autoscaler.object.name,
            autoscaler.maximum
        ),
    }
}

fn names<'a>(targets: impl Iterator<Item = &'a Target<'a>>) -> String {
    let all: Vec<_> = targets.map(|target| target.deployment.name.clone()).collect();
    shown(&all)
}

fn shown(all: &[String]) -> String {
    let shown = all.iter().take(NAMED).map(String::as_str).collect::<Vec<_>>().join(", ");
    match all.len().checked_sub(NAMED) {
        Some(more) if more > 0 => format!("{shown} and {more} more"),
        _ => shown,
    }
}

#[cfg(test)]
mod tests;
