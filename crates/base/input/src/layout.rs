//! Recognizes incomplete dumps by the paths of their files.

use super::warnings::Finding;

/// The resources of a support bundle that results depend on (`pkg/constants/constants.go` in troubleshoot). The flag
/// marks the essential ones, without which no result is valid.
const BUNDLE_RESOURCES: [(&str, bool); 7] = [
    ("nodes", true),
    ("pods", true),
    ("pod-disruption-budgets", true),
    ("namespaces", false),
    ("daemonsets", false),
    ("pvs", false),
    ("pvcs", false),
];

/// Returns the tool that wrote a file, if that tool collects only some of the pods.
///
/// The paths are from `docs/insights-archive-sample` in insights-operator, and from the output of `oc adm inspect`,
/// which a must-gather runs.
pub(super) fn partial_dump(path: &str) -> Option<Finding> {
    let path = normalized(path);
    if path.ends_with("/insights-operator/gathers.json")
        || path.contains("/config/clusteroperator/")
    {
        Some(Finding::InsightsArchive)
    } else if path.contains("/cluster-scoped-resources/") {
        Some(Finding::MustGather)
    } else {
        None
    }
}

/// If a support bundle wrote this file because it failed to list a resource that Belay needs, returns whether that
/// resource is essential (`pkg/collect/cluster_resources.go` in troubleshoot).
pub(super) fn collection_error(path: &str) -> Option<bool> {
    let path = normalized(path);
    let (_, resource) = path
        .strip_suffix("-errors.json")?
        .rsplit_once("/cluster-resources/")?;
    BUNDLE_RESOURCES
        .iter()
        .find(|(name, _)| *name == resource)
        .map(|(_, is_essential)| *is_essential)
}

fn normalized(path: &str) -> String {
    format!("/{}", path.replace('\\', "/"))
}
