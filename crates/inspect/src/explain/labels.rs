//! Evaluates the label that opts out a namespace, and warns about uses of it that have no effect.

use std::collections::BTreeMap;

use belay_cluster::settings::Settings;
use belay_core::labels::{IGNORE_SELECTOR, is_ignored};

/// Returns the key and the value of the label `belay.dev/ignore`, if it is set.
fn ignore_label(labels: &BTreeMap<String, String>) -> Option<(&String, &String)> {
    let (key, _) = IGNORE_SELECTOR.split_once('=')?;
    labels.get_key_value(key)
}

/// Excludes the namespace in `settings` if it opts out. Returns a warning if its label has no effect.
pub(super) fn apply_opt_out(
    settings: &mut Settings,
    namespace: &str,
    labels: &BTreeMap<String, String>,
) -> Option<String> {
    if is_ignored(labels) {
        settings
            .rules
            .excluded_namespaces
            .push(namespace.to_owned());
        return None;
    }

    let (key, value) = ignore_label(labels).filter(|(_, value)| *value != "false")?;
    Some(format!(
        "label {key}={value} on namespace {namespace} has no effect; only {IGNORE_SELECTOR} excludes a namespace"
    ))
}

/// Returns a warning if a pod has the label that opts out a namespace.
pub(super) fn misplaced_ignore_label(pod_labels: &BTreeMap<String, String>) -> Option<String> {
    let (key, _) = ignore_label(pod_labels)?;
    Some(format!(
        "label {key} has no effect on a pod; set it on the namespace, or annotate the workload with belay.dev/handover=Off"
    ))
}
