//! Checks that a command is still valid.

use std::sync::Arc;

use belay_client::call::{ApplyError, with_timeout};
use belay_client::connection::{node_claims, node_pools};
use belay_execute_steps::{
    Execution, NodeClaimRequirements, Reason, Replacement, Validated, ValidationRequest,
    ValidationResult, Withdrawal, node_claim,
};
use belay_kube_rules::labels::KARPENTER_INITIALIZED;
use belay_objects::{Kind, Object};
use belay_plan::{HourlyPrice, PlanOptions};
use belay_plan_controller::exclusions::namespace_exclusions;
use belay_planner::{
    ExpectedReplacement, InvalidCommand, NodeClaimNeeds, Placement, StartedStep, ValidationFailure,
    disregard_taint, place, unread_for_commands, validate,
};
use belay_scheduler::Cluster;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::Controller;
use super::basis::ValidationInputs;
use super::observe::{node_of, other_steps, pod_moves};
use super::replacements::LiveObjects;
use belay_plan_controller::Model;

/// What the simulation of a valid command found.
enum Simulated {
    /// The replacements can be launched. A command with one replacement gets its requirements here.
    Launch(Option<NodeClaimNeeds>),
    Placed(Placement),
}

impl Controller {
    /// Returns a closure that builds the plan options with the current busy pods, to be called on the planner's thread.
    /// Returns `None` until the watches of governed pods have synced.
    pub(super) fn deferred_options(
        &self,
    ) -> Option<impl FnOnce() -> PlanOptions + Send + 'static + use<>> {
        if !self.busy_pods.is_synced() {
            return None;
        }

        let busy_pods = self.busy_pods.clone();
        let namespace_exclusions = namespace_exclusions(&self.shared.settings.load());
        let options = self.options.clone();
        Some(move || PlanOptions {
            busy_pods: busy_pods.list(),
            namespace_exclusions,
            ..options
        })
    }

    /// Validates a command with the `others` in place. Returns `None` if there is no result yet, usually because a
    /// cache is incomplete or lags behind the cluster.
    pub(super) async fn validate(
        &self,
        request: &ValidationRequest,
        execution: &Execution,
        others: &[Execution],
    ) -> Result<Option<ValidationResult>, ApplyError> {
        let Some(build_options) = self.deferred_options() else {
            return Ok(None);
        };
        if !request
            .started
            .iter()
            .all(|claim| self.is_initialized(claim))
        {
            return Ok(None);
        }

        let others = other_steps(&self.planner, others).await;
        let live = LiveObjects::read(&self.shared.client, &request.nodes).await?;
        let shared_request = Arc::new(request.clone());
        let inputs = Arc::<Mutex<ValidationInputs>>::default();

        let edit = {
            let request = Arc::clone(&shared_request);
            let inputs = Arc::clone(&inputs);
            let live = live.clone();
            move |object: &mut Object| {
                inputs.lock().record(&request, object);
                disregard_taint(object, &request.nodes);
                others.apply(object);
                live.observe(object);
                true
            }
        };
        let job = move |mut model: Model, _: &mut dyn FnMut() -> bool| {
            live.add_to(&mut model.builder);
            let cluster = model.builder.finish(model.now, model.options);
            // Wait instead of withdrawing the command, because a starting API server briefly denies all requests.
            if unread_for_commands(&cluster).is_some() {
                return None;
            }
            Some(simulate(&cluster, &build_options(), &shared_request))
        };
        let verdict = match self.planner.on_model(edit, job).await {
            Some(Ok(Some(verdict))) => verdict,
            // Unlike a denied request, an object that cannot be parsed is not worth waiting for.
            Some(Err(message)) => return Ok(Some(Err(Reason::NoCandidate.because(message)))),
            Some(Ok(None)) | None => return Ok(None),
        };

        let inputs = std::mem::take(&mut *inputs.lock());
        if !inputs.is_current(request, &self.shared.client).await? {
            return Ok(None);
        }

        let result = match verdict {
            Ok(simulated) => self.complete_validation(execution, simulated).await?,
            Err(invalid) => Err(withdrawal(invalid)),
        };
        Ok(Some(result))
    }

    /// Converts the simulation of a valid command to what its next step writes.
    async fn complete_validation(
        &self,
        execution: &Execution,
        simulated: Simulated,
    ) -> Result<ValidationResult, ApplyError> {
        let validated = match simulated {
            Simulated::Launch(needs) => {
                return self.node_claims(execution, needs.map(requirements)).await;
            }
            Simulated::Placed(Placement::Waiting(message)) => {
                tracing::debug!(why = message, "waiting for a replacement node");
                Validated::Waiting(message)
            }
            Simulated::Placed(Placement::Ready {
                moves,
                savings_per_hour,
            }) => Validated::Ready {
                moves: pod_moves(&self.planner, moves, self.max_concurrent).await,
                savings_per_hour: savings_per_hour
                    .map(|savings| HourlyPrice::new(savings).to_string()),
            },
        };
        Ok(Ok(validated))
    }

    /// Returns whether the cache shows this NodeClaim's node as initialized.
    fn is_initialized(&self, claim: &str) -> bool {
        node_of(&self.planner, claim)
            .and_then(|node| self.planner.object(Kind::Node, &node))
            .is_some_and(|node| node.metadata().label(KARPENTER_INITIALIZED) == Some("true"))
    }

    /// Builds the replacement NodeClaims from live objects, because the cache keeps only the fields that plans need.
    async fn node_claims(
        &self,
        execution: &Execution,
        computed: Option<NodeClaimRequirements>,
    ) -> Result<ValidationResult, ApplyError> {
        let pools = node_pools(&self.shared.client);
        let all_claims = node_claims(&self.shared.client);

        let source_name = execution
            .sources
            .first()
            .map_or("", |source| &source.node_claim);
        let read_source = all_claims.get_opt(source_name);
        let source = json!(with_timeout(format!("NodeClaim {source_name}"), read_source).await?);

        let mut claims = Vec::new();
        for replacement in &execution.replacements {
            let pool_name = &replacement.node_pool;
            let pool =
                with_timeout(format!("NodePool {pool_name}"), pools.get_opt(pool_name)).await?;
            let pool = pool.map(|pool| json!(pool));
            claims.push(replacement_claim(
                replacement,
                pool.as_ref(),
                &source,
                computed.as_ref(),
            ));
        }

        let claims: Result<Vec<Value>, Withdrawal> = claims.into_iter().collect();
        Ok(claims.map(Validated::Launch))
    }
}

/// Builds one replacement's NodeClaim. The `computed` requirements apply if the command has stored none.
fn replacement_claim(
    replacement: &Replacement,
    pool: Option<&Value>,
    source: &Value,
    computed: Option<&NodeClaimRequirements>,
) -> Result<Value, Withdrawal> {
    let name = &replacement.node_claim;
    let Some(pool) = pool else {
        let message = format!("NodePool {} no longer exists", replacement.node_pool);
        return Err(Reason::ReplacementChanged.because(message));
    };
    let Some(requirements) = replacement.requirements.as_ref().or(computed) else {
        return Err(Reason::ReplacementChanged.because(format!(
            "the requirements of NodeClaim {name} were not stored; update the ConsolidationPlan CRD"
        )));
    };

    node_claim(pool, source, name, requirements)
}

/// Checks the replacements that have yet to be launched. If there are none, places the pods on existing nodes.
fn simulate(
    cluster: &Cluster,
    options: &PlanOptions,
    request: &ValidationRequest,
) -> Result<Simulated, InvalidCommand> {
    let expected = match &request.launch[..] {
        [] => return place_pods(cluster, options, request).map(Simulated::Placed),
        [only] if only.requirements.is_none() => {
            ExpectedReplacement::NewNodeIn(only.node_pool.clone())
        }
        planned => ExpectedReplacement::PlannedNodesIn(
            planned.iter().map(|one| one.node_pool.clone()).collect(),
        ),
    };
    validate(cluster, options, &request.nodes, &expected).map(Simulated::Launch)
}

fn place_pods(
    cluster: &Cluster,
    options: &PlanOptions,
    request: &ValidationRequest,
) -> Result<Placement, InvalidCommand> {
    let moves: Vec<_> = request
        .moves
        .iter()
        .map(|one| (one.pod.clone(), one.to.clone()))
        .collect();
    let step = StartedStep {
        nodes: &request.nodes,
        node_claims: &request.started,
        moves: &moves,
    };
    place(cluster, options, &step)
}

pub(super) fn requirements(needs: NodeClaimNeeds) -> NodeClaimRequirements {
    let NodeClaimNeeds {
        requirements,
        requests,
        labels,
        annotations,
    } = needs;
    NodeClaimRequirements {
        requirements: json!(requirements),
        requests,
        labels,
        annotations,
    }
}

pub(super) fn withdrawal(InvalidCommand { reason, message }: InvalidCommand) -> Withdrawal {
    let reason = match reason {
        ValidationFailure::NotHandedOver => Reason::NotHandedOver,
        ValidationFailure::NoCandidate => Reason::NoCandidate,
        ValidationFailure::NoBudget => Reason::NoBudget,
        ValidationFailure::NoPlace => Reason::NoPlace,
        ValidationFailure::ReplacementChanged => Reason::ReplacementChanged,
        ValidationFailure::PoolLimits => Reason::PoolLimits,
    };
    reason.because(message)
}
