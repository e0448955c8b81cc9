//! Compares Belay's device allocator with kube-scheduler's (`k8s.io/dynamic-resource-allocation`).

mod cases;
mod expressions;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::chance::chance;
use belay_oracles::allocators::{Case, Kubernetes, Outcome, Placement};

/// The number of generated clusters, unless `BELAY_ORACLE_DEVICES` is set. Each has about ten pods.
const CASES: usize = 300;

/// How often each feature must occur, both in pods that get their devices and in pods that do not.
const MIN_OCCURRENCES: usize = 10;

/// ResourceClaim features, each identified by a substring of the claim's JSON.
const CLAIM_FEATURES: [&str; 8] = [
    "\"All\"",
    "adminAccess",
    "capacity\":",
    "distinctAttribute",
    "firstAvailable",
    "matchAttribute",
    "selectors",
    "tolerations",
];

/// Cluster features, identified in the same way.
const CLUSTER_FEATURES: [&str; 16] = [
    "allNodes",
    "allowMultipleAllocations",
    "bindingConditions",
    "bindsToNode",
    "consumesCounters",
    "deviceSelector",
    "generation\":0",
    "ints",
    "nodeSelector",
    "perDeviceNodeSelection",
    "resourceSliceCount\":0",
    "shareID",
    "taints",
    "validRange",
    "validValues",
    "version",
];

fn features(case: &Value, cluster: &str, pod: &Value) -> Vec<String> {
    let claims = pod["claims"].to_string();
    let named = CLAIM_FEATURES.iter().filter(|text| claims.contains(**text));
    let named = named
        .chain(
            CLUSTER_FEATURES
                .iter()
                .filter(|text| cluster.contains(**text)),
        )
        .map(|text| text.replace('"', ""));
    let gates = case["gates"]
        .as_object()
        .expect("gates")
        .iter()
        .map(|(gate, on)| format!("{gate}={on}"));
    named
        .chain(gates)
        .chain(pod["claims"].get(1).map(|_| "several claims".to_owned()))
        .collect()
}

#[test]
fn allocated_devices_match_kube_scheduler() {
    let cases = std::env::var("BELAY_ORACLE_DEVICES")
        .map_or(CASES, |cases| cases.parse().expect("a number"));
    let (mut chance, mut kubernetes) = (chance(), Kubernetes::start());
    let mut outcomes: BTreeMap<Outcome, usize> = BTreeMap::new();
    let mut outcomes_if_given_up = outcomes.clone();
    let mut feature_counts: BTreeMap<String, [usize; 2]> = BTreeMap::new();
    for number in 0..cases {
        let case = cases::case(&mut chance);
        let ours = Case::from_json(&case).place();
        let theirs = kubernetes.place(&case);

        let cluster = format!("{}{}{}", case["slices"], case["rules"], case["held"]);
        for (pod_index, (ours, theirs)) in ours.iter().zip(&theirs).enumerate() {
            *outcomes.entry(theirs.outcome).or_default() += 1;
            if theirs.outcome == Outcome::GivenUp {
                *outcomes_if_given_up.entry(ours.outcome).or_default() += 1;
                break;
            }
            assert!(
                ours.is_equivalent(theirs),
                "pod {pod_index} of case {number}:\n{case}\nours: {ours:?}\ntheirs: {theirs:?}"
            );
            for feature in features(&case, &cluster, &case["pods"][pod_index]) {
                feature_counts.entry(feature).or_default()
                    [usize::from(ours.outcome != Outcome::Allocated)] += 1;
            }
        }
    }
    println!(
        "{cases} clusters, pod outcomes: {outcomes:?}; Belay's outcomes if upstream gave up: {outcomes_if_given_up:?}"
    );
    println!("pods per feature [allocated, not allocated]: {feature_counts:?}");
    assert_eq!(
        feature_counts.len(),
        CLAIM_FEATURES.len()
            + CLUSTER_FEATURES.len()
            + 2 * belay_devices::Features::GATES.len()
            + 1
    );
    for (feature, counts) in feature_counts {
        assert!(
            counts.iter().all(|counts| *counts >= MIN_OCCURRENCES),
            "{feature} occurs too rarely: {counts:?}"
        );
    }
    assert!(
        outcomes
            .get(&Outcome::GivenUp)
            .is_none_or(|pods| pods * 10 < cases),
        "{outcomes:?}"
    );
}

/// Returns one node with two partitions that each consume the same whole counter, and a pod with these requests.
fn partitions(requests: &[Value]) -> Value {
    let whole_counter = json!({"memory": {"value": "8"}});
    let devices = ["a", "b"]
        .map(|name| json!({"name": name, "consumesCounters": [{"counterSet": "gpu", "counters": whole_counter}]}));
    let slice = |name: &str, key: &str, value: Value| {
        let pool = json!({"name": "node-0", "resourceSliceCount": 2});
        json!({"metadata": {"name": name}, "spec": {"driver": "gpu.example.com", "nodeName": "node-0", "pool": pool, key: value}})
    };
    let claims = requests.iter().map(
        |request| json!({"spec": {"devices": {"requests": [{"name": "gpu", "exactly": request}]}}}),
    );
    json!({
        "gates": {"DRAAdminAccess": true, "DRAPartitionableDevices": true},
        "nodes": [{"metadata": {"name": "node-0"}}],
        "classes": [{"metadata": {"name": "any"}}],
        "slices": [slice("a", "sharedCounters", json!([{"name": "gpu", "counters": whole_counter}])), slice("b", "devices", json!(devices))],
        "pods": [{"nodes": [0], "claims": claims.collect::<Vec<_>>()}],
    })
}

// Belay differs on purpose: upstream consumes counters for admin access (kubernetes/kubernetes#140729).
#[test]
fn admin_access_consumes_no_counters_unlike_upstream() {
    let monitor = json!({"deviceClassName": "any", "allocationMode": "All", "adminAccess": true});
    let case = partitions(&[monitor]);
    let outcome =
        |placements: &[Placement]| (placements[0].outcome, placements[0].devices().count());
    assert_eq!(
        outcome(&Case::from_json(&case).place()),
        (Outcome::Allocated, 2)
    );
    assert_eq!(
        outcome(&Kubernetes::start().place(&case)),
        (Outcome::Refused, 0),
        "upstream has fixed this"
    );
}
