//! Tools that own the definition of an object, and the metadata that identifies them.

#[cfg(test)]
mod tests;

use crate::labels::{APP_INSTANCE, MANAGED_BY};

/// Belay's field manager. A policy can specify another for the writes to a workload or its autoscaler.
pub const FIELD_MANAGER: &str = "belay";

/// Its value starts with the name of the Application, followed by a colon.
pub const ARGO_CD_TRACKING_ID: &str = "argocd.argoproj.io/tracking-id";

pub const HELM_RELEASE_NAME: &str = "meta.helm.sh/release-name";

const ARGO_CD: &str = "Argo CD";
const ARGO_CD_INSTANCE: &str = "argocd.argoproj.io/instance";
const FLUX_KUSTOMIZATION: &str = "kustomize.toolkit.fluxcd.io/name";
const FLUX_HELM_RELEASE: &str = "helm.toolkit.fluxcd.io/name";
const RANCHER: &str = "objectset.rio.cattle.io/hash";
pub const CONFIG_SYNC: &str = "configmanagement.gke.io/managed";
const ADD_ON_MODE: &str = "addonmanager.kubernetes.io/mode";

/// A tool that reverts drift, and a label or annotation that it sets. Helm does not revert drift.
struct Reconciler {
    tool: &'static str,
    key: &'static str,
    /// The kind of the tool's object whose name the value starts with, if any.
    source: Option<&'static str>,
}

impl Reconciler {
    /// Names the tool's object that this value of the key refers to, such as `Flux Kustomization apps`.
    fn describe_source(&self, value: &str) -> Option<String> {
        let kind = self.source?;
        let name = value.split(':').next()?;
        Some(format!("{} {kind} {name}", self.tool))
    }
}

/// In order of precedence.
const RECONCILERS: [Reconciler; 6] = [
    // argoproj/argo-cd `docs/user-guide/resource_tracking.md`. Its other label, `app.kubernetes.io/instance`, is also
    // set by most Helm charts.
    Reconciler {
        tool: ARGO_CD,
        key: ARGO_CD_TRACKING_ID,
        source: Some("Application"),
    },
    Reconciler {
        tool: ARGO_CD,
        key: ARGO_CD_INSTANCE,
        source: Some("Application"),
    },
    // fluxcd/helm-controller and fluxcd/kustomize-controller, the labels that identify an object's origin.
    Reconciler {
        tool: "Flux",
        key: FLUX_HELM_RELEASE,
        source: Some("HelmRelease"),
    },
    Reconciler {
        tool: "Flux",
        key: FLUX_KUSTOMIZATION,
        source: Some("Kustomization"),
    },
    // rancher/wrangler `pkg/apply`.
    Reconciler {
        tool: "Rancher",
        key: RANCHER,
        source: None,
    },
    // GoogleContainerTools/kpt-config-sync `pkg/metadata`.
    Reconciler {
        tool: "Config Sync",
        key: CONFIG_SYNC,
        source: None,
    },
];

/// One of an object's owners.
#[derive(Clone, Copy, Debug)]
pub struct Owner<'a> {
    pub kind: &'a str,
    pub name: &'a str,
    pub is_controller: bool,
}

/// The owner of an object's definition. A direct change to the object is reverted, or conflicts with the next update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manager {
    pub kind: ManagerKind,
    /// For example `Helm release db`.
    pub name: String,
    /// The tool that reverts a direct change, such as `Argo CD`. `None` for Helm, which only overwrites the change in
    /// the next upgrade.
    pub reconciler: Option<&'static str>,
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
                format!(
                    "The {object} belongs to the platform ({name}), which can revert a change. Use its settings"
                )
            }
            ManagerKind::Operator | ManagerKind::Deployer => {
                format!("{name} manages the {object}, so make any change there")
            }
        }
    }

    /// Returns whether the manager is known to preserve an annotation that kubectl has added. Flux removes the fields
    /// of kubectl (fluxcd.io/flux/faq, "Why are kubectl edits rolled back by Flux?").
    pub fn preserves_added_annotations(&self) -> bool {
        self.kind == ManagerKind::Deployer && matches!(self.reconciler, None | Some(ARGO_CD))
    }

    /// Returns the manager of an object. `value_of` returns a label or annotation. An owner counts even if it is not
    /// marked as the controller, because some operators omit that mark.
    pub fn find<'a, 'b>(
        namespace: &str,
        value_of: impl Fn(&str) -> Option<&'a str>,
        owners: impl IntoIterator<Item = Owner<'b>>,
    ) -> Option<Self> {
        if let Some(name) = platform(namespace, &value_of) {
            return Some(Self {
                kind: ManagerKind::Platform,
                name: name.to_owned(),
                reconciler: Some(name),
            });
        }

        let controller_or_first = owners.into_iter().min_by_key(|owner| !owner.is_controller);
        if let Some(Owner { kind, name, .. }) = controller_or_first {
            return Some(Self {
                kind: ManagerKind::Operator,
                name: format!("{kind} {name}"),
                reconciler: Some("an operator"),
            });
        }

        deployer(&value_of)
    }
}

/// Returns whether the namespace belongs to Kubernetes, to its distribution or to its provider.
pub fn is_system_namespace(namespace: &str) -> bool {
    matches!(
        namespace,
        "kube-system" | "kube-flannel" | "calico-system" | "tigera-operator"
    ) || platform(namespace, |_| None).is_some()
}

fn platform<'a>(
    namespace: &str,
    value_of: impl Fn(&str) -> Option<&'a str>,
) -> Option<&'static str> {
    if namespace.starts_with("openshift-") {
        Some("OpenShift")
    } else if namespace.starts_with("gke-managed-")
        || matches!(namespace, "gmp-system" | "gke-gmp-system")
    {
        Some("GKE")
    } else if value_of("kubernetes.azure.com/managedby") == Some("aks") {
        Some("AKS")
    } else if value_of("eks.amazonaws.com/component").is_some()
        || value_of(MANAGED_BY) == Some("EKS")
    {
        Some("EKS")
    } else if value_of(ADD_ON_MODE) == Some("Reconcile") {
        Some("the provider's add-on manager")
    } else {
        None
    }
}

/// Returns the deployment tool that manages an object. A source that Argo CD or Flux recorded is preferred to the Helm
/// release, because the charts that these tools deploy also have Helm's labels.
fn deployer<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Option<Manager> {
    let found = RECONCILERS
        .iter()
        .find_map(|reconciler| Some((reconciler, value_of(reconciler.key)?)));
    let reconciler = found.map(|(reconciler, _)| reconciler.tool);
    let source = found.and_then(|(reconciler, value)| reconciler.describe_source(value));

    let is_from_helm = value_of(MANAGED_BY) == Some("Helm") || value_of("heritage") == Some("Helm");
    let helm_release = match value_of(HELM_RELEASE_NAME) {
        None if is_from_helm => value_of(APP_INSTANCE).or_else(|| value_of("release")),
        annotated => annotated,
    };

    let name = if let Some(source) = source {
        source
    } else if let Some(release) = helm_release {
        format!("Helm release {release}")
    } else if let Some(tool) = reconciler {
        tool.to_owned()
    } else if is_from_helm {
        "Helm".to_owned()
    } else {
        return None;
    };
    Some(Manager {
        kind: ManagerKind::Deployer,
        name,
        reconciler,
    })
}
