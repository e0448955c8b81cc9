//! Projects the parts of a workload's pod template that affect a handover.

#[cfg(test)]
mod tests;

use belay_holds::policy::{HANDOVER_ANNOTATION, is_misspelled_opt_in, is_opted_in, is_opted_out};
use belay_holds::view::{Spread, TemplateView};
use belay_kube_rules::labels::HOSTNAME;
use belay_objects::{HandoverSpec, PodTerm, Probe, SpreadConstraint, TemplateContainer};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::SelectorExt as _;

use crate::subset::{TemplateMeta, selector};

/// Projects a pod template.
pub(super) fn view(metadata: &TemplateMeta, spec: &HandoverSpec) -> TemplateView {
    let has_probe = |container: &TemplateContainer| {
        container.readiness_probe.is_some() || container.startup_probe.is_some()
    };
    let lacks_readiness_probe = spec.readiness_gates.is_empty()
        && !spec.containers.is_empty()
        && !spec.containers.iter().any(has_probe);

    TemplateView {
        lacks_pre_stop_hook: spec.lacks_pre_stop_delay(),
        has_pre_stop_hook: spec.has_pre_stop_hook(),
        has_readiness_gate: !spec.readiness_gates.is_empty(),
        lacks_readiness_probe,
        is_pinned_to_node: !spec.node_name.is_empty() || spec.selects_one_node(),
        can_be_pinned: spec.can_be_pinned(),
        has_self_affinity: has_self_affinity(metadata, spec),
        is_data_store: spec.is_data_store(),
        has_writable_volume: spec.has_writable_volume(),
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
    let startup = container.startup_probe.as_ref().map_or(0, probe_seconds);
    let readiness = container.readiness_probe.as_ref().map_or(0, probe_seconds);
    let liveness = container.liveness_probe.as_ref().map_or(0, probe_seconds);
    startup.saturating_add(readiness.max(liveness))
}

/// Returns how long a probe can take to reach either of its thresholds.
fn probe_seconds(probe: &Probe) -> u32 {
    // The API server's defaults (`pkg/apis/core/v1/defaults.go`, `SetDefaults_Probe`).
    const PERIOD: i32 = 10;
    const SUCCESSES: i32 = 1;
    const FAILURES: i32 = 3;

    let failures = probe.failure_threshold.unwrap_or(FAILURES);
    let successes = probe.success_threshold.unwrap_or(SUCCESSES);
    let period = probe.period_seconds.unwrap_or(PERIOD);
    let delay = probe.initial_delay_seconds.unwrap_or(0);

    let probing = period.saturating_mul(failures.max(successes));
    u32::try_from(delay.saturating_add(probing)).unwrap_or(0)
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
    let terms = &spec.affinity.pod_affinity.required;
    terms
        .iter()
        .any(|term| term.topology_key == HOSTNAME && selects_own_pods(term, metadata))
}

fn selects_own_pods(term: &PodTerm, metadata: &TemplateMeta) -> bool {
    // These fields can exclude the held pod, for example by its `pod-template-hash`.
    let is_narrowed = term.namespace_selector.is_some()
        || !term.namespaces.is_empty()
        || !term.match_label_keys.is_empty()
        || !term.mismatch_label_keys.is_empty();
    let selector = term.label_selector.as_ref().and_then(selector);

    !is_narrowed && selector.is_some_and(|selector| selector.matches(&metadata.labels))
}

/// Returns the workload's handover annotation. `Off` on the pod template takes precedence, because some charts and
/// operators can annotate only pods. An invalid value there can be a mistyped `Off`, so it applies if the workload has none.
pub(super) fn handover<'a>(
    workload: &'a ObjectMeta,
    template: &'a TemplateMeta,
) -> Option<&'a str> {
    let on_template = template
        .annotations
        .get(HANDOVER_ANNOTATION)
        .map(String::as_str);
    if is_opted_out(on_template) {
        return on_template;
    }
    let invalid = on_template.filter(|value| !is_opted_in(Some(value)));
    super::annotation(workload, HANDOVER_ANNOTATION).or(invalid)
}

/// Describes an opt-in that is in the wrong place or has a misspelled key.
pub(super) fn misplaced_opt_in(workload: &ObjectMeta, template: &TemplateMeta) -> Option<String> {
    let places = [
        ("label", workload.labels.as_ref()),
        ("pod template annotation", Some(&template.annotations)),
        ("pod template label", Some(&template.labels)),
    ];
    for (place, keys) in places {
        if keys.is_some_and(|keys| keys.contains_key(HANDOVER_ANNOTATION)) {
            return Some(format!("the {place} {HANDOVER_ANNOTATION}"));
        }
    }

    let mut annotations = workload.annotations.iter().flatten();
    let (key, _) = annotations.find(|(key, value)| is_misspelled_opt_in(key, value))?;
    Some(format!("the annotation {key}"))
}
