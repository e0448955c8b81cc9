//! Compares Belay's DaemonSet pod placement with the DaemonSet controller, through the Go oracle `daemon-placement`.

use belay_objects::{DaemonSet, FitQuery, Node, Options};
use belay_oracles::upstream::Upstream;
use belay_scheduler::Builder;
use belay_scheduler::fit::fit;
use belay_scheduler::template::templates;
use belay_test_programs as programs;
use belay_testing::chance::SeededRng;
use jiff::Timestamp;
use serde_json::{Map, Value, json};

use crate::chance::chance;

const CASES: usize = 2000;
const NODES: [&str; 4] = ["node-a", "node-b", "node-c", "node-d"];
const KEYS: [&str; 4] = ["team", "size", "kubernetes.io/os", "beta.kubernetes.io/os"];
const VALUES: [&str; 4] = ["1", "5", "linux", ""];
const TAINTS: [&str; 8] = [
    "team",
    "gpu",
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/unreachable",
    "node.kubernetes.io/unschedulable",
    "node.kubernetes.io/disk-pressure",
    "node.kubernetes.io/pid-pressure",
    "node.kubernetes.io/network-unavailable",
];
const EFFECTS: [&str; 3] = ["NoSchedule", "NoExecute", "PreferNoSchedule"];

fn several(
    chance: &mut SeededRng,
    max: usize,
    generate: impl Fn(&mut SeededRng) -> Value,
) -> Vec<Value> {
    (0..chance.below(max + 1))
        .map(|_| generate(chance))
        .collect()
}

fn labels(chance: &mut SeededRng, max: usize) -> Map<String, Value> {
    (0..chance.below(max + 1))
        .map(|_| {
            (
                chance.choose(&KEYS).to_owned(),
                chance.choose(&VALUES).into(),
            )
        })
        .collect()
}

fn node(chance: &mut SeededRng, name: &str) -> Value {
    let taints = several(
        chance,
        2,
        |chance| json!({"key": chance.choose(&TAINTS), "value": chance.choose(&["", "1"]), "effect": chance.choose(&EFFECTS)}),
    );
    json!({"metadata": {"name": name, "labels": labels(chance, 5)}, "spec": {"taints": taints}, "status": {"allocatable": {"pods": "10"}}})
}

fn term(chance: &mut SeededRng) -> Value {
    let expressions = several(chance, 2, |chance| {
        let operator = chance.choose(&["In", "In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"]);
        let values = match operator {
            "In" | "NotIn" => vec![chance.choose(&VALUES), chance.choose(&VALUES)],
            "Gt" | "Lt" => vec![chance.choose(&["1", "3", "many"])],
            _ => Vec::new(),
        };
        json!({"key": chance.choose(&KEYS), "operator": operator, "values": values})
    });
    let field = json!({"key": "metadata.name", "operator": chance.choose(&["In", "NotIn"]), "values": [chance.choose(&NODES)]});
    json!({"matchExpressions": expressions, "matchFields": Vec::from_iter(chance.one_in(6).then_some(field))})
}

fn daemon_set(chance: &mut SeededRng) -> Value {
    let tolerations = several(chance, 3, |chance| {
        let effect = chance.choose(&["", "", "NoSchedule", "NoExecute"]);
        match chance.below(8) {
            0 => json!({"operator": "Exists", "effect": effect}),
            1..=3 => json!({"key": chance.choose(&TAINTS), "operator": "Exists", "effect": effect}),
            _ => {
                json!({"key": chance.choose(&TAINTS), "value": chance.choose(&["", "1"]), "effect": effect})
            }
        }
    });
    let mut spec = json!({"tolerations": tolerations, "hostNetwork": chance.one_in(3)});
    if chance.one_in(4) {
        spec["nodeSelector"] = labels(chance, 1).into();
    }
    if chance.one_in(2) {
        let terms = [vec![term(chance)], several(chance, 2, term)].concat();
        spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"] =
            terms.into();
    }
    if chance.one_in(4) {
        let preferences = json!([{"weight": 1, "preference": term(chance)}]);
        spec["affinity"]["nodeAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"] =
            preferences;
    }
    if chance.one_in(12) {
        spec["nodeName"] = chance.choose(&NODES).into();
    }
    json!({"metadata": {"name": "agent", "namespace": "system"}, "spec": {"template": {"spec": spec}}})
}

fn builder(nodes: &[Value]) -> Builder {
    let mut builder = Builder::default();
    for node in nodes {
        builder.add_object(
            serde_json::from_value::<Node>(node.clone())
                .expect("a node")
                .into(),
        );
    }
    builder
}

/// Runs `compare` on generated cases, and checks that both outcomes (pod and no pod) are frequent. `compare` returns
/// the number of nodes on which the controller places a pod.
fn compare_generated_cases(mut compare: impl FnMut(&mut Upstream, &Value, &[Value]) -> usize) {
    let (mut chance, mut controller) = (chance(), Upstream::start(&programs::DAEMON_PLACEMENT));
    let pod_counts = (0..CASES).map(|_| {
        compare(
            &mut controller,
            &daemon_set(&mut chance),
            &NODES.map(|name| node(&mut chance, name)),
        )
    });
    let share = pod_counts.sum::<usize>() as f64 / (CASES * NODES.len()) as f64;
    assert!(
        (0.2..0.8).contains(&share),
        "unbalanced cases: the share of nodes that get a pod is {share}"
    );
}

#[test]
fn placement_on_existing_nodes_matches_controller() {
    compare_generated_cases(|controller, set, nodes| {
        let expected: Vec<String> = controller.ask(&json!({"daemonSet": set, "nodes": nodes}));
        let daemon_sets = vec![serde_json::from_value(set.clone()).expect("a DaemonSet")];
        let query = FitQuery {
            daemon_sets,
            has_manifests: true,
            ..FitQuery::default()
        };
        let report = fit(
            builder(nodes),
            Timestamp::UNIX_EPOCH,
            Options::default(),
            query,
        )
        .expect("an answer");
        let predicted: Vec<String> = report
            .pods
            .into_iter()
            .map(|pod| pod.on.unwrap_or_default())
            .collect();
        assert_eq!(predicted, expected, "{set}\n{}", json!(nodes));
        expected.len()
    });
}

#[test]
fn placement_on_node_templates_matches_controller() {
    compare_generated_cases(|controller, set, nodes| {
        let mut builder = builder(nodes);
        builder.add_object(
            serde_json::from_value::<DaemonSet>(set.clone())
                .expect("a DaemonSet")
                .into(),
        );
        let report = templates(
            builder,
            Timestamp::UNIX_EPOCH,
            Options::default(),
            &NODES.map(str::to_owned),
        )
        .expect("an answer");
        let new_nodes = report.templates.iter().map(|template| {
            json!({"metadata": {"name": format!("like-{}", template.from), "labels": template.labels}, "spec": {"taints": template.taints}})
        });
        let expected: Vec<String> =
            controller.ask(&json!({"daemonSet": set, "nodes": new_nodes.collect::<Vec<_>>()}));
        let with_pods = report
            .templates
            .iter()
            .filter(|template| !template.pods.is_empty());
        assert_eq!(
            with_pods
                .map(|template| format!("like-{}", template.from))
                .collect::<Vec<_>>(),
            expected,
            "{set}\n{}",
            json!(nodes)
        );
        expected.len()
    });
}
