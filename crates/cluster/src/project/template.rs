//! Projects the parts of a workload's pod template that affect a handover.

#[cfg(test)]
mod tests;

use belay_core::labels::HOSTNAME;
use belay_decide::policy::{HANDOVER_ANNOTATION, is_misspelled_opt_in};
use belay_decide::view::{Spread, TemplateView};
use belay_objects::{HandoverSpec, Probe, SpreadConstraint, TemplateContainer};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::SelectorExt as _;

use crate::watch::subset::{TemplateMeta, selector};

/// Projects a pod template.
pub(super) fn view(metadata: &TemplateMeta, spec: &HandoverSpec) -> TemplateView {
    let all_lack = |has: fn(&TemplateContainer) -> bool| {
        !spec.containers.is_empty() && !spec.containers.iter().any(has)
    };
    TemplateView {
        lacks_pre_stop_hook: spec.lacks_pre_stop_delay(),
        lacks_readiness_probe: spec.readiness_gates.is_empty()
            && all_lack(|it| it.readiness_probe.is_some() || it.startup_probe.is_some()),
        is_pinned_to_node: !spec.node_name.is_empty() || spec.selects_one_node(),
        can_be_pinned: spec.can_be_pinned(),
        has_self_affinity: has_self_affinity(metadata, spec),
        spread: spec.topology_spread_constraints.iter().map(spread).max(),
        grace_period_seconds: spec.termination_grace_period_seconds,
        declared_startup_seconds: spec
            .containers
            .iter()
            .map(declared_startup_seconds)
            .max()
            .unwrap_or(0),
    }
}

/// Returns how long a container's probes allow it to start. The other probes begin once the startup probe has succeeded.
fn declared_startup_seconds(container: &TemplateContainer) -> u32 {
    // The API server's defaults (`pkg/apis/core/v1/defaults.go`, `SetDefaults_Probe`).
    const PERIOD: i32 = 10;
    const SUCCESSES: i32 = 1;
    const FAILURES: i32 = 3;
    let seconds = |probe: &Probe| {
        let attempts = probe
            .failure_threshold
            .unwrap_or(FAILURES)
            .max(probe.success_threshold.unwrap_or(SUCCESSES));
        let probing = probe
            .period_seconds
            .unwrap_or(PERIOD)
            .saturating_mul(attempts);
        u32::try_from(
            probe
                .initial_delay_seconds
                .unwrap_or(0)
                .saturating_add(probing),
        )
        .unwrap_or(0)
    };
    let of = |probe: &Option<Probe>| probe.as_ref().map_or(0, seconds);
    of(&container.startup_probe)
        .saturating_add(of(&container.readiness_probe).max(of(&container.liveness_probe)))
}

fn spread(constraint: &SpreadConstraint) -> Spread {
    if constraint.when_unsatisfiable == "ScheduleAnyway" {
        Spread::Preferred
    } else {
        Spread::Required
    }
}

/// Returns whether a required pod affinity selects the template's own pods on the same node.
fn has_self_affinity(metadata: &TemplateMeta, spec: &HandoverSpec) -> bool {
    spec.affinity.pod_affinity.required.iter().any(|term| {
        // These fields can exclude the held pod, for example by its `pod-template-hash`.
        let lists = [
            &term.namespaces,
            &term.match_label_keys,
            &term.mismatch_label_keys,
        ];
        let is_narrowed =
            term.namespace_selector.is_some() || lists.into_iter().any(|list| !list.is_empty());
        let selector = term.label_selector.as_ref().and_then(selector);
        term.topology_key == HOSTNAME
            && !is_narrowed
            && selector.is_some_and(|it| it.matches(&metadata.labels))
    })
}

/// Describes an opt-in that is in the wrong place or has a misspelled key.
pub(super) fn misplaced_opt_in(workload: &ObjectMeta, template: &TemplateMeta) -> Option<String> {
    let places = [
        ("label", workload.labels.as_ref()),
        ("pod template annotation", Some(&template.annotations)),
        ("pod template label", Some(&template.labels)),
    ];
    let misplaced = places
        .into_iter()
        .find(|(_, keys)| keys.is_some_and(|keys| keys.contains_key(HANDOVER_ANNOTATION)));
    misplaced
        .map(|(place, _)| format!("the {place} {HANDOVER_ANNOTATION}"))
        .or_else(|| {
            let (key, _) = workload
                .annotations
                .iter()
                .flatten()
                .find(|(key, value)| is_misspelled_opt_in(key, value))?;
            Some(format!("the annotation {key}"))
        })
}
