//! Runs rounds until nothing more can be saved, and chooses the best of several strategies.
//!
//! Empty nodes are removed first. The optimizer then chooses which nodes to keep, remove and add, regardless of
//! `coverage`, and its steps are ordered by savings per moved pod. The search for commands repeats on the result until
//! it finds nothing. A small cluster is also searched with commands alone and, if no minimum savings are set, with
//! Karpenter's search. A large cluster is searched with commands alone only if the result is far above the lower bound.
//! The cheapest result is the target, unless its additional savings do not justify its additional moves.

use std::borrow::Cow;

use belay_plan::{MinSavings, PlanOptions, Step};
use belay_scheduler::builder::{Changes, Projection};
use belay_scheduler::model::groups::MinSize;
use belay_scheduler::model::{Cluster, PoolKind};
use belay_scheduler::scheduler::Search;

use super::bound::{LowerBound, lower_bound};
use super::launch::Steps;
use super::optimize::{move_cost, optimize};
use super::redundancy::{Replicas, repair};
use super::round::{self, Effort};
use crate::blockers::NodePartition;
use crate::candidate::is_worker;
use crate::removal::Removal;

/// Up to this many nodes, the optimizer runs repeatedly and the result is compared with Karpenter's search. That search
/// needs a new model for each command.
const SMALL: usize = 100;

/// With more nodes than this, a search for sets takes longer than the optimizer, and adds little to its result.
const HUGE: usize = 1000;

const MAX_OPTIMIZATIONS: usize = 3;

/// Costs that differ by less than this are treated as equal.
const EPSILON: f64 = 1e-6;

/// A large cluster is searched a second time only if it ends above this multiple of the lower bound.
const NEAR_BOUND: f64 = 1.15;

/// When a run uses the optimizer, in addition to commands with at most one new node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Optimizer {
    Never,
    BeforeCommands,
    AfterCommands,
    /// Like `BeforeCommands`, but the optimizer keeps a workload that runs on several nodes from ending on one.
    WithRedundancy,
}

/// The steps of a run, and the cluster after them.
pub(super) struct RunOutcome {
    pub(super) steps: Vec<Step>,
    pub(super) cluster: Cluster,
    /// The number of workloads that ran on several nodes and end on one.
    collapsed: usize,
}

/// The input of all runs.
pub(super) struct TargetSearch<'a> {
    pub(super) projection: Projection,
    pub(super) current: &'a Cluster,
    pub(super) replicas: Replicas,
}

impl TargetSearch<'_> {
    /// Returns the best outcome and the lower bound. Once `has_time` returns false, it must keep doing so.
    pub(super) fn best_outcome(
        &self,
        options: &PlanOptions,
        has_time: &mut dyn FnMut() -> bool,
    ) -> (RunOutcome, LowerBound) {
        let cluster = self.model();
        let bound = lower_bound(&cluster, options);

        if self.is_small() || options.search == Search::Prefixes {
            // Commands are quick to find, so a search that times out early still has a result.
            let commands = self.run(cluster, options, Optimizer::Never, has_time);
            return (self.improve(commands, options, has_time), bound);
        }

        let mut best = self.run(cluster, options, Optimizer::BeforeCommands, has_time);
        if best.cost() > bound.per_hour * NEAR_BOUND {
            best = self.challenge(best, options, Optimizer::Never, has_time);
        }
        (best, bound)
    }

    /// Tries the other strategies on a small cluster, unless the search is limited to Karpenter's.
    fn improve(
        &self,
        commands: RunOutcome,
        options: &PlanOptions,
        has_time: &mut dyn FnMut() -> bool,
    ) -> RunOutcome {
        if options.search == Search::Prefixes {
            return commands;
        }

        let commands_cost = commands.cost();
        let mut best = self.challenge(commands, options, Optimizer::BeforeCommands, has_time);
        let is_no_cheaper = best.cost() > commands_cost - EPSILON;
        if is_no_cheaper && !best.steps.is_empty() {
            best = self.challenge(best, options, Optimizer::AfterCommands, has_time);
        }

        if options.min_savings == MinSavings::default() && has_time() {
            let prefixes = PlanOptions {
                search: Search::Prefixes,
                is_part_of_full_search: true,
                ..options.clone()
            };
            let karpenter = self.run(self.model(), &prefixes, Optimizer::Never, has_time);
            if karpenter.cost() < best.cost() - EPSILON {
                best = karpenter;
            }
        }

        if best.collapsed > 0 {
            self.challenge(best, options, Optimizer::WithRedundancy, has_time)
        } else {
            best
        }
    }

    /// Runs another strategy if there is time, and returns the better outcome. At the same cost, redundancy decides,
    /// then the number of moves, and then how early the savings come.
    fn challenge(
        &self,
        best: RunOutcome,
        options: &PlanOptions,
        optimizer: Optimizer,
        has_time: &mut dyn FnMut() -> bool,
    ) -> RunOutcome {
        if !has_time() {
            return best;
        }

        let other = self.run(self.model(), options, optimizer, has_time);
        if self.is_better(&other, &best) {
            other
        } else {
            best
        }
    }

    /// Returns whether `other` saves enough more than `best` to justify its additional moves, or wins the tie.
    fn is_better(&self, other: &RunOutcome, best: &RunOutcome) -> bool {
        let saved = best.cost() - other.cost();
        if saved.abs() < EPSILON {
            return (other.collapsed, other.move_count(), other.delay() + EPSILON)
                < (best.collapsed, best.move_count(), best.delay());
        }

        let additional_moves = other.move_count().saturating_sub(best.move_count());
        saved > move_cost(self.current) * additional_moves as f64
    }

    /// Builds a new model of the current cluster.
    fn model(&self) -> Cluster {
        let mut cluster = self
            .projection
            .model(self.current.now, self.current.options.clone());
        prepare(&mut cluster);
        cluster
    }

    /// Returns where Karpenter's own search ends. Returns `None` if the cluster has no NodePool or is too large to
    /// repeat that search, or if the search times out.
    pub(super) fn karpenter_alone(
        &self,
        options: &PlanOptions,
        has_time: &mut dyn FnMut() -> bool,
    ) -> Option<RunOutcome> {
        let has_node_pool = self
            .current
            .pools
            .iter()
            .any(|pool| pool.kind == PoolKind::NodePool);
        if !has_node_pool || !self.is_small() || !has_time() {
            return None;
        }

        let outcome = self.run(self.model(), options, Optimizer::Never, has_time);
        has_time().then_some(outcome)
    }

    fn is_small(&self) -> bool {
        self.current.nodes.len() <= SMALL
    }

    /// Applies rounds of one strategy to `cluster` until a round finds nothing. The full search then redirects moves to
    /// restore redundancy.
    fn run(
        &self,
        mut cluster: Cluster,
        options: &PlanOptions,
        optimizer: Optimizer,
        has_time: &mut dyn FnMut() -> bool,
    ) -> RunOutcome {
        let optimizations_left = if optimizer == Optimizer::Never {
            0
        } else {
            MAX_OPTIMIZATIONS
        };
        let mut run = Run {
            options,
            optimizer,
            is_small: self.is_small(),
            projection: Cow::Borrowed(&self.projection),
            steps: Steps::default(),
            effort: Effort::Sets,
            optimizations_left,
        };

        loop {
            let round = run.next_round(&cluster, has_time);
            if round.is_empty() {
                break;
            }
            let changes = run.steps.add(&cluster, &round);
            cluster = run.apply(cluster, &changes);
        }

        // Karpenter does not restore redundancy, so the moves of its search are not repaired.
        if options.search == Search::Full {
            let moves = repair(&self.replicas, &cluster, &run.steps, options, has_time);
            if !moves.is_empty() {
                let changes = run.steps.redirect(&cluster, &moves);
                cluster = run.apply(cluster, &changes);
            }
        }

        RunOutcome {
            steps: run.steps.finish(),
            collapsed: self.replicas.collapsed(&Replicas::of(&cluster)).len(),
            cluster,
        }
    }
}

/// The state of one strategy between its rounds.
struct Run<'a> {
    options: &'a PlanOptions,
    optimizer: Optimizer,
    is_small: bool,
    /// The cluster's objects after the steps so far.
    projection: Cow<'a, Projection>,
    steps: Steps,
    effort: Effort,
    optimizations_left: usize,
}

impl Run<'_> {
    /// Returns the steps of the first search that finds any, or no steps if the run is finished.
    fn next_round(
        &mut self,
        cluster: &Cluster,
        has_time: &mut dyn FnMut() -> bool,
    ) -> Vec<Vec<Removal>> {
        let options = self.options;
        let nodes = NodePartition::of(cluster, options);
        let commands_come_first = self.optimizer == Optimizer::AfterCommands;

        let mut round = round::remove_empty(cluster, options, &nodes.empty);
        if round.is_empty() && commands_come_first {
            round = round::commands(cluster, options, &nodes.in_use, &mut self.effort, has_time);
        }
        if round.is_empty() && self.optimizations_left > 0 && has_time() {
            round = self.optimize(cluster, has_time);
        }
        if round.is_empty() && !commands_come_first && has_time() {
            round = round::commands(cluster, options, &nodes.in_use, &mut self.effort, has_time);
        }
        round
    }

    /// Runs the optimizer, and decides what the later rounds try.
    fn optimize(
        &mut self,
        cluster: &Cluster,
        has_time: &mut dyn FnMut() -> bool,
    ) -> Vec<Vec<Removal>> {
        let keeps_redundancy = self.optimizer == Optimizer::WithRedundancy;
        let result = optimize(
            cluster,
            &self.projection,
            &self.steps,
            self.options,
            keeps_redundancy,
            has_time,
        );
        let has_steps = !result.steps.is_empty();

        let may_find_more = has_steps && (result.is_partial || self.is_small);
        if may_find_more {
            self.optimizations_left -= 1;
        } else {
            self.optimizations_left = 0;
        }

        if has_steps && !result.is_partial && cluster.nodes.len() > HUGE {
            self.effort = Effort::SingleNodes;
        }
        result.steps
    }

    /// Applies changes to the objects, and returns the model for the next round.
    fn apply(&mut self, cluster: Cluster, changes: &Changes) -> Cluster {
        let mut cluster = self.projection.to_mut().apply(cluster, changes);
        prepare(&mut cluster);
        cluster
    }
}

impl RunOutcome {
    fn cost(&self) -> f64 {
        self.cluster
            .nodes
            .iter()
            .filter(|node| is_worker(node))
            .filter_map(|node| node.price)
            .sum()
    }

    /// Returns the sum of each step's savings times the moves that it takes to get them.
    fn delay(&self) -> f64 {
        let mut moves = 0;
        let mut delay = 0.0;
        for step in &self.steps {
            moves += step.moves.len();
            delay += moves as f64 * step.savings_per_hour.as_f64();
        }
        delay
    }

    fn move_count(&self) -> usize {
        self.steps.iter().map(|step| step.moves.len()).sum()
    }
}

/// Adapts a model to the rules of the target.
fn prepare(cluster: &mut Cluster) {
    skip_waits(cluster);
    keep_last_worker(cluster);
}

/// Ends the conditions of nodes and pods that pass with time. `Horizon::Eventually` does the same for the budgets.
fn skip_waits(cluster: &mut Cluster) {
    for node in &mut cluster.nodes {
        node.is_settling = false;
        node.is_consolidatable = true;
    }

    for pod in &mut cluster.pods {
        if pod.do_not_disrupt_until.is_some() {
            pod.do_not_disrupt = None;
        }
    }
}

/// Gives a cluster without NodePools a minimum size of one worker. Without Karpenter, nothing is known to launch a node
/// for the next pod of a cluster that has none.
fn keep_last_worker(cluster: &mut Cluster) {
    if cluster
        .pools
        .iter()
        .any(|pool| pool.kind == PoolKind::NodePool)
    {
        return;
    }

    let workers = cluster
        .nodes
        .iter_enumerated()
        .filter(|(_, node)| is_worker(node) && !node.is_deleting)
        .map(|(id, _)| id)
        .collect();
    cluster.min_sizes.push(MinSize {
        nodes: workers,
        min: 1,
        message: "the node is the cluster's last worker node".to_owned(),
        fix: None,
    });
}
