//! The input and output of the search.
//!
//! A *site* is where a pod can run. The first sites are the nodes, and the others are the families of new nodes. All
//! lists of resource amounts have the same length, which is at most [`MAX_RESOURCES`](crate::MAX_RESOURCES).

/// A cluster, and the nodes that it could launch.
#[derive(Clone, Debug, Default)]
pub struct Problem {
    pub nodes: Vec<Node>,
    pub families: Vec<Family>,
    pub classes: Vec<Class>,
    /// Sets of sites, with the first site in the lowest bit.
    pub site_sets: Vec<Vec<u64>>,
    pub topologies: Vec<Topology>,
    pub groups: Vec<Group>,
    pub budgets: Vec<Budget>,
    /// What remains of each limit that applies to the whole plan, such as a pool's CPU limit or minimum size.
    pub quotas: Vec<i64>,
    /// The hourly savings that justify moving one pod.
    pub move_cost: f64,
}

/// An existing node.
#[derive(Clone, Debug, Default)]
pub struct Node {
    pub price: f64,
    pub free: Vec<i64>,
    pub is_removable: bool,
    /// The class of each pod that moves if the node is removed.
    pub pods: Vec<usize>,
    /// The budgets that limit its removal.
    pub budgets: Vec<usize>,
    /// What its removal adds to each quota.
    pub quota_changes: Vec<(usize, i64)>,
}

/// Offers that accept the same pods and are in the same topology domains.
#[derive(Clone, Debug, Default)]
pub struct Family {
    /// Cheapest first.
    pub offers: Vec<Offer>,
}

/// A node that can be launched any number of times.
#[derive(Clone, Debug, Default)]
pub struct Offer {
    pub price: f64,
    pub free: Vec<i64>,
    /// What each launch adds to each quota.
    pub quota_changes: Vec<(usize, i64)>,
}

/// Pods that are interchangeable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Class {
    pub requests: Vec<i64>,
    /// The sites that accept the pods, as an index into [`Problem::site_sets`].
    pub sites: usize,
    /// The groups that count the pods.
    pub counted_in: Vec<usize>,
    /// The groups whose rule must hold wherever one of the pods is placed.
    pub obeys: Vec<usize>,
}

/// A division of the sites into domains, such as zones.
#[derive(Clone, Debug, Default)]
pub struct Topology {
    pub domain_count: usize,
    /// The domain of each site, if it has one.
    pub domains: Vec<Option<usize>>,
}

/// Pods that are counted in each domain.
#[derive(Clone, Debug)]
pub struct Group {
    /// `None` if each node is its own domain.
    pub topology: Option<usize>,
    pub rule: Rule,
    /// The current count of each domain, or of each node. Omitted counts are zero.
    pub counts: Vec<(usize, i32)>,
}

/// What must hold in a domain after a pod is placed there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// The domain has no other counted pod.
    Exclusive,
    /// The count exceeds the lowest count by at most this much. If each node is a domain, the lowest count is zero.
    MaxSkew(i32),
}

/// A limit on the nodes that one step removes.
#[derive(Clone, Debug, Default)]
pub struct Budget {
    /// The limit of each step. The last value also applies to all later steps.
    pub per_step: Vec<u32>,
}

/// Nodes to remove together. They cost more than the new nodes, each of which receives a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Step {
    pub removed: Vec<usize>,
    /// The new nodes, each as a family and one of its offers.
    pub launched: Vec<(usize, usize)>,
    pub moves: Vec<Move>,
}

/// The move of one pod. No pod moves twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub from: usize,
    /// An index into [`Node::pods`].
    pub pod: usize,
    pub to: Destination,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    Node(usize),
    /// The new nodes of all steps are numbered consecutively.
    NewNode(usize),
}
