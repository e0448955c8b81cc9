//! Tools that own the definition of an object, and the metadata that identifies them.

#[cfg(test)]
mod tests;

/// Its value starts with the name of the Application, followed by a colon.
pub const ARGO_CD_TRACKING_ID: &str = "argocd.argoproj.io/tracking-id";

pub const HELM_RELEASE_NAME: &str = "meta.helm.sh/release-name";

const ARGO_CD_INSTANCE: &str = "argocd.argoproj.io/instance";
const FLUX_KUSTOMIZATION: &str = "kustomize.toolkit.fluxcd.io/name";
const FLUX_HELM_RELEASE: &str = "helm.toolkit.fluxcd.io/name";
const RANCHER: &str = "objectset.rio.cattle.io/hash";
const CONFIG_SYNC: &str = "configmanagement.gke.io/managed";
const ADD_ON_MODE: &str = "addonmanager.kubernetes.io/mode";
const MANAGED_BY: &str = "app.kubernetes.io/managed-by";

/// Each tool that reverts drift, with a label or annotation that it sets. Helm does not revert drift.
const KEYS: [(&str, &str); 7] = [
    // argoproj/argo-cd `docs/user-guide/resource_tracking.md`. Its other label, `app.kubernetes.io/instance`, is also
    // set by most Helm charts.
    ("Argo CD", ARGO_CD_TRACKING_ID),
    ("Argo CD", ARGO_CD_INSTANCE),
    // fluxcd/kustomize-controller and fluxcd/helm-controller, the labels that identify an object's origin.
    ("Flux", FLUX_KUSTOMIZATION),
    ("Flux", FLUX_HELM_RELEASE),
    // rancher/wrangler `pkg/apply`.
    ("Rancher", RANCHER),
    // GoogleContainerTools/kpt-config-sync `pkg/metadata`.
    ("Config Sync", CONFIG_SYNC),
    // kubernetes/kubernetes `cluster/addons/addon-manager`.
    ("the add-on manager", ADD_ON_MODE),
];

/// Returns what manages an object. `has_key` reports whether the object has a label or annotation.
pub fn identify(has_key: impl Fn(&str) -> bool, has_controller: bool) -> Option<&'static str> {
    let tool = KEYS.iter().find(|(_, key)| has_key(key)).map(|(tool, _)| *tool);
    has_controller.then_some("an operator").or(tool)
}

/// The owner of an object's definition. A direct change to the object is reverted, or conflicts with the next update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manager {
    pub kind: ManagerKind,
    /// For example `Helm release db`.
    pub name: String,
}

/// The kind of a [`Manager`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ManagerKind {
    /// The provider or the distribution of the cluster. The user usually cannot change the object.
    Platform,
    Operator,
    /// Helm or a GitOps tool.
    Deployer,
}

impl Manager {
    /// Returns where to change the `object`, such as `budget`, as a sentence without a period.
    pub fn advice(&self, object: &str) -> String {
        let name = &self.name;
        match self.kind {
            ManagerKind::Platform => {
                format!("The {object} belongs to the platform ({name}), which can revert a change. Use its settings")
            }
            ManagerKind::Operator | ManagerKind::Deployer => {
                format!("{name} manages the {object}, so make any change there")
            }
        }
    }

    /// Returns the manager of an object. `value_of` returns a label or annotation. `owner` is a kind and a name.
    pub fn find<'a>(
        namespace: &str,
        value_of: impl Fn(&str) -> Option<&'a str>,
        owner: Option<(&str, &str)>,
    ) -> Option<Self> {
        let with = |kind, name: Option<String>| name.map(|name| Self { kind, name });
        with(ManagerKind::Platform, platform(namespace, &value_of).map(str::to_owned))
            .or_else(|| with(ManagerKind::Operator, owner.map(|(kind, name)| format!("{kind} {name}"))))
            .or_else(|| with(ManagerKind::Deployer, deployer(&value_of)))
    }
}

/// Returns whether the namespace belongs to Kubernetes, to its distribution or to its provider.
pub fn is_system_namespace(namespace: &str) -> bool {
    matches!(namespace, "kube-system" | "kube-flannel" | "calico-system" | "tigera-operator")
        || platform(namespace, |_| None).is_some()
}

fn platform<'a>(namespace: &str, value_of: impl Fn(&str) -> Option<&'a str>) -> Option<&'static str> {
    let platforms = [
        ("OpenShift", namespace.starts_with("openshift-")),
        ("GKE", namespace.starts_with("gke-managed-") || matches!(namespace, "gmp-system" | "gke-gmp-system")),
        ("AKS", value_of("kubernetes.azure.com/managedby") == Some("aks")),
        ("EKS", value_of("eks.amazonaws.com/component").is_some() || value_of(MANAGED_BY) == Some("EKS")),
        ("the provider's add-on manager", value_of(ADD_ON_MODE) == Some("Reconcile")),
    ];
    platforms.into_iter().find_map(|(name, applies)| applies.then_some(name))
}

/// Argo CD and Flux come first, because the charts that they deploy also have Helm's labels.
fn deployer<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Option<String> {
    let application = value_of(ARGO_CD_TRACKING_ID).and_then(|id| id.split(':').next());
    let is_from_helm = value_of(MANAGED_BY) == Some("Helm") || value_of("heritage") == Some("Helm");
    let instance = value_of("app.kubernetes.io/instance").or_else(|| value_of("release")).filter(|_| is_from_helm);
    let named = [
        ("Argo CD Application", application.or_else(|| value_of(ARGO_CD_INSTANCE))),
        ("Flux HelmRelease", value_of(FLUX_HELM_RELEASE)),
        ("Flux Kustomization", value_of(FLUX_KUSTOMIZATION)),
        ("Helm release", value_of(HELM_RELEASE_NAME).or(instance)),
    ];
    let unnamed = [
        ("Rancher", value_of(RANCHER).is_some()),
        ("Config Sync", value_of(CONFIG_SYNC).is_some()),
        ("Helm", is_from_helm),
    ];
    let named = named.into_iter().find_map(|(kind, name)| Some(format!("{kind} {}", name?)));
    named.or_else(|| unnamed.into_iter().find_map(|(name, applies)| applies.then(|| name.to_owned())))
}
