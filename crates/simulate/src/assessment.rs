//! Decides whether the input is complete, for `plan`, `fit` and `forecast`.

use std::collections::BTreeSet;

use belay_core::wording::counted;
use belay_objects::Kind;
use belay_plan_types::{Warning, WarningReason};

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

/// What the input lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assessment {
    /// One or two sentences for each sign of missing objects. The reader of the input reports damaged files.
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

/// Checks whether the input covers the whole cluster.
pub fn assess(cluster: &Cluster, answer: Answer) -> Assessment {
    let (noun, budget_effect) = match answer {
        Answer::Plan { evicts_pods } => ("plan", evicts_pods.then_some("these removals")),
        Answer::Fit => ("result", None),
        Answer::Forecast => ("forecast", Some("evictions")),
    };
    let without_budgets =
        budget_effect.map(|blocked| format!("If the cluster has any, they may block {blocked}."));
    let essential_kinds = [
        (
            Kind::Node,
            Some("The cluster is treated as having none.".to_owned()),
        ),
        (
            Kind::Pod,
            Some("Every node is treated as empty.".to_owned()),
        ),
        (Kind::PodDisruptionBudget, without_budgets),
    ];
    let mut gaps = Vec::from_iter(few_namespaces(cluster, noun));
    let mut is_known_incomplete = cluster.source.has_incomplete_file;
    for (kind, effect) in essential_kinds
        .into_iter()
        .filter(|(kind, _)| !cluster.read_kinds.contains(kind))
    {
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
    // A forecast has its own warning, and `fit` does not depend on local volumes.
    if cluster.source.has_old_snapshot && matches!(answer, Answer::Plan { .. }) {
        gaps.push(
            "The snapshot is from an older version of Belay, so it does not show the emptyDir and hostPath volumes \
             that block Cluster Autoscaler. Run `belay snapshot` again."
                .to_owned(),
        );
    }
    gaps.extend(nodes_without_size(cluster));
    gaps.extend(
        missing_nodes(cluster)
            .filter(|_| answer != Answer::Forecast || !has_deleted_nodes(cluster)),
    );
    Assessment {
        gaps,
        is_known_incomplete,
    }
}

/// Returns why no node can be evaluated, if the input makes every node look empty or full.
pub fn unusable_input(cluster: &Cluster) -> Option<&'static str> {
    let has_size = |allocatable: &[i64]| allocatable.iter().any(|amount| *amount > 0);
    if !cluster.nodes.iter().any(|node| node.has_node_object) {
        Some("the input contains no nodes")
    } else if !cluster.read_kinds.contains(&Kind::Pod) {
        Some("the input contains no pods")
    } else if !cluster
        .allocatables
        .iter()
        .any(|allocatable| has_size(allocatable))
    {
        Some("the nodes in the input have no status.allocatable")
    } else if cluster
        .pods
        .iter()
        .all(|pod| pod.node.is_none() && !pod.is_provisionable)
        && cluster.pods.len() + cluster.pods_of_unknown_nodes.len() > 0
    {
        Some("no pod in the input runs on any of its nodes")
    } else {
        None
    }
}

/// Detects pods that seem to be from only some of the namespaces, which makes nodes look emptier than they are.
fn few_namespaces(cluster: &Cluster, noun: &str) -> Option<String> {
    // `fit` adds the pods of manifests and the missing DaemonSet pods to the model.
    let exists = |pod: &&Pod| {
        pod.only_on.is_none()
            && (pod.target.is_none() || pod.node.is_some() || pod.created.is_some())
    };
    // A pod with neither a namespace nor a node is a manifest that is stored with the dump.
    let namespace = |pod: &Pod| match cluster.text(pod.namespace) {
        "" => pod.node.map(|_| "default"),
        name => Some(name),
    };
    let with_pods: BTreeSet<&str> = cluster
        .pods
        .iter()
        .filter(exists)
        .filter_map(namespace)
        .collect();
    // By default, a must-gather has only the platform's namespaces (`openshift/must-gather`, `collection-scripts/gather`).
    let is_platform = |name: &&str| {
        ["openshift", "kube-"]
            .iter()
            .any(|prefix| name.starts_with(prefix))
    };
    if with_pods.iter().any(|name| name.starts_with("openshift"))
        && with_pods.iter().all(is_platform)
    {
        return Some(format!(
            "The input only contains OpenShift's own pods, as a must-gather does. If the cluster runs applications, \
             this {noun} is wrong; add the output of oc get pods -A -o yaml."
        ));
    }
    // By default, `kubectl get` lists the pods of one namespace, but all Namespaces. `cluster-info dump` lists the pods
    // of that namespace and of kube-system, and no Namespaces.
    let looks_partial = if cluster.read_kinds.contains(&Kind::Namespace) {
        let mut all = cluster.namespaces.iter().map(|name| cluster.text(*name));
        cluster.source.is_dump
            && with_pods.len() == 1
            && all.any(|name| !with_pods.contains(name) && !EMPTY_NAMESPACES.contains(&name))
    } else {
        !with_pods.is_empty()
            && with_pods
                .iter()
                .filter(|name| **name != "kube-system")
                .count()
                <= 1
    };
    looks_partial.then(|| {
        let namespaces = Vec::from_iter(with_pods).join(" and ");
        format!(
            "The input only contains pods from {namespaces}. If other namespaces have pods, this {noun} is wrong; run \
             kubectl with -A."
        )
    })
}

fn nodes_without_size(cluster: &Cluster) -> Option<String> {
    let sizes = cluster.nodes.iter().zip(&cluster.allocatables);
    let usable = sizes.filter(|(node, _)| node.is_initialized && !node.is_deleting);
    let count = usable
        .filter(|(_, size)| size.iter().all(|amount| *amount == 0))
        .count();
    let nodes = counted(count, "node");
    (count > 0).then(|| {
        format!("The input has no status.allocatable for {nodes}, so no pod can move there.")
    })
}

/// Returns whether pods lack their node only because it was just deleted. Kubernetes deletes such pods within a minute.
/// Belay itself lists all nodes, and a dump of selected nodes usually lacks several.
pub(crate) fn has_deleted_nodes(cluster: &Cluster) -> bool {
    let mut nodes = cluster.pods_of_unknown_nodes.iter();
    nodes
        .next()
        .is_some_and(|first| !cluster.source.is_dump || nodes.all(|node| node == first))
}

fn missing_nodes(cluster: &Cluster) -> Option<String> {
    (!cluster.pods_of_unknown_nodes.is_empty()).then(|| {
        let pods = counted(cluster.pods_of_unknown_nodes.len(), "pod");
        format!(
            "The input is missing the nodes of {pods}. Either those nodes were deleted, or the input is incomplete."
        )
    })
}

#[cfg(test)]
mod tests;
