//! The result of every search: nodes to remove, nodes to launch, and the destination of each pod.
//!
//! A plan's commands, the target's steps and the steps of Execute mode are all converted from a [`Removal`].

use std::collections::{BTreeSet, HashMap};

use belay_plan::Move;
use belay_scheduler::ids::{NodeId, PodId};
use belay_scheduler::model::Cluster;
use belay_scheduler::new_node::output::new_node_name;
use belay_scheduler::new_node::price::Replacement;

/// Nodes whose pods fit on the other nodes and on new nodes.
#[derive(Debug)]
pub(crate) struct Removal {
    pub(crate) nodes: Vec<NodeId>,
    pub(crate) moves: Vec<(PodId, To)>,
    pub(crate) new_nodes: Vec<NewNode>,
}

/// The destination of a pod.
#[derive(Clone, Copy, Debug)]
pub(crate) enum To {
    Node(NodeId),
    /// An index into the new nodes. In a round of the target, those of all removals are numbered consecutively.
    NewNode(usize),
}

/// A node that is launched before the pods are evicted.
#[derive(Clone, Debug)]
pub(crate) struct NewNode {
    pub(crate) replacement: Replacement,
    /// Each possible instance type with its DaemonSet overhead.
    pub(crate) overheads: Vec<(u32, u32)>,
    /// The nodes whose pods it receives.
    pub(crate) replaces: Vec<NodeId>,
}

impl NewNode {
    pub(crate) fn pool_name<'a>(&self, cluster: &'a Cluster) -> &'a str {
        cluster.pool_name(cluster.offers.templates[self.replacement.template as usize].pool)
    }
}

impl Removal {
    /// Returns the hourly price of the removed nodes, or `None` if a price is unknown.
    pub(crate) fn price(&self, cluster: &Cluster) -> Option<f64> {
        self.nodes
            .iter()
            .map(|node| cluster.nodes[*node].price)
            .sum()
    }

    /// Returns the hourly savings, or `None` if a price is unknown.
    pub(crate) fn savings(&self, cluster: &Cluster) -> Option<f64> {
        let removed_price = self.price(cluster)?;
        let launched_price: f64 = self
            .new_nodes
            .iter()
            .map(|node| node.replacement.price)
            .sum();
        Some(removed_price - launched_price)
    }

    /// Returns the sorted names of the removed nodes.
    pub(crate) fn node_names(&self, cluster: &Cluster) -> Vec<String> {
        let mut names: Vec<String> = self
            .nodes
            .iter()
            .map(|node| cluster.node_name(*node).to_owned())
            .collect();
        names.sort_unstable();
        names
    }

    /// Returns the sorted pools of the removed nodes.
    pub(crate) fn pool_names(&self, cluster: &Cluster) -> Vec<String> {
        let names: BTreeSet<&str> = self
            .nodes
            .iter()
            .filter_map(|node| cluster.nodes[*node].pool)
            .map(|pool| cluster.pool_name(pool))
            .collect();
        names.into_iter().map(str::to_owned).collect()
    }

    /// Returns a placeholder for each new node, such as `general (new 1)`.
    pub(crate) fn new_node_names(&self, cluster: &Cluster) -> Vec<String> {
        let mut counts: HashMap<&str, usize> = HashMap::new();
        let mut names = Vec::new();
        for node in &self.new_nodes {
            let pool = node.pool_name(cluster);
            let count = counts.entry(pool).or_default();
            *count += 1;
            names.push(new_node_name(pool, *count));
        }
        names
    }
}

impl To {
    pub(crate) fn name<'a>(self, cluster: &'a Cluster, new_node_names: &'a [String]) -> &'a str {
        match self {
            Self::Node(node) => cluster.node_name(node),
            Self::NewNode(index) => &new_node_names[index],
        }
    }
}

/// Returns the moves of these removals, sorted by node and pod.
pub(crate) fn named_moves(
    cluster: &Cluster,
    removals: &[Removal],
    new_node_names: &[String],
) -> Vec<Move> {
    let mut moves = Vec::new();
    for (pod, to) in removals.iter().flat_map(|removal| &removal.moves) {
        let from = cluster.pods[*pod]
            .node
            .map_or("", |node| cluster.node_name(node));
        moves.push(Move {
            pod: cluster.pod_name(*pod),
            from: from.to_owned(),
            to: to.name(cluster, new_node_names).to_owned(),
        });
    }

    moves.sort_by(|one, other| (&one.from, &one.pod).cmp(&(&other.from, &other.pod)));
    moves
}
