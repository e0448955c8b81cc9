//! Checks that the Go oracle `consolidation` behaves as Karpenter's own tests expect
//! (`pkg/controllers/disruption/consolidation_test.go` of Karpenter 1.15).

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::chance::chance;
use belay_oracles::karpenter::{Answer, Candidate, Command, Karpenter, Measured};
use belay_oracles::snapshots::{Recipe, Snapshot, grid};

/// Returns two identical, lightly loaded nodes. Only one can be removed at a time, so the one with fewer pods is chosen.
fn pair() -> Snapshot {
    let mut snapshot = Snapshot::empty();
    snapshot.add_pool("general")["spec"]["disruption"]["budgets"] = json!([{"nodes": "1"}]);
    snapshot.add_node("node-a", "general", "m.4", "zone-a");
    snapshot.add_node("node-b", "general", "m.4", "zone-a");
    snapshot.add_pod("web", 0, "node-a", 500);
    snapshot.add_pod("web", 1, "node-b", 500);
    snapshot.add_pod("web", 2, "node-b", 500);
    snapshot
}

fn pod(snapshot: &mut Snapshot) -> &mut Value {
    snapshot.object_mut("Pod", "web-0")
}

fn pool(snapshot: &mut Snapshot) -> &mut Value {
    snapshot.object_mut("NodePool", "general")
}

/// Returns a PodDisruptionBudget that allows no disruptions.
fn budget(name: &str, namespace: &str) -> Value {
    json!({
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"maxUnavailable": 1, "selector": {"matchExpressions": [
            {"key": "protected", "operator": "Exists"},
        ]}},
        "status": {"disruptionsAllowed": 0},
    })
}

fn protect(snapshot: &mut Snapshot, budgets: &[Value]) {
    pod(snapshot)["metadata"]["labels"]["protected"] = "yes".into();
    snapshot.objects.extend(budgets.iter().cloned());
}

fn do_not_disrupt(snapshot: &mut Snapshot, value: &str) {
    pod(snapshot)["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"] = value.into();
}

/// Returns an anti-affinity term that keeps the Deployment's pods on different nodes.
pub(crate) fn anti_affinity_term() -> Value {
    json!({"labelSelector": {"matchLabels": {"app": "web"}}, "topologyKey": "kubernetes.io/hostname"})
}

fn prefer_apart(snapshot: &mut Snapshot) {
    pod(snapshot)["spec"]["affinity"] = json!({"podAntiAffinity": {
        "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "podAffinityTerm": anti_affinity_term()}],
    }});
}

pub(crate) fn describe_command(command: Option<&Command>) -> String {
    let Some(command) = command else {
        return "nothing".to_owned();
    };
    let nodes = command.nodes.join(" ");
    let instance_types = command.instance_types.join(" ");
    if instance_types.is_empty() {
        format!("delete {nodes}")
    } else {
        format!("replace {nodes} by {instance_types}")
    }
}

/// A label, a change to [`pair`], and Karpenter's expected decision.
type Case = (&'static str, fn(&mut Snapshot), &'static str);

const CASES: &[Case] = &[
    ("no change", |_| {}, "delete node-a"),
    (
        "a PDB with no disruptions allowed",
        |s| protect(s, &[budget("web", "shop")]),
        "delete node-b",
    ),
    (
        "a PDB in another namespace",
        |s| protect(s, &[budget("web", "other")]),
        "delete node-a",
    ),
    (
        "a PDB that allows evicting unready pods",
        |s| {
            let mut budget = budget("web", "shop");
            budget["spec"]["unhealthyPodEvictionPolicy"] = "AlwaysAllow".into();
            protect(s, &[budget]);
            pod(s)["status"]["conditions"][1]["status"] = "False".into();
        },
        "delete node-a",
    ),
    (
        "two PDBs that allow disruptions",
        |s| {
            let [mut one, mut other] = [budget("one", "shop"), budget("other", "shop")];
            one["status"]["disruptionsAllowed"] = 1.into();
            other["status"]["disruptionsAllowed"] = 1.into();
            protect(s, &[one, other]);
        },
        "delete node-b",
    ),
    (
        "a do-not-disrupt pod",
        |s| do_not_disrupt(s, "true"),
        "delete node-b",
    ),
    (
        "do-not-disrupt for longer than the pod's age",
        |s| do_not_disrupt(s, "11h"),
        "delete node-b",
    ),
    (
        "do-not-disrupt for exactly the pod's age",
        |s| do_not_disrupt(s, "10h"),
        "delete node-a",
    ),
    (
        "an invalid do-not-disrupt value",
        |s| do_not_disrupt(s, "yes"),
        "delete node-a",
    ),
    (
        "a do-not-disrupt node",
        |s| {
            s.object_mut("Node", "node-a")["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"] =
                "true".into();
        },
        "delete node-b",
    ),
    (
        "a destination that is not initialized",
        |s| {
            s.object_mut("Node", "node-b")["metadata"]["labels"]["karpenter.sh/initialized"] =
                "false".into();
        },
        "nothing",
    ),
    (
        "a destination with a recent pod event",
        |s| {
            pool(s)["spec"]["disruption"]["consolidateAfter"] = "1m".into();
            s.object_mut("NodeClaim", "general-node-b")["status"]["lastPodEventTime"] =
                "2026-12-24T11:59:30Z".into();
        },
        "replace node-a by c.2 m.2 r.2 c.4",
    ),
    (
        "a pool that is never consolidated",
        |s| pool(s)["spec"]["disruption"]["consolidateAfter"] = "Never".into(),
        "nothing",
    ),
    (
        "a pool with the WhenEmpty policy",
        |s| pool(s)["spec"]["disruption"]["consolidationPolicy"] = "WhenEmpty".into(),
        "nothing",
    ),
    (
        "a static pool",
        |s| pool(s)["spec"]["replicas"] = 2.into(),
        "nothing",
    ),
    (
        "a pool with a disruption budget of 0",
        |s| pool(s)["spec"]["disruption"]["budgets"][0]["nodes"] = "0".into(),
        "nothing",
    ),
    (
        "an unschedulable pending pod",
        |s| {
            let pending = s.add_pod("large", 0, "", 900_000);
            pending["status"] = json!({"phase": "Pending", "conditions": [
                {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"},
            ]});
        },
        "delete node-a",
    ),
    (
        "required pod anti-affinity",
        |s| {
            pod(s)["spec"]["affinity"] = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [anti_affinity_term()]}});
        },
        "replace node-a by c.2 m.2 r.2 c.4",
    ),
    (
        "preferred pod anti-affinity",
        prefer_apart,
        "replace node-a by c.2 m.2 r.2 c.4",
    ),
    (
        "preferred pod anti-affinity, with preferences ignored",
        |s| {
            prefer_apart(s);
            s.preferences = "Ignore";
        },
        "delete node-a",
    ),
    (
        "an unavailable instance type",
        |s| {
            prefer_apart(s);
            for offering in s.instance_types[0]["offerings"]
                .as_array_mut()
                .expect("a list")
            {
                offering["Available"] = false.into();
            }
        },
        "replace node-a by m.2 r.2 c.4",
    ),
    (
        "spot instances",
        |s| {
            prefer_apart(s);
            pool(s)["spec"]["template"]["spec"]["requirements"][0]["values"] = json!(["spot"]);
            for object in &mut s.objects {
                if object["kind"] == "Node" || object["kind"] == "NodeClaim" {
                    object["metadata"]["labels"]["karpenter.sh/capacity-type"] = "spot".into();
                }
            }
        },
        // Spot-to-spot replacement is disabled. The other node is removed, because its pods have no preferences.
        "delete node-b",
    ),
    (
        "a disruption budget of 2",
        |s| pool(s)["spec"]["disruption"]["budgets"][0]["nodes"] = "2".into(),
        // The nodes' own instance type is excluded, because keeping one of them would be equivalent.
        "replace node-a node-b by c.2 m.2 r.2 c.4",
    ),
    (
        "a local volume",
        // Karpenter ignores a local volume's hostname affinity.
        |s| {
            pod(s)["spec"]["volumes"] =
                json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
            s.add(json!({
                "apiVersion": "v1",
                "kind": "PersistentVolumeClaim",
                "metadata": {"name": "data", "namespace": "shop"},
                "spec": {"volumeName": "data", "storageClassName": "local"},
                "status": {"phase": "Bound"},
            }));
            s.add(json!({
                "apiVersion": "v1",
                "kind": "PersistentVolume",
                "metadata": {"name": "data"},
                "spec": {"local": {"path": "/data"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [
                    {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["node-a"]}]},
                ]}}},
            }));
        },
        "delete node-a",
    ),
];

#[test]
fn oracle_matches_karpenter_test_cases() {
    let mut karpenter = Karpenter::start();
    let mut mismatches = Vec::new();
    for (label, change, expected) in CASES {
        let mut snapshot = pair();
        change(&mut snapshot);
        let answer = karpenter.decide(&snapshot, 1);
        let actual = describe_command(answer.command.as_ref());
        if actual != *expected {
            mismatches.push(format!(
                "{label}: {actual}, not {expected}; {:?}",
                answer.notes
            ));
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[test]
fn candidates_with_equal_ratio_are_sorted_by_name() {
    let mut snapshot = Snapshot::empty();
    snapshot.add_pool("general");
    for number in (0..40).rev() {
        let node = format!("node-{number:02}");
        snapshot.add_node(&node, "general", "m.4", "zone-a");
        snapshot.add_pod("web", number, &node, 3_000);
    }
    let Answer { candidates, .. } = Karpenter::start().decide(&snapshot, 1);
    assert_eq!(candidates.len(), 40);
    assert!(
        candidates.is_sorted_by(|one, next| one.name < next.name),
        "{candidates:?}"
    );
    // The node adds as much disruption cost as one pod.
    let figures = |candidate: &Candidate| {
        (
            candidate.price,
            candidate.disruption_cost,
            candidate.savings_ratio,
        )
    };
    assert!(
        candidates
            .iter()
            .all(|candidate| figures(candidate) == (0.2484, 2.0, 0.1242)),
        "{candidates:?}"
    );
}

#[test]
fn oracle_measures_decision_time() {
    let Measured {
        multi,
        single,
        command,
    } = Karpenter::start().measure(&grid(10, 10, 3), 3);
    println!("10 nodes: multi-node {multi:?}, single-node {single:?}");
    assert!(command.is_some() && !multi.is_zero() && !single.is_zero());
}

#[test]
fn oracle_reports_commands_for_every_pool_order() {
    let mut snapshot = Snapshot::empty();
    for pool in ["web", "batch", "rest"] {
        let requirement =
            json!({"key": "node.kubernetes.io/instance-type", "operator": "In", "values": ["m.4"]});
        let template = &mut snapshot.add_pool(pool)["spec"]["template"]["spec"];
        template["requirements"]
            .as_array_mut()
            .expect("a list")
            .push(requirement);
        snapshot.add_node(&format!("{pool}-0"), pool, "m.4", "zone-a");
        snapshot.add_pod(pool, 0, &format!("{pool}-0"), 1_950);
    }
    snapshot.object_mut("Node", "rest-0")["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"] =
        "true".into();
    let answer = Karpenter::start().decide(&snapshot, 1);
    assert_eq!(describe_command(answer.command.as_ref()), "delete batch-0");
    let all: Vec<String> = answer
        .commands
        .iter()
        .map(|command| describe_command(command.as_ref()))
        .collect();
    assert_eq!(all, ["delete batch-0", "delete web-0"]);
}

#[test]
fn generated_snapshots_cover_every_decision_kind() {
    const SNAPSHOTS: usize = 200;
    let mut chance = chance();
    let mut karpenter = Karpenter::start();
    let mut decision_counts: BTreeMap<String, usize> = BTreeMap::new();
    for _ in 0..SNAPSHOTS {
        let answer = karpenter.decide(&Recipe::draw(&mut chance).snapshot(), 1);
        let kind = answer.command.map_or("nothing".to_owned(), |command| {
            format!("{} {}", command.method, command.decision)
        });
        *decision_counts.entry(kind).or_default() += 1;
    }
    println!("{decision_counts:?}");
    let nothing = decision_counts.get("nothing").copied().unwrap_or_default();
    assert!(
        (SNAPSHOTS / 20..SNAPSHOTS * 2 / 3).contains(&nothing),
        "{decision_counts:?}"
    );
    assert_eq!(decision_counts.len(), 5, "{decision_counts:?}");
}
