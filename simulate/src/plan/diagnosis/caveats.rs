//! What somebody has to know who relies on a plan.

use std::collections::BTreeSet;

use super::{counted, few};
use crate::KubernetesVersion;
use crate::cluster::{Cluster, Node, provider_labels};
use crate::plan::{Command, Ground, ZoneBudget};

/// Pods that no plan moves: nobody makes them anew.
pub(super) fn lost(ground: &Ground<'_>, commands: &[Command]) -> Option<String> {
    let pods = commands.iter().flat_map(|command| &command.fit.moves).map(|(pod, _)| *pod);
    let mut names: Vec<String> = pods
        .filter(|pod| ground.cluster.pods[*pod as usize].is_lost())
        .map(|pod| ground.cluster.pod_name(pod))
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

/// Pools and zones that somebody named, and that are not there.
pub(super) fn misnamed(ground: &Ground<'_>) -> Vec<String> {
    let cluster = ground.cluster;
    let names: Vec<&str> = cluster.pools.iter().map(|pool| cluster.text(pool.name)).collect();
    let is_there = |name: &String| names.contains(&&**name);
    let asked = ground.options.node_pools.iter().filter(|name| !is_there(name));
    let asked = asked.map(|name| format!("There is no pool {name}; there are: {}.", names.join(", ")));
    let has_nodes = |budget: &&ZoneBudget| {
        let zone = |node: &Node| node.zone.map(|zone| cluster.text(zone));
        let pool = |node: &Node| node.pool.map(|pool| cluster.text(cluster.pools[pool as usize].name));
        let is_its = |node: &Node| pool(node) == Some(&budget.node_pool);
        cluster.nodes.iter().any(|node| is_its(node) && (budget.zone.is_none() || zone(node) == budget.zone.as_deref()))
    };
    let idle = ground.options.zone_budgets.iter().filter(|budget| !has_nodes(budget)).map(|budget| {
        let zone = budget.zone.as_ref().map_or(String::new(), |zone| format!(" in the zone {zone}"));
        format!("A zone budget limits nothing: the pool {} has no node{zone}.", budget.node_pool)
    });
    asked.chain(idle).collect()
}

pub(super) fn pending(cluster: &Cluster) -> Option<String> {
    let waiting = cluster.pods.iter().filter(|pod| pod.is_waiting).count();
    let pods = counted(waiting, "pending pod");
    (waiting > 0).then(|| format!("Every plan makes room for {pods} too, which is then not there for others."))
}

pub(super) fn unknown_prices(ground: &Ground<'_>) -> Option<String> {
    let unknown: Vec<usize> = (0..ground.candidates.len()).filter(|one| ground.price(&[*one]).is_none()).collect();
    (!unknown.is_empty()).then(|| {
        let nodes = few(&ground.names(&unknown));
        format!(
            "The price of {nodes} is not known: such nodes are removed, never replaced. --instance-types tells prices."
        )
    })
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
        let untold = untold.map(|(key, _)| cluster.text(key)).filter(|key| provider_labels::is_of_types(key));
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
