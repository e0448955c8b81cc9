//! Runs Karpenter's multi-node test cases (`pkg/controllers/disruption/consolidation_test.go` in 1.15) against both
//! Karpenter and Belay. Cases about the 15-second validation delay are omitted, because they do not apply to a plan.

use belay_oracles::karpenter::Karpenter;
use belay_oracles::snapshots::{Snapshot, ZONE};
use belay_scheduler::scheduler::Search;
use serde_json::json;

use crate::consolidation::{anti_affinity_term, describe_command};
use crate::plan::command;
use crate::simulation::status;

/// A label, the nodes (instance type, count, millicores of each node's pod), a change, and the expected decision.
type Case = (
    &'static str,
    (&'static str, usize, usize),
    fn(&mut Snapshot),
    &'static str,
);

const CASES: &[Case] = &[
    (
        "three nodes merge into one",
        ("r.8", 3, 2_000),
        |_| {},
        "replace n0 n1 n2 by c.8 m.8",
    ),
    (
        "three spot nodes merge",
        ("r.8", 3, 2_000),
        |s| spot(s, 3, true),
        "replace n0 n1 n2 by c.8 m.8",
    ),
    (
        "spot nodes need the feature gate",
        ("r.8", 3, 2_000),
        |s| spot(s, 3, false),
        "delete n0 n1",
    ),
    (
        "mixed capacity types need no gate",
        ("r.8", 3, 2_000),
        |s| spot(s, 1, false),
        "replace n0 n1 n2 by c.8 m.8",
    ),
    (
        "two nodes do not merge into the same type",
        ("c.2", 2, 500),
        |_| {},
        "delete n0",
    ),
    (
        "two spot nodes do not merge into the same type",
        ("c.2", 2, 500),
        |s| spot(s, 2, true),
        "delete n0",
    ),
    (
        "a disruption budget of 30%",
        ("r.8", 10, 100),
        |s| budget(s, "30%"),
        "delete n0 n1 n2",
    ),
    (
        "a disruption budget of 0%",
        ("r.8", 10, 100),
        |s| budget(s, "0%"),
        "nothing",
    ),
    (
        "pod anti-affinity",
        ("c.2", 3, 100),
        anti_affinity,
        "nothing",
    ),
    (
        "pods are spread over zones",
        ("m.2", 3, 100),
        spread,
        "replace n0 by c.2",
    ),
];

/// Makes `count` nodes spot nodes, and allows new spot nodes. `gate` enables spot-to-spot consolidation.
fn spot(snapshot: &mut Snapshot, count: usize, gate: bool) {
    snapshot.spot_to_spot = gate;
    snapshot.object_mut("NodePool", "general")["spec"]["template"]["spec"]["requirements"][0]["values"] =
        json!(["spot", "on-demand"]);
    for kind in ["Node", "NodeClaim"] {
        for object in snapshot.of_kind_mut(kind).take(count) {
            object["metadata"]["labels"]["karpenter.sh/capacity-type"] = "spot".into();
        }
    }
}

fn budget(snapshot: &mut Snapshot, nodes: &str) {
    snapshot.object_mut("NodePool", "general")["spec"]["disruption"]["budgets"] =
        json!([{"nodes": nodes}]);
}

fn anti_affinity(snapshot: &mut Snapshot) {
    for pod in snapshot.of_kind_mut("Pod") {
        pod["spec"]["affinity"] = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [anti_affinity_term()]}});
    }
}

fn spread(snapshot: &mut Snapshot) {
    for kind in ["Node", "NodeClaim"] {
        for (object, zone) in snapshot
            .of_kind_mut(kind)
            .zip(["zone-a", "zone-b", "zone-c"])
        {
            object["metadata"]["labels"][ZONE] = zone.into();
        }
    }
    for pod in snapshot.of_kind_mut("Pod") {
        pod["spec"]["topologySpreadConstraints"] = json!([{"maxSkew": 1, "topologyKey": ZONE,
            "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": {"app": "web"}}}]);
    }
}

#[test]
fn prefix_search_matches_karpenter_multi_node_cases() {
    let mut karpenter = Karpenter::start();
    for (label, (instance_type, nodes, cpu), change, expected) in CASES {
        let mut snapshot = Snapshot::empty();
        snapshot.add_pool("general");
        for number in 0..*nodes {
            let node = format!("n{number}");
            snapshot.add_node(&node, "general", instance_type, "zone-a");
            snapshot.add_pod("web", number, &node, *cpu);
        }
        change(&mut snapshot);
        let mut theirs = karpenter.decide(&snapshot, 1).command;
        if let Some(command) = &mut theirs {
            command.nodes.sort();
        }
        assert_eq!(
            describe_command(theirs.as_ref()),
            *expected,
            "Karpenter: {label}"
        );
        assert_eq!(
            describe_command(command(&status(&snapshot, Search::Prefixes)).as_ref()),
            *expected,
            "Belay: {label}"
        );
    }
}
