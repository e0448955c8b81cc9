//! What cannot be told, since the input lacks a kind.

use schemars::JsonSchema;
use serde::Serialize;

use crate::cluster::claims::ClaimName;
use crate::cluster::{Cluster, PoolKind};
use crate::objects::Kind;

/// A kind that was not read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Unread {
    /// The kind.
    pub kind: String,
    /// What cannot be told without it.
    pub message: String,
}

/// What is asked of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    Plan,
    Fit,
    Template,
}

/// A kind, whether the answer hangs on it, and what cannot be told without it.
type Row = (Kind, bool, &'static str);

/// Kinds without which something cannot be told.
pub(crate) fn unread(cluster: &Cluster, needs: Needs) -> Vec<Unread> {
    let own = if needs == Needs::Plan { of_plans(cluster) } else { of_fresh_nodes(cluster) };
    let rows = own.into_iter().chain(of_placements(cluster, needs)).chain(of_devices(cluster, needs));
    let mut rows: Vec<Row> = rows.filter(|(kind, matters, _)| *matters && !cluster.seen.contains(kind)).collect();
    // Those that say least come last.
    rows.sort_by_key(|(kind, ..)| match kind {
        Kind::Event => 1,
        Kind::Namespace => 2,
        _ => 0,
    });
    rows.into_iter()
        .map(|(kind, _, message)| Unread { kind: kind.name().to_owned(), message: message.to_owned() })
        .collect()
}

/// That nothing says which machines a NodePool launches.
pub(crate) fn instance_types() -> Unread {
    let message = "of a NodePool without nodes neither room nor devices are known; --instance-types tells them";
    Unread { kind: "InstanceType".to_owned(), message: message.to_owned() }
}

fn has_karpenter(cluster: &Cluster) -> bool {
    cluster.pools.iter().any(|pool| pool.kind == PoolKind::NodePool)
}

fn of_plans(cluster: &Cluster) -> Vec<Row> {
    let has_karpenter = has_karpenter(cluster);
    vec![
        (Kind::Node, true, "there is nothing to plan without nodes"),
        (Kind::Pod, true, "without pods every node looks empty"),
        (
            Kind::NodePool,
            has_karpenter,
            "the NodePools' budgets, policies and limits are not known, nor what they could launch: only nodes that need no replacement go",
        ),
        (Kind::NodeClaim, has_karpenter, "whether a node is inside its pool's consolidateAfter is not known"),
        (Kind::PodDisruptionBudget, true, "whether pods may be evicted is not known"),
        (Kind::DaemonSet, true, "room for DaemonSet pods that are still missing is not kept"),
        (Kind::Event, has_karpenter, "which nodes Karpenter has just promised to pending pods is not known"),
    ]
}

fn of_fresh_nodes(cluster: &Cluster) -> Vec<Row> {
    let has_karpenter = has_karpenter(cluster);
    let admitted = |kind, message| (kind, cluster.admitted_by.contains(&kind), message);
    vec![
        (Kind::Node, true, "without nodes only NodePools tell what a fresh one is like"),
        (Kind::Pod, true, "without pods every node looks empty"),
        (
            Kind::NodePool,
            has_karpenter,
            "the next node of a NodePool is taken to be like its newest, and to have no limits",
        ),
        (Kind::NodeClaim, has_karpenter, "which nodes have drifted, and which are on their way, is not known"),
        (
            Kind::DaemonSet,
            true,
            "a fresh node gets the DaemonSet pods that its model has, and none that is still missing",
        ),
        admitted(Kind::LimitRange, "what new pods ask for by default is not known"),
        admitted(Kind::RuntimeClass, "the overhead of new pods is not known, nor on which nodes their runtime is"),
        admitted(Kind::PriorityClass, "the priority of new pods is not known"),
    ]
}

fn of_placements(cluster: &Cluster, needs: Needs) -> Vec<Row> {
    let is_placed = |pod: &&crate::cluster::Pod| match needs {
        Needs::Plan => true,
        Needs::Fit => pod.asked != crate::cluster::FitTarget::No,
        Needs::Template => false,
    };
    let has_volumes = cluster.pods.iter().filter(is_placed).any(|pod| pod.volumes.is_some());
    let has_selectors = needs != Needs::Template
        && cluster.shapes.iter().any(|shape| {
            let terms = shape.affinity.iter().chain(&shape.anti_affinity);
            terms.into_iter().any(|term| term.selector.namespace_selector.is_some())
        });
    let without_volumes = match needs {
        Needs::Plan => "pods with volumes stay, since nobody knows where these can be had",
        _ => "pods with volumes have no place, since nobody knows where these can be had",
    };
    vec![
        (Kind::PersistentVolumeClaim, has_volumes, without_volumes),
        (Kind::PersistentVolume, has_volumes, without_volumes),
        (Kind::StorageClass, has_volumes, "where a volume can be had that is not bound yet is not known"),
        (Kind::CsiNode, has_volumes, "how many volumes a node can have is not known"),
        (
            Kind::Namespace,
            has_selectors,
            "of namespaces only the names are known: by other labels anti-affinities select all of them, affinities none",
        ),
    ]
}

fn of_devices(cluster: &Cluster, needs: Needs) -> Vec<Row> {
    let of_pods = cluster.pods.iter().flat_map(|pod| &pod.claim_names);
    let named: Vec<&ClaimName> = of_pods.chain(cluster.daemons.iter().flat_map(|daemon| &daemon.claim_names)).collect();
    let has_claims = !named.is_empty() || !cluster.devices.of_pods.is_empty();
    let has_classes = cluster.seen.contains(&Kind::DeviceClass);
    vec![
        (
            Kind::ResourceSlice,
            has_claims || (needs == Needs::Template && has_classes),
            "no node is known to have any device",
        ),
        (Kind::DeviceClass, has_claims, "no claim can be allocated without its classes"),
        (Kind::ResourceClaim, named.iter().any(|one| one.claim.is_some()), "which devices are taken is not known"),
        (
            Kind::ResourceClaimTemplate,
            named.iter().any(|one| one.template.is_some()),
            "the claim of a live pod stands in for its template; where there is none, what a new pod claims is not known",
        ),
        (
            Kind::DeviceTaintRule,
            has_claims && cluster.options.features().device_taint_rules,
            "only the taints that drivers give their devices are known",
        ),
    ]
}
