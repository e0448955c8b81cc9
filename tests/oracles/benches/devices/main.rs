//! Compares the speed of Belay's device allocator with kube-scheduler's, on the same cases in the same run.
//! Run it with `cargo xtask bench devices`.

#![expect(
    clippy::expect_used,
    reason = "a benchmark reports a failure by panicking"
)]

mod fit;
mod mig;
mod peak_memory;
#[allow(dead_code, reason = "the module is shared with the other benchmarks")]
#[path = "../../../../benches/figures/table.rs"]
mod table;

use std::hint::black_box;

use belay_devices::Features;
use belay_oracles::allocators::{Case, Kubernetes};
use serde_json::{Value, json};

use table::Table;

const DRIVER: &str = "gpu.example.com";
const NODES: usize = 200;
const GPUS: usize = 8;

/// How long each measurement is repeated. The kernel accounts a thread's CPU time in ticks of a few milliseconds.
const SECONDS: f64 = 0.5;

const SELECTOR: &str = "device.attributes['gpu.example.com'].model == 'H100' && \
    device.capacity['gpu.example.com'].memory.compareTo(quantity('40Gi')) >= 0";

/// Returns this thread's CPU time in seconds. Other load on the machine does not increase it.
fn cpu_seconds() -> f64 {
    let schedstat =
        std::fs::read_to_string("/proc/thread-self/schedstat").expect("schedstat is readable");
    schedstat
        .split(' ')
        .next()
        .and_then(|nanoseconds| nanoseconds.parse::<f64>().ok())
        .expect("a number")
        / 1e9
}

/// Returns the mean CPU time of one call, in seconds.
fn time(mut work: impl FnMut()) -> f64 {
    let (started, mut calls) = (cpu_seconds(), 0.0);
    while cpu_seconds() - started < SECONDS {
        work();
        calls += 1.0;
    }
    (cpu_seconds() - started) / calls
}

fn gpu(node: usize, index: usize) -> Value {
    json!({
        "name": format!("gpu-{index}"),
        "attributes": {"uuid": {"string": format!("GPU-{node:08x}-{index:04x}")}, "model": {"string": "H100"},
            "index": {"int": index}, "numa": {"int": index % 2}, "driverVersion": {"version": "580.65.6"}},
        "capacity": {"memory": {"value": "80Gi"}},
    })
}

fn shared_gpu(node: usize, index: usize) -> Value {
    let mut device = gpu(node, index);
    device["allowMultipleAllocations"] = true.into();
    device
}

/// Returns a GPU partition. Four partitions share a counter that is large enough for two.
fn partition(node: usize, index: usize) -> Value {
    let mut device = gpu(node, index);
    device["consumesCounters"] = json!([{"counterSet": format!("gpu-{}", index / 4), "counters": {"slices": {"value": "3"}}}]);
    device
}

fn claim(count: usize, extra_fields: &Value, constraints: &Value) -> Value {
    let mut request =
        json!({"deviceClassName": "gpu", "allocationMode": "ExactCount", "count": count});
    request
        .as_object_mut()
        .expect("an object")
        .extend(extra_fields.as_object().cloned().unwrap_or_default());
    json!({"spec": {"devices": {"requests": [{"name": "gpu", "exactly": request}], "constraints": constraints}}})
}

/// Builds a case with `pods` pods per node. If `searches` is set, each pod first tries up to nine full nodes.
fn cluster(
    device: fn(usize, usize) -> Value,
    claims: &[Value],
    pods: usize,
    searches: bool,
) -> Value {
    let slices = (0..NODES).flat_map(|node| {
        let devices: Vec<_> = (0..GPUS).map(|index| device(node, index)).collect();
        let sets = [0, 1].map(|set| json!({"name": format!("gpu-{set}"), "counters": {"slices": {"value": "7"}}}));
        let count = 1 + usize::from(devices[0].get("consumesCounters").is_some());
        [("devices", json!(devices)), ("sharedCounters", json!(sets))].into_iter().take(count).map(move |(key, value)| {
            let name = format!("node-{node}");
            let spec = json!({"driver": DRIVER, "nodeName": name, "pool": {"name": name, "resourceSliceCount": count}, key: value});
            json!({"metadata": {"name": format!("{name}-{key}")}, "spec": spec})
        })
    });
    let pods = (0..NODES * pods).map(|pod| pod / pods).map(|node| {
        let first = if searches {
            node.saturating_sub(9)
        } else {
            node
        };
        json!({"nodes": (first..=node).collect::<Vec<_>>(), "claims": claims})
    });
    let gates = Features::GATES.map(|gate| {
        (
            gate.to_owned(),
            Value::from(gate != "DRAListTypeAttributes"),
        )
    });
    json!({
        "gates": Value::from_iter(gates),
        "nodes": (0..NODES).map(|node| json!({"metadata": {"name": format!("node-{node}")}})).collect::<Value>(),
        "classes": [{"metadata": {"name": "gpu"}, "spec": {"selectors": [{"cel": {"expression": format!("device.driver == '{DRIVER}'")}}]}}],
        "slices": slices.collect::<Value>(),
        "pods": pods.collect::<Value>(),
        "patience": u32::MAX,
    })
}

/// Returns the pods per second of Belay and of upstream. Belay's time includes building the inventory and compiling the
/// selectors.
fn rates(kubernetes: &mut Kubernetes, case_json: &Value) -> (f64, f64) {
    let case = Case::from_json(case_json);
    // The first run fills upstream's selector cache.
    let (placements, first_run_seconds) = kubernetes.place(case_json);
    assert!(
        case.place()
            .iter()
            .zip(&placements)
            .all(|(ours, theirs)| ours.is_equivalent(theirs)),
        "allocations differ"
    );
    let theirs = kubernetes.place(case_json).1.min(first_run_seconds);
    let ours = time(|| {
        let mut belay = case.prepare();
        for pod in &case.pods {
            let _ = black_box(belay.place(pod));
        }
    });
    (
        case.pods.len() as f64 / ours,
        case.pods.len() as f64 / theirs,
    )
}

/// Returns the evaluations per second of Belay and of upstream, for a selector that reads a unique device attribute.
fn evaluations(kubernetes: &mut Kubernetes) -> (f64, f64) {
    let expression = format!("{SELECTOR} && device.attributes['{DRIVER}'].uuid != ''");
    let claim = claim(
        1,
        &json!({"selectors": [{"cel": {"expression": expression}}]}),
        &Value::Null,
    );
    let spec = serde_json::from_value(claim["spec"].clone()).expect("a claim");
    let devices: Vec<_> = (0..5_000 * GPUS).map(|index| gpu(index, index)).collect();
    let slice = json!({"driver": DRIVER, "devices": devices});
    let case = Case::from_json(
        &json!({"classes": [{"metadata": {"name": "gpu"}}], "slices": [{"metadata": {}, "spec": slice}]}),
    );
    let (mut seconds, mut evaluations) = (0.0, 0);
    while seconds < SECONDS {
        let mut belay = case.prepare();
        let spec = belay.catalog.intern_claim(&spec);
        let started = cpu_seconds();
        black_box(belay.inventory.selected(&belay.catalog, spec));
        seconds += cpu_seconds() - started;
        evaluations += belay.catalog.evaluations();
    }
    (
        evaluations as f64 / seconds,
        devices.len() as f64 / kubernetes.evaluate(&[expression], &slice).1,
    )
}

/// Returns the time to reject a full node, in nanoseconds.
fn rejection_nanos(case_json: &Value) -> f64 {
    const ROUNDS: usize = 1000;
    let case = Case::from_json(case_json);
    let mut belay = case.prepare();
    assert!(case.pods.iter().all(|pod| belay.place(pod).is_ok()));
    let claims = belay.specs(&case.pods[0]);
    let seconds = time(|| {
        for node in (0..ROUNDS).flat_map(|_| 0..NODES as u32) {
            assert!(
                belay
                    .inventory
                    .allocate(&belay.catalog, &belay.usage, black_box(node), &claims)
                    .is_err()
            );
        }
    });
    seconds * 1e9 / (ROUNDS * NODES) as f64
}

fn main() {
    if let Ok(nodes) = std::env::var(mig::NODES_VARIABLE) {
        mig::run_child(nodes.parse().expect("a number of nodes"));
        return;
    }
    let (mut table, mut kubernetes) = (Table::default(), Kubernetes::start());
    let plain = |count| claim(count, &Value::Null, &Value::Null);
    let selected = claim(
        2,
        &json!({"selectors": [{"cel": {"expression": SELECTOR}}]}),
        &Value::Null,
    );
    let share = claim(
        1,
        &json!({"capacity": {"requests": {"memory": "40Gi"}}}),
        &Value::Null,
    );
    let aligned = |count| {
        claim(
            count,
            &Value::Null,
            &json!([{"matchAttribute": format!("{DRIVER}/numa")}]),
        )
    };
    let first = claim(
        1,
        &json!({"selectors": [{"cel": {"expression": "device.attributes[device.driver].index == 0"}}]}),
        &Value::Null,
    );
    let cases = [
        (
            "one GPU, on the first node tried",
            20.0,
            cluster(gpu, &[plain(1)], GPUS, false),
        ),
        (
            "one GPU, on the tenth node tried",
            20.0,
            cluster(gpu, &[plain(1)], GPUS, true),
        ),
        (
            "two GPUs by model and memory",
            20.0,
            cluster(gpu, &[selected], GPUS / 2, true),
        ),
        (
            "four GPUs of one NUMA node",
            20.0,
            cluster(gpu, &[aligned(4)], 2, true),
        ),
        (
            "half of a GPU's capacity",
            20.0,
            cluster(shared_gpu, &[share], 2 * GPUS, true),
        ),
        (
            "a partition with shared counters",
            20.0,
            cluster(partition, &[plain(1)], GPUS / 2, true),
        ),
        (
            "backtracking: four GPUs, then the first one",
            1.0,
            cluster(gpu, &[plain(4), first], 1, false),
        ),
        (
            "backtracking: five GPUs of one NUMA node, rejected",
            1.0,
            cluster(gpu, &[aligned(5)], 1, false),
        ),
        (
            "backtracking: three claims of three GPUs, rejected",
            1.0,
            cluster(gpu, &vec![plain(3); 3], 1, false),
        ),
    ];
    for (what, min_speedup, case) in &cases {
        let (ours, theirs) = rates(&mut kubernetes, case);
        let what = format!(
            "allocate devices, {what}: {ours:.0} pods per second; kube-scheduler: {theirs:.0}"
        );
        table.at_least(&what, ours / theirs, *min_speedup, "times as fast");
    }
    table.note(
        "time to reject a node with no free devices",
        format!("{:.0} ns", rejection_nanos(&cases[0].2)),
    );
    let (ours, theirs) = evaluations(&mut kubernetes);
    let what = format!(
        "uncached evaluations of a three-term device selector; Kubernetes: {theirs:.0} per second"
    );
    table.note(&what, format!("{ours:.0} per second"));
    fit::measure(&mut table);
    mig::measure(&mut table);
    print!("{table}");
}
