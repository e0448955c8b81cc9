//! Warns about the autoscaler settings and group limits that the input does not show.

use std::collections::BTreeSet;

use belay_core::wording::{MAX_SHOWN, list_at_most, plural};
use belay_objects::Setting;
use belay_objects::autoscaler_flags::{SPOT_TO_SPOT, UNREADABLE};
use belay_plan_types::{Warning, WarningReason};
use belay_simulate::ids::NodeId;
use belay_simulate::model::autoscaler::{Host, Membership};
use belay_simulate::model::{Cluster, PoolKind};

pub(super) fn assumed_flags(cluster: &Cluster) -> Option<Warning> {
    let autoscaler = &cluster.autoscaler;
    let scaled = || {
        autoscaler
            .nodes
            .iter()
            .filter(|(_, node)| node.membership != Membership::NotListed)
    };
    scaled().next()?;
    let message = match &autoscaler.flags {
        None if autoscaler.host == Host::Gke => format!(
            "GKE does not show its autoscaler's settings, so the verdicts assume a utilization threshold of {}.",
            autoscaler.settings().threshold
        ),
        None => {
            let settings = autoscaler.settings();
            format!(
                "Cluster Autoscaler's pod is not in the input, so its verdicts assume that it runs with {} defaults, such \
                 as --scale-down-utilization-threshold={} and --skip-nodes-with-local-storage={}.",
                if autoscaler.host == Host::Aks {
                    "AKS's"
                } else {
                    "the"
                },
                settings.threshold,
                settings.drainability.skips_local_storage,
            )
        }
        Some(flags) => {
            let unreadable = flags
                .iter()
                .filter_map(|flag| flag.strip_suffix(UNREADABLE)?.strip_suffix('='));
            // An unreadable group is reported as an unknown limit.
            let unreadable: Vec<&str> = unreadable.filter(|flag| *flag != "--nodes").collect();
            if unreadable.is_empty() {
                return None;
            }
            format!(
                "Cluster Autoscaler's {} could not be read, so the default was assumed.",
                unreadable.join(", ")
            )
        }
    };
    let groups = group_names(cluster, scaled().map(|(node, _)| *node));
    Some(Warning::new(WarningReason::AssumedSetting, message).with_objects(groups))
}

pub(super) fn assumed_spot_gate(cluster: &Cluster) -> Option<Warning> {
    let spot = cluster
        .names
        .find("spot")
        .filter(|_| !cluster.options.is_spot_to_spot_set)?;
    let spot_nodes = cluster.nodes.ids().filter(|node| {
        let node = &cluster.nodes[*node];
        node.capacity_type == Some(spot)
            && node
                .pool
                .is_some_and(|pool| cluster.pools[pool].kind == PoolKind::NodePool)
    });
    let pools = group_names(cluster, spot_nodes);
    let message = format!(
        "Karpenter's feature gate {SPOT_TO_SPOT} is not in the input and was assumed to be disabled. If it is enabled, \
         {}=true.",
        cluster.options.setting_style.advice(Setting::SpotToSpot)
    );
    (!pools.is_empty())
        .then(|| Warning::new(WarningReason::AssumedSetting, message).with_objects(pools))
}

pub(super) fn unknown_min_sizes(cluster: &Cluster, removed: &[NodeId]) -> Option<Warning> {
    let is_unknown = |node: &NodeId| match cluster.autoscaler.nodes.get(node) {
        Some(scaled) => scaled.membership == Membership::Unknown,
        // Other providers also run the autoscaler outside of the cluster.
        None => {
            let is_group = cluster.nodes[*node]
                .pool
                .is_some_and(|pool| cluster.pools[pool].kind == PoolKind::NodeGroup);
            is_group && !cluster.has_inferred_groups
        }
    };
    let groups = group_names(cluster, removed.iter().copied().filter(is_unknown));
    groups.first()?;
    let subject = format!(
        "node {} {}",
        plural(groups.len(), "group", "groups"),
        list_at_most(&groups, MAX_SHOWN)
    );
    let message = format!(
        "The input does not show the minimum size of {subject}, so the plan assumes none. Cluster Autoscaler reports it \
         in the ConfigMap kube-system/cluster-autoscaler-status."
    );
    Some(Warning::new(WarningReason::GroupLimitUnknown, message).with_objects(groups))
}

fn group_names(cluster: &Cluster, nodes: impl Iterator<Item = NodeId>) -> BTreeSet<&str> {
    nodes
        .filter_map(|node| cluster.nodes[node].pool)
        .map(|pool| cluster.pool_name(pool))
        .collect()
}
