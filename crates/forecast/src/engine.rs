//! The entry point: simulates the cluster as it is, and then with the fixes of its findings.

use belay_objects::Options;
use belay_plan_types::{Warning, WarningReason};
use belay_simulate::Builder;
use belay_simulate::drain::{Model, NotFound, label_matcher};
use jiff::Timestamp;

use crate::changes::{self, Trial};
use crate::facts::{ControlPlane, Facts};
use crate::inventory::Inventory;
use crate::query::{Drain, Progress, Query};
use crate::report::Forecast;
use crate::simulation::Simulation;
use crate::{dependents, fixes, gaps, harm, node_order};

/// Forecasts the drains or outages of a query. `builder` must be from [`Builder::for_evictions`].
///
/// Fails if the query specifies an unknown node, pool or zone, has an invalid selector, or selects no node.
pub fn forecast(
    builder: Builder,
    now: Timestamp,
    options: Options,
    mut facts: Facts,
    query: &Query,
) -> Result<Forecast, NotFound> {
    let mut simulation = Simulation {
        now,
        options,
        query,
        order: None,
    };
    let drain = if let Query::Drain(drain) = query {
        Some(drain)
    } else {
        None
    };
    let standalone = drain.filter(|drain| drain.client.rollout.is_standalone);
    let progress = standalone.and_then(|drain| drain.progress.as_ref());
    facts.is_standalone = standalone.is_some();
    facts.can_surge = drain.is_some_and(|drain| drain.client.rollout.can_surge());
    if let Some(progress) = progress {
        expect_replacements(&mut facts, progress);
    }
    let warnings = std::mem::take(&mut facts.warnings);
    let objects =
        (progress.is_none() && changes::can_create_pods(&facts, query)).then(|| builder.clone());
    let model = simulation.model(builder)?;
    if let Some(selector) = drain.and_then(|drain| drain.pod_selector.as_deref()) {
        select_pods(&mut facts, &model, selector)?;
    }
    let inventory = Inventory::new(&model, facts.clone());
    simulation.order = standalone.map(|drain| node_order::choose(&inventory, drain));
    let mut forecast = simulation.run(&inventory)?;
    harm::sort(&mut forecast.findings);
    if progress.is_some() {
        return Ok(forecast);
    }
    if let Some((drain, order)) = standalone.zip(simulation.order.as_ref()) {
        if drain.tries_faster {
            forecast.schedule.faster = node_order::faster(&inventory, drain, order, &forecast);
        }
        forecast
            .warnings
            .extend(small_control_plane(drain, &facts.control_plane, &forecast));
    }
    forecast.input.missing_pods.clone_from(&facts.missing_pods);
    forecast
        .warnings
        .extend(gaps::missing_pods_warning(&facts.missing_pods));
    forecast.input.is_assumed = facts.is_cluster_assumed;
    dependents::add(&facts, &mut forecast);
    let trial = Trial {
        simulation: &simulation,
        original: &inventory,
        facts: &facts,
        objects,
    };
    changes::verify(&trial, &mut forecast)?;
    forecast
        .warnings
        .extend(drain.and_then(|_| stuck_attachments(&facts, &forecast)));
    for finding in forecast
        .findings
        .iter_mut()
        .filter(|_| facts.lacks_managers)
    {
        finding.fix = fixes::without_commands(&finding.fix);
    }
    if let Some(drain) = drain.filter(|drain| !drain.client.rollout.can_surge()) {
        let premise = lasting_cordons(drain, &model);
        forecast.warnings.extend(premise.clone());
        forecast.input.premise = premise;
        forecast.warnings.extend(client_warnings(drain, &forecast));
    }
    forecast.warnings.extend(warnings);
    forecast.warnings.extend(model.warnings());
    if simulation.adds_nodes() {
        let message = "New nodes are assumed to be available, because the input shows neither cloud quota nor \
                       capacity. Durations exclude the time to start surge nodes.";
        forecast
            .warnings
            .push(Warning::new(WarningReason::AssumedSetting, message));
    }
    forecast.warnings.sort();
    forecast.warnings.dedup();
    Ok(forecast)
}

fn select_pods(facts: &mut Facts, model: &Model, selector: &str) -> Result<(), NotFound> {
    let mut matches = label_matcher(selector)?;
    for pod in &mut facts.pods {
        let index = facts
            .workloads
            .get(pod.workload)
            .and_then(|owner| model.find_pod(&owner.namespace, &pod.name));
        pod.is_unselected = index.is_some_and(|index| {
            let labels = model
                .labels(index)
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect();
            !model
                .eviction_state(index)
                .controller
                .is_skipped_by_drains()
                && !matches(&labels)
        });
    }
    Ok(())
}

/// Treats the unready pods of the workloads that a run is waiting for as starting, and not as broken.
fn expect_replacements(facts: &mut Facts, progress: &Progress) {
    let is_awaited: Vec<bool> = facts
        .workloads
        .iter()
        .map(|one| progress.missing_pods.contains_key(&one.id()))
        .collect();
    for pod in facts
        .pods
        .iter_mut()
        .filter(|pod| is_awaited.get(pod.workload) == Some(&true))
    {
        pod.is_starting = !pod.is_ready;
    }
}

/// Returns the warning that each maintenance of a control plane with one or two members stops the API.
fn small_control_plane(
    drain: &Drain,
    plane: &ControlPlane,
    forecast: &Forecast,
) -> Option<Warning> {
    let is_small = drain.maintenance_seconds.is_some() && plane.etcd_members.len() < 3;
    let node = forecast
        .nodes
        .iter()
        .find(|node| is_small && plane.etcd_members.contains(&node.name))?;
    let message = format!(
        "etcd has fewer than three members, so the API server is assumed to be unavailable during the maintenance of node {}.",
        node.name
    );
    Some(Warning::new(WarningReason::AssumedSetting, message))
}

fn stuck_attachments(facts: &Facts, forecast: &Forecast) -> Option<Warning> {
    let mut stuck = facts.stuck_attachments.clone();
    stuck.retain(|(node, _)| forecast.nodes.iter().any(|drained| drained.name == *node));
    let (node, name) = stuck.first()?;
    let message = format!(
        "VolumeAttachment {name} of node {node} was deleted, but its volume does not detach. Karpenter and Cluster API can \
         wait for it after the drain. Check its status.detachError."
    );
    Some(
        Warning::new(WarningReason::StuckAttachment, message)
            .with_objects(stuck.iter().map(|(_, name)| name)),
    )
}

/// Returns a warning if `belay drain` leaves no node for any pod, which explains most findings.
fn lasting_cordons(drain: &Drain, model: &Model) -> Option<Warning> {
    if drain.client.rollout.scales_down || !drain.cordons_all_nodes(model) {
        return None;
    }
    Some(Warning::new(
        WarningReason::AssumedSetting,
        "All nodes remain cordoned. Select fewer nodes, or use `belay drain --exec`, which `belay forecast \
         --maintenance` simulates.",
    ))
}

/// Returns what is assumed about `belay drain` or Cluster Autoscaler.
fn client_warnings(drain: &Drain, forecast: &Forecast) -> Vec<Warning> {
    let assumed = |message: &str| Warning::new(WarningReason::AssumedSetting, message);
    if drain.client.rollout.scales_down {
        return vec![assumed(
            "Cluster Autoscaler is assumed to try to remove all selected nodes, and a blocked node to be drained later. To \
             see which nodes it would choose, run `belay plan`.",
        )];
    }
    let mut warnings = Vec::new();
    let slow: Vec<&str> = forecast
        .slow_nodes(drain.maintenance_seconds.unwrap_or(0))
        .collect();
    if let Some(first) = slow.first() {
        let message = format!(
            "Node {first} is assumed to finish, but can take longer than --timeout, which stops the run."
        );
        warnings.push(assumed(&message).with_objects(slow));
    }
    warnings
}
