//! Evaluates the labels with which a namespace opts out or in, and warns about uses of them that have no effect.

use std::collections::BTreeMap;

use belay_cache::settings::Settings;
use belay_kube_rules::labels::{IGNORE_SELECTOR, PROTECT_SELECTOR, is_ignored, is_protected};

/// Returns the key and the value of the label that `selector` specifies, if it is set.
fn find_label<'a>(
    labels: &'a BTreeMap<String, String>,
    selector: &str,
) -> Option<(&'a String, &'a String)> {
    let (key, _) = selector.split_once('=')?;
    labels.get_key_value(key)
}

/// Applies a namespace's labels to `settings`. Returns a warning for each label that has no effect.
pub(super) fn apply_labels(
    settings: &mut Settings,
    namespace: &str,
    labels: &BTreeMap<String, String>,
) -> Vec<String> {
    if is_ignored(labels) {
        settings
            .rules
            .excluded_namespaces
            .push(namespace.to_owned());
    }
    if is_protected(labels) {
        settings
            .default_policy
            .namespaces
            .push(namespace.to_owned());
    }

    let mut warnings = Vec::new();
    for (selector, effect) in [
        (IGNORE_SELECTOR, "excludes"),
        (PROTECT_SELECTOR, "protects"),
    ] {
        if let Some((key, value)) = find_label(labels, selector)
            && !matches!(value.as_str(), "true" | "false")
        {
            warnings.push(format!(
                "label {key}={value} on namespace {namespace} has no effect; only {selector} {effect} a namespace"
            ));
        }
    }
    warnings
}

/// Returns a warning if a pod has the label that opts out a namespace.
pub(super) fn misplaced_ignore_label(pod_labels: &BTreeMap<String, String>) -> Option<String> {
    let (key, _) = find_label(pod_labels, IGNORE_SELECTOR)?;
    Some(format!(
        "label {key} has no effect on a pod; set it on the namespace, or annotate the workload with belay.dev/handover=Off"
    ))
}
