//! Measures the memory that `consolidation.mode: Advise` adds to a controller: the planner's cache and a plan.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use belay_client::watch::Sink as _;
use belay_objects::{Kind, Node, Options, Pod};
use belay_plan::PlanOptions;
use belay_plan_controller::objects::Objects;
use belay_planner::{plan, savings};
use belay_scheduler::Builder;
use serde_json::json;

use crate::cluster::{Size, node_json, now, pod_json, populated_caches, read};
use crate::memory::{self, Resident, own_resident};
use crate::table::Table;

/// The argument that makes a child process populate the caches and compute a plan.
pub(crate) const CHILD: &str = "plan-beside-caches";

const POOLS: usize = 9;

/// Pod counts, each with the memory limit for the whole process in MiB.
const TARGETS: [(usize, f64); 2] = [(10_000, 64.0), (CHART_PODS, 128.0)];

/// The chart's default memory limit of 256 MiB is for this many pods.
const CHART_PODS: usize = 50_000;

/// In MiB. It leaves a margin for the controller's API client and its other control loops.
const CHART_TARGET: f64 = 200.0;

/// A search reaches its peak memory within this time.
const DEADLINE: Duration = Duration::from_secs(5);

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    for (pods, limit) in TARGETS {
        let Resident { after, peak } = memory::run(CHILD, pods)?;
        table.at_most(
            &format!("all caches, including the planner's, with {pods} pods"),
            after,
            limit,
            "MiB",
        );
        table.at_most(
            &format!("peak memory while listing and planning {pods} pods"),
            peak,
            limit,
            "MiB",
        );
        if pods == CHART_PODS {
            table.at_most(
                "… to stay well below the chart's memory limit",
                peak,
                CHART_TARGET,
                "MiB",
            );
        }
    }
    Ok(())
}

/// Populates all caches and plans. Prints the resident memory with the caches and at its peak, in MiB.
pub(crate) fn child(pods: usize) -> ExitCode {
    let caches = (populated_caches(Size { pods }), cache(Size { pods }));
    let after = own_resident("VmRSS:");
    let has_planned = std::thread::scope(|scope| scope.spawn(|| finds_command(&caches.1)).join());
    if !has_planned.unwrap_or_default() {
        println!("no node can be removed, so the plan is not representative");
        return ExitCode::FAILURE;
    }
    println!("{after} {}", own_resident("VmHWM:"));
    ExitCode::SUCCESS
}

/// Builds the planner's cache, with half-full node groups.
fn cache(size: Size) -> Objects {
    let objects = Objects::new(tokio::sync::watch::Sender::new(0));
    let nodes = (0..size.nodes()).map(|index| {
        let mut node = node_json(index);
        node["metadata"]["labels"].as_object_mut().into_iter().for_each(|labels| {
            labels.retain(|key, _| !key.starts_with("karpenter.sh/"));
            labels.insert("eks.amazonaws.com/nodegroup".into(), format!("pool-{}", index % POOLS).into());
        });
        let resources = json!({"cpu": "8", "memory": "32Gi", "pods": "110"});
        node["status"] =
            json!({"capacity": resources, "allocatable": resources, "conditions": [{"type": "Ready", "status": "True"}]});
        objects.entry(read::<Node>(node).into())
    });
    objects.sink(Kind::Node).replace(nodes.collect());
    let pods = (0..size.pods).map(|index| {
        let mut pod = pod_json(size, index);
        let requests = json!({"cpu": "130m", "memory": "256Mi"});
        pod["spec"]["containers"] =
            json!([{"name": "service", "resources": {"requests": requests}}]);
        objects.entry(read::<Pod>(pod).into())
    });
    objects.sink(Kind::Pod).replace(pods.collect());
    objects
}

/// Plans as the controller does. Returns whether any node can be removed.
fn finds_command(objects: &Objects) -> bool {
    let mut builder = Builder::for_evictions();
    objects
        .all()
        .into_iter()
        .filter_map(|entry| entry.object().ok())
        .for_each(|object| builder.add_object(object));
    let (options, plan_options) = (Options::default(), PlanOptions::default());
    let (cluster, started) = (
        builder.clone().finish(now(), options.clone()),
        Instant::now(),
    );
    let plan = plan(&cluster, &plan_options, &mut || {
        started.elapsed() < DEADLINE
    });
    drop(cluster);
    let started = Instant::now();
    let savings = savings(builder, now(), &options, &plan_options, &mut || {
        started.elapsed() < DEADLINE
    });
    plan.command.is_some() && !savings.target.steps.is_empty()
}
