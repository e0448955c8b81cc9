//! Selects the next command.

use std::time::{Duration, Instant};

use belay_client::clock::Clock;
use belay_execute_steps::{Execution, NewCommand, Pacing, PoolRotation, Replacement};
use belay_objects::Object;
use belay_plan::PlanOptions;
use belay_plan_controller::execution::RefusedNodePool;
use belay_planner::{
    NextStep, RefusedPool, StepQuery, next_step, pool_load, refused_pools, settling_pools,
    unread_for_commands,
};
use belay_scheduler::Cluster;

use super::Controller;
use super::observe::{node_of, other_steps, pod_moves, sources};
use super::replacements::LiveObjects;
use super::validate::requirements;
use belay_plan_controller::Model;

/// The result of a search.
#[derive(Default)]
pub(super) struct Choice {
    pub(super) refused: Vec<RefusedNodePool>,
    pub(super) step: Option<NextStep>,
    /// If the search timed out without a step, the pools that it reached.
    timed_out_after: Vec<String>,
}

/// The executor's state for one search, which runs on the planner's thread.
struct CommandSearch {
    rotation: PoolRotation,
    /// The search updates this copy, and the executor then adopts it.
    pacing: Pacing,
    deadline: Duration,
    can_steer: bool,
    /// The NodePools in which a command is running.
    busy_pools: Vec<String>,
}

impl Controller {
    /// Searches for the next command in the NodePools in which none is running. Returns `None` if a cache is not ready,
    /// a live read fails, or the search is cancelled.
    pub(super) async fn choose(&mut self, running: &[Execution]) -> Option<Choice> {
        let build_options = self.deferred_options()?;
        let mut search = CommandSearch {
            rotation: self.pool_rotation.clone(),
            pacing: self.pacing.clone(),
            deadline: self.deadline,
            can_steer: self.steers,
            busy_pools: running
                .iter()
                .flat_map(|execution| execution.node_pools.iter().cloned())
                .collect(),
        };
        let nodes_in_backoff = self
            .pool_rotation
            .claims_in_backoff(Clock::wall())
            .iter()
            .filter_map(|claim| node_of(&self.planner, claim))
            .collect();

        let others = other_steps(&self.planner, running).await;
        let live = self.read_objects_of_retried_nodes().await?;
        let observer = live.clone();
        let edit = move |object: &mut Object| {
            others.apply(object);
            observer.observe(object);
            true
        };

        let job = move |mut model: Model, has_time: &mut dyn FnMut() -> bool| {
            live.add_to(&mut model.builder);
            let cluster = model
                .builder
                .clone()
                .finish(model.now, model.options.clone());
            let plan_options = PlanOptions {
                except_nodes: nodes_in_backoff,
                ..build_options()
            };
            let choice = search.run(&model, &cluster, &plan_options, has_time);
            (choice, search.pacing)
        };

        match self.planner.on_model(edit, job).await? {
            Ok((choice, pacing)) => {
                self.pool_rotation.record_turn(&choice.timed_out_after);
                self.pacing = pacing;
                Some(choice)
            }
            Err(message) => {
                self.pacing.record_settling(&[], Clock::wall());
                Some(Choice {
                    refused: refuse_all(&self.options.execute_node_pools, &message),
                    ..Choice::default()
                })
            }
        }
    }

    /// Reads the live objects for the nodes whose backoff has recently expired. If these objects failed a validation,
    /// the search needs them to select other nodes. Returns `None` if the read fails.
    async fn read_objects_of_retried_nodes(&self) -> Option<LiveObjects> {
        let nodes: Vec<String> = self
            .pool_rotation
            .claims_to_retry(Clock::wall())
            .iter()
            .filter_map(|claim| node_of(&self.planner, claim))
            .filter(|node| !node.is_empty())
            .collect();

        match LiveObjects::read(&self.shared.client, &nodes).await {
            Ok(live) => Some(live),
            Err(error) => {
                tracing::warn!(%error, "failed to check whether pods would return");
                None
            }
        }
    }

    /// Converts a step to a command. Returns `None` if one of its nodes no longer has a NodeClaim.
    pub(super) async fn new_command(&self, step: NextStep) -> Option<NewCommand> {
        let sources = sources(&self.planner, &step.nodes).await?;
        let replacements = step
            .new_nodes
            .into_iter()
            .map(|node| Replacement {
                node_pool: node.node_pool,
                node_claim: node.name,
                requirements: node.needs.map(requirements),
            })
            .collect();
        let destinations = step
            .moves
            .into_iter()
            .map(|one| (one.pod, one.to))
            .collect();

        Some(NewCommand {
            sources,
            node_pools: step.node_pools,
            replacements,
            moves: pod_moves(&self.planner, destinations, self.max_concurrent).await,
        })
    }
}

impl CommandSearch {
    /// Selects the NodePools in which a command can start, and searches them. `cluster` is built from `model`.
    fn run(
        &mut self,
        model: &Model,
        cluster: &Cluster,
        plan_options: &PlanOptions,
        has_time: &mut dyn FnMut() -> bool,
    ) -> Choice {
        let now = model.now;

        let mut pools = plan_options.execute_node_pools.clone();
        let mut refused = unusable_pools(cluster, &pools);
        pools.retain(|pool| refused.iter().all(|refused| refused.node_pool != *pool));
        // Report these pools without excluding them, because a node can be removed without a replacement.
        let without_replacements = belay_planner::pools_without_replacements(cluster, &pools);
        refused.extend(without_replacements.into_iter().map(refused_pool));

        pools.retain(|pool| !self.busy_pools.contains(pool));
        for pool in &pools {
            let (pods, cost_per_hour) = pool_load(cluster, pool);
            self.pacing.record_load(pool, pods, cost_per_hour, now);
        }

        let settling = if self.can_steer {
            settling_pools(cluster, plan_options, &pools)
        } else {
            Vec::new()
        };
        self.pacing.record_settling(&settling, now);
        pools.retain(|pool| !settling.contains(pool) || self.pacing.has_waited_enough(pool, now));

        let query = StepQuery {
            builder: &model.builder,
            cluster,
            now,
            options: &model.options,
            plan_options,
            pools: &pools,
            paused_pools: &self.rotation.replacements_in_backoff(now),
            recent_evictions: &self.pacing.recent_evictions(now),
            can_steer: self.can_steer,
        };
        let choice = search_groups(&query, &self.rotation, self.deadline, has_time);
        Choice { refused, ..choice }
    }
}

/// Searches one group of NodePools after another, until one has a step or time runs out.
fn search_groups(
    query: &StepQuery<'_>,
    rotation: &PoolRotation,
    deadline: Duration,
    has_time: &mut dyn FnMut() -> bool,
) -> Choice {
    let groups = rotation.order(query.pools);
    let mut reached = Vec::<String>::new();
    let mut has_timed_out = false;

    for pools in &groups {
        if !has_time() {
            has_timed_out = true;
            break;
        }
        let newly_reached: Vec<String> = pools
            .iter()
            .filter(|pool| !reached.contains(pool))
            .cloned()
            .collect();
        reached.extend(newly_reached);

        // Give each group of NodePools its own share of the deadline, so that it cannot starve later groups.
        let start = Instant::now();
        let share = deadline / groups.len() as u32;
        let mut is_in_time = |is_last_search| {
            let limit = if is_last_search { share } else { share / 2 };
            has_time() && start.elapsed() < limit
        };
        let step = next_step(&StepQuery { pools, ..*query }, &mut is_in_time);
        if step.is_some() {
            return Choice {
                step,
                ..Choice::default()
            };
        }

        if start.elapsed() >= share / 2 {
            has_timed_out = true;
        }
    }

    Choice {
        timed_out_after: if has_timed_out { reached } else { Vec::new() },
        ..Choice::default()
    }
}

/// Returns the NodePools among `pools` that must not be searched, each with the reason.
fn unusable_pools(cluster: &Cluster, pools: &[String]) -> Vec<RefusedNodePool> {
    if let Some(message) = unread_for_commands(cluster) {
        return refuse_all(pools, &message);
    }
    refused_pools(cluster, pools)
        .into_iter()
        .map(refused_pool)
        .collect()
}

fn refused_pool(RefusedPool { node_pool, message }: RefusedPool) -> RefusedNodePool {
    RefusedNodePool { node_pool, message }
}

fn refuse_all(pools: &[String], message: &str) -> Vec<RefusedNodePool> {
    pools
        .iter()
        .map(|pool| RefusedNodePool {
            node_pool: pool.clone(),
            message: message.to_owned(),
        })
        .collect()
}
