//! Measures the memory and the requests of `belay forecast --serve` over many runs.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::ensure;
use bytes::Bytes;
use serde_json::{Value, json};

use crate::api::{self, FakeApiServer};
use crate::cluster::Size;
use crate::memory::{environment, resident};
use crate::process::{Process, free_address};
use crate::table::{Table, Times};

const SIZE: Size = Size { pods: 50_010 };
const RUNS: usize = 20;

/// The default of the Helm value `forecast.resources.limits.memory`.
const LIMIT_MIB: f64 = 512.0;

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let api = FakeApiServer::with_pages(|_| pages())?;
    let address = free_address()?;
    let mut command = Command::new(api::binary());
    command.args([
        "forecast",
        "--evictor=auto",
        "--interval=1s",
        "--log=warn",
        &format!("--serve={address}"),
    ]);
    let mut process = Process::start(
        command
            .envs(environment())
            .env("KUBECONFIG", api.folder.path().join("kubeconfig")),
    )?;
    let timestamp = |metrics: &str| {
        metrics
            .lines()
            .find(|line| line.starts_with("belay_forecast_last"))
            .map(str::to_owned)
    };
    let mut metrics = String::new();
    let mut idle = Vec::new();
    let mut requests = 0;
    // The requests of the next forecast that were received before it is awaited.
    let mut started = 0;
    for _ in 0..RUNS {
        let previous = timestamp(&metrics);
        let next = || {
            api::get(address, "/metrics")
                .ok()
                .filter(|text| timestamp(text) != previous)
        };
        metrics = process.wait_until("a forecast completes", next)?;
        requests += started + api.take_request_count();
        let id = process.id();
        let mut lowest = f64::MAX;
        started = process.wait_until("the next forecast starts", || {
            lowest = lowest.min(resident(id, "VmRSS:"));
            Some(api.take_request_count()).filter(|count| *count > 0)
        })?;
        idle.push(lowest);
    }
    ensure!(
        metrics.matches("belay_forecast_finding{").count() == 500,
        "too few findings: {metrics}"
    );
    let label = format!(
        "peak memory of forecast --serve in {RUNS} runs with {} pods and two clients",
        SIZE.pods
    );
    table.at_most(&label, resident(process.id(), "VmHWM:"), LIMIT_MIB, "MiB");
    let [first, last] =
        [&idle[..5], &idle[RUNS - 5..]].map(|runs| Times::from(runs.to_vec()).percentile(50));
    let label = format!(
        "… between the last five runs: {last:.0} MiB; between the first five: {first:.0} MiB"
    );
    table.at_most(&label, last / first, 1.1, "times as much");
    table.note("… requests per run", (requests / RUNS).to_string());
    Ok(())
}

/// Returns the lists and the discovery documents. Every third node identifies no client, and every third budget is closed.
fn pages() -> BTreeMap<String, Vec<Bytes>> {
    let mut lists: BTreeMap<[String; 2], Vec<Value>> = BTreeMap::new();
    for mut object in crate::forecast::objects(SIZE) {
        let key = ["apiVersion", "kind"]
            .map(|field| object[field].as_str().unwrap_or_default().to_owned());
        let list = lists.entry(key).or_default();
        if list.len().is_multiple_of(3) {
            if object["kind"] == "PodDisruptionBudget" {
                object["spec"]["maxUnavailable"] = json!(0);
            } else if let Some(labels) = object
                .pointer_mut("/metadata/labels")
                .and_then(Value::as_object_mut)
            {
                labels.remove("eks.amazonaws.com/nodegroup");
            }
        }
        list.push(object);
    }
    let document = |value: Value| vec![Bytes::from(value.to_string())];
    let mut pages = BTreeMap::new();
    let mut resources: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for ([version, kind], objects) in lists {
        let path = if version == "v1" {
            "/api/v1".to_owned()
        } else {
            format!("/apis/{version}")
        };
        let name = format!("{}s", kind.to_lowercase());
        pages.insert(format!("{path}/{name}"), api::list(objects));
        resources
            .entry(path)
            .or_default()
            .push(json!({"name": name, "kind": kind, "namespaced": true}));
    }
    pages.extend(
        resources
            .into_iter()
            .map(|(path, resources)| (path, document(json!({"resources": resources})))),
    );
    let groups =
        ["apps", "policy"].map(|name| json!({"name": name, "versions": [{"version": "v1"}]}));
    pages.insert("/apis".to_owned(), document(json!({"groups": groups})));
    pages.insert(
        "/version".to_owned(),
        document(json!({"gitVersion": "v1.34.3"})),
    );
    pages
}
