//! Chooses the steps of one round. A round never removes a node that it moved pods to.
//!
//! A node that receives pods with devices in one round takes no more such pods in later rounds.

use belay_plan::{MinSavings, PlanOptions};
use belay_scheduler::model::Cluster;
use belay_scheduler::node_set::NodeSet;
use belay_scheduler::scheduler::{PlacementLimits, Search, Simulator};

use crate::budget::{BudgetQuery, Budgets, EMPTY, Horizon, UNDERUTILIZED};
use crate::candidate::Candidate;
use crate::command::Command;
use crate::context::PlanContext;
use crate::lanes::best_commands;
use crate::remaining_budget::RemainingBudget;
use crate::removal::{Removal, To};

/// With more candidates than this, a round also removes single nodes after its best sets. Otherwise a small budget would
/// need hundreds of rounds.
const LARGE: usize = 50;

/// In a large cluster, sets are searched only while a search saves at least this share of the candidates' cost.
const MIN_SHARE_FOR_SETS: f64 = 0.02;

/// What the remaining rounds try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effort {
    Sets,
    SingleNodes,
}

/// Returns steps that remove empty nodes, each as a list of removals.
pub(super) fn remove_empty(
    cluster: &Cluster,
    options: &PlanOptions,
    empty: &[Candidate],
) -> Vec<Vec<Removal>> {
    let query = BudgetQuery {
        cluster,
        options,
        reason: EMPTY,
        horizon: Horizon::Eventually,
    };
    let context = PlanContext::for_budgets(query, empty);

    let mut round = Round::new(&context, query);
    for (index, candidate) in empty.iter().enumerate() {
        let has_savings = candidate
            .price
            .is_some_and(|price| MinSavings::default().is_met(price, price));
        if has_savings && round.reserve(&[index]) {
            round.push(Removal {
                nodes: vec![candidate.node],
                moves: Vec::new(),
                new_nodes: Vec::new(),
            });
        }
    }

    let saves_enough = |step: &Vec<Removal>| {
        let price = step
            .iter()
            .flat_map(|removal| &removal.nodes)
            .filter_map(|node| cluster.nodes[*node].price)
            .sum();
        options.effective_min_savings().is_met(price, price)
    };
    round.steps.into_iter().take_while(saves_enough).collect()
}

/// Returns steps that consist of commands, each of which has at most one new node.
pub(super) fn commands(
    cluster: &Cluster,
    options: &PlanOptions,
    candidates: &[Candidate],
    effort: &mut Effort,
    has_time: &mut dyn FnMut() -> bool,
) -> Vec<Vec<Removal>> {
    let query = BudgetQuery {
        cluster,
        options,
        reason: UNDERUTILIZED,
        horizon: Horizon::Eventually,
    };
    let context = PlanContext::for_budgets(query, candidates);
    let mut round = Round::new(&context, query);
    let mut simulator = Simulator::new(cluster);
    simulator.set_limits(PlacementLimits::from(options));

    let is_large = candidates.len() > LARGE && options.search == Search::Full;
    if *effort == Effort::Sets || !is_large {
        let saved = round.add_best_sets(&mut simulator, has_time);
        let cost: f64 = candidates
            .iter()
            .filter_map(|candidate| candidate.price)
            .sum();
        *effort = if saved < cost * MIN_SHARE_FOR_SETS {
            Effort::SingleNodes
        } else {
            Effort::Sets
        };
    }

    // The best set can save too little although a single node saves enough.
    let may_have_missed_nodes =
        round.steps.is_empty() && options.effective_min_savings() != MinSavings::default();
    if is_large || may_have_missed_nodes {
        round.add_single_nodes(&mut simulator, false, has_time);
        // Postpone single replacements while sets are worth searching, because a set could still merge those nodes.
        if *effort == Effort::SingleNodes {
            round.add_single_nodes(&mut simulator, true, has_time);
        }
    }

    round.steps
}

/// The steps that were chosen so far.
struct Round<'a> {
    context: &'a PlanContext<'a>,
    query: BudgetQuery<'a>,
    steps: Vec<Vec<Removal>>,
    /// What the budgets still allow in the last step.
    remaining: RemainingBudget,
    /// The budgets of the next step, until another node is removed.
    next: Option<RemainingBudget>,
    removed: NodeSet,
    /// The nodes that are removed or receive pods.
    changed: NodeSet,
    /// The templates with limits from which a node was launched. Limits are only checked for one node.
    limited_templates: Vec<u32>,
    /// The number of new nodes of all steps.
    launched: usize,
}

impl<'a> Round<'a> {
    fn new(context: &'a PlanContext<'a>, query: BudgetQuery<'a>) -> Self {
        Self {
            context,
            query,
            steps: Vec::new(),
            remaining: context.budgets.remaining(),
            next: None,
            removed: context.cluster.selection.none(),
            changed: context.cluster.selection.none(),
            limited_templates: Vec::new(),
            launched: 0,
        }
    }

    fn saves_enough(&self, set: &[usize], savings: Option<f64>) -> bool {
        let minimum = self.context.options.effective_min_savings();
        savings
            .zip(self.context.price(set))
            .is_some_and(|(savings, price)| minimum.is_met(savings, price))
    }

    /// Charges the candidates to the budgets of the last step, or otherwise of a new step. Returns false if the budgets
    /// allow neither.
    fn reserve(&mut self, set: &[usize]) -> bool {
        if self.remaining.take_all(self.context, set) {
            if self.steps.is_empty() {
                self.steps.push(Vec::new());
            }
            return true;
        }

        let mut next = self
            .next
            .get_or_insert_with(|| Budgets::without(self.query, &self.removed).remaining())
            .clone();
        let is_allowed = next.take_all(self.context, set);
        if is_allowed {
            self.remaining = next;
            self.steps.push(Vec::new());
        }
        is_allowed
    }

    /// Adds a removal whose budgets were reserved.
    fn push(&mut self, removal: Removal) {
        self.next = None;

        for node in &removal.nodes {
            self.removed.insert(*node);
            self.changed.insert(*node);
        }
        for (_, place) in &removal.moves {
            if let To::Node(node) = place {
                self.changed.insert(*node);
            }
        }

        self.launched += removal.new_nodes.len();
        if let Some(node) = removal.new_nodes.first() {
            let template = node.replacement.template;
            if self.context.cluster.offers.templates[template as usize].has_limits() {
                self.limited_templates.push(template);
            }
        }

        if let Some(step) = self.steps.last_mut() {
            step.push(removal);
        }
    }

    /// Adds and commits a command that is valid after the earlier ones. Returns false if it saves too little, if the
    /// budgets deny it, or if it would be the round's second launch in a pool with limits.
    fn add(&mut self, simulator: &mut Simulator<'_>, command: &Command) -> bool {
        let may_exceed_limits = command
            .replacement
            .as_ref()
            .is_some_and(|replacement| self.limited_templates.contains(&replacement.template));
        if may_exceed_limits || !self.saves_enough(&command.set, command.savings) {
            return false;
        }
        if !self.reserve(&command.set) {
            return false;
        }

        let removal = command.to_removal(self.context, self.launched);
        simulator.commit(&removal.nodes, &command.fit);
        self.push(removal);
        true
    }

    /// Adds the commands of an ordinary plan, and returns their savings. Stops at the first command whose savings are
    /// unknown or that [`Self::add`] rejects.
    fn add_best_sets(
        &mut self,
        simulator: &mut Simulator<'_>,
        has_time: &mut dyn FnMut() -> bool,
    ) -> f64 {
        let mut commands = best_commands(self.context, simulator, has_time);
        simulator.reset();

        // Karpenter searches again after each command.
        if self.context.options.search == Search::Prefixes {
            commands.truncate(1);
        }

        let mut saved = 0.0;
        for command in &commands {
            // Each command is only known to be valid after all earlier ones.
            let Some(savings) = command.savings else {
                break;
            };
            if !self.add(simulator, command) {
                break;
            }
            saved += savings;
        }
        saved
    }

    /// Tries to remove the unchanged candidates one at a time, until the time runs out. Adds each command that is valid
    /// after the removals so far, and that [`Self::add`] accepts. A new node is only allowed with `may_replace`.
    fn add_single_nodes(
        &mut self,
        simulator: &mut Simulator<'_>,
        may_replace: bool,
        has_time: &mut dyn FnMut() -> bool,
    ) {
        let mut limits = PlacementLimits::from(self.context.options);
        if !may_replace {
            limits.only_deletes = true;
        }
        simulator.set_limits(limits);

        let budget = self.context.budgets.remaining();
        for (index, candidate) in self.context.candidates.iter().enumerate() {
            if self.changed.contains(candidate.node) || !budget.allows(self.context, index) {
                continue;
            }
            if !has_time() {
                return;
            }
            if let Ok(command) = Command::simulate(self.context, simulator, &[index]) {
                self.add(simulator, &command);
            }
        }
    }
}
