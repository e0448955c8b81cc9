//! Planning for Execute mode, in which Belay removes nodes itself. Chooses the next step (nodes to remove, and the new
//! nodes that replace them), and checks that a running step is still valid.

mod evicting;
mod next;
mod other_steps;
mod pacing;
mod placement;

pub use evicting::eviction_pause;
pub use next::{NextStep, PlannedNode, StepQuery, next_step};
pub use other_steps::OtherSteps;
pub use pacing::{pool_load, settling_pools};
pub use placement::{Placement, StartedStep, place};

use belay_messages::{Reason, Unread};
use belay_objects::Object;
use belay_plan::PlanOptions;
use belay_scheduler::ids::{NodeId, PodId, PoolId};
use belay_scheduler::model::Cluster;
use belay_scheduler::model::offers::Template;
use belay_scheduler::scheduler::{Place, PlacementLimits, Simulator};
use belay_scheduler::unread::{QueryKind, unread};

use super::blockers::candidates::{self, Candidates};
use super::blockers::limits;
use super::blockers::obstacles::obstacle;
use super::command::{Command, Refusal};
use super::context::PlanContext;
use super::node_claim::{self, NodeClaimNeeds};
use super::refused_pools;
use crate::lanes::best_commands;
use crate::removal::Removal;

/// The maximum number of nodes in a command, as in Karpenter. A larger record would not fit in the ConsolidationPlan
/// alongside a large plan.
const MAX_COMMAND_NODES: usize = 100;

/// The replacement that a command expects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExpectedReplacement {
    /// All pods fit on existing nodes, including a replacement that is already initialized.
    ExistingNodes,
    /// A node in this NodePool that has not been launched yet.
    NewNodeIn(String),
    /// Nodes that the optimizer planned in these NodePools. Only [`place`] checks that the pods fit on them.
    PlannedNodesIn(Vec<String>),
}

/// The error for a command that is no longer valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidCommand {
    pub reason: ValidationFailure,
    pub message: String,
}

/// The reason why a command is no longer valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidationFailure {
    /// A node's pool is not in `executeNodePools`, or lacks the budget entry that disables Karpenter's consolidation.
    NotHandedOver,
    /// A node is no longer a candidate.
    NoCandidate,
    /// The disruption budgets do not allow removing all of the nodes.
    NoBudget,
    /// A pod cannot be rescheduled.
    NoPlace,
    /// The replacement would be different, unnecessary or not worth its price.
    ReplacementChanged,
    /// The limits of the replacement's pool are reached.
    PoolLimits,
}

impl ValidationFailure {
    fn because(self, message: String) -> InvalidCommand {
        InvalidCommand {
            reason: self,
            message,
        }
    }
}

/// Returns the best executable command that removes only nodes of `pools` and satisfies `is_wanted`.
///
/// If the first search finds only commands that cannot be used, a second search looks for commands without a
/// replacement. `has_time` receives `true` during the second search, so that the caller can reserve time for it.
pub(super) fn choose_command(
    cluster: &Cluster,
    options: &PlanOptions,
    pools: &[String],
    is_wanted: &dyn Fn(&Removal) -> bool,
    has_time: &mut dyn FnMut(bool) -> bool,
) -> Option<Removal> {
    // In `PlanOptions`, an empty list would mean all pools.
    if pools.is_empty() {
        return None;
    }

    let options_for = |only_deletes: bool| PlanOptions {
        node_pools: pools.to_vec(),
        is_executed: true,
        only_deletes,
        ..options.clone()
    };

    let first_options = options_for(false);
    let found = search_removals(cluster, &first_options, &mut || has_time(false));
    if found.is_empty() {
        return None;
    }
    if let Some(removal) = first_executable(cluster, &first_options, &found, is_wanted) {
        return Some(removal);
    }

    // A command whose replacement cannot be launched may have used the budget of nodes that need no replacement.
    let second_options = options_for(true);
    let found = search_removals(cluster, &second_options, &mut || has_time(true));
    first_executable(cluster, &second_options, &found, is_wanted)
}

/// Searches all lanes, and returns the removals of the plan's commands, best first.
fn search_removals(
    cluster: &Cluster,
    options: &PlanOptions,
    has_time: &mut dyn FnMut() -> bool,
) -> Vec<Removal> {
    let candidates = candidates::find(cluster, options).eligible;
    let context = PlanContext::new(cluster, options, &candidates);
    let mut simulator = Simulator::new(cluster);
    simulator.set_limits(PlacementLimits::from(options));

    best_commands(&context, &mut simulator, has_time)
        .iter()
        .map(|command| command.to_removal(&context, 0))
        .collect()
}

/// Returns the first removal that is wanted both as it was found and in its executable form.
fn first_executable(
    cluster: &Cluster,
    options: &PlanOptions,
    found: &[Removal],
    is_wanted: &dyn Fn(&Removal) -> bool,
) -> Option<Removal> {
    found
        .iter()
        .filter(|removal| is_wanted(removal))
        .filter_map(|removal| executable(cluster, options, removal))
        .find(is_wanted)
}

/// Limits the size of a command and validates it. Simulates it again, because its moves can depend on the omitted nodes
/// and on the plan's earlier commands.
fn executable(cluster: &Cluster, options: &PlanOptions, found: &Removal) -> Option<Removal> {
    let mut nodes = found.node_names(cluster);
    nodes.truncate(MAX_COMMAND_NODES);

    let expected = match found.new_nodes.first() {
        Some(node) => ExpectedReplacement::NewNodeIn(node.pool_name(cluster).to_owned()),
        None => ExpectedReplacement::ExistingNodes,
    };
    validate(cluster, options, &nodes, &expected).ok()?;

    let removal = if_removable(cluster, options, &nodes, |context, simulator, set| {
        let mut limits = PlacementLimits::from(context.options);
        limits.only_deletes = found.new_nodes.is_empty();
        simulator.set_limits(limits);

        let command = Command::simulate(context, simulator, set)
            .map_err(|refusal| refusal_error(context, simulator, set, refusal))?;
        Ok(command.to_removal(context, 0))
    });
    removal.ok()
}

/// Removes Belay's taint if the object is one of these nodes. Otherwise the node would be treated as already removed.
pub fn disregard_taint(object: &mut Object, nodes: &[String]) {
    if let Object::Node(node) = object
        && nodes.contains(&node.metadata.name)
    {
        node.spec
            .taints
            .retain(|taint| taint.key != belay_kube_rules::taints::CONSOLIDATING);
    }
}

/// Returns an error message if a required kind was not read. A plan can tolerate missing kinds, but deleting nodes cannot.
pub fn unread_for_commands(cluster: &Cluster) -> Option<String> {
    let Unread { kind, message } = unread(cluster, QueryKind::Plan).into_iter().next()?;
    Some(format!(
        "Belay will not remove nodes until it can read {kind} objects ({message}); grant access in the chart's RBAC"
    ))
}

/// Checks that these nodes can be removed together, with the `expected` replacement. Returns the requirements of the
/// node to launch for [`ExpectedReplacement::NewNodeIn`], and otherwise `None`.
///
/// For [`ExpectedReplacement::PlannedNodesIn`], it checks that the pools can launch nodes, but not that the pods fit.
///
/// The cluster must be built from objects that were passed through [`disregard_taint`].
pub fn validate(
    cluster: &Cluster,
    options: &PlanOptions,
    nodes: &[String],
    expected: &ExpectedReplacement,
) -> Result<Option<NodeClaimNeeds>, InvalidCommand> {
    if_removable(
        cluster,
        options,
        nodes,
        |context, simulator, set| match expected {
            ExpectedReplacement::ExistingNodes => {
                without_a_new_node(context, simulator, set)?;
                Ok(None)
            }
            ExpectedReplacement::NewNodeIn(pool) => {
                with_a_new_node(context, simulator, set, pool).map(Some)
            }
            ExpectedReplacement::PlannedNodesIn(pools) => {
                for pool in pools {
                    check_can_launch(cluster, pool)?;
                }
                Ok(None)
            }
        },
    )
}

/// Checks that the nodes are candidates in pools in Execute mode, and that the budgets allow removing them. Then calls
/// `simulate` with their candidate indices.
fn if_removable<T>(
    cluster: &Cluster,
    options: &PlanOptions,
    nodes: &[String],
    simulate: impl FnOnce(&PlanContext<'_>, &mut Simulator<'_>, &[usize]) -> Result<T, InvalidCommand>,
) -> Result<T, InvalidCommand> {
    let options = PlanOptions {
        node_pools: Vec::new(),
        except_nodes: Vec::new(),
        is_executed: true,
        only_deletes: false,
        ..options.clone()
    };

    let candidates = candidates::find(cluster, &options);
    let set: Vec<usize> = nodes
        .iter()
        .map(|name| candidate_index(cluster, &options, &candidates, name))
        .collect::<Result<_, _>>()?;

    let context = PlanContext::new(cluster, &options, &candidates.eligible);
    if !context.budgets.remaining().take_all(&context, &set) {
        let because = limits::explain_by_pool(cluster, &context.limits_for(&set));
        let message =
            format!("the disruption budgets do not allow removing these nodes ({because})");
        return Err(ValidationFailure::NoBudget.because(message));
    }

    let mut simulator = Simulator::new(cluster);
    simulator.set_limits(PlacementLimits::from(&options));
    simulate(&context, &mut simulator, &set)
}

/// Returns the node's candidate index, or an error if Belay must not remove the node.
fn candidate_index(
    cluster: &Cluster,
    options: &PlanOptions,
    candidates: &Candidates,
    name: &str,
) -> Result<usize, InvalidCommand> {
    let has_name = |node: NodeId| cluster.node_name(node) == name;

    let Some(index) = candidates
        .eligible
        .iter()
        .position(|candidate| has_name(candidate.node))
    else {
        let why = match candidates.excluded.iter().find(|(node, _)| has_name(*node)) {
            Some((_, blocker)) => &blocker.message,
            None => "the node no longer exists",
        };
        let message = format!("node {name} can no longer be removed: {why}");
        return Err(ValidationFailure::NoCandidate.because(message));
    };

    check_handed_over(cluster, options, candidates.eligible[index].pool)?;
    Ok(index)
}

/// Checks that the pool is listed in `executeNodePools`, and is set up for Execute mode.
fn check_handed_over(
    cluster: &Cluster,
    options: &PlanOptions,
    pool: PoolId,
) -> Result<(), InvalidCommand> {
    let name = cluster.pool_name(pool).to_owned();
    if !options.execute_node_pools.contains(&name) {
        let message = format!("pool {name} is not listed in consolidation.executeNodePools");
        return Err(ValidationFailure::NotHandedOver.because(message));
    }

    match refused_pools(cluster, &[name]).pop() {
        Some(refused) => Err(ValidationFailure::NotHandedOver.because(refused.message)),
        None => Ok(()),
    }
}

/// Checks that the pods fit on existing nodes, and returns the node of each moved pod, in placement order.
fn without_a_new_node(
    context: &PlanContext<'_>,
    simulator: &mut Simulator<'_>,
    set: &[usize],
) -> Result<Vec<(PodId, NodeId)>, InvalidCommand> {
    let fit = simulator
        .simulate_removal(&context.nodes(set))
        .map_err(|failure| refusal_error(context, simulator, set, Refusal::Pod(failure)))?;

    let mut moves = Vec::new();
    for (pod, place) in fit.moves {
        let Place::Node(node) = place else {
            let pod = context.cluster.pod_name(pod);
            let message = format!("pod {pod} does not fit on the remaining nodes");
            return Err(ValidationFailure::NoPlace.because(message));
        };
        moves.push((pod, node));
    }
    Ok(moves)
}

/// Checks that the pods need exactly one new node in this pool, and returns the needs of that node.
fn with_a_new_node(
    context: &PlanContext<'_>,
    simulator: &mut Simulator<'_>,
    set: &[usize],
    pool: &str,
) -> Result<NodeClaimNeeds, InvalidCommand> {
    let command = Command::simulate(context, simulator, set)
        .map_err(|refusal| refusal_error(context, simulator, set, refusal))?;
    let (Some(node), Some(replacement)) = (&command.fit.new_node, &command.replacement) else {
        let message = "a replacement node is no longer needed".to_owned();
        return Err(ValidationFailure::ReplacementChanged.because(message));
    };

    let template = &context.cluster.offers.templates[replacement.template as usize];
    let actual_pool = context.cluster.pool_name(template.pool);
    if actual_pool != pool {
        let message = format!(
            "the replacement node would now be in NodePool {actual_pool} instead of {pool}"
        );
        return Err(ValidationFailure::ReplacementChanged.because(message));
    }

    check_can_launch(context.cluster, pool)?;
    Ok(node_claim::needs(context, node, replacement))
}

fn check_can_launch(cluster: &Cluster, pool: &str) -> Result<(), InvalidCommand> {
    let templates = &cluster.offers.templates;
    let Some(template) = templates
        .iter()
        .find(|template| cluster.pool_name(template.pool) == pool)
    else {
        let message = format!("NodePool {pool} no longer exists or cannot launch nodes");
        return Err(ValidationFailure::ReplacementChanged.because(message));
    };

    if exceeds_limits(template) {
        let message = format!("NodePool {pool} exceeds its spec.limits");
        return Err(ValidationFailure::PoolLimits.because(message));
    }
    Ok(())
}

/// Returns whether the pool already exceeds its limits. Karpenter creates no NodeClaim for such a pool
/// (`provisioner.go`, `Create`), but does not enforce that for other clients.
fn exceeds_limits(template: &Template) -> bool {
    let exceeds_resource_limit = template.limits.iter().any(|(_, left)| *left < 0);
    exceeds_resource_limit || template.nodes_left.is_some_and(|left| left < 0)
}

/// Explains why the simulation refused a set.
fn refusal_error(
    context: &PlanContext<'_>,
    simulator: &mut Simulator<'_>,
    set: &[usize],
    refusal: Refusal,
) -> InvalidCommand {
    let obstacle = obstacle(context, set, refusal, simulator);

    let reason = match refusal {
        _ if obstacle.reason == Reason::PoolLimits => ValidationFailure::PoolLimits,
        Refusal::Pod(_) => ValidationFailure::NoPlace,
        Refusal::Price(_) | Refusal::NotWorthDisruption | Refusal::NoPoolIsReady => {
            ValidationFailure::ReplacementChanged
        }
    };
    let message = match obstacle.pod {
        Some(pod) => format!("pod {pod} cannot be rescheduled: {}", obstacle.message),
        None => obstacle.message,
    };
    reason.because(message)
}
