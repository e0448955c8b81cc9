//! Tools that revert changes to the objects that they manage, and the metadata that identifies them.

/// Each tool with a label or annotation that it sets. Helm is not listed, because it does not revert drift.
const KEYS: [(&str, &str); 7] = [
    // argoproj/argo-cd `docs/user-guide/resource_tracking.md`. Its other label, `app.kubernetes.io/instance`, is also
    // set by most Helm charts.
    ("Argo CD", "argocd.argoproj.io/tracking-id"),
    ("Argo CD", "argocd.argoproj.io/instance"),
    // fluxcd/kustomize-controller and fluxcd/helm-controller, the labels that identify an object's origin.
    ("Flux", "kustomize.toolkit.fluxcd.io/name"),
    ("Flux", "helm.toolkit.fluxcd.io/name"),
    // rancher/wrangler `pkg/apply`.
    ("Rancher", "objectset.rio.cattle.io/hash"),
    // GoogleContainerTools/kpt-config-sync `pkg/metadata`.
    ("Config Sync", "configmanagement.gke.io/managed"),
    // kubernetes/kubernetes `cluster/addons/addon-manager`.
    ("the add-on manager", "addonmanager.kubernetes.io/mode"),
];

/// Returns what manages an object. `has_key` reports whether the object has a label or annotation.
pub fn identify(has_key: impl Fn(&str) -> bool, has_controller: bool) -> Option<&'static str> {
    let tool = KEYS.iter().find(|(_, key)| has_key(key)).map(|(tool, _)| *tool);
    has_controller.then_some("an operator").or(tool)
}
