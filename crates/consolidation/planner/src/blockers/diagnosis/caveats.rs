//! Warnings about the accuracy and side effects of a plan.

use std::collections::BTreeSet;

use belay_kube_rules::labels::{INSTANCE_TYPE, ZONE};
use belay_messages::wording::{abbreviated_list, counted};
use belay_objects::{KubernetesVersion, Setting};
use belay_plan::{PlanOptions, ZoneBudget};
use belay_scheduler::model::{Cluster, Node, provider_labels};
use belay_scheduler::new_node::too_few_known_types;
use belay_scheduler::{NotRecreated, Recreation};

use crate::command::Command;
use crate::context::PlanContext;

const UNMANAGED: Recreation = Recreation::NotRecreated(NotRecreated::Unmanaged);

/// Warns about evicted pods that have no owner to recreate them.
pub(super) fn unowned_pods(context: &PlanContext<'_>, commands: &[Command]) -> Option<String> {
    let cluster = context.cluster;
    let mut names: Vec<String> = commands
        .iter()
        .flat_map(|command| &command.fit.moves)
        .filter(|(pod, _)| *cluster.recreation(&cluster.pods[*pod]) == UNMANAGED)
        .map(|(pod, _)| cluster.pod_name(*pod))
        .collect();
    names.sort_unstable();

    let first = names.first()?;
    Some(match names.len() {
        1 => format!(
            "Pod {first} has no owner, so it will not be recreated when its node is removed."
        ),
        count => {
            format!(
                "{count} pods, including {first}, have no owner and will not be recreated after node removal."
            )
        }
    })
}

/// Warns about zone budgets and a group label that match no node.
pub(crate) fn unmatched_options(cluster: &Cluster, options: &PlanOptions) -> Vec<String> {
    let mut sentences = Vec::new();
    for budget in &options.zone_budgets {
        if cluster
            .nodes
            .iter()
            .any(|node| applies_to(cluster, budget, node))
        {
            continue;
        }
        let zone = budget
            .zone
            .as_ref()
            .map_or(String::new(), |zone| format!(" in zone {zone}"));
        sentences.push(format!(
            "The zone budget for pool {} has no effect, because the pool has no nodes{zone}.",
            budget.node_pool
        ));
    }

    if let Some(key) = &cluster.options.group_label
        && !has_node_with_label(cluster, key)
    {
        let setting = cluster.options.setting_style.name(Setting::GroupLabel);
        sentences.push(format!("No node has the label {key} ({setting})."));
    }
    sentences
}

fn applies_to(cluster: &Cluster, budget: &ZoneBudget, node: &Node) -> bool {
    let is_in_pool = node
        .pool
        .is_some_and(|pool| cluster.pool_name(pool) == budget.node_pool);
    let zone = node.zone.map(|zone| cluster.text(zone));
    is_in_pool && (budget.zone.is_none() || zone == budget.zone.as_deref())
}

fn has_node_with_label(cluster: &Cluster, key: &str) -> bool {
    cluster
        .names
        .find(key)
        .is_some_and(|key| cluster.nodes.iter().any(|node| node.label(key).is_some()))
}

/// Reports that pending pods use some of the free capacity.
pub(super) fn pending(cluster: &Cluster) -> Option<String> {
    let waiting = cluster
        .pods
        .iter()
        .filter(|pod| pod.is_provisionable)
        .count();
    if waiting == 0 {
        return None;
    }

    let pods = counted(waiting, "pending pod");
    Some(format!(
        "The plan reserves capacity for {pods}, which leaves less for evicted pods."
    ))
}

/// Warns about candidates without a price, and shows how to add the price of the first one.
pub(super) fn unknown_prices(context: &PlanContext<'_>) -> Option<String> {
    let unknown: Vec<usize> = (0..context.candidates.len())
        .filter(|candidate| context.candidates[*candidate].price.is_none())
        .collect();
    let first = &context.candidates[*unknown.first()?];
    let remedy = price_advice(context.cluster, &context.cluster.nodes[first.node]);

    let is_balanced = unknown.iter().any(|candidate| {
        context
            .balanced_totals
            .contains_key(&context.candidates[*candidate].pool)
    });
    let not_applied = if is_balanced {
        " and consolidationPolicy: Balanced was not applied"
    } else {
        ""
    };

    let names = abbreviated_list(&context.names(&unknown));
    Some(format!(
        "No exact price is known for {names}, so cheaper replacements were not considered{not_applied}. {remedy}."
    ))
}

/// Returns how to provide the price of a node.
fn price_advice(cluster: &Cluster, node: &Node) -> String {
    let style = cluster.options.setting_style;
    match (node.instance_type, node.zone, node.capacity_type) {
        (Some(instance_type), Some(zone), Some(capacity_type)) => format!(
            "{} with a price for {} ({}, {})",
            style.leading_advice(Setting::Prices),
            cluster.text(instance_type),
            cluster.text(capacity_type),
            cluster.text(zone)
        ),
        _ => format!(
            "Label the nodes with {INSTANCE_TYPE} and {ZONE}, and {}",
            style.advice(Setting::Prices)
        ),
    }
}

/// Warns about NodePools in which no replacement is possible, because too few instance types are known.
pub(super) fn unmet_min_values(cluster: &Cluster) -> Vec<String> {
    let setting = cluster.options.setting_style.name(Setting::InstanceTypes);
    cluster
        .offers
        .templates
        .iter()
        .filter_map(|template| too_few_known_types(cluster, template))
        .map(|cause| {
            format!("{cause}, so the plan adds no node to it. List more types in {setting}.")
        })
        .collect()
}

/// Warns about estimated or unknown properties of each replacement's cheapest instance type.
pub(super) fn replacements(cluster: &Cluster, commands: &[Command]) -> BTreeSet<String> {
    let style = cluster.options.setting_style;
    let mut sentences = BTreeSet::new();
    for replacement in commands
        .iter()
        .filter_map(|command| command.replacement.as_ref())
    {
        let Some(cheapest) = replacement.types.first() else {
            continue;
        };
        let cheapest = &cluster.offers.types[*cheapest as usize];
        let name = cluster.text(cheapest.name);

        if cluster.price_info.estimated_types.contains(name) {
            sentences.insert(format!(
                "Allocatable resources of {name} are estimated from the existing nodes. {} with \
                 the type's allocatable resources for exact values.",
                style.leading_advice(Setting::InstanceTypes)
            ));
        }

        for (key, _) in replacement.requirements.iter() {
            let label = cluster.text(key);
            if cheapest.requirements.get(key).is_none()
                && provider_labels::is_instance_type_label(label)
            {
                sentences.insert(format!(
                    "Cannot check whether instance type {name} meets the requirement on label {label}. Add the label \
                     to its offerings in {}.",
                    style.name(Setting::InstanceTypes)
                ));
            }
        }
    }
    sentences
}

/// Warns if the cluster runs a newer version of Kubernetes than the simulation knows.
pub(super) fn newer_version(cluster: &Cluster) -> Option<String> {
    let known = KubernetesVersion::NEWEST_KNOWN;
    let version = cluster
        .options
        .kubernetes_version
        .filter(|version| *version > known)?;
    Some(format!(
        "The simulation uses the scheduling rules of Kubernetes {known} and ignores any changes in {version}."
    ))
}
