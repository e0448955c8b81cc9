//! Reports the kinds that are missing from the input, and how that limits the result.

use belay_devices::Features;
use belay_objects::Kind;
use belay_plan_types::Unread;

use crate::model::claims::ClaimName;
use crate::model::{Cluster, PoolKind};

/// The query that is run on a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryKind {
    Plan,
    Fit,
    Template,
    Drain,
}

/// A kind, whether the result depends on it, and the effect if it is missing.
type Row = (Kind, bool, &'static str);

/// Returns the missing kinds that affect the result.
pub fn unread(cluster: &Cluster, query: QueryKind) -> Vec<Unread> {
    let query_rows = match query {
        QueryKind::Plan => [plan_rows(cluster), drain_rows(cluster)].concat(),
        QueryKind::Fit | QueryKind::Template => new_node_rows(cluster),
        QueryKind::Drain => drain_rows(cluster),
    };
    let rows = query_rows
        .into_iter()
        .chain(placement_rows(cluster, query))
        .chain(device_rows(cluster, query));
    let mut rows: Vec<Row> = rows
        .filter(|(kind, matters, _)| *matters && !cluster.read_kinds.contains(kind))
        .collect();
    // List the least important kinds last.
    rows.sort_by_key(|(kind, ..)| match kind {
        Kind::Event => 1,
        Kind::Namespace => 2,
        _ => 0,
    });
    rows.into_iter()
        .map(|(kind, _, message)| Unread {
            kind: kind.name().to_owned(),
            message: message.to_owned(),
        })
        .collect()
}

/// Returns the entry for missing instance type information.
pub(crate) fn instance_types() -> Unread {
    let message = "the capacity and devices of NodePools without nodes are unknown; pass --instance-types FILE";
    Unread {
        kind: "InstanceType".to_owned(),
        message: message.to_owned(),
    }
}

fn has_karpenter(cluster: &Cluster) -> bool {
    cluster
        .pools
        .iter()
        .any(|pool| pool.kind == PoolKind::NodePool)
}

fn plan_rows(cluster: &Cluster) -> Vec<Row> {
    let has_karpenter = has_karpenter(cluster);
    vec![
        (Kind::Node, true, "there are no nodes to consolidate"),
        (Kind::Pod, true, "every node is treated as empty"),
        (
            Kind::NodePool,
            has_karpenter,
            "NodePool budgets, policies, limits and requirements are unknown, so no replacement nodes are considered",
        ),
        (
            Kind::NodeClaim,
            has_karpenter,
            "consolidateAfter is not checked",
        ),
        (
            Kind::PodDisruptionBudget,
            true,
            "evictions are not checked against PodDisruptionBudgets",
        ),
        (
            Kind::DaemonSet,
            true,
            "no capacity is reserved for DaemonSet pods that are not running yet",
        ),
        (
            Kind::Event,
            has_karpenter,
            "nodes that Karpenter recently nominated for pending pods are not detected",
        ),
    ]
}

/// The [assessment](crate::assessment) reports missing pods and PodDisruptionBudgets.
fn drain_rows(cluster: &Cluster) -> Vec<Row> {
    // Few dumps have these kinds, so only a failed list is reported.
    let if_failed = |kind, message| (kind, cluster.source.list_error(kind).is_some(), message);
    vec![
        if_failed(
            Kind::ResourceQuota,
            "replacement pods are not checked against ResourceQuotas",
        ),
        if_failed(
            Kind::LimitRange,
            "replacement pods are not checked against LimitRanges",
        ),
        if_failed(
            Kind::Namespace,
            "replacement pods are not checked against Pod Security levels",
        ),
        if_failed(
            Kind::PriorityClass,
            "the PriorityClass of each replacement pod is assumed to exist",
        ),
        if_failed(
            Kind::RuntimeClass,
            "the RuntimeClass of each replacement pod is assumed to exist",
        ),
    ]
}

fn new_node_rows(cluster: &Cluster) -> Vec<Row> {
    let has_karpenter = has_karpenter(cluster);
    let admitted = |kind, message| (kind, cluster.admission_kinds.contains(&kind), message);
    vec![
        (
            Kind::Node,
            true,
            "new nodes are predicted only from NodePools and --node-template",
        ),
        (Kind::Pod, true, "every node is treated as empty"),
        (
            Kind::NodePool,
            has_karpenter,
            "new nodes are assumed to match the newest node of their NodePool, and NodePool limits are not checked",
        ),
        (
            Kind::NodeClaim,
            has_karpenter,
            "drifted nodes and nodes that are still launching are not detected",
        ),
        (
            Kind::DaemonSet,
            true,
            "new nodes are assumed to run only the same DaemonSet pods as their pool's reference node",
        ),
        admitted(
            Kind::LimitRange,
            "default resource requests are not applied to new pods",
        ),
        admitted(
            Kind::ResourceQuota,
            "new pods are not checked against the cluster's ResourceQuotas",
        ),
        admitted(
            Kind::RuntimeClass,
            "RuntimeClass overhead and scheduling constraints are not applied to new pods",
        ),
        admitted(Kind::PriorityClass, "the priority of new pods is unknown"),
    ]
}

fn placement_rows(cluster: &Cluster, query: QueryKind) -> Vec<Row> {
    let is_placed = |pod: &&crate::model::Pod| match query {
        QueryKind::Plan | QueryKind::Drain => true,
        QueryKind::Fit => pod.fit_target != crate::model::FitTarget::No,
        QueryKind::Template => false,
    };
    let has_volumes = cluster
        .pods
        .iter()
        .filter(is_placed)
        .any(|pod| pod.volumes.is_some());
    let has_selectors = query != QueryKind::Template
        && cluster.shapes.iter().any(|shape| {
            let terms = shape.affinity.iter().chain(&shape.anti_affinity);
            terms
                .into_iter()
                .any(|term| term.selector.namespace_selector.is_some())
        });
    let [without_claims, without_volumes, without_classes] = match query {
        QueryKind::Plan => [
            "volume topology is unknown, so pods with PersistentVolumeClaims are not moved",
            "volume topology is unknown, so pods with PersistentVolumeClaims are not moved",
            "pods with unbound PersistentVolumeClaims are treated as unschedulable",
        ],
        QueryKind::Fit | QueryKind::Template => [
            "pods that use existing PersistentVolumeClaims cannot be checked",
            "pods whose PersistentVolumeClaims are bound or need an existing volume cannot be checked",
            "pods whose PersistentVolumeClaims need a new volume cannot be checked",
        ],
        QueryKind::Drain => [
            "volumes are assumed to attach to any node",
            "volumes are assumed to attach to any node",
            "pods whose PersistentVolumeClaims need a new volume cannot be checked",
        ],
    };
    vec![
        (Kind::PersistentVolumeClaim, has_volumes, without_claims),
        (Kind::PersistentVolume, has_volumes, without_volumes),
        (Kind::StorageClass, has_volumes, without_classes),
        (
            Kind::CsiNode,
            has_volumes,
            "volume attachment limits are not checked",
        ),
        (
            Kind::Namespace,
            has_selectors,
            "namespace labels are unknown, so selectors on them match all namespaces for anti-affinity and none for \
             affinity",
        ),
    ]
}

fn device_rows(cluster: &Cluster, query: QueryKind) -> Vec<Row> {
    let pod_claim_names = cluster.pods.iter().flat_map(|pod| &pod.claim_names);
    let claim_names: Vec<&ClaimName> = pod_claim_names
        .chain(
            cluster
                .daemons
                .iter()
                .flat_map(|daemon| &daemon.claim_names),
        )
        .collect();
    let has_claims = !claim_names.is_empty() || !cluster.devices.pod_claims.is_empty();
    let has_classes = cluster.read_kinds.contains(&Kind::DeviceClass);
    // The slices of a saved node can complete the input.
    let lacks_slices = cluster.devices.unread.contains(&Kind::ResourceSlice);
    vec![
        (
            Kind::ResourceSlice,
            lacks_slices && (has_claims || (query == QueryKind::Template && has_classes)),
            "nodes are assumed to have no devices",
        ),
        (
            Kind::DeviceClass,
            has_claims,
            "no ResourceClaim can be allocated",
        ),
        (
            Kind::ResourceClaim,
            claim_names.iter().any(|one| one.claim.is_some()),
            "it is unknown which devices are in use",
        ),
        (
            Kind::ResourceClaimTemplate,
            claim_names.iter().any(|one| one.template.is_some()),
            "templates are inferred from the ResourceClaims of existing pods; without such a pod, a new pod's device \
             requests are unknown",
        ),
        (
            Kind::DeviceTaintRule,
            has_claims && Features::from_options(&cluster.options).device_taint_rules,
            "only device taints set by drivers are checked",
        ),
    ]
}
