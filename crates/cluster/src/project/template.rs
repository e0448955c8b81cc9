//! Projects the parts of a workload's pod template that affect a handover.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use belay_core::labels::HOSTNAME;
use belay_decide::policy::{HANDOVER_ANNOTATION, is_misspelled_opt_in};
use belay_decide::view::{Spread, TemplateView};
use k8s_openapi::api::core::v1::{PodAffinityTerm, TopologySpreadConstraint};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::{Selector, SelectorExt as _};
use serde::Deserialize as _;
use serde_json::Value;

use crate::watch::subset::{Probe, TemplateContainer, TemplateMeta, TemplateSpec};

/// Projects a pod template.
pub(super) fn view(metadata: &TemplateMeta, spec: &TemplateSpec) -> TemplateView {
    let all_lack =
        |has: fn(&TemplateContainer) -> bool| !spec.containers.is_empty() && !spec.containers.iter().any(has);
    TemplateView {
        lacks_pre_stop_hook: lacks_pre_stop_sleep(&spec.containers),
        lacks_readiness_probe: spec.readiness_gates.is_empty()
            && all_lack(|it| it.readiness_probe.is_some() || it.startup_probe.is_some()),
        is_pinned_to_node: is_pinned_to_node(spec),
        has_self_affinity: has_self_affinity(metadata, spec),
        spread: spec.topology_spread_constraints.iter().map(spread).max(),
        grace_period_seconds: spec.termination_grace_period_seconds,
        declared_startup_seconds: spec.containers.iter().map(declared_startup_seconds).max().unwrap_or(0),
    }
}

/// Returns how long a container's probes allow it to start. The other probes begin once the startup probe has succeeded.
fn declared_startup_seconds(container: &TemplateContainer) -> u32 {
    // The API server's defaults (`pkg/apis/core/v1/defaults.go`, `SetDefaults_Probe`).
    const PERIOD: i32 = 10;
    const SUCCESSES: i32 = 1;
    const FAILURES: i32 = 3;
    let seconds = |probe: &Probe| {
        let attempts = probe.failure_threshold.unwrap_or(FAILURES).max(probe.success_threshold.unwrap_or(SUCCESSES));
        let probing = probe.period_seconds.unwrap_or(PERIOD).saturating_mul(attempts);
        u32::try_from(probe.initial_delay_seconds.unwrap_or(0).saturating_add(probing)).unwrap_or(0)
    };
    let of = |probe: &Option<Probe>| probe.as_ref().map_or(0, seconds);
    of(&container.startup_probe).saturating_add(of(&container.readiness_probe).max(of(&container.liveness_probe)))
}

fn spread(constraint: &TopologySpreadConstraint) -> Spread {
    if constraint.when_unsatisfiable == "ScheduleAnyway" { Spread::Preferred } else { Spread::Required }
}

/// Returns whether a serving container can stop as soon as the pod is deleted. A container serves if it has a port or a
/// readiness probe. If none has, any container could.
fn lacks_pre_stop_sleep(containers: &[TemplateContainer]) -> bool {
    let serves = |container: &TemplateContainer| !container.ports.is_empty() || container.readiness_probe.is_some();
    let is_known = containers.iter().any(serves);
    let mut serving = containers.iter().filter(|container| !is_known || serves(container));
    serving.any(|container| !container.lifecycle.as_ref().is_some_and(|hooks| sleeps(&hooks.pre_stop)))
}

/// Returns whether a hook is the `sleep` action, or a command line that starts with `sleep`. Any other hook can stop the
/// server first, as `nginx -s quit; sleep 5` does.
fn sleeps(hook: &Value) -> bool {
    let words = items(&hook["exec"]["command"]).iter().filter_map(Value::as_str).flat_map(str::split_whitespace);
    let mut programs = words.filter_map(|word| word.rsplit('/').next());
    let is_shell =
        |word: &&str| matches!(*word, "sh" | "bash" | "ash" | "dash" | "env" | "busybox") || word.starts_with('-');
    hook["sleep"]["seconds"].as_i64() > Some(0) || programs.find(|word| !is_shell(word)) == Some("sleep")
}

/// Returns whether the template specifies one node by name. Any other label could also be set on a new node.
pub(crate) fn is_pinned_to_node(spec: &TemplateSpec) -> bool {
    let required = &spec.affinity["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    // A node must match any one of the terms, so every term must specify the same node.
    let nodes: Option<BTreeSet<&str>> = items(&required["nodeSelectorTerms"]).iter().map(only_node).collect();
    spec.node_name.as_ref().is_some_and(|name| !name.is_empty())
        || spec.node_selector.contains_key(HOSTNAME)
        || nodes.is_some_and(|nodes| nodes.len() == 1)
}

/// Returns whether a required pod affinity selects the template's own pods on the same node.
fn has_self_affinity(metadata: &TemplateMeta, spec: &TemplateSpec) -> bool {
    let terms = items(&spec.affinity["podAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]);
    let mut terms = terms.iter().filter_map(|term| PodAffinityTerm::deserialize(term).ok());
    terms.any(|term| {
        // These fields can exclude the held pod, for example by its `pod-template-hash`.
        let lists = [&term.namespaces, &term.match_label_keys, &term.mismatch_label_keys];
        let is_narrowed = term.namespace_selector.is_some() || lists.into_iter().flatten().any(|list| !list.is_empty());
        let selector = term.label_selector.and_then(|selector| Selector::try_from(selector).ok());
        term.topology_key == HOSTNAME && !is_narrowed && selector.is_some_and(|it| it.matches(&metadata.labels))
    })
}

/// Returns the only node that a node selector term can match.
fn only_node(term: &Value) -> Option<&str> {
    let by_label = items(&term["matchExpressions"]).iter().filter(|it| it["key"] == HOSTNAME);
    let by_field = items(&term["matchFields"]).iter().filter(|it| it["key"] == "metadata.name");
    by_label.chain(by_field).filter(|it| it["operator"] == "In").find_map(|it| match items(&it["values"]) {
        [node] => node.as_str(),
        _ => None,
    })
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Describes an opt-in that is in the wrong place or has a misspelled key.
pub(super) fn misplaced_opt_in(workload: &ObjectMeta, template: &TemplateMeta) -> Option<String> {
    let places = [
        ("label", workload.labels.as_ref()),
        ("pod template annotation", Some(&template.annotations)),
        ("pod template label", Some(&template.labels)),
    ];
    let misplaced =
        places.into_iter().find(|(_, keys)| keys.is_some_and(|keys| keys.contains_key(HANDOVER_ANNOTATION)));
    misplaced.map(|(place, _)| format!("the {place} {HANDOVER_ANNOTATION}")).or_else(|| {
        let (key, _) = workload.annotations.iter().flatten().find(|(key, value)| is_misspelled_opt_in(key, value))?;
        Some(format!("the annotation {key}"))
    })
}
