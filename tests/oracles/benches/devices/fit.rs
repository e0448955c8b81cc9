//! How long `fit` takes for 10,000 pending pods on 5,000 nodes with 40,000 GPUs.

use belay_objects::{FitQuery, Kind, Options};
use belay_simulate::Builder;
use belay_simulate::fit::fit;
use serde::de::DeserializeSeed as _;
use serde_json::{Value, json};

use crate::table::Table;
use crate::{DRIVER, GPUS, SELECTOR, cpu_seconds, gpu};

const NODES: usize = 5_000;
const PENDING: usize = 10_000;
const GROUPS: usize = 20;

/// Running pods per node, each with one GPU. After the DaemonSet's pod, one GPU remains free.
const RUNNING: usize = GPUS - 2;

fn pod(name: &str, app: usize, spec: Value) -> Value {
    let mut pod = json!({"kind": "Pod", "metadata": {"name": name, "namespace": "ml", "labels": {"app": format!("app-{app}")}}});
    pod["spec"] = spec;
    pod["spec"]["containers"] = json!([{"name": "main", "resources": {"requests": {"cpu": format!("{}m", 500 + app % 4000)}}}]);
    pod
}

fn claims(template: &str) -> Value {
    json!([{"name": "gpu", "resourceClaimTemplateName": template}])
}

fn devices(count: usize) -> Value {
    let exactly = json!({"deviceClassName": "gpu", "count": count, "selectors": [{"cel": {"expression": SELECTOR}}]});
    json!({"devices": {"requests": [{"name": "gpu", "exactly": exactly}]}})
}

fn add_node(number: usize, add_object: &mut dyn FnMut(Value)) {
    let name = format!("node-{number}");
    let labels = json!({"kubernetes.io/hostname": name, "eks.amazonaws.com/nodegroup": format!("group-{}", number % GROUPS),
        "topology.kubernetes.io/zone": format!("zone-{}", number % 3), "node.kubernetes.io/instance-type": "p5"});
    let status = json!({"allocatable": {"cpu": "32", "pods": "110"}, "conditions": [{"type": "Ready", "status": "True"}]});
    add_object(
        json!({"kind": "Node", "metadata": {"name": name, "labels": labels}, "status": status}),
    );
    let gpus: Vec<Value> = (0..GPUS).map(|index| gpu(number, index)).collect();
    let slice = json!({"driver": DRIVER, "nodeName": name, "pool": {"name": name, "resourceSliceCount": 1}, "devices": gpus});
    add_object(json!({"kind": "ResourceSlice", "metadata": {"name": name}, "spec": slice}));
    for index in 0..RUNNING {
        let pod_name = format!("{name}-{index}");
        let mut running = pod(
            &pod_name,
            index,
            json!({"nodeName": name, "resourceClaims": claims("gpus-1")}),
        );
        running["status"] =
            json!({"resourceClaimStatuses": [{"name": "gpu", "resourceClaimName": pod_name}]});
        add_object(running);
        let results = json!([{"request": "gpu", "driver": DRIVER, "pool": name, "device": format!("gpu-{index}")}]);
        let status = json!({"allocation": {"devices": {"results": results}}});
        add_object(
            json!({"kind": "ResourceClaim", "metadata": {"name": pod_name, "namespace": "ml"}, "spec": devices(1), "status": status}),
        );
    }
}

/// Builds the cluster, with pending pods from `workloads` workloads. Some use topology spread, some use anti-affinity,
/// and some request more GPUs than any node has free.
fn cluster(workloads: usize) -> Builder {
    let mut builder = Builder::default();
    let mut add_object = |object: Value| {
        let kind = Kind::ALL
            .iter()
            .find(|kind| object["kind"] == kind.name())
            .expect("a supported kind");
        builder.add_object(kind.deserialize(object).expect("an object of its kind"));
    };
    add_object(json!({"kind": "DeviceClass", "metadata": {"name": "gpu"}}));
    add_object(
        json!({"kind": "DaemonSet", "metadata": {"name": "monitor", "namespace": "ml"},
        "spec": {"template": {"spec": {"resourceClaims": claims("gpus-1")}}}}),
    );
    let counts = [1, 2, 4, GPUS];
    for count in counts {
        let meta = json!({"name": format!("gpus-{count}"), "namespace": "ml"});
        add_object(
            json!({"kind": "ResourceClaimTemplate", "metadata": meta, "spec": {"spec": devices(count)}}),
        );
    }
    (0..NODES).for_each(|number| add_node(number, &mut add_object));
    for number in 0..PENDING {
        let app = 100 + number % workloads;
        let mut spec =
            json!({"resourceClaims": claims(&format!("gpus-{}", counts[app % counts.len()]))});
        let app_selector = json!({"matchLabels": {"app": format!("app-{app}")}});
        if app % 10 == 1 {
            spec["topologySpreadConstraints"] = json!([{"maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone",
                "whenUnsatisfiable": "DoNotSchedule", "labelSelector": app_selector}]);
        } else if app % 10 == 2 {
            spec["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                json!([{"topologyKey": "kubernetes.io/hostname", "labelSelector": app_selector}]);
        }
        add_object(pod(&format!("pending-{number}"), app, spec));
    }
    builder
}

/// Measures the time from parsed objects to the report.
pub(crate) fn measure(table: &mut Table) {
    for workloads in [200, PENDING] {
        let (builder, started) = (cluster(workloads), cpu_seconds());
        let report = fit(
            builder,
            jiff::Timestamp::UNIX_EPOCH,
            Options::default(),
            FitQuery::default(),
        )
        .expect("an answer");
        let seconds = cpu_seconds() - started;
        let new_nodes: usize = report.fresh_nodes.iter().map(|nodes| nodes.count).sum();
        let unfit = report.pods.iter().filter(|pod| !pod.fits).count();
        let label = format!(
            "fit {PENDING} pods of {workloads} workloads with ResourceClaims on {NODES} nodes: {new_nodes} new nodes, \
             {unfit} pods do not fit"
        );
        table.at_most(&label, seconds * 1e3, 5_000.0, "ms");
    }
}
