//! Determines which workloads are protected, and with which settings.
//!
//! There are three sources, from most to least specific: the Deployment's `belay.dev/handover` annotation, the
//! HandoverPolicy that selects it, and the default policy. The annotation determines whether
//! the workload is protected and in which mode. All other settings come from the HandoverPolicy or the default policy.

mod auto;
mod budget;
mod settings;
mod skipped;
mod support;
mod unsupported;

pub use self::auto::default_mode;
pub use self::budget::{Budget, BudgetEffect, BudgetLimit};
pub use self::settings::{
    AutoReason, Consent, DEFAULT_MAX_DETACHED_PODS, DEFAULT_READINESS_DEADLINE_SECONDS,
    DEFAULT_SURGE_REPLICAS, MAX_MIN_READY_SECONDS, OnBlocked, OnFailure, Settings, Trigger,
    evictor_matches,
};
pub use self::skipped::Skipped;
pub use self::support::{check_extra_pod, check_second_copy, check_unassisted_detach, supported};
pub use self::unsupported::Unsupported;
pub use crate::view::hold::Mode;
use crate::view::{AutoscalerView, DeploymentView};

/// Workload annotation. `Auto` or a method opts in, with or without a policy. `Off` opts out.
pub const HANDOVER_ANNOTATION: &str = belay_kube_rules::annotations::HANDOVER;

/// A HandoverPolicy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyView {
    pub namespace: String,
    pub name: String,
    /// `metadata.creationTimestamp` in seconds. If several policies select a Deployment, the oldest applies.
    pub created: i64,
    /// The policy uses `targetRef`, which takes precedence over a selector.
    pub by_name: bool,
    pub settings: Settings,
}

/// A valid value of the handover annotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OptIn {
    Off,
    Auto,
    Fixed(Mode),
}

impl OptIn {
    /// Parses the annotation's value, ignoring case and surrounding whitespace.
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        if text.eq_ignore_ascii_case("Off") {
            return Some(Self::Off);
        }
        if text.eq_ignore_ascii_case("Auto") {
            return Some(Self::Auto);
        }
        [Mode::Restart, Mode::Scale, Mode::Detach]
            .into_iter()
            .find(|mode| text.eq_ignore_ascii_case(mode.as_str()))
            .map(Self::Fixed)
    }
}

/// The source of a Deployment's protection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// The HandoverPolicy with this name.
    Policy(String),
    /// The annotation, without a HandoverPolicy.
    Annotation,
    /// The default policy.
    Default,
}

/// The effective handover settings of a protected Deployment, and their source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protection {
    pub source: Source,
    pub settings: Settings,
}

impl Consent {
    /// Returns the consent of a workload's protection. Nothing limits a workload that has none.
    pub fn of(protection: Option<&Protection>) -> Self {
        protection.map_or(Self::Owner, |protection| protection.settings.consent)
    }
}

/// Returns the policy that applies among those that select a Deployment. `targetRef` takes precedence over a selector,
/// then the oldest policy wins, then the first by name. Every replica therefore chooses the same policy.
pub fn effective_policy<'a>(policies: &[&'a PolicyView]) -> Option<&'a PolicyView> {
    policies
        .iter()
        .min_by_key(|policy| (!policy.by_name, policy.created, policy.name.as_str()))
        .copied()
}

/// Returns a Deployment's protection, if any. `policies` are the policies that select the Deployment.
/// `default` has the settings of the default policy, and `is_covered` is whether that policy selects the Deployment.
pub fn protection(
    deployment: &DeploymentView,
    policies: &[&PolicyView],
    default: &Settings,
    is_covered: bool,
    autoscaler: Option<&AutoscalerView>,
) -> Option<Protection> {
    let opt_in = deployment.handover.as_deref().and_then(OptIn::parse);
    if opt_in == Some(OptIn::Off) {
        return None;
    }

    let policy = effective_policy(policies);
    let (source, base) = if let Some(policy) = policy {
        (Source::Policy(policy.name.clone()), &policy.settings)
    } else if opt_in.is_some() {
        (Source::Annotation, default)
    } else if is_covered && deployment.handover.is_none() {
        // An invalid value, such as `false`, can be a mistyped opt-out.
        (Source::Default, default)
    } else {
        return None;
    };

    let consent = match policy {
        _ if opt_in.is_some() => Consent::Owner,
        Some(policy) if policy.by_name => Consent::Owner,
        Some(_) => Consent::Group,
        None => Consent::Default,
    };
    let mut settings = Settings {
        disabled: default.disabled.clone(),
        consent,
        ..base.clone()
    };
    if consent == Consent::Default {
        // One replaced pod keeps the workload available, and exceeds no `maxSurge` that allows a handover.
        settings.max_detached_pods = 1;
        settings.surge_replicas = 1;
    }
    if let Some(OptIn::Fixed(mode)) = opt_in {
        settings.mode = mode;
        settings.is_auto = false;
    } else if opt_in == Some(OptIn::Auto) {
        settings.is_auto = true;
    }
    if settings.is_auto {
        settings = auto::choose(deployment, autoscaler, settings);
    }

    Some(Protection { source, settings })
}

/// Returns whether the value of the handover annotation is `Off`.
pub fn is_opted_out(annotation: Option<&str>) -> bool {
    annotation.and_then(OptIn::parse) == Some(OptIn::Off)
}

/// Returns whether the value of the handover annotation is `Auto` or a method.
pub fn is_opted_in(annotation: Option<&str>) -> bool {
    matches!(
        annotation.and_then(OptIn::parse),
        Some(OptIn::Auto | OptIn::Fixed(_))
    )
}

/// Returns whether the handover annotation is `Off`, or has an invalid value, such as `false`, that can be a mistyped `Off`.
pub fn may_be_opted_out(annotation: Option<&str>) -> bool {
    annotation.is_some() && !is_opted_in(annotation)
}

/// Returns whether the value of the handover annotation allows detaching a pod.
fn allows_detach(annotation: Option<&str>) -> bool {
    matches!(
        annotation.and_then(OptIn::parse),
        Some(OptIn::Auto | OptIn::Fixed(Mode::Detach))
    )
}

/// Returns whether an annotation is probably a misspelling of the handover annotation.
pub fn is_misspelled_opt_in(key: &str, value: &str) -> bool {
    /// Enough to match `belay/handover` and `belay.io/handover`.
    const MAX_EDITS: usize = 4;

    key != HANDOVER_ANNOTATION
        && OptIn::parse(value).is_some()
        && strsim::damerau_levenshtein(&key.to_ascii_lowercase(), HANDOVER_ANNOTATION) <= MAX_EDITS
}

/// Returns an error message if the workload's handover annotation has an invalid value, a misspelled key or the wrong
/// location.
pub fn annotation_error(deployment: &DeploymentView) -> Option<String> {
    /// Enough characters to identify the value while keeping the Event short.
    const MAX_VALUE_CHARS: usize = 40;

    let Some(value) = deployment.handover.as_deref() else {
        let found = deployment.misplaced_opt_in.as_deref()?;
        let title = deployment.title();
        return Some(format!(
            "{found} of {title} is ignored; set the annotation {HANDOVER_ANNOTATION} in the {}'s own metadata",
            deployment.kind.as_str()
        ));
    };
    if OptIn::parse(value).is_some() {
        return None;
    }

    let value: String = value.chars().take(MAX_VALUE_CHARS).collect();
    Some(format!(
        "invalid annotation {HANDOVER_ANNOTATION}: {value:?} on {} is ignored; must be Auto, Restart, Scale, Detach or Off",
        deployment.title()
    ))
}

/// Returns an error message if a StatefulSet opts in with the handover annotation.
pub fn stateful_set_annotation_error(name: &str, annotation: &str) -> Option<String> {
    if is_opted_out(Some(annotation)) {
        return None;
    }
    Some(format!(
        "StatefulSet {name} has {HANDOVER_ANNOTATION}, but handovers do not support StatefulSets: a replacement \
         pod cannot start until the old pod is deleted; if it has several replicas, use the default policy or a \
         PodDisruptionBudget"
    ))
}

#[cfg(test)]
mod tests;
