//! The warnings that state how the saved nodes are used.

use std::collections::BTreeSet;

use belay_kube_rules::eviction::Controller;
use belay_messages::wording::abbreviated_list;
use belay_messages::{Warning, WarningReason};
use belay_objects::{Annotations, AutoscalerGroup};

use super::files::{SavedNode, SavedNodes};
use crate::new_node::published::PublishedDevices;

/// Returns a warning that specifies the saved node that a pool's new nodes are assumed to match. The warning can also
/// note that the input lacks that node's ResourceSlices, its pods or the cluster's DaemonSets.
pub(super) fn template(
    files: &SavedNodes,
    published: &PublishedDevices<'_>,
    saved: &SavedNode,
    has_daemon_sets: bool,
) -> Warning {
    let name = &saved.node.metadata.name;
    let controllers: Vec<Controller> = files
        .pods
        .values()
        .filter(|pod| pod.spec.node_name == *name)
        .map(|pod| pod.eviction_state().controller)
        .collect();

    let mut sentences = vec![format!(
        "Node group {} has no usable node, so its new nodes are assumed to match {}.",
        saved.pool,
        saved.display_name()
    )];
    // Source: kubernetes/autoscaler, `cluster-autoscaler/cloudprovider/aws/README.md`.
    if saved.node.spec.provider_id.starts_with("aws:") {
        sentences.push(
            "Cluster Autoscaler knows the labels and taints of an empty self-managed group only from its node-template tags."
                .to_owned(),
        );
    }
    if saved.has_file_slices && published.slices_for_node(name).is_empty() {
        sentences.push(format!(
            "It has no DRA devices, because no ResourceSlice has spec.nodeName {name}."
        ));
    }
    if controllers.is_empty() {
        sentences.push("The file has none of its pods, so no static pods are assumed.".to_owned());
    }
    if !has_daemon_sets && controllers.contains(&Controller::DaemonSet) {
        sentences.push(
            "Its saved DaemonSet pods are not counted, so add the cluster's DaemonSets to the input.".to_owned(),
        );
    }

    Warning::new(WarningReason::AssumedSetting, sentences.join(" ")).with_objects([&*saved.pool])
}

/// Reports that the saved nodes only add zones to a pool with a usable node. A pool has one reference node, even if it
/// has a group for each zone.
pub(super) fn zones_only(pool: &str, nodes: &[&SavedNode]) -> Warning {
    let names: Vec<String> = nodes.iter().map(|saved| saved.display_name()).collect();
    let message = format!(
        "Node group {pool} has a usable node in another zone, which all its new nodes are assumed to match. Belay takes \
         only the zone from {}.",
        abbreviated_list(&names)
    );
    Warning::new(WarningReason::AssumedSetting, message).with_objects([pool])
}

pub(super) fn unused() -> Warning {
    Warning::new(
        WarningReason::AssumedSetting,
        "Belay does not use --node-template, because each of its nodes is in a group that has a live node.",
    )
}

pub(super) fn unlisted(pools: BTreeSet<&str>, listed: &[AutoscalerGroup]) -> Warning {
    let pools = Vec::from_iter(pools);
    let groups: Vec<&str> = listed.iter().map(|group| &*group.name).collect();
    let message = format!(
        "Belay ignores the saved nodes of {}, because Cluster Autoscaler's status lists only {}. If a saved node belongs \
         to one of those, annotate it with {}: GROUP.",
        abbreviated_list(&pools),
        abbreviated_list(&groups),
        Annotations::AUTOSCALER_GROUP
    );
    Warning::new(WarningReason::GroupLimitUnknown, message).with_objects(pools)
}

pub(super) fn no_status() -> Warning {
    Warning::new(
        WarningReason::GroupLimitUnknown,
        "The input has no status of Cluster Autoscaler, so the groups in --node-template are assumed to still exist. \
         Add the ConfigMap kube-system/cluster-autoscaler-status to the input.",
    )
}
