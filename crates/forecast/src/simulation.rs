//! Builds the model, runs the drains or outage scenarios, and assembles the result.

use std::collections::{BTreeMap, BTreeSet};

use belay_core::labels::ZONE;
use belay_decide::evictors::{StuckPods, Upgrade};
use belay_objects::Options;
use belay_plan_types::{Warning, WarningReason};
use belay_simulate::Builder;
use belay_simulate::drain::{Model, NodeIndex, NotFound, Targets};
use jiff::Timestamp;

use crate::facts::{Storage, Workload};
use crate::guarantee::Guarantees;
use crate::inventory::Inventory;
use crate::query::{Drain, NodeSelection, Outage, OutageScope, Query};
use crate::report::{Finding, Forecast, ForecastResult, Handovers, NodeResult, NodeSchedule};
use crate::run::{Afterward, NodeOrder, Run};
use crate::{node_pools, rollout};

/// What all simulations of one forecast share.
pub(crate) struct Simulation<'a> {
    pub(crate) now: Timestamp,
    pub(crate) options: Options,
    pub(crate) query: &'a Query,
    /// Set if the client is `belay drain`. A fix is tried with the same order.
    pub(crate) order: Option<NodeOrder>,
}

impl Simulation<'_> {
    pub(crate) fn model(&self, builder: Builder) -> Result<Model, NotFound> {
        let has_surge = matches!(self.query, Query::Drain(drain) if drain.has_surge());
        Model::new(
            builder,
            self.now,
            self.options.clone(),
            targets(self.query),
            has_surge,
        )
    }

    /// Returns a forecast whose findings are in any order, and have only advice as their fixes.
    pub(crate) fn run(&self, inventory: &Inventory<'_>) -> Result<Forecast, NotFound> {
        match self.query {
            Query::Drain(drain) => Ok(forecast_drains(inventory, drain, self.order.as_ref())),
            Query::Outage(outage) => forecast_outages(inventory, outage),
        }
    }

    pub(crate) fn adds_nodes(&self) -> bool {
        match self.query {
            Query::Drain(drain) => drain.has_surge() || drain.scale_up,
            Query::Outage(outage) => outage.scale_up,
        }
    }
}

fn idle_budgets(model: &Model) -> BTreeSet<String> {
    let idle = model
        .budgets()
        .iter()
        .filter(|budget| budget.pods.is_empty())
        .map(|budget| &budget.object.metadata);
    idle.map(|meta| format!("PodDisruptionBudget/{}/{}", meta.namespace, meta.name))
        .collect()
}

pub(crate) fn targets(query: &Query) -> Targets<'_> {
    match query {
        Query::Drain(drain) => match &drain.nodes {
            NodeSelection::Named(names) => Targets::Named(names),
            NodeSelection::Pools(pools) => Targets::Pools(pools),
            NodeSelection::Selector(selector) => Targets::Selector(selector),
            NodeSelection::All => Targets::All,
        },
        Query::Outage(outage) if outage.names.is_empty() => Targets::All,
        Query::Outage(outage) => match outage.scope {
            OutageScope::Node => Targets::Named(&outage.names),
            OutageScope::Zone => Targets::Zones(&outage.names),
        },
    }
}

/// `order` is set if the client is `belay drain`.
pub(crate) fn forecast_drains(
    inventory: &Inventory<'_>,
    drain: &Drain,
    order: Option<&NodeOrder>,
) -> Forecast {
    let client = drain.settings(inventory.model);
    let is_standalone = order.is_some();
    let afterward = match drain.nodes {
        _ if client.surge > 0 && drain.client.rollout.upgrade == Upgrade::Reimage => {
            Afterward::Returns
        }
        _ if client.surge > 0 || drain.client.rollout.scales_down => Afterward::Deleted,
        NodeSelection::Named(_) => Afterward::Cordoned,
        _ => Afterward::Returns,
    };
    let mut run = Run::new(inventory, drain.scale_up);
    run.stuck_pods = drain.skips_stuck_pods.then_some(StuckPods::Skips);
    let are_named = is_standalone || matches!(drain.nodes, NodeSelection::Named(_));
    let mut schedule = order.map_or_else(NodeSchedule::default, |order| {
        node_schedule(inventory, &run, order)
    });
    let (seconds, longest_wait) = match (order, &drain.progress) {
        (Some(_), Some(progress)) => run
            .drain_next(&client, progress, drain.maintenance_seconds)
            .unwrap_or_else(|delay| {
                schedule.delay = Some(delay.description);
                schedule.awaited_workloads = delay.workloads;
                (0, None)
            }),
        (Some(order), None) => run.drain_standalone(&client, order, drain.maintenance_seconds),
        (None, _) => run.drain_targets(
            &client,
            afterward,
            are_named || drain.client.rollout.scales_down,
        ),
    };
    let guarantees = Guarantees {
        inventory,
        client: &client,
    };
    if !are_named {
        guarantees.report(&mut run.findings);
    }
    let handovers = std::mem::take(&mut run.handovers);
    let mut warnings = Vec::from_iter(run.extra_node_warning());
    warnings.extend(run.application_warnings());
    let (mut nodes, mut findings) = run.finish(None);
    if drain.client.rollout.uses_node_pools {
        warnings.extend(node_pools::block_nodes(
            inventory.model,
            &mut nodes,
            &mut findings,
        ));
    }
    if client.surge > 0 && afterward == Afterward::Returns {
        warnings.extend(zone_of_surge_node(inventory));
    }

    let ready_pods = |(index, workload): (_, &Workload)| {
        guarantees
            .ready_pods(index)
            .map(|pods| (workload.id(), pods))
    };
    let is_blocked = nodes.iter().any(|node| node.result == NodeResult::Blocked);
    Forecast {
        result: if is_blocked {
            ForecastResult::Blocked
        } else {
            ForecastResult::Completes
        },
        estimated_seconds: (!is_blocked).then_some(seconds),
        longest_wait,
        source: String::new(),
        version: env!("CARGO_PKG_VERSION"),
        input: <_>::default(),
        evictor: Some(client.clone()),
        preventable: Some(0),
        latent: (0..inventory.workloads.len())
            .filter_map(|index| rollout::blocked_at_minimum(inventory, index))
            .collect(),
        idle_budgets: idle_budgets(inventory.model),
        removed: None,
        omitted: Vec::new(),
        handovers,
        schedule,
        // As a baseline, the guarantees would accept downtime that `belay drain` has not shown.
        guaranteed: inventory
            .workloads
            .iter()
            .enumerate()
            .filter(|_| !is_standalone)
            .filter_map(ready_pods)
            .collect(),
        belay: inventory.belay,
        nodes,
        findings,
        warnings,
        manifests: None,
        is_input_incomplete: inventory.model.is_input_incomplete(),
        unknown_namespaces: BTreeSet::new(),
    }
}

fn node_schedule(inventory: &Inventory<'_>, run: &Run<'_>, order: &NodeOrder) -> NodeSchedule {
    let queue: Vec<String> = order
        .queue
        .iter()
        .map(|node| run.node_name(*node))
        .collect();
    let ids = |sets: &Vec<usize>| {
        sets.iter()
            .map(|set| inventory.workloads[*set].id())
            .collect()
    };
    NodeSchedule {
        applications: inventory.applications.all().iter().map(ids).collect(),
        control_plane_nodes: queue
            .iter()
            .filter(|it| inventory.control_plane.nodes.contains(it))
            .cloned()
            .collect(),
        queue,
        can_reorder: order.can_reorder,
        ..NodeSchedule::default()
    }
}

/// Returns the warning that a pool with several zones can get its surge node in any of them (Azure/AKS#3292).
fn zone_of_surge_node(inventory: &Inventory<'_>) -> Option<Warning> {
    let model = inventory.model;
    let targets: BTreeSet<NodeIndex> = model.targets().iter().copied().collect();
    let zones: BTreeSet<&str> = targets
        .iter()
        .filter_map(|node| model.zone(*node))
        .collect();
    let attached = inventory.pods().filter(|pod| {
        inventory.pod(*pod).storage == Storage::Attached
            && model
                .initial_node(*pod)
                .is_some_and(|node| targets.contains(&node))
    });
    let names: BTreeSet<String> = attached
        .map(|pod| inventory.workload_of(pod).id().to_string())
        .collect();
    let first = names.first().filter(|_| zones.len() > 1)?;
    let message = format!(
        "The surge node is assumed to be in the zone of the first drained node, but it can be in any zone. A pod with a \
         zonal volume, such as one of {first}, then needs free capacity in its own zone."
    );
    Some(Warning::new(WarningReason::AssumedSetting, message).with_objects(names))
}

fn forecast_outages(inventory: &Inventory<'_>, outage: &Outage) -> Result<Forecast, NotFound> {
    let model = inventory.model;
    let mut run = Run::new(inventory, outage.scale_up);
    let mut warnings = Vec::new();
    if !outage.names.is_empty() {
        let mut seen = BTreeSet::new();
        let names: Vec<&str> = outage
            .names
            .iter()
            .map(String::as_str)
            .filter(|name| seen.insert(*name))
            .collect();
        run.lose_nodes(names.join(","), model.targets());
    } else if outage.scope == OutageScope::Node {
        for node in model.targets() {
            let name = run.node_name(*node);
            run.lose_nodes(name, &[*node]);
        }
    } else {
        let mut zones: BTreeMap<&str, Vec<NodeIndex>> = BTreeMap::new();
        let mut without_zone = Vec::new();
        for node in model.targets() {
            match model.zone(*node) {
                Some(zone) => zones.entry(zone).or_default().push(*node),
                None => without_zone.push(run.node_name(*node)),
            }
        }
        if zones.is_empty() {
            return Err(NotFound(format!(
                "no node has the label {ZONE}; use `--outage node` instead"
            )));
        }
        if !without_zone.is_empty() {
            let message = format!(
                "Nodes without the label {ZONE} are not lost in any scenario ({}).",
                without_zone.len()
            );
            warnings.push(
                Warning::new(WarningReason::PartialInput, message).with_objects(without_zone),
            );
        }
        for (zone, nodes) in zones {
            run.lose_nodes(zone.to_owned(), &nodes);
        }
    }
    let (mut nodes, findings) = run.finish(Some(outage.scope));
    if findings.iter().any(Finding::is_failed_rollout) {
        for node in &mut nodes {
            (node.result, node.estimated_seconds) = (NodeResult::Degraded, None);
        }
    }
    let is_degraded = nodes.iter().any(|node| node.result == NodeResult::Degraded);
    let result = if is_degraded {
        ForecastResult::Degraded
    } else {
        ForecastResult::Recovers
    };
    Ok(Forecast {
        result,
        estimated_seconds: None,
        longest_wait: None,
        source: String::new(),
        version: env!("CARGO_PKG_VERSION"),
        input: <_>::default(),
        evictor: None,
        preventable: None,
        latent: Vec::new(),
        idle_budgets: idle_budgets(model),
        removed: None,
        omitted: Vec::new(),
        handovers: Handovers::default(),
        schedule: NodeSchedule::default(),
        guaranteed: BTreeMap::new(),
        belay: inventory.belay,
        nodes,
        findings,
        warnings,
        manifests: None,
        is_input_incomplete: model.is_input_incomplete(),
        unknown_namespaces: BTreeSet::new(),
    })
}
