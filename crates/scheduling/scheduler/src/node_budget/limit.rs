//! The number of nodes that a budget allows to be disrupted.

use belay_kube_rules::IntOrPercent;
use belay_messages::wording::abbreviated_list;
use jiff::Timestamp;

use crate::ids::{NodeId, PoolId};
use crate::model::groups::MinSize;
use crate::model::health::utc;
use crate::model::{Cluster, Node, PoolKind};
use crate::names::Name;
use crate::node_set::NodeSet;

/// When the budgets are evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Horizon {
    Now,
    /// After scheduled budgets of 0 have ended, and nodes that are being removed are gone.
    Eventually,
}

/// The number of nodes that can still be disrupted in a pool, or in one zone of a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limit {
    pub pool: PoolId,
    /// `None` if the limit applies to the whole pool.
    zone: Option<Name>,
    /// The number of nodes that the budget allows, including those that are already disrupted.
    pub(super) allowed: u32,
    pub left: u32,
    /// The value that `allowed` was computed from, and the number of nodes.
    share: Option<(IntOrPercent, u32)>,
    /// The nodes that use the budget.
    disrupted: Vec<NodeId>,
    /// A phrase that identifies the limiting budget by its schedule, if it has one.
    pub(super) schedule: Option<String>,
    /// When a scheduled budget of 0 ends.
    pub opens_at: Option<Timestamp>,
    /// For a minimum size, its index in `Cluster::min_sizes` and its nodes.
    min_size: Option<(usize, NodeSet)>,
    /// How `allowed` was computed.
    pub(super) explanation: String,
}

impl Limit {
    /// Resolves a budget's `nodes`. A percentage is rounded up. An invalid value allows 0.
    pub fn new(pool: PoolId, nodes: &str, count: &Count, zone_suffix: &str) -> Self {
        let total = count.nodes;
        let value = IntOrPercent::parse(nodes);
        let allowed = value.map_or(0, |value| value.round_up(total));
        let explanation = match value {
            Some(IntOrPercent::Percent(_)) => {
                format!("{allowed} of {total} nodes{zone_suffix} allowed at a time ({nodes})")
            }
            Some(IntOrPercent::Int(_)) => {
                format!("{allowed} of {total} nodes{zone_suffix} allowed at a time")
            }
            None => format!("no nodes allowed because {nodes:?} is not a number or a percentage"),
        };

        Self {
            pool,
            zone: None,
            allowed,
            left: allowed.saturating_sub(count.disrupted.len() as u32),
            share: value.map(|value| (value, total)),
            disrupted: count.disrupted.clone(),
            schedule: None,
            opens_at: None,
            min_size: None,
            explanation,
        }
    }

    /// Returns the limit that `Cluster::min_sizes[index]` sets while `remaining` of its nodes exist, or `None` if none
    /// of its nodes is in a pool.
    pub fn for_min_size(cluster: &Cluster, index: usize, remaining: usize) -> Option<Self> {
        let size = &cluster.min_sizes[index];
        let pool = size
            .nodes
            .iter()
            .find_map(|node| cluster.nodes[*node].pool)?;

        let mut nodes = cluster.selection.none();
        for node in &size.nodes {
            nodes.insert(*node);
        }

        let spare = remaining.saturating_sub(size.min).to_string();
        let limit = Self::new(pool, &spare, &Count::default(), "");
        Some(Self {
            min_size: Some((index, nodes)),
            explanation: size.message.clone(),
            ..limit
        })
    }

    /// Restricts the limit to the pool's nodes in one zone.
    #[must_use]
    pub fn in_zone(self, zone: Name) -> Self {
        Self {
            zone: Some(zone),
            ..self
        }
    }

    /// Returns whether the removal of a node of this pool uses the limit.
    pub fn applies_to(&self, cluster: &Cluster, pool: PoolId, node: NodeId) -> bool {
        match &self.min_size {
            Some((_, nodes)) => nodes.contains(node),
            None => {
                self.pool == pool && (self.zone.is_none() || self.zone == cluster.nodes[node].zone)
            }
        }
    }

    /// Returns the number of nodes that the budget allows, including those that are already disrupted.
    pub fn allowed(&self) -> u32 {
        self.allowed
    }

    pub fn min_size<'a>(&self, cluster: &'a Cluster) -> Option<&'a MinSize> {
        self.min_size
            .as_ref()
            .map(|(index, _)| &cluster.min_sizes[*index])
    }

    /// Returns the value that `left` would have after the number of nodes has changed by `nodes`.
    pub fn after_growth(&self, nodes: i32) -> u32 {
        let allowed = match self.share {
            Some((value, total)) => value.round_up(total.saturating_add_signed(nodes)),
            None => self.allowed,
        };
        allowed.saturating_sub(self.disrupted.len() as u32)
    }

    /// Returns whether the limit belongs to this pool and is not restricted to one zone.
    pub fn covers(&self, pool: PoolId) -> bool {
        self.pool == pool && self.zone.is_none()
    }

    /// Returns the limit of each step until this many nodes are removed. It assumes that each step removes as many nodes
    /// as it can and adds none, so the real limits are never lower.
    pub fn per_step(&self, nodes: u32) -> Vec<u32> {
        let mut limits = Vec::new();
        let mut removed = 0;
        while removed < nodes && limits.last() != Some(&0) {
            let limit = self.after_growth(-(removed as i32));
            limits.push(limit);
            removed = removed.saturating_add(limit);
        }
        limits
    }

    /// Explains how the limit was computed, and names the nodes that use it.
    pub fn because(&self, cluster: &Cluster) -> String {
        let schedule = self.schedule.as_ref().map_or(String::new(), |schedule| {
            format!(" by the budget {schedule}")
        });
        let until = self
            .opens_at
            .map_or(String::new(), |time| format!(" until {}", utc(time)));
        let users = self.describe_disrupted(cluster);
        format!("{}{schedule}{until}{users}", self.explanation)
    }

    /// Returns a clause with a leading comma that names the nodes that use the budget, or nothing if there are none.
    fn describe_disrupted(&self, cluster: &Cluster) -> String {
        let Some((first, others)) = self.disrupted.split_first() else {
            return String::new();
        };

        let name = cluster.node_name(*first);
        let state = cluster
            .abnormal_state(&cluster.nodes[*first])
            .unwrap_or_else(|| "is not Ready".to_owned());

        let other_names: Vec<&str> = others.iter().map(|node| cluster.node_name(*node)).collect();
        let also = if other_names.is_empty() {
            String::new()
        } else {
            format!("; also {}", abbreviated_list(&other_names))
        };

        let count = self.disrupted.len();
        format!(", {count} in use (node {name} {state}{also})")
    }

    /// Returns the change that lets an exhausted limit allow a removal, or `None` if it is enough to wait.
    pub fn fix(&self, cluster: &Cluster) -> Option<String> {
        if self.allowed == 0 {
            self.fix_budget(cluster, "at least 1 node")
        } else {
            self.fix_broken_node(cluster)
        }
    }

    /// Like [`Self::fix`], for a limit that allows fewer removals than a merge needs.
    pub fn fix_for_merges(&self, cluster: &Cluster) -> Option<String> {
        if self.disrupted.is_empty() {
            self.fix_budget(cluster, "more nodes at a time")
        } else {
            self.fix_broken_node(cluster)
        }
    }

    fn fix_budget(&self, cluster: &Cluster, amount: &str) -> Option<String> {
        if self.opens_at.is_some() {
            return None;
        }

        let pool = cluster.pool_name(self.pool);
        let fix = if self.zone.is_some() {
            format!("Raise the entry for {pool} in consolidation.zoneBudgets")
        } else {
            format!("Change spec.disruption.budgets of NodePool {pool} to allow {amount}")
        };
        Some(fix)
    }

    /// Returns the fix for the first node that uses the budget and is not expected to release it without help.
    fn fix_broken_node(&self, cluster: &Cluster) -> Option<String> {
        let is_broken = |node: &&Node| {
            let is_temporary = node.is_deleting || node.health.is_rebooting;
            !is_temporary || node.is_stuck_deleting(cluster.now)
        };
        let broken = self
            .disrupted
            .iter()
            .map(|node| &cluster.nodes[*node])
            .find(is_broken)?;

        let name = cluster.text(broken.name);
        let fix = if broken.is_deleting {
            format!("Find the pod or finalizer that blocks the deletion of node {name}")
        } else {
            format!("Repair or delete node {name}")
        };
        Some(fix)
    }
}

/// The nodes of a pool, or of one zone of a pool.
#[derive(Clone, Debug, Default)]
pub struct Count {
    nodes: u32,
    disrupted: Vec<NodeId>,
}

impl Count {
    /// Counts a node that has a [`counting_pool`].
    pub fn add(&mut self, cluster: &Cluster, id: NodeId, horizon: Horizon) {
        let node = &cluster.nodes[id];
        let will_be_gone = horizon == Horizon::Eventually
            && node.is_deleting
            && !node.is_stuck_deleting(cluster.now);
        if will_be_gone {
            return;
        }

        self.nodes += 1;
        if node.is_deleting || !node.is_ready || node.health.is_rebooting {
            self.disrupted.push(id);
        }
    }
}

/// Returns the pool whose budgets count the node.
pub fn counting_pool(cluster: &Cluster, node: &Node) -> Option<PoolId> {
    let pool = node.pool?;

    // Uninitialized and terminated nodes do not count toward a percentage. A reboot resets `Initialized`.
    let has_started = node.is_initialized || node.health.is_rebooting;
    if !has_started || node.is_terminated {
        return None;
    }

    let is_in_node_group = cluster.pools[pool].kind == PoolKind::NodeGroup;
    (node.is_managed || is_in_node_group).then_some(pool)
}
