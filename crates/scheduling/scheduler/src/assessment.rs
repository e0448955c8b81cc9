//! Decides whether the input is complete, for `plan`, `fit` and `forecast`.

use std::collections::BTreeSet;

use belay_messages::wording::counted;
use belay_messages::{Warning, WarningReason};
use belay_objects::Kind;

use crate::model::{Cluster, Pod};

/// The namespaces that every cluster has, and that often have no pods.
const EMPTY_NAMESPACES: [&str; 3] = ["default", "kube-public", "kube-node-lease"];

/// The result that depends on the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    Plan { evicts_pods: bool },
    Fit,
    Forecast,
}

impl Answer {
    /// Returns what messages call the result.
    fn noun(self) -> &'static str {
        match self {
            Self::Plan { .. } => "plan",
            Self::Fit => "result",
            Self::Forecast => "forecast",
        }
    }

    /// Returns how missing PodDisruptionBudgets affect the result, or `None` if it involves no eviction.
    fn effect_of_missing_budgets(self) -> Option<&'static str> {
        match self {
            Self::Plan { evicts_pods: true } => {
                Some("If the cluster has any, they may block these removals.")
            }
            Self::Forecast => Some("If the cluster has any, they may block evictions."),
            Self::Plan { evicts_pods: false } | Self::Fit => None,
        }
    }
}

/// What the input lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assessment {
    /// One or two sentences for each sign of missing objects. Damaged files are reported when the input is read.
    pub gaps: Vec<String>,
    /// A list of nodes, pods or PodDisruptionBudgets failed, or a file was not read completely. Other gaps can be harmless.
    pub is_known_incomplete: bool,
}

impl Assessment {
    /// Returns a `PartialInput` warning for each gap.
    pub fn warnings(&self) -> impl Iterator<Item = Warning> {
        self.gaps
            .iter()
            .map(|gap| Warning::new(WarningReason::PartialInput, gap))
    }
}

/// Checks the input for signs that it does not cover the whole cluster.
pub fn assess(cluster: &Cluster, answer: Answer) -> Assessment {
    let noun = answer.noun();
    let mut gaps = Vec::from_iter(few_namespaces(cluster, noun));
    let mut is_known_incomplete = cluster.source.has_incomplete_file;

    let essential_kinds = [
        (Kind::Node, Some("The cluster is treated as having none.")),
        (Kind::Pod, Some("Every node is treated as empty.")),
        (
            Kind::PodDisruptionBudget,
            answer.effect_of_missing_budgets(),
        ),
    ];
    for (kind, effect) in essential_kinds {
        if cluster.read_kinds.contains(&kind) {
            continue;
        }
        let name = kind.name();
        if let Some(error) = cluster.source.list_error(kind) {
            is_known_incomplete = true;
            gaps.push(format!(
                "Belay could not list the {name}s, so this {noun} may be wrong: {error}."
            ));
        } else if let Some(effect) = effect {
            gaps.push(format!("The input contains no {name}s. {effect}"));
        }
    }

    // A forecast has its own warning, and `fit` does not depend on emptyDir or hostPath volumes.
    if cluster.source.has_old_snapshot && matches!(answer, Answer::Plan { .. }) {
        gaps.push(
            "The snapshot is from an older version of Belay, so it does not show the emptyDir and hostPath volumes \
             that block Cluster Autoscaler. Run `belay snapshot` again."
                .to_owned(),
        );
    }

    gaps.extend(nodes_without_size(cluster));
    let is_explained_by_deletion = answer == Answer::Forecast && has_deleted_nodes(cluster);
    if !is_explained_by_deletion {
        gaps.extend(missing_nodes(cluster));
    }

    Assessment {
        gaps,
        is_known_incomplete,
    }
}

/// Returns why no node can be evaluated, if the input seems to lack all nodes, their allocatable amounts or their pods.
pub fn unusable_input(cluster: &Cluster) -> Option<&'static str> {
    if !cluster.nodes.iter().any(|node| node.has_node_object) {
        return Some("the input contains no nodes");
    }
    if !cluster.read_kinds.contains(&Kind::Pod) {
        return Some("the input contains no pods");
    }

    let has_allocatable = cluster
        .allocatables
        .iter()
        .flatten()
        .any(|amount| *amount > 0);
    if !has_allocatable {
        return Some("the nodes in the input have no status.allocatable");
    }

    let has_pods = !cluster.pods.is_empty() || !cluster.pods_of_unknown_nodes.is_empty();
    let is_bound_or_provisionable = |pod: &Pod| pod.node.is_some() || pod.is_provisionable;
    if has_pods && !cluster.pods.iter().any(is_bound_or_provisionable) {
        return Some("no pod in the input runs on any of its nodes");
    }

    None
}

/// Detects pods that seem to be from only some of the namespaces, which makes nodes look emptier than they are.
fn few_namespaces(cluster: &Cluster, noun: &str) -> Option<String> {
    let with_pods = namespaces_with_pods(cluster);
    if looks_like_must_gather(&with_pods) {
        return Some(format!(
            "The input only contains OpenShift's own pods, as a must-gather does. If the cluster runs applications, \
             this {noun} is wrong; add the output of oc get pods -A -o yaml."
        ));
    }
    if !looks_like_one_namespace(cluster, &with_pods) {
        return None;
    }

    let namespaces = Vec::from_iter(with_pods).join(" and ");
    Some(format!(
        "The input only contains pods from {namespaces}. If other namespaces have pods, this {noun} is wrong; run \
         kubectl with -A."
    ))
}

/// Returns the namespaces of the pods that exist in the cluster.
fn namespaces_with_pods(cluster: &Cluster) -> BTreeSet<&str> {
    let mut namespaces = BTreeSet::new();
    for pod in &cluster.pods {
        // `fit` adds the pods of manifests and the missing DaemonSet pods to the model.
        let is_from_manifest = pod.target.is_some() && pod.node.is_none() && pod.created.is_none();
        if is_from_manifest || pod.only_on.is_some() {
            continue;
        }

        let namespace = match cluster.text(pod.namespace) {
            // A pod with neither a namespace nor a node is a manifest that is stored with the dump.
            "" if pod.node.is_none() => continue,
            "" => "default",
            name => name,
        };
        namespaces.insert(namespace);
    }
    namespaces
}

/// By default, a must-gather has only the platform's namespaces (`openshift/must-gather`, `collection-scripts/gather`).
fn looks_like_must_gather(with_pods: &BTreeSet<&str>) -> bool {
    let is_openshift = |name: &&str| name.starts_with("openshift");
    let is_platform = |name: &&str| is_openshift(name) || name.starts_with("kube-");
    with_pods.iter().any(is_openshift) && with_pods.iter().all(is_platform)
}

/// By default, `kubectl get` lists the pods of one namespace, but all Namespaces. `cluster-info dump` lists the pods
/// of that namespace and of kube-system, and no Namespaces.
fn looks_like_one_namespace(cluster: &Cluster, with_pods: &BTreeSet<&str>) -> bool {
    if cluster.read_kinds.contains(&Kind::Namespace) {
        let lacks_pods =
            |name: &str| !with_pods.contains(name) && !EMPTY_NAMESPACES.contains(&name);
        let mut all = cluster.namespaces.iter().map(|name| cluster.text(*name));
        cluster.source.is_dump && with_pods.len() == 1 && all.any(lacks_pods)
    } else {
        let others = with_pods.iter().filter(|name| **name != "kube-system");
        !with_pods.is_empty() && others.count() <= 1
    }
}

fn nodes_without_size(cluster: &Cluster) -> Option<String> {
    let count = cluster
        .nodes
        .iter()
        .zip(&cluster.allocatables)
        .filter(|(node, _)| node.is_initialized && !node.is_deleting)
        .filter(|(_, allocatable)| allocatable.iter().all(|amount| *amount == 0))
        .count();
    if count == 0 {
        return None;
    }

    let nodes = counted(count, "node");
    Some(format!(
        "The input has no status.allocatable for {nodes}, so no pod can move there."
    ))
}

/// Returns whether pods probably lack their node because it was just deleted. Kubernetes deletes such pods within about
/// a minute. That is assumed if Belay listed the nodes itself, or if a dump lacks only one node: a dump of selected
/// nodes usually lacks several.
pub(crate) fn has_deleted_nodes(cluster: &Cluster) -> bool {
    let Some((first, others)) = cluster.pods_of_unknown_nodes.split_first() else {
        return false;
    };
    !cluster.source.is_dump || others.iter().all(|node| node == first)
}

fn missing_nodes(cluster: &Cluster) -> Option<String> {
    if cluster.pods_of_unknown_nodes.is_empty() {
        return None;
    }

    let pods = counted(cluster.pods_of_unknown_nodes.len(), "pod");
    Some(format!(
        "The input is missing the nodes of {pods}. Either those nodes were deleted, or the input is incomplete."
    ))
}

#[cfg(test)]
mod tests;
