//! What somebody has to know who relies on a plan.

use std::collections::BTreeSet;

use belay_core::labels::{INSTANCE_TYPE, ZONE};

use super::{counted, few};
use crate::cluster::{Cluster, Node, provider_labels};
use crate::objects::Kind;
use crate::plan::{Command, PlanContext, ZoneBudget};
use crate::version::KubernetesVersion;

/// Pods that no plan moves: nobody makes them anew.
pub(super) fn lost(context: &PlanContext<'_>, commands: &[Command]) -> Option<String> {
    let pods = commands.iter().flat_map(|command| &command.fit.moves).map(|(pod, _)| *pod);
    let mut names: Vec<String> = pods
        .filter(|pod| context.cluster.pods[*pod].is_unmanaged_and_movable())
        .map(|pod| context.cluster.pod_name(pod))
        .collect();
    names.sort_unstable();
    let first = names.first()?;
    Some(match names.len() {
        1 => format!("The pod {first} is lost when its node goes: it has no owner that would make it anew."),
        count => {
            format!("{count} pods are lost when their nodes go, {first} among them: no owner would make them anew.")
        }
    })
}

/// Pools, zones and labels that somebody named, and that are not there.
pub(super) fn misnamed(context: &PlanContext<'_>) -> Vec<String> {
    let cluster = context.cluster;
    let has_nodes = |budget: &&ZoneBudget| {
        let zone = |node: &Node| node.zone.map(|zone| cluster.text(zone));
        let pool = |node: &Node| node.pool.map(|pool| cluster.text(cluster.pools[pool].name));
        let is_its = |node: &Node| pool(node) == Some(&budget.node_pool);
        cluster.nodes.iter().any(|node| is_its(node) && (budget.zone.is_none() || zone(node) == budget.zone.as_deref()))
    };
    let idle = context.options.zone_budgets.iter().filter(|budget| !has_nodes(budget)).map(|budget| {
        let zone = budget.zone.as_ref().map_or(String::new(), |zone| format!(" in the zone {zone}"));
        format!("A zone budget limits nothing: the pool {} has no node{zone}.", budget.node_pool)
    });
    let has_label = |key: &str| {
        cluster.names.find(key).is_some_and(|key| cluster.nodes.iter().any(|node| node.label(key).is_some()))
    };
    let label = cluster.options.group_label.iter().filter(|key| !has_label(key));
    idle.chain(label.map(|key| format!("No node has the label {key} (--group-label)."))).collect()
}

/// Signs that the input is only a part of a cluster, in which nodes look freer than they are.
pub(super) fn partial_input(cluster: &Cluster, commands: &[Command]) -> Vec<String> {
    let mut sentences = Vec::new();
    let namespaces: BTreeSet<&str> = cluster.pods.iter().map(|pod| cluster.text(pod.namespace)).collect();
    // `kubectl get` writes one namespace unless it is told otherwise, `cluster-info dump` that and kube-system.
    let is_one = !namespaces.is_empty() && namespaces.iter().filter(|name| **name != "kube-system").count() <= 1;
    if is_one && !cluster.seen.contains(&Kind::Namespace) {
        let namespaces = Vec::from_iter(namespaces).join(" and ");
        sentences.push(format!(
            "Only pods of {namespaces} were read. If there are others (kubectl needs -A), this plan is wrong."
        ));
    }
    if !commands.is_empty() && !cluster.seen.contains(&Kind::PodDisruptionBudget) {
        sentences.push("No PodDisruptionBudget was read: if there are any, they may keep these nodes.".to_owned());
    }
    if cluster.pods_of_unknown_nodes > 0 {
        let pods = counted(cluster.pods_of_unknown_nodes, "pod");
        sentences.push(format!(
            "The nodes of {pods} are not in the input: they are gone, or it is only a part of the cluster."
        ));
    }
    sentences
}

pub(super) fn pending(cluster: &Cluster) -> Option<String> {
    let waiting = cluster.pods.iter().filter(|pod| pod.is_waiting).count();
    let pods = counted(waiting, "pending pod");
    (waiting > 0).then(|| format!("Every plan makes room for {pods} too, which is then not there for others."))
}

pub(super) fn unknown_prices(context: &PlanContext<'_>) -> Option<String> {
    let unknown: Vec<usize> = (0..context.candidates.len()).filter(|one| context.price(&[*one]).is_none()).collect();
    let first = &context.cluster.nodes[context.candidates[*unknown.first()?].node];
    let remedy =
        match [first.instance_type, first.zone, first.capacity_type].map(|name| Some(context.cluster.text(name?))) {
            [Some(of_type), Some(zone), Some(paid)] => {
                format!("--instance-types with an offering like {of_type}, {paid}, in {zone}")
            }
            _ => format!("the labels {INSTANCE_TYPE} and {ZONE}, and --instance-types"),
        };
    let is_balanced = unknown.iter().any(|one| context.totals.contains_key(&context.candidates[*one].pool));
    Some(format!(
        "The price of {} is not known: such nodes are removed, never replaced{}. It takes {remedy}.",
        few(&context.names(&unknown)),
        if is_balanced { ", and consolidationPolicy: Balanced is not asked" } else { "" },
    ))
}

/// What is not known for sure of the cheapest type of each replacement.
pub(super) fn replacements(cluster: &Cluster, commands: &[Command]) -> BTreeSet<String> {
    let mut sentences = BTreeSet::new();
    for replacement in commands.iter().filter_map(|command| command.replacement.as_ref()) {
        let Some(cheapest) = replacement.types.first() else { continue };
        let cheapest = &cluster.offers.types[*cheapest as usize];
        let name = cluster.text(cheapest.name);
        if cluster.estimated_types.contains(name) {
            sentences.insert(format!(
                "What pods can have of {name} is estimated from a node of its family; --instance-types tells it exactly."
            ));
        }
        let untold = replacement.requirements.iter().filter(|(key, _)| cheapest.requirements.get(*key).is_none());
        let untold =
            untold.map(|(key, _)| cluster.text(key)).filter(|key| provider_labels::is_instance_type_label(key));
        sentences.extend(untold.map(|key| {
            format!(
                "Whether {name} has the label {key} as asked is not known: add it to its offerings in --instance-types."
            )
        }));
    }
    sentences
}

pub(super) fn newer_version(cluster: &Cluster) -> Option<String> {
    let known = KubernetesVersion::NEWEST_KNOWN;
    let version = cluster.options.kubernetes_version.filter(|version| *version > known)?;
    Some(format!(
        "Pods are placed by the rules of Kubernetes {known}; what {version} adds to them is not reckoned with."
    ))
}
