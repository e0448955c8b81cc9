//! How much memory `fit` needs for nodes with dynamic MIG, whose driver publishes every possible partition of a GPU.

use std::io::{self, Cursor, Read};
use std::process::{Child, Command, Stdio};

use belay_objects::{FitQuery, Options};
use belay_simulate::Builder;
use belay_simulate::fit::fit;
use serde_json::{Value, json};

use crate::peak_memory::peak_memory;
use crate::table::Table;
use crate::{DRIVER, GPUS, cpu_seconds};

/// The environment variable with the number of nodes. A child process reads it, so that its memory use is measured in
/// isolation.
pub(crate) const NODES_VARIABLE: &str = "BELAY_BENCH_MIG_NODES";

/// The placeholder for a node's name.
const NODE: &str = "$node";

/// The profiles of an H100: name, compute slices, memory slices, and the memory slices at which a partition can start.
const PROFILES: [(&str, usize, usize, &[usize]); 8] = [
    ("1g-10gb", 1, 1, &[0, 1, 2, 3, 4, 5, 6]),
    ("1g-10gb-me", 1, 1, &[0, 1, 2, 3, 4, 5, 6]),
    ("1g-20gb", 1, 2, &[0, 2, 4, 6]),
    ("2g-20gb", 2, 2, &[0, 2, 4]),
    ("3g-40gb", 3, 4, &[0, 4]),
    ("4g-40gb", 4, 4, &[0]),
    ("7g-80gb", 7, 8, &[0]),
    ("full", 7, 8, &[0]),
];

fn capacity(compute: usize, memory: usize) -> Value {
    let mut amounts = json!({"memory": {"value": format!("{}Mi", memory * 9984)}});
    for engine in [
        "multiprocessors",
        "copyEngines",
        "decoders",
        "encoders",
        "jpegEngines",
        "ofaEngines",
    ] {
        amounts[engine] = json!({"value": compute.to_string()});
    }
    amounts
}

fn counters(compute: usize, memory: usize, start: usize) -> Value {
    let mut amounts = capacity(compute, memory);
    for index in start..start + memory {
        amounts[format!("memory-slice-{index}")] = json!({"value": "1"});
    }
    amounts
}

fn attributes(gpu: usize, profile: &str) -> Value {
    json!({
        "type": {"string": "mig"}, "profile": {"string": profile}, "parentUUID": {"string": format!("GPU-{NODE}-{gpu}")},
        "productName": {"string": "NVIDIA H100"}, "brand": {"string": "Nvidia"}, "architecture": {"string": "Hopper"},
        "addressingMode": {"string": "HMM"}, "cudaComputeCapability": {"version": "9.0.0"},
        "cudaDriverVersion": {"version": "13.0.0"}, "driverVersion": {"version": "580.65.6"},
        "resource.kubernetes.io/pciBusID": {"string": format!("0000:{gpu}5:00.0")},
        "resource.kubernetes.io/pcieRoot": {"string": format!("pci0000:{gpu}4")},
    })
}

fn partitions(gpu: usize) -> Value {
    let devices = PROFILES.into_iter().flat_map(|(profile, compute, memory, starts)| {
        starts.iter().map(move |start| {
            json!({"name": format!("gpu-{gpu}-{profile}-{start}"), "attributes": attributes(gpu, profile),
                "capacity": capacity(compute, memory),
                "consumesCounters": [{"counterSet": format!("gpu-{gpu}"), "counters": counters(compute, memory, *start)}]})
        })
    });
    devices.collect()
}

/// Returns the JSON of the objects, one per line.
fn lines(objects: &[Value]) -> String {
    objects
        .iter()
        .map(|object| object.to_string() + "\n")
        .collect()
}

/// Returns a node with the name [`NODE`], and its ResourceSlices.
fn node_template() -> String {
    let slice = |name: &str, field: &str, content: Value| {
        json!({"apiVersion": "resource.k8s.io/v1", "kind": "ResourceSlice", "metadata": {"name": name}, "spec": {
            "driver": DRIVER, "nodeName": NODE, "pool": {"name": NODE, "resourceSliceCount": GPUS + 1}, field: content}})
    };
    let node = json!({"apiVersion": "v1", "kind": "Node",
        "metadata": {"name": NODE, "labels": {"eks.amazonaws.com/nodegroup": "gpu"}},
        "status": {"allocatable": {"cpu": "96", "pods": "110"}, "conditions": [{"type": "Ready", "status": "True"}]}});
    let sets =
        (0..GPUS).map(|gpu| json!({"name": format!("gpu-{gpu}"), "counters": counters(7, 8, 0)}));
    let mut objects = vec![node, slice(NODE, "sharedCounters", sets.collect())];
    objects
        .extend((0..GPUS).map(|gpu| slice(&format!("{NODE}-{gpu}"), "devices", partitions(gpu))));
    lines(&objects)
}

/// Returns a pending pod that requests one partition, with its DeviceClass and ResourceClaimTemplate.
fn pending_pod() -> String {
    let expression = format!("device.attributes['{DRIVER}'].profile == '1g-10gb'");
    let class = json!({"apiVersion": "resource.k8s.io/v1", "kind": "DeviceClass", "metadata": {"name": "mig"},
        "spec": {"selectors": [{"cel": {"expression": expression}}]}});
    let template = json!({"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaimTemplate",
        "metadata": {"name": "mig", "namespace": "ml"},
        "spec": {"spec": {"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "mig"}}]}}}});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "infer", "namespace": "ml"}, "spec": {
        "containers": [{"name": "main"}], "resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "mig"}]}});
    lines(&[class, template, pod])
}

/// A cluster dump that is generated while it is read, because the file for 5,000 nodes would take 1 GiB.
struct Dump {
    template: String,
    remaining_nodes: usize,
    current: Cursor<String>,
}

impl Read for Dump {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let is_exhausted = self.current.position() == self.current.get_ref().len() as u64;
        if is_exhausted && self.remaining_nodes > 0 {
            self.remaining_nodes -= 1;
            self.current = Cursor::new(
                self.template
                    .replace(NODE, &format!("node-{}", self.remaining_nodes)),
            );
        }
        self.current.read(buffer)
    }
}

/// Reads a dump and places its pod, like `belay fit --from -`. Prints the peak memory in MiB and the CPU seconds.
pub(crate) fn run_child(nodes: usize) {
    let dump = Dump {
        template: node_template(),
        remaining_nodes: nodes,
        current: Cursor::new(pending_pod()),
    };
    let cluster = belay_snapshot::Cluster::from_reader("the dump", dump)
        .expect("the generated dump is valid");
    let mut builder = Builder::default();
    cluster
        .for_each_object(&mut |object| builder.add_object(object))
        .expect("the objects were already parsed once");
    let report = fit(
        builder,
        jiff::Timestamp::UNIX_EPOCH,
        Options::default(),
        FitQuery::default(),
    )
    .expect("an answer");
    assert!(
        report.pods[0].fits && report.pods[0].devices.len() == 1,
        "the pod gets a partition"
    );
    println!("{}", json!([peak_memory(), cpu_seconds()]));
}

fn start_child(nodes: usize) -> Child {
    let mut command = Command::new(std::env::current_exe().expect("the path of this binary"));
    command
        .env(NODES_VARIABLE, nodes.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the child process starts")
}

fn figures(child: Child) -> (f64, f64) {
    let output = child.wait_with_output().expect("the child process exits");
    serde_json::from_slice(&output.stdout).expect("the child process prints its figures")
}

/// Measures peak memory from the text of a dump to the report. Both sizes run concurrently, once each.
pub(crate) fn measure(table: &mut Table) {
    let [(medium_mib, medium_seconds), (large_mib, large_seconds)] =
        [500, 5_000].map(start_child).map(figures);
    let devices = GPUS
        * PROFILES
            .iter()
            .map(|(.., starts)| starts.len())
            .sum::<usize>();
    let label = format!(
        "peak memory of fit on 500 nodes with {devices} MIG devices each, including reading the input"
    );
    table.at_most(&label, medium_mib, 300.0, "MiB");
    table.at_most(
        &format!("… on 5000 nodes: {large_mib:.0} MiB"),
        large_mib / medium_mib,
        12.0,
        "times as much",
    );
    table.note(
        "… CPU time on 500 and 5000 nodes",
        format!("{medium_seconds:.1} and {large_seconds:.1} s"),
    );
}
