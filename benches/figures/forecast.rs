//! Measures `belay forecast` on one core, from the start of the process to its exit, including reading the dump.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;

use anyhow::ensure;
use belay_testing::TempDir;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::cli::{self, Run};
use crate::cluster::{Size, node_json, pod_json, set_json};
use crate::table::{Table, millis};

/// Pod counts, each with its time limit in milliseconds and its memory limit in MiB. A node has 30 pods.
const TARGETS: [(usize, f64, Option<f64>); 2] =
    [(15_000, 1000.0, None), (150_000, 15_000.0, Some(500.0))];

/// The arguments of each forecast, and its expected result.
const QUERIES: [(&str, &str); 2] = [("--all", "Completes"), ("--outage node", "Recovers")];

/// The fields that show whether a forecast covered the whole cluster.
#[derive(Deserialize)]
struct Summary {
    result: String,
    nodes: Vec<IgnoredAny>,
}

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let directory = TempDir::new();
    let dump = directory.path().join("dump.json");
    for (pods, time_limit, memory_limit) in TARGETS {
        let size = Size { pods };
        write_dump(&dump, size)?;
        if size.nodes() == 500 {
            measure_chart(table, directory.path(), size)?;
            measure_order(table, directory.path(), size)?;
        }
        for (query, expected) in QUERIES {
            let Run {
                elapsed,
                peak,
                output,
                ..
            } = cli::run(
                directory.path(),
                &format!("forecast -o json --from dump.json {query}"),
            )?;
            let Summary { result, nodes } = serde_json::from_str(&output)?;
            let nodes = nodes.len();
            ensure!(
                result == expected && nodes == size.nodes(),
                "forecast {query} is {result} for {nodes} nodes"
            );
            let label = format!("forecast {query} of {nodes} nodes with {pods} pods, on one core");
            table.at_most(&label, millis(elapsed), time_limit, "ms");
            match memory_limit {
                Some(limit) => table.at_most("… peak memory", peak, limit, "MiB"),
                None => table.note("… peak memory", format!("{peak:.2} MiB")),
            }
        }
    }
    Ok(())
}

/// Chooses the order of an upgrade, and simulates every decision about the next node.
fn measure_order(table: &mut Table, directory: &Path, size: Size) -> anyhow::Result<()> {
    let query = "--all --evictor belay --maintenance 5m --parallel 25%";
    let Run {
        elapsed, output, ..
    } = cli::run(
        directory,
        &format!("forecast -o json --from dump.json {query}"),
    )?;
    let Summary { result, nodes } = serde_json::from_str(&output)?;
    ensure!(
        result == "Completes" && nodes.len() == size.nodes(),
        "forecast {query} is {result}"
    );
    table.at_most(
        &format!("forecast {query} of 500 nodes, on one core"),
        millis(elapsed),
        10_000.0,
        "ms",
    );
    Ok(())
}

/// Checks a chart against a snapshot. The chart raises the requests of ten Deployments, and closes one budget.
fn measure_chart(table: &mut Table, directory: &Path, size: Size) -> anyhow::Result<()> {
    let objects = (0..10).flat_map(|index| workload(size, index));
    let mut chart: Vec<Value> = objects
        .filter(|object| object["kind"] != "Pod" && object["kind"] != "ReplicaSet")
        .collect();
    for object in chart
        .iter_mut()
        .filter(|object| object["kind"] == "Deployment")
    {
        let template = &mut object["spec"]["template"];
        template["spec"]["containers"][0]["resources"]["requests"]["memory"] = json!("512Mi");
    }
    chart[2]["spec"]["maxUnavailable"] = json!(0);
    std::fs::write(
        directory.join("chart.json"),
        json!({"apiVersion": "v1", "kind": "List", "items": chart}).to_string(),
    )?;
    cli::run(
        directory,
        "snapshot --from dump.json --file snapshot.json.gz",
    )?;
    let Run {
        elapsed, output, ..
    } = cli::run(
        directory,
        "forecast --all --from snapshot.json.gz -f chart.json -o github",
    )?;
    ensure!(
        output.matches("::error file=chart.json").count() == 1
            && output.contains("BudgetAllowsNone"),
        "{output}"
    );
    table.at_most(
        "forecast --all -f with one chart and a snapshot of 500 nodes, on one core",
        millis(elapsed),
        2000.0,
        "ms",
    );
    Ok(())
}

/// Writes the cluster as the JSON output of `kubectl get`. It has as many Deployments as nodes.
fn write_dump(path: &Path, size: Size) -> anyhow::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    file.write_all(br#"{"apiVersion":"v1","kind":"List","items":["#)?;
    for (index, object) in objects(size).enumerate() {
        if index > 0 {
            file.write_all(b",\n")?;
        }
        serde_json::to_writer(&mut file, &object)?;
    }
    file.write_all(b"]}")?;
    Ok(file.flush()?)
}

pub(crate) fn objects(size: Size) -> impl Iterator<Item = Value> {
    (0..size.nodes())
        .map(node)
        .chain((0..size.nodes()).flat_map(move |index| workload(size, index)))
}

fn with_type(mut object: Value, api_version: &str, kind: &str) -> Value {
    object["apiVersion"] = json!(api_version);
    object["kind"] = json!(kind);
    object
}

fn node(index: usize) -> Value {
    let mut node = with_type(node_json(index), "v1", "Node");
    if let Some(labels) = node["metadata"]["labels"].as_object_mut() {
        labels.retain(|key, _| !key.starts_with("karpenter.sh/"));
        labels.insert("eks.amazonaws.com/nodegroup".into(), "general".into());
    }
    let resources = json!({"cpu": "8", "memory": "32Gi", "pods": "110"});
    node["status"] = json!({"capacity": resources, "allocatable": resources, "conditions": [{"type": "Ready", "status": "True"}]});
    node
}

/// Returns a Deployment with its ReplicaSet, Service, PodDisruptionBudget and pods.
fn workload(size: Size, index: usize) -> Vec<Value> {
    let mut set = with_type(set_json(index), "apps/v1", "ReplicaSet");
    let owner = &set["metadata"]["ownerReferences"][0];
    let metadata = json!({"namespace": set["metadata"]["namespace"], "name": owner["name"]});
    let labels = json!({"app.kubernetes.io/name": owner["name"]});
    let uid = owner["uid"].clone();
    let requests = json!({"cpu": format!("{}m", 100 + index % 10 * 20), "memory": "256Mi"});
    set["spec"]["selector"] = json!({"matchLabels": labels});
    set["spec"]["template"]["spec"]["containers"] =
        json!([{"name": "service", "resources": {"requests": requests}}]);
    let replicas = size.pods / size.nodes();
    let pods = (index * replicas..(index + 1) * replicas).map(|number| {
        let mut pod = with_type(pod_json(size, number), "v1", "Pod");
        for field in ["containers", "topologySpreadConstraints"] {
            pod["spec"][field] = set["spec"]["template"]["spec"][field].clone();
        }
        pod["status"]["startTime"] = json!("2026-11-20T08:00:00Z");
        pod
    });
    let mut objects: Vec<Value> = pods.collect();
    let mut deployment = with_type(
        json!({"metadata": metadata, "spec": set["spec"]}),
        "apps/v1",
        "Deployment",
    );
    deployment["metadata"]["uid"] = uid;
    let service =
        json!({"metadata": metadata, "spec": {"selector": labels, "ports": [{"port": 80}]}});
    let budget = json!({"metadata": metadata, "spec": {"maxUnavailable": 1, "selector": {"matchLabels": labels}}});
    objects.extend([
        deployment,
        set,
        with_type(service, "v1", "Service"),
        with_type(budget, "policy/v1", "PodDisruptionBudget"),
    ]);
    objects
}
