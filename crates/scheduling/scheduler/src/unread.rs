//! Reports the kinds that are missing from the input, and how that limits the result.

use belay_devices::Features;
use belay_messages::Unread;
use belay_objects::Kind;

use crate::model::claims::ClaimName;
use crate::model::{Cluster, FitTarget, Pod, PoolKind};

/// The query that is run on a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryKind {
    Plan,
    Fit,
    Template,
    Drain,
}

/// The kinds on which a result depends, each with the effect if it is missing.
#[derive(Default)]
struct NeededKinds(Vec<(Kind, &'static str)>);

impl NeededKinds {
    fn add(&mut self, kind: Kind, effect: &'static str) {
        self.0.push((kind, effect));
    }
}

/// Returns the missing kinds to report for a query, each with its effect on the result.
pub fn unread(cluster: &Cluster, query: QueryKind) -> Vec<Unread> {
    let mut needed = NeededKinds::default();
    match query {
        QueryKind::Plan => {
            add_plan_kinds(&mut needed, cluster);
            add_replacement_kinds(&mut needed, cluster);
        }
        QueryKind::Fit | QueryKind::Template => {
            add_new_node_kinds(&mut needed, cluster);
            add_new_pod_kinds(&mut needed, cluster);
        }
        QueryKind::Drain => add_replacement_kinds(&mut needed, cluster),
    }
    add_volume_kinds(&mut needed, cluster, query);
    add_affinity_kinds(&mut needed, cluster, query);
    add_device_kinds(&mut needed, cluster, query);

    let mut missing = needed.0;
    missing.retain(|(kind, _)| !cluster.read_kinds.contains(kind));
    // List the least important kinds last.
    missing.sort_by_key(|(kind, _)| match kind {
        Kind::Event => 1,
        Kind::Namespace => 2,
        _ => 0,
    });

    missing
        .into_iter()
        .map(|(kind, effect)| Unread {
            kind: kind.name().to_owned(),
            message: effect.to_owned(),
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

fn add_plan_kinds(needed: &mut NeededKinds, cluster: &Cluster) {
    let has_karpenter = has_karpenter(cluster);

    needed.add(Kind::Node, "there are no nodes to consolidate");
    needed.add(Kind::Pod, "every node is treated as empty");
    if has_karpenter {
        needed.add(
            Kind::NodePool,
            "NodePool budgets, policies, limits and requirements are unknown, so no replacement nodes are considered",
        );
        needed.add(Kind::NodeClaim, "consolidateAfter is not checked");
    }
    needed.add(
        Kind::PodDisruptionBudget,
        "evictions are not checked against PodDisruptionBudgets",
    );
    needed.add(
        Kind::DaemonSet,
        "no capacity is reserved for DaemonSet pods that are not running yet",
    );
    if has_karpenter {
        needed.add(
            Kind::Event,
            "nodes that Karpenter recently nominated for pending pods are not detected",
        );
    }
}

/// Adds the kinds that admission reads for the replacements of evicted pods. The [assessment](crate::assessment)
/// reports missing pods and PodDisruptionBudgets.
fn add_replacement_kinds(needed: &mut NeededKinds, cluster: &Cluster) {
    let admission_kinds = [
        (
            Kind::ResourceQuota,
            "replacement pods are not checked against ResourceQuotas",
        ),
        (
            Kind::LimitRange,
            "replacement pods are not checked against LimitRanges",
        ),
        (
            Kind::Namespace,
            "replacement pods are not checked against Pod Security levels",
        ),
        (
            Kind::PriorityClass,
            "the PriorityClass of each replacement pod is assumed to exist",
        ),
        (
            Kind::RuntimeClass,
            "the RuntimeClass of each replacement pod is assumed to exist",
        ),
    ];

    // Few dumps have these kinds, so only a failed list is reported.
    for (kind, effect) in admission_kinds {
        if cluster.source.list_error(kind).is_some() {
            needed.add(kind, effect);
        }
    }
}

fn add_new_node_kinds(needed: &mut NeededKinds, cluster: &Cluster) {
    needed.add(
        Kind::Node,
        "new nodes are predicted only from NodePools and --node-template",
    );
    needed.add(Kind::Pod, "every node is treated as empty");
    if has_karpenter(cluster) {
        needed.add(
            Kind::NodePool,
            "new nodes are assumed to match the newest node of their NodePool, and NodePool limits are not checked",
        );
        needed.add(
            Kind::NodeClaim,
            "drifted nodes and nodes that are still launching are not detected",
        );
    }
    needed.add(
        Kind::DaemonSet,
        "new nodes are assumed to run only the same DaemonSet pods as their pool's reference node",
    );
}

/// Adds the kinds that admission would read for new pods.
fn add_new_pod_kinds(needed: &mut NeededKinds, cluster: &Cluster) {
    let admission_kinds = [
        (
            Kind::LimitRange,
            "default resource requests are not applied to new pods",
        ),
        (
            Kind::ResourceQuota,
            "new pods are not checked against the cluster's ResourceQuotas",
        ),
        (
            Kind::RuntimeClass,
            "RuntimeClass overhead and scheduling constraints are not applied to new pods",
        ),
        (Kind::PriorityClass, "the priority of new pods is unknown"),
    ];

    for (kind, effect) in admission_kinds {
        if cluster.admission_kinds.contains(&kind) {
            needed.add(kind, effect);
        }
    }
}

fn add_volume_kinds(needed: &mut NeededKinds, cluster: &Cluster, query: QueryKind) {
    let is_placed = |pod: &Pod| match query {
        QueryKind::Plan | QueryKind::Drain => true,
        QueryKind::Fit => pod.fit_target != FitTarget::No,
        QueryKind::Template => false,
    };
    let has_volumes = cluster
        .pods
        .iter()
        .any(|pod| is_placed(pod) && pod.volumes.is_some());
    if !has_volumes {
        return;
    }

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
    needed.add(Kind::PersistentVolumeClaim, without_claims);
    needed.add(Kind::PersistentVolume, without_volumes);
    needed.add(Kind::StorageClass, without_classes);
    needed.add(Kind::CsiNode, "volume attachment limits are not checked");
}

fn add_affinity_kinds(needed: &mut NeededKinds, cluster: &Cluster, query: QueryKind) {
    if query == QueryKind::Template {
        return;
    }

    let has_namespace_selectors = cluster
        .shapes
        .iter()
        .flat_map(|shape| shape.affinity.iter().chain(&shape.anti_affinity))
        .any(|term| term.selector.namespace_selector.is_some());
    if has_namespace_selectors {
        needed.add(
            Kind::Namespace,
            "namespace labels are unknown, so selectors on them match all namespaces for anti-affinity and none for \
             affinity",
        );
    }
}

fn add_device_kinds(needed: &mut NeededKinds, cluster: &Cluster, query: QueryKind) {
    let of_pods = cluster.pods.iter().flat_map(|pod| &pod.claim_names);
    let of_daemons = cluster
        .daemons
        .iter()
        .flat_map(|daemon| &daemon.claim_names);
    let claim_names: Vec<&ClaimName> = of_pods.chain(of_daemons).collect();
    let has_claims = !claim_names.is_empty() || !cluster.devices.pod_claims.is_empty();
    let has_classes = cluster.read_kinds.contains(&Kind::DeviceClass);

    // Unlike `read_kinds`, `devices.unread` accepts the slices of a saved node in place of the cluster's slices.
    let lacks_slices = cluster.devices.unread.contains(&Kind::ResourceSlice);
    let needs_slices = has_claims || (query == QueryKind::Template && has_classes);
    if lacks_slices && needs_slices {
        needed.add(Kind::ResourceSlice, "nodes are assumed to have no devices");
    }
    if has_claims {
        needed.add(Kind::DeviceClass, "no ResourceClaim can be allocated");
    }
    if claim_names.iter().any(|name| name.claim.is_some()) {
        needed.add(
            Kind::ResourceClaim,
            "it is unknown which devices are in use",
        );
    }
    if claim_names.iter().any(|name| name.template.is_some()) {
        needed.add(
            Kind::ResourceClaimTemplate,
            "templates are inferred from the ResourceClaims of existing pods; without such a pod, a new pod's device \
             requests are unknown",
        );
    }
    if has_claims && Features::from_options(&cluster.options).device_taint_rules {
        needed.add(
            Kind::DeviceTaintRule,
            "only device taints set by drivers are checked",
        );
    }
}
