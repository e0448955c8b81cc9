//! Live reads that show whether an unschedulable replacement can expect a node.

mod anti_affinity;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use belay_holds::handover::plan::OutlookQuery;
use belay_objects::{ExpectedNode, Expression, HandoverSpec, Node, NodeConstraint};
use jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client};

use super::permissions::unless_forbidden;
use super::placement::PodPlacement;
use crate::project::node_claim::{Launch, node_claim};
use belay_client::call::{ApplyError, get_as, read, with_timeout};
use belay_client::connection::{node_claims, nodes};

/// The most nodes that one check considers. If there are more, the pod is assumed to be able to use one of them.
const MAX_NODES: usize = 20;

/// The nodes that a replacement cannot use yet.
#[derive(Clone, Debug, Default)]
pub struct UpcomingNodes {
    pub launches: Vec<Launch>,
    /// The names of the nodes that are cordoned or not Ready, or have just returned.
    pub unavailable: BTreeSet<Arc<str>>,
}

/// What nodes and NodeClaims show about a replacement. The default is no evidence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Capacity {
    pub(super) is_node_launching: bool,
    pub(super) is_node_returning: bool,
    /// Set if the pod's anti-affinity to its workload excludes every node and NodeClaim that it could otherwise use.
    pub(super) exclusion: Option<Exclusion>,
}

/// What an autoscaler would have to add for a pod that its workload's other pods exclude.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exclusion {
    NeedsNewNode,
    /// A node in another zone, for example.
    NeedsNewDomain,
}

/// What an unschedulable pod requires of a node.
struct Needs {
    spec: HandoverSpec,
    /// For each topology key of its anti-affinity, a `NotIn` requirement with the domains of the workload's pods.
    free_domains: Vec<Expression>,
}

impl Needs {
    fn are_met_by(&self, node: &ExpectedNode) -> bool {
        node.could_run(&self.spec)
            && self
                .free_domains
                .iter()
                .all(|domain| node.could_meet(domain))
    }
}

/// Lists the nodes that Karpenter is launching, for a caller that does not watch NodeClaims. Returns none if the query
/// has no unschedulable replacement, Karpenter is not installed, or the permission is missing.
pub async fn list_launches(
    client: &Client,
    query: &OutlookQuery,
    now: Timestamp,
) -> Result<Vec<Launch>, ApplyError> {
    if query.replacement.is_none() {
        return Ok(Vec::new());
    }

    let api = node_claims(client);
    let params = ListParams::default();
    let claims = match with_timeout("the NodeClaims".to_owned(), api.list(&params)).await {
        // Karpenter is not installed.
        Err(ApplyError::Gone { .. }) => return Ok(Vec::new()),
        listed => unless_forbidden(listed.map(|list| list.items))?,
    };

    Ok(claims
        .iter()
        .filter_map(|claim| node_claim(claim, now).launch)
        .collect())
}

/// Checks whether the workload's newest unschedulable pod could use a node that is launching or returning, or whether
/// anti-affinity to its own workload excludes every node that it could otherwise use. Reads nothing if the workload has
/// no such pod.
pub(super) async fn capacity(
    client: &Client,
    namespace: &str,
    query: &OutlookQuery,
    upcoming: &UpcomingNodes,
) -> Result<Capacity, ApplyError> {
    let Some(name) = &query.replacement else {
        return Ok(Capacity::default());
    };

    let pods = Api::<PodPlacement>::namespaced(client.clone(), namespace);
    let pod = with_timeout(format!("Pod {namespace}/{name}"), pods.get(name)).await?;
    let free_domains =
        anti_affinity::free_domains(client, namespace, &pod, &query.own_nodes).await?;
    let needs = Needs {
        spec: pod.spec,
        free_domains,
    };

    let usable: Vec<&Launch> = upcoming
        .launches
        .iter()
        .filter(|launch| needs.are_met_by(&launch.node))
        .collect();
    let is_node_launching = usable
        .iter()
        .any(|launch| launch.can_be_for_pod(query.needs_node_since));

    let is_excluded = !needs.free_domains.is_empty()
        && usable.is_empty()
        && !has_usable_node(client, &needs).await?;
    if is_excluded {
        return Ok(Capacity {
            exclusion: Some(anti_affinity::exclusion(&needs.free_domains)),
            ..Capacity::default()
        });
    }

    let is_node_returning =
        is_node_returning(client, &needs, &query.node, &upcoming.unavailable).await?;
    Ok(Capacity {
        is_node_launching,
        is_node_returning,
        exclusion: None,
    })
}

/// Returns whether the pod could use an existing node, even if that is full or unavailable now. Assumes so if more than
/// [`MAX_NODES`] nodes match both its [`NodeConstraint`] and its free domains.
async fn has_usable_node(client: &Client, needs: &Needs) -> Result<bool, ApplyError> {
    let selected =
        NodeConstraint::new(&needs.spec.node_selector, &needs.spec.affinity).label_selector();
    let mut selector: Vec<String> = needs
        .free_domains
        .iter()
        .map(|domain| format!("{} notin ({})", domain.key, domain.values.join(",")))
        .collect();
    if !selected.is_empty() {
        selector.push(selected);
    }

    let params = ListParams::default()
        .labels(&selector.join(","))
        .limit(MAX_NODES as u32 + 1);

    let list = async {
        let listed = nodes(client).list(&params).await?;
        listed
            .iter()
            .map(read::<Node>)
            .collect::<kube::Result<Vec<_>>>()
    };
    let listed = with_timeout("the Nodes".to_owned(), list).await?;

    if listed.len() > MAX_NODES {
        return Ok(true);
    }
    Ok(listed
        .into_iter()
        .any(|node| needs.are_met_by(&node.into())))
}

/// Returns whether the pod could use one of the `unavailable` nodes, other than the held pod's. Assumes so if there are
/// more than [`MAX_NODES`].
async fn is_node_returning(
    client: &Client,
    needs: &Needs,
    held_node: &str,
    unavailable: &BTreeSet<Arc<str>>,
) -> Result<bool, ApplyError> {
    let names: Vec<&str> = unavailable
        .iter()
        .map(AsRef::as_ref)
        .filter(|name| *name != held_node)
        .collect();
    if names.len() > MAX_NODES {
        return Ok(true);
    }

    for name in names {
        if let Some(node) = get_node(client, name).await?
            && needs.are_met_by(&node.into())
        {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn get_node(client: &Client, name: &str) -> Result<Option<Node>, ApplyError> {
    get_as(&nodes(client), name, format!("Node {name}")).await
}
