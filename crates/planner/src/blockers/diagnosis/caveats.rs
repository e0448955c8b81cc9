//! Warnings about the accuracy and side effects of a plan.

use std::collections::BTreeSet;

use belay_core::labels::{INSTANCE_TYPE, ZONE};
use belay_core::wording::{abbreviated_list, counted};
use belay_objects::{KubernetesVersion, Setting};
use belay_plan_types::{PlanOptions, ZoneBudget};
use belay_simulate::model::{Cluster, Node, provider_labels};
use belay_simulate::new_node::too_few_known_types;
use belay_simulate::{NotRecreated, Recreation};

use crate::command::Command;
use crate::context::PlanContext;

const UNMANAGED: Recreation = Recreation::NotRecreated(NotRecreated::Unmanaged);

/// Warns about evicted pods that no controller would recreate.
pub(super) fn unowned_pods(context: &PlanContext<'_>, commands: &[Command]) -> Option<String> {
    let pods = commands
        .iter()
        .flat_map(|command| &command.fit.moves)
        .map(|(pod, _)| *pod);
    let mut names: Vec<String> = pods
        .filter(|pod| *context.cluster.recreation(&context.cluster.pods[*pod]) == UNMANAGED)
        .map(|pod| context.cluster.pod_name(pod))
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

/// Warns about pools, zones and labels in the options that match no node.
pub(crate) fn unmatched_options(cluster: &Cluster, options: &PlanOptions) -> Vec<String> {
    let has_nodes = |budget: &&ZoneBudget| {
        let zone = |node: &Node| node.zone.map(|zone| cluster.text(zone));
        let pool = |node: &Node| node.pool.map(|pool| cluster.text(cluster.pools[pool].name));
        let is_in_pool = |node: &Node| pool(node) == Some(&budget.node_pool);
        cluster.nodes.iter().any(|node| {
            is_in_pool(node) && (budget.zone.is_none() || zone(node) == budget.zone.as_deref())
        })
    };
    let unmatched_budgets = options
        .zone_budgets
        .iter()
        .filter(|budget| !has_nodes(budget))
        .map(|budget| {
            let zone = budget
                .zone
                .as_ref()
                .map_or(String::new(), |zone| format!(" in zone {zone}"));
            format!(
                "The zone budget for pool {} has no effect, because the pool has no nodes{zone}.",
                budget.node_pool
            )
        });
    let has_label = |key: &str| {
        cluster
            .names
            .find(key)
            .is_some_and(|key| cluster.nodes.iter().any(|node| node.label(key).is_some()))
    };
    let unmatched_label = cluster
        .options
        .group_label
        .iter()
        .filter(|key| !has_label(key));
    let setting = cluster.options.setting_style.name(Setting::GroupLabel);
    unmatched_budgets
        .chain(unmatched_label.map(|key| format!("No node has the label {key} ({setting}).")))
        .collect()
}

pub(super) fn pending(cluster: &Cluster) -> Option<String> {
    let waiting = cluster
        .pods
        .iter()
        .filter(|pod| pod.is_provisionable)
        .count();
    let pods = counted(waiting, "pending pod");
    (waiting > 0).then(|| {
        format!("The plan reserves capacity for {pods}, which leaves less for evicted pods.")
    })
}

pub(super) fn unknown_prices(context: &PlanContext<'_>) -> Option<String> {
    let unknown: Vec<usize> = (0..context.candidates.len())
        .filter(|one| context.price(&[*one]).is_none())
        .collect();
    let first = &context.cluster.nodes[context.candidates[*unknown.first()?].node];
    let style = context.cluster.options.setting_style;
    let remedy = match [first.instance_type, first.zone, first.capacity_type]
        .map(|name| Some(context.cluster.text(name?)))
    {
        [Some(instance_type), Some(zone), Some(capacity_type)] => {
            format!(
                "{} with a price for {instance_type} ({capacity_type}, {zone})",
                style.leading_advice(Setting::Prices)
            )
        }
        _ => format!(
            "Label the nodes with {INSTANCE_TYPE} and {ZONE}, and {}",
            style.advice(Setting::Prices)
        ),
    };
    let is_balanced = unknown
        .iter()
        .any(|one| context.totals.contains_key(&context.candidates[*one].pool));
    Some(format!(
        "No exact price is known for {}, so cheaper replacements were not considered{}. {remedy}.",
        abbreviated_list(&context.names(&unknown)),
        if is_balanced {
            " and consolidationPolicy: Balanced was not applied"
        } else {
            ""
        },
    ))
}

/// Warns about NodePools in which no replacement is possible, because too few instance types are known.
pub(super) fn unmet_min_values(cluster: &Cluster) -> Vec<String> {
    let causes = cluster
        .offers
        .templates
        .iter()
        .filter_map(|template| too_few_known_types(cluster, template));
    let setting = cluster.options.setting_style.name(Setting::InstanceTypes);
    causes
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
        let unknown_requirements = replacement
            .requirements
            .iter()
            .filter(|(key, _)| cheapest.requirements.get(*key).is_none());
        let unknown_labels = unknown_requirements
            .map(|(key, _)| cluster.text(key))
            .filter(|key| provider_labels::is_instance_type_label(key));
        sentences.extend(unknown_labels.map(|key| {
            format!(
                "Cannot check whether instance type {name} meets the requirement on label {key}. Add the label to its \
                 offerings in {}.",
                style.name(Setting::InstanceTypes)
            )
        }));
    }
    sentences
}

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
