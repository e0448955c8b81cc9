//! Preemption and nominated nodes.

use super::*;
use crate::testing::NOW;
use crate::testing::devices::own;

const HOST: &str = "kubernetes.io/hostname";
const ZONE: &str = "topology.kubernetes.io/zone";

/// Returns each pod's node followed by its victims, such as `a low-1 low-2`, or `-` if the pod does not fit.
fn outcomes(report: &FitReport) -> Vec<String> {
    let report = serde_json::to_value(report).unwrap();
    let outcome = |pod: &Value| {
        let victims = pod["preempts"].as_array().into_iter().flatten();
        let mut words = vec![pod["on"].as_str().unwrap_or("-")];
        words.extend(victims.map(|victim| victim.as_str().unwrap().trim_start_matches("shop/")));
        assert_eq!(pod["verdict"] == "Preempts", words.len() > 1, "{pod}");
        words.join(" ")
    };
    report["pods"]
        .as_array()
        .unwrap()
        .iter()
        .map(outcome)
        .collect()
}

fn priority(value: i32) -> Value {
    spec(json!({"priority": value}))
}

/// Creates four-core nodes with pods that are given as name, node, CPU request and priority.
fn running(nodes: &[&str], pods: &[(&str, &str, &str, i32)]) -> Scene {
    pods.iter()
        .fold(fixed(nodes), |scene, (name, node, cpu, value)| {
            scene.pod(name, node, cpu, &priority(*value))
        })
}

/// Adds the pending pod `web-1` with priority 100.
fn with_web(scene: Scene, cpu: &str, overrides: &Value) -> Scene {
    scene
        .pending("web", 1, cpu, &priority(100))
        .change("web-1", overrides)
}

fn budget(selector: &Value, allowed: i32) -> Value {
    json!({"kind": "PodDisruptionBudget", "metadata": {"name": "budget", "namespace": "shop"},
        "spec": {"selector": selector}, "status": {"disruptionsAllowed": allowed}})
}

fn db_budget(allowed: i32) -> Value {
    budget(&json!({"matchLabels": {"app": "db"}}), allowed)
}

fn host_port(cpu: &str) -> Value {
    spec(
        json!({"containers": [{"name": "main", "ports": [{"containerPort": 80, "hostPort": 80}],
        "resources": {"requests": {"cpu": cpu}}}]}),
    )
}

fn started_late() -> Value {
    json!({"status": {"startTime": "2026-12-24T11:00:00Z"}})
}

#[test]
fn victims_are_the_least_important_pods_that_free_enough() {
    let halves = || running(&["a"], &[("db-1", "a", "2", 1), ("job-1", "a", "2", 2)]);
    let equals = || running(&["a"], &[("job-1", "a", "2", 1), ("job-2", "a", "2", 1)]);
    let table = [
        (
            "equal priority",
            running(&["a"], &[("job-1", "a", "4", 100)]),
            "1",
            "-",
        ),
        (
            "too little to free",
            running(&["a"], &[("db-1", "a", "3", 200), ("job-1", "a", "1", 1)]),
            "2",
            "-",
        ),
        (
            "free capacity",
            running(&["a", "b"], &[("job-1", "a", "4", 1)]),
            "1",
            "b",
        ),
        ("lowest priority", halves(), "2", "a db-1"),
        ("all pods", halves(), "3", "a db-1 job-1"),
        (
            "small pod is spared",
            running(&["a"], &[("db-1", "a", "1", 1), ("job-1", "a", "3", 2)]),
            "2",
            "a job-1",
        ),
        (
            "first is younger",
            equals().change("job-1", &started_late()),
            "2",
            "a job-1",
        ),
        (
            "second is younger",
            equals().change("job-2", &started_late()),
            "2",
            "a job-2",
        ),
        (
            "exhausted budget",
            halves().with(db_budget(0)),
            "2",
            "a job-1",
        ),
        (
            "sufficient budget",
            halves().with(db_budget(1)),
            "2",
            "a db-1",
        ),
        (
            "budget with an empty selector",
            halves().with(budget(&json!({}), 1)),
            "2",
            "a db-1",
        ),
        (
            "unavoidable violation",
            halves().with(db_budget(0)),
            "3",
            "a db-1 job-1",
        ),
        (
            "pod limit",
            halves().change("a", &json!({"status": {"allocatable": {"pods": "2"}}})),
            "0",
            "a db-1",
        ),
    ];
    for (what, scene, cpu, expected) in table {
        assert_eq!(
            outcomes(&with_web(scene, cpu, &json!({})).fit()),
            [expected],
            "{what}"
        );
    }
}

#[test]
fn node_with_the_least_disruption_is_chosen() {
    let nodes = |pods: &[(&str, &str, &str, i32)]| running(&["a", "b"], pods);
    let table = [
        (
            "fewest violations",
            nodes(&[("db-1", "a", "4", 1), ("job-1", "b", "4", 9)]).with(db_budget(0)),
            "b job-1",
        ),
        (
            "budget allows one of two",
            nodes(&[
                ("db-1", "a", "2", 1),
                ("db-2", "a", "2", 1),
                ("job-1", "b", "4", 9),
            ])
            .with(db_budget(1)),
            "b job-1",
        ),
        (
            "lowest priority",
            nodes(&[
                ("x-1", "a", "4", 3),
                ("y-1", "b", "2", 2),
                ("y-2", "b", "2", 2),
            ]),
            "b y-1 y-2",
        ),
        (
            "lowest sum",
            nodes(&[
                ("x-1", "a", "2", 5),
                ("x-2", "a", "2", 4),
                ("y-1", "b", "2", 5),
                ("y-2", "b", "2", 3),
            ]),
            "b y-1 y-2",
        ),
        (
            "negative priorities",
            nodes(&[
                ("x-1", "a", "2", -5),
                ("x-2", "a", "2", -5),
                ("y-1", "b", "4", -5),
            ]),
            "b y-1",
        ),
        (
            "fewest victims",
            nodes(&[
                ("x-1", "a", "2", 5),
                ("x-2", "a", "2", i32::MIN),
                ("y-1", "b", "4", 5),
            ]),
            "b y-1",
        ),
        (
            "latest start",
            nodes(&[("x-1", "a", "4", 5), ("y-1", "b", "4", 5)]).change("y-1", &started_late()),
            "b y-1",
        ),
        (
            "tie",
            nodes(&[("x-1", "a", "4", 5), ("y-1", "b", "4", 5)]),
            "a x-1",
        ),
    ];
    for (what, scene, expected) in table {
        let scene = with_web(scene, "4", &json!({}));
        for seed in 0..3 {
            assert_eq!(outcomes(&scene.shuffled(seed).fit()), [expected], "{what}");
        }
    }
}

#[test]
fn preemption_resolves_only_conflicts_with_pods_on_the_same_node() {
    let small = || running(&["a"], &[("db-1", "a", "1", 2), ("job-1", "a", "1", 1)]);
    let full = || running(&["a"], &[("db-1", "a", "1", 2), ("job-1", "a", "3", 1)]);
    let apart = |app, key| required_affinity(app, "podAntiAffinity", key);
    let with_db = required_affinity("db", "podAffinity", HOST);
    let spread = spec(
        json!({"topologySpreadConstraints": [{"topologyKey": HOST, "maxSkew": 2,
        "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": {"app": "web"}}}]}),
    );
    let skewed = running(
        &["a", "b"],
        &[
            ("web-7", "a", "1", 2),
            ("web-8", "a", "1", 1),
            ("db-1", "b", "4", 200),
        ],
    );
    let two_in_zone = running(&["a", "b"], &[("db-1", "a", "1", 1), ("db-2", "b", "1", 1)]);
    let taint = spec(json!({"taints": [{"key": "team", "effect": "NoSchedule"}]}));
    let table = [
        (
            "host port",
            small().change("db-1", &host_port("1")),
            host_port("1"),
            "a db-1",
        ),
        ("anti-affinity", small(), apart("db", HOST), "a db-1"),
        (
            "the victim's anti-affinity",
            small().change("db-1", &apart("web", HOST)),
            json!({}),
            "a db-1",
        ),
        (
            "anti-affinity in the zone",
            two_in_zone,
            apart("db", ZONE),
            "-",
        ),
        ("topology spread", skewed, spread, "a web-8"),
        ("affinity to a candidate", full(), with_db.clone(), "-"),
        (
            "affinity to a higher priority",
            full().change("db-1", &priority(200)),
            with_db,
            "a job-1",
        ),
        ("taint", full().change("a", &taint), json!({}), "-"),
        (
            "node selector",
            full(),
            spec(json!({"nodeSelector": {"disk": "ssd"}})),
            "-",
        ),
        (
            "preemptionPolicy",
            full(),
            spec(json!({"preemptionPolicy": "Never"})),
            "-",
        ),
    ];
    for (what, scene, overrides, expected) in table {
        assert_eq!(
            outcomes(&with_web(scene, "1", &overrides).fit()),
            [expected],
            "{what}"
        );
    }
}

#[test]
fn manifest_pod_with_a_node_name_preempts_no_pods() {
    let scene = running(&["a"], &[("job-1", "a", "4", -1)]);
    for (node, expected) in [("", "a job-1"), ("a", "-")] {
        let pod = json!({"nodeName": node, "containers": [{"name": "main", "resources": {"requests": {"cpu": "1"}}}]});
        assert_eq!(
            outcomes(&scene.fit_query(manifest_query(vec![manifest("web-1", &pod)]))),
            [expected]
        );
    }
}

#[test]
fn preemption_frees_no_devices() {
    for (gpus, expected) in [(1, "-"), (2, "a job-1")] {
        let scene = Scene::with_classes()
            .group_node("a", "", &json!({}))
            .gpus("a", gpus);
        let scene = scene
            .pod("job-1", "a", "4", &priority(1))
            .holding("job-1", "a", "gpu-0");
        assert_eq!(
            outcomes(&with_web(scene, "1", &spec(own("one"))).fit()),
            [expected],
            "{gpus} GPUs"
        );
    }
}

#[test]
fn later_pods_use_what_victims_leave_and_never_preempt_placed_pods() {
    let scene = running(
        &["a", "b"],
        &[("job-1", "a", "4", -2), ("job-2", "b", "4", -1)],
    );
    let report = scene.pending("web", 5, "2", &json!({})).fit();
    assert_eq!(outcomes(&report), ["a job-1", "a", "b job-2", "b", "-"]);

    let scene = running(&["a"], &[("job-1", "a", "2", -1)]).change("job-1", &host_port("2"));
    let scene = with_web(scene, "3", &json!({})).pending("proxy", 1, "1", &host_port("1"));
    assert_eq!(outcomes(&scene.fit()), ["a job-1", "a"]);
}

#[test]
fn preemption_is_preferred_to_a_new_node() {
    let scene = Scene::default().group_node("a", "general", &json!({})).pod(
        "pause-1",
        "a",
        "3500m",
        &priority(-1),
    );
    let report = scene.pending("web", 2, "3", &json!({})).fit();
    assert_eq!(outcomes(&report), ["a pause-1", "general (new 1)"]);
}

#[test]
fn search_continues_past_enough_nodes_to_avoid_a_violation() {
    let mut scene = running(&["z"], &[("job-1", "z", "4", 9)]).with(db_budget(0));
    for number in 0..150 {
        let node = format!("n{number}");
        scene = scene.group_node(&node, "", &json!({})).pod(
            &format!("db-{number}"),
            &node,
            "4",
            &priority(1),
        );
    }
    assert_eq!(
        outcomes(&with_web(scene, "4", &json!({})).fit()),
        ["z job-1"]
    );
}

fn nominated(node: &str) -> Value {
    json!({"spec": {"priority": 100}, "status": {"nominatedNodeName": node}})
}

/// Creates two full nodes: `b` runs the terminating pod `job-1`, and `a` runs a pod of even lower priority.
fn with_terminating_victim() -> Scene {
    running(
        &["a", "b"],
        &[("idle-1", "a", "4", 1), ("job-1", "b", "4", 2)],
    )
    .change("job-1", &json!({"metadata": {"deletionTimestamp": NOW}}))
}

#[test]
fn nominated_pod_waits_for_its_victims_and_keeps_its_capacity() {
    let scene = |cpu| with_web(with_terminating_victim(), cpu, &nominated("b"));
    let older = json!({"metadata": {"creationTimestamp": "2026-01-01T00:00:00Z"},
        "spec": {"priority": 100, "preemptionPolicy": "Never"}});
    let table: [(&str, Scene, &[&str]); 7] = [
        ("terminating victim", scene("4"), &["b job-1"]),
        (
            "victim is gone",
            scene("4").change("job-1", &json!({"status": {"phase": "Failed"}})),
            &["b"],
        ),
        (
            "capacity elsewhere",
            scene("4").group_node("c", "", &json!({})),
            &["c"],
        ),
        (
            "node is cordoned",
            scene("4").change("b", &spec(json!({"unschedulable": true}))),
            &["a idle-1"],
        ),
        (
            "node is gone",
            scene("4").change("web-1", &nominated("c")),
            &["a idle-1"],
        ),
        (
            "shared victim",
            scene("2").pending("worker", 1, "2", &nominated("b")),
            &["b job-1", "b job-1"],
        ),
        (
            "older pod of equal priority",
            scene("3").pending("old", 2, "1", &older),
            &["b", "-", "b job-1"],
        ),
    ];
    for (what, scene, expected) in table {
        assert_eq!(outcomes(&scene.fit()), expected, "{what}");
    }
}

#[test]
fn nomination_outside_the_query_yields_only_to_higher_priority() {
    for (value, expected) in [(99, "-"), (100, "-"), (101, "a")] {
        let class = json!({"kind": "PriorityClass", "metadata": {"name": "class"}, "value": value});
        let scene = with_web(fixed(&["a"]).with(class), "4", &nominated("a"));
        let containers = json!([{"name": "main", "resources": {"requests": {"cpu": "1"}}}]);
        let pod = manifest(
            "new-1",
            &json!({"priorityClassName": "class", "containers": containers}),
        );
        assert_eq!(
            outcomes(&scene.fit_query(manifest_query(vec![pod]))),
            [expected],
            "priority {value}"
        );
    }
}
