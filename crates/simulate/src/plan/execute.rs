//! Plans for whoever carries them out: which command comes next, and whether one that is under way still holds.

use super::candidates::{self, Candidates};
use super::command::{Command, Refusal};
use super::describe::obstacle;
use super::node_claim::{self, NodeClaimNeeds};
use super::{CommandReport, PlanContext, PlanOptions, plan, refused_pools};
use crate::cluster::Cluster;
use crate::ids::NodeId;
use crate::objects::Object;
use crate::reason::Reason;
use crate::simulation::{Place, Simulator};
use crate::unread::{Needs, Unread, unread};

/// So many nodes go at once, as with Karpenter; the record of more would not fit into the ConsolidationPlan beside a large plan.
const LARGEST_COMMAND: usize = 100;

/// What replaces the nodes of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Replaced {
    /// The nodes that are there take all pods. A replacement that has started is one of them.
    ByNothingNew,
    /// A node of this NodePool, which is yet to be launched.
    ByNodeOf(String),
}

/// A command does not hold any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid {
    /// Why.
    pub reason: ValidationFailure,
    /// The same in a sentence.
    pub message: String,
}

/// Why a command does not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidationFailure {
    /// A node's pool is not named for `Execute`, or not handed over.
    NotHandedOver,
    /// A node may not go.
    NoCandidate,
    /// The budgets do not let all go.
    NoBudget,
    /// A pod has no place.
    NoPlace,
    /// The replacement would be another one, none, or not worth it.
    ReplacementChanged,
    /// The limits of the replacement's pool are reached.
    PoolLimits,
}

impl ValidationFailure {
    fn because(self, message: String) -> Invalid {
        Invalid { reason: self, message }
    }
}

/// The best command for the nodes of these pools alone that can be carried out, and that `is_wanted`. `has_time` is told
/// whether the search is the last one, so that the first can leave it some.
pub fn choose_command(
    cluster: &Cluster,
    options: &PlanOptions,
    pools: &[String],
    is_wanted: &dyn Fn(&CommandReport) -> bool,
    has_time: &mut dyn FnMut(bool) -> bool,
) -> Option<CommandReport> {
    // No pool would mean all of them.
    if pools.is_empty() {
        return None;
    }
    let mut first = |only_deletes: bool| {
        let options =
            PlanOptions { node_pools: pools.to_vec(), avoids_empty_nodes: true, only_deletes, ..options.clone() };
        let found = plan(cluster, &options, &mut || has_time(only_deletes));
        let is_found = found.command.is_some();
        let chosen = found.command.into_iter().chain(found.further).filter(is_wanted).find_map(|mut command| {
            command.nodes.truncate(LARGEST_COMMAND);
            let pool = command.replacement.as_ref().map(|replacement| replacement.node_pool.clone());
            let replaced = pool.map_or(Replaced::ByNothingNew, Replaced::ByNodeOf);
            validate(cluster, &options, &command.nodes, &replaced).is_ok().then_some(command)
        });
        (is_found, chosen)
    };
    match first(false) {
        // A replacement that cannot be launched may have used up the budget of nodes that need none.
        (true, None) => first(true).1,
        (_, chosen) => chosen,
    }
}

/// Takes Belay's taint off an object that is one of these nodes: with it they would count as gone already.
pub fn disregard_taint(object: &mut Object, nodes: &[String]) {
    if let Object::Node(node) = object
        && nodes.contains(&node.metadata.name)
    {
        node.spec.taints.retain(|taint| taint.key != belay_core::taints::CONSOLIDATING);
    }
}

/// Why no command is to be carried out: a plan may pass over what was not read, but who deletes nodes may not.
pub fn unread_for_commands(cluster: &Cluster) -> Option<String> {
    let Unread { kind, message } = unread(cluster, Needs::Plan).into_iter().next()?;
    Some(format!(
        "Belay removes no node while it cannot read the kind {kind} ({message}); grant it in the chart's RBAC"
    ))
}

/// Whether these nodes can go together, in a cluster that was told with [`disregard_taint`]; with what the node needs that
/// is to be launched.
pub fn validate(
    cluster: &Cluster,
    options: &PlanOptions,
    nodes: &[String],
    replaced: &Replaced,
) -> Result<Option<NodeClaimNeeds>, Invalid> {
    let (node_pools, except_nodes) = (Vec::new(), Vec::new());
    let options =
        PlanOptions { node_pools, except_nodes, avoids_empty_nodes: true, only_deletes: false, ..options.clone() };
    let candidates = candidates::find(cluster, &options);
    let set: Vec<usize> =
        nodes.iter().map(|name| candidate(cluster, &options, &candidates, name)).collect::<Result<_, _>>()?;
    let context = PlanContext::new(cluster, &options, &candidates.eligible);
    if !context.budgets.left().take_all(&context, &set) {
        let limits = context.budgets.of(&context, &set);
        let words: Vec<String> =
            limits.iter().map(|limit| format!("{}: {}", cluster.pool_name(limit.pool), limit.because)).collect();
        return Err(ValidationFailure::NoBudget.because(format!("the budgets have no room ({})", words.join("; "))));
    }
    let mut simulator = Simulator::new(cluster);
    simulator.limit(options.placement_limits());
    let numbers: Vec<NodeId> = set.iter().map(|one| candidates.eligible[*one].node).collect();
    match replaced {
        Replaced::ByNothingNew => without_a_new_node(&context, &mut simulator, &set, &numbers).map(|()| None),
        Replaced::ByNodeOf(pool) => with_a_new_node(&context, &mut simulator, &set, pool).map(Some),
    }
}

/// The number of a node among the candidates.
fn candidate(cluster: &Cluster, options: &PlanOptions, all: &Candidates, name: &str) -> Result<usize, Invalid> {
    let Some(number) = all.eligible.iter().position(|one| cluster.node_name(one.node) == name) else {
        let kept = all.excluded.iter().find(|(node, _)| cluster.node_name(*node) == name);
        let why = kept.map_or("it is gone", |(_, kept)| &kept.message);
        return Err(ValidationFailure::NoCandidate.because(format!("{name} is no candidate any more: {why}")));
    };
    let pool = [cluster.pool_name(all.eligible[number].pool).to_owned()];
    if !options.execute_node_pools.contains(&pool[0]) {
        let message = format!("the pool {} is not in consolidation.executeNodePools", pool[0]);
        return Err(ValidationFailure::NotHandedOver.because(message));
    }
    match refused_pools(cluster, &pool).pop() {
        Some(refused) => Err(ValidationFailure::NotHandedOver.because(refused.message)),
        None => Ok(number),
    }
}

fn without_a_new_node(
    context: &PlanContext<'_>,
    simulator: &mut Simulator<'_>,
    set: &[usize],
    nodes: &[NodeId],
) -> Result<(), Invalid> {
    let fit = simulator.remove(nodes).map_err(|failure| refused(context, simulator, set, Refusal::Pod(failure)))?;
    match fit.moves.iter().find(|(_, place)| *place == Place::NewNode) {
        Some((pod, _)) => {
            let pod = context.cluster.pod_name(*pod);
            Err(ValidationFailure::NoPlace.because(format!("the pod {pod} has no place on the nodes that stay")))
        }
        None => Ok(()),
    }
}

fn with_a_new_node(
    context: &PlanContext<'_>,
    simulator: &mut Simulator<'_>,
    set: &[usize],
    pool: &str,
) -> Result<NodeClaimNeeds, Invalid> {
    let command =
        Command::find(context, simulator, set).map_err(|refusal| refused(context, simulator, set, refusal))?;
    let Some((node, replacement)) = command.fit.new_node.as_ref().zip(command.replacement.as_ref()) else {
        return Err(ValidationFailure::ReplacementChanged.because("the pods need no new node any more".to_owned()));
    };
    let template = &context.cluster.offers.templates[replacement.template as usize];
    let other = context.cluster.pool_name(template.pool);
    if other != pool {
        let message = format!("the new node would be of the NodePool {other} now, not of {pool}");
        return Err(ValidationFailure::ReplacementChanged.because(message));
    }
    // The types are those that fit once the nodes are gone. Beyond that, Karpenter creates no NodeClaim for a pool that is
    // above its limits (`provisioner.go`, `Create`), and asks that of nobody else.
    if template.limits.iter().map(|(_, left)| left).chain(&template.nodes_left).any(|left| *left < 0) {
        return Err(ValidationFailure::PoolLimits.because(format!("the NodePool {pool} is above its limits")));
    }
    Ok(node_claim::needs(context, node, replacement))
}

fn refused(context: &PlanContext<'_>, simulator: &mut Simulator<'_>, set: &[usize], refusal: Refusal) -> Invalid {
    let obstacle = obstacle(context, set, refusal, simulator);
    let reason = match refusal {
        _ if obstacle.reason == Reason::PoolLimits => ValidationFailure::PoolLimits,
        Refusal::Pod(_) => ValidationFailure::NoPlace,
        Refusal::Price(_) | Refusal::NotWorthDisruption | Refusal::NoPoolIsReady => {
            ValidationFailure::ReplacementChanged
        }
    };
    reason.because(match obstacle.pod {
        Some(pod) => format!("the pod {pod} has no place: {}", obstacle.message),
        None => obstacle.message,
    })
}
