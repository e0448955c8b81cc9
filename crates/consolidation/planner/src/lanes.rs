//! Lanes: groups of candidates that are searched separately.
//!
//! Each node group has its own lane. Every lane first tries the sets that Karpenter would try. The lanes then take
//! turns until they are finished or the time is used up. The best command is the one that saves the most, and unknown
//! savings rank last. Ties are broken by most nodes removed, least disruption, lane name, and node names.
//!
//! The search for commands runs before the search for the target. It can use the whole deadline in the controller, and
//! at most half of it in the CLI. The target gets the remaining time, and at least half of the deadline.

use std::collections::{BTreeMap, BTreeSet};

use belay_plan::Coverage;
use belay_scheduler::ids::PoolId;
use belay_scheduler::model::PoolKind;
use belay_scheduler::scheduler::{Search, Simulator};

use super::command::{Command, Refusal};
use super::context::PlanContext;
use super::search::{SetResult, SetSearch};

/// The number of best commands that a lane retains, because some may remain valid after the overall best command.
const MAX_COMMANDS: usize = 50;

/// A group of candidates, and the state of its search.
#[derive(Debug)]
pub(crate) struct Lane {
    pub(crate) name: String,
    pub(crate) report_position: usize,
    /// Candidate indices, in Karpenter's order.
    pub(crate) candidates: Vec<usize>,
    search: SetSearch,
    /// The next set to simulate, or `None` if the search is complete.
    upcoming: Option<Vec<usize>>,
    /// The valid commands, best first.
    pub(crate) found: Vec<Command>,
    /// The number of sets simulated.
    pub(crate) sets: usize,
    /// The smallest failed set for each cause.
    pub(crate) refused: Vec<(Vec<usize>, Refusal)>,
}

/// Creates the lanes that the options select: the one for all Karpenter nodes first, then those of each pool by name.
pub(crate) fn create(context: &PlanContext<'_>) -> Vec<Lane> {
    let cluster = context.cluster;
    let coverage = context.options.coverage;
    let has_cluster_lane = matches!(coverage, Coverage::Cluster | Coverage::Hybrid);
    let has_node_pool_lanes = coverage != Coverage::Cluster;
    let has_zone_lanes = matches!(coverage, Coverage::NodePoolAz | Coverage::Hybrid);

    let mut lanes = Vec::new();
    let mut add_lane = |name: String, candidates: Vec<usize>| {
        lanes.push(Lane::new(context, name, lanes.len(), candidates));
    };

    let has_karpenter = cluster
        .pools
        .iter()
        .any(|pool| pool.kind == PoolKind::NodePool);
    if has_cluster_lane && has_karpenter {
        let karpenter_candidates = (0..context.candidates.len())
            .filter(|candidate| context.is_in_node_pool(*candidate))
            .collect();
        add_lane("Cluster".to_owned(), karpenter_candidates);
    }

    let selected_pools = &context.options.node_pools;
    let pools_with_nodes: BTreeSet<PoolId> =
        cluster.nodes.iter().filter_map(|node| node.pool).collect();
    for (pool_id, pool) in cluster.pools.iter_enumerated() {
        let name = cluster.text(pool.name);
        let is_selected =
            selected_pools.is_empty() || selected_pools.iter().any(|selected| selected == name);
        let needs_lane = pool.kind == PoolKind::NodeGroup || has_node_pool_lanes;
        if !pools_with_nodes.contains(&pool_id) || !is_selected || !needs_lane {
            continue;
        }

        let pool_candidates = context.candidates_in(pool_id);
        let (pool_prefix, zone_prefix) = match pool.kind {
            PoolKind::NodePool => ("NodePool", "NodePoolAZ"),
            PoolKind::NodeGroup => ("NodeGroup", "NodeGroupAZ"),
        };
        if has_zone_lanes {
            for (zone, zone_candidates) in by_zone(context, &pool_candidates) {
                add_lane(format!("{zone_prefix}/{name}/{zone}"), zone_candidates);
            }
        }
        add_lane(format!("{pool_prefix}/{name}"), pool_candidates);
    }

    lanes
}

/// Groups candidates by zone. Omits those that have none.
fn by_zone<'a>(context: &PlanContext<'a>, candidates: &[usize]) -> BTreeMap<&'a str, Vec<usize>> {
    let cluster = context.cluster;
    let mut zones: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for &candidate in candidates {
        let node = &cluster.nodes[context.candidates[candidate].node];
        if let Some(zone) = node.zone {
            zones.entry(cluster.text(zone)).or_default().push(candidate);
        }
    }
    zones
}

impl Lane {
    fn new(
        context: &PlanContext<'_>,
        name: String,
        report_position: usize,
        candidates: Vec<usize>,
    ) -> Self {
        let mut search = SetSearch::new(context, &candidates);
        let upcoming = search.next(context, None);

        Self {
            name,
            report_position,
            candidates,
            search,
            upcoming,
            found: Vec::new(),
            sets: 0,
            refused: Vec::new(),
        }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.upcoming.is_none()
    }

    /// Returns whether the lane still needs its first round: its prefixes, or one set if it has no prefixes.
    pub(crate) fn is_in_first_round(&self) -> bool {
        !self.is_finished() && (self.sets == 0 || self.search.is_first_strategy())
    }

    /// Simulates the next set.
    pub(crate) fn step(&mut self, context: &PlanContext<'_>, simulator: &mut Simulator<'_>) {
        let Some(set) = self.upcoming.take() else {
            return;
        };

        self.sets += 1;
        match Command::simulate(context, simulator, &set) {
            Ok(mut command) => {
                command.lane.clone_from(&self.name);
                self.search.record(context, &set, SetResult::Valid);
                self.record_command(context, command);
            }
            Err(refusal) => {
                let result = match refusal {
                    Refusal::Pod(failure) => {
                        SetResult::Stuck(context.cluster.pods[failure.pod].node)
                    }
                    Refusal::Price(_) | Refusal::NotWorthDisruption | Refusal::NoPoolIsReady => {
                        SetResult::NotWorthIt
                    }
                };
                self.search.record(context, &set, result);
                self.record_refusal(set, refusal);
            }
        }

        self.upcoming = self.search.next(context, self.found.first());
    }

    fn record_command(&mut self, context: &PlanContext<'_>, command: Command) {
        if context.options.search == Search::Prefixes {
            // Karpenter uses the last valid set of its search, even if another set saves more.
            self.found.clear();
        }

        let index = self
            .found
            .partition_point(|other| other.compare(&command, context).is_lt());
        self.found.insert(index, command);
        self.found.truncate(MAX_COMMANDS);
    }

    fn record_refusal(&mut self, set: Vec<usize>, refusal: Refusal) {
        // Record each failure of a single node that no pod caused, because such failures compare equal across nodes.
        if set.len() == 1 && !matches!(refusal, Refusal::Pod(_)) {
            self.refused.push((set, refusal));
            return;
        }

        match self.refused.iter_mut().find(|(_, other)| *other == refusal) {
            Some((recorded_set, _)) if recorded_set.len() <= set.len() => {}
            Some((larger_set, _)) => *larger_set = set,
            None => self.refused.push((set, refusal)),
        }
    }
}

/// Runs the first round of each lane: Karpenter's prefixes, or one set if the lane has no prefixes. Then continues
/// round-robin with one set per lane, until all lanes are finished or the time runs out.
pub(crate) fn search(
    context: &PlanContext<'_>,
    lanes: &mut [Lane],
    simulator: &mut Simulator<'_>,
    has_time: &mut dyn FnMut() -> bool,
) {
    for lane in lanes.iter_mut() {
        while lane.is_in_first_round() {
            if !has_time() {
                return;
            }
            lane.step(context, simulator);
        }
    }

    loop {
        let mut has_stepped = false;
        for lane in lanes.iter_mut().filter(|lane| !lane.is_finished()) {
            if !has_time() {
                return;
            }
            lane.step(context, simulator);
            has_stepped = true;
        }
        if !has_stepped {
            return;
        }
    }
}

/// Returns the best command, followed by further commands that each remain valid after all earlier ones. Commits the
/// returned commands to `simulator`.
pub(crate) fn choose_commands(
    context: &PlanContext<'_>,
    lanes: &[Lane],
    simulator: &mut Simulator<'_>,
) -> Vec<Command> {
    let mut commands: Vec<&Command> = lanes.iter().flat_map(|lane| &lane.found).collect();
    commands.sort_by(|one, other| one.compare(other, context));
    let Some((&best, others)) = commands.split_first() else {
        return Vec::new();
    };

    let mut remaining_budget = context.budgets.remaining();
    remaining_budget.take_all(context, &best.set);
    simulator.commit(&best.nodes(context), &best.fit);
    let mut chosen = vec![best.clone()];

    for command in others {
        let is_touched = command
            .nodes(context)
            .into_iter()
            .any(|node| chosen.iter().any(|earlier| earlier.touches(context, node)));
        if is_touched || !remaining_budget.clone().take_all(context, &command.set) {
            continue;
        }

        // The search simulated the command without the earlier ones, whose pods now use some of the free capacity.
        let Ok(mut valid) = Command::simulate(context, simulator, &command.set) else {
            continue;
        };
        if chosen
            .iter()
            .any(|earlier| earlier.shares_limits(&valid, context.cluster))
        {
            continue;
        }

        valid.lane.clone_from(&command.lane);
        remaining_budget.take_all(context, &valid.set);
        simulator.commit(&valid.nodes(context), &valid.fit);
        chosen.push(valid);
    }

    chosen
}

/// Searches all lanes, and then calls [`choose_commands`], which commits the returned commands to `simulator`.
pub(crate) fn best_commands(
    context: &PlanContext<'_>,
    simulator: &mut Simulator<'_>,
    has_time: &mut dyn FnMut() -> bool,
) -> Vec<Command> {
    let mut lanes = create(context);
    search(context, &mut lanes, simulator, has_time);
    choose_commands(context, &lanes, simulator)
}
