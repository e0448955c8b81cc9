//! Where replacements are placed while nodes and pods change.

use belay_kube_rules::labels::HOSTNAME;
use serde_json::{Value, json};

use super::{labeled, model_of, node, nodes, pod};
use crate::drain::{DrainModel, DrainState};
use crate::testing::Scene;
use crate::testing::devices::spec;

/// Places a pod's replacement, and returns its node or `Pending`.
fn place(model: &DrainModel, state: &mut DrainState<'_>, name: &str) -> String {
    let placed = state.place(pod(model, name));
    placed.map_or_else(|| "Pending".to_owned(), |one| state.node_name(one.node))
}

/// Returns a state in which `n1` is cordoned.
fn draining(model: &DrainModel) -> DrainState<'_> {
    let mut state = DrainState::new(model, false);
    state.cordon(node(model, "n1"));
    state
}

/// Adds `web-1` on `n1` and `web-2` on `n2`.
fn with_replicas(scene: Scene, cpu: &str, overrides: &Value) -> Scene {
    scene
        .pod("web-1", "n1", cpu, overrides)
        .pod("web-2", "n2", cpu, overrides)
}

/// Gives a pod a volume, which uses the only attachment of its node.
fn with_volume(scene: Scene, user: &str, host: &str) -> Scene {
    let (name, driver) = (format!("data-{user}"), "disk.example.com");
    scene
        .change(user, &spec(json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]})))
        .with(json!({"kind": "PersistentVolumeClaim", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"volumeName": name}}))
        .with(json!({"kind": "PersistentVolume", "metadata": {"name": name},
            "spec": {"csi": {"driver": driver, "volumeHandle": name}}}))
        .with(json!({"kind": "CSINode", "metadata": {"name": host},
            "spec": {"drivers": [{"name": driver, "allocatable": {"count": 1}}]}}))
}

/// Returns clusters in which `web-1` and `web-2` cannot share a node, each with a part of the explanation.
fn conflicts() -> Vec<(Scene, &'static str)> {
    let port = spec(
        json!({"containers": [{"name": "main", "ports": [{"containerPort": 80, "hostPort": 80}]}]}),
    );
    let term = json!({"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"app": "web"}}});
    let apart = spec(
        json!({"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}}),
    );
    let volumes = with_volume(with_replicas(nodes(2), "1", &json!({})), "web-1", "n1");
    let gpus = with_replicas(
        Scene::with_classes().gpu_node("n1", 1).gpu_node("n2", 1),
        "1",
        &json!({}),
    );
    vec![
        (with_replicas(nodes(2), "3", &json!({})), "but n2 has only"),
        (with_replicas(nodes(2), "1", &port), "host port 80"),
        (
            with_replicas(nodes(2), "1", &apart),
            "conflicts with shop/web-2 on n2",
        ),
        (with_volume(volumes, "web-2", "n2"), "too many volumes"),
        (
            gpus.holding("web-1", "n1", "gpu-0")
                .holding("web-2", "n2", "gpu-0"),
            "; n1 is cordoned",
        ),
    ]
}

#[test]
fn removal_frees_capacity_and_reset_restores_it() {
    for (scene, expected) in conflicts() {
        let model = model_of(&scene);
        let (first, second, other_node) = (
            pod(&model, "web-1"),
            pod(&model, "web-2"),
            node(&model, "n2"),
        );
        let mut state = DrainState::new(&model, false);
        for _ in 0..2 {
            state.cordon(node(&model, "n1"));
            assert_eq!(place(&model, &mut state, "web-1"), "Pending", "{expected}");
            let refusal = state.explain(first);
            assert!(
                refusal.is_certain && refusal.message.contains(expected),
                "{refusal:?}"
            );
            state.remove(second, other_node);
            assert_eq!(place(&model, &mut state, "web-1"), "n2", "{expected}");
            assert_eq!(place(&model, &mut state, "web-2"), "Pending", "{expected}");
            state.remove(first, other_node);
            assert_eq!(place(&model, &mut state, "web-2"), "n2", "{expected}");
            state.remove(second, other_node);
            state.reset();
            assert_eq!(state.pods_on(other_node), [second]);
        }
    }
}

#[test]
fn surge_node_accepts_pods_only_between_join_and_reset() {
    for (scene, expected) in conflicts() {
        let model = model_of(&scene);
        let (target, mut state) = (node(&model, "n1"), DrainState::new(&model, false));
        for _ in 0..2 {
            state.delete_node(target);
            assert_eq!(place(&model, &mut state, "web-1"), "Pending", "{expected}");
            state.join(model.surge_node(target).unwrap());
            assert_eq!(place(&model, &mut state, "web-1"), "n1-surge", "{expected}");
            state.delete_node(node(&model, "n2"));
            assert_eq!(place(&model, &mut state, "web-2"), "Pending", "{expected}");
            state.reset();
        }
    }
}

#[test]
fn surge_node_has_the_labels_and_daemon_pods_but_not_the_hostname_or_cordon() {
    let scene = nodes(1)
        .change("n1", &labeled(&json!({"tier": "web"})))
        .change("n1", &spec(json!({"unschedulable": true})))
        .daemon_pod("agent", "n1", "1", &json!({}))
        .pod(
            "pinned-1",
            "n1",
            "0",
            &spec(json!({"nodeSelector": {HOSTNAME: "n1"}})),
        )
        .pod(
            "web-1",
            "n1",
            "2",
            &spec(json!({"nodeSelector": {"tier": "web"}})),
        )
        .pod("api-1", "n1", "2", &json!({}));
    let model = model_of(&scene);
    let mut state = DrainState::new(&model, false);
    state.join(node(&model, "n1-surge"));
    let actual = ["pinned-1", "web-1", "api-1"].map(|name| place(&model, &mut state, name));
    assert_eq!(actual, ["Pending", "n1-surge", "Pending"]);
    state.uncordon(node(&model, "n1"));
    assert_eq!(place(&model, &mut state, "pinned-1"), "n1");
}

#[test]
fn cordoned_node_is_a_spread_domain_unless_taints_are_honored() {
    // The policy, what happens to `web-1`, and whether `n2` accepts its replacement.
    let cases = [
        ("Ignore", "eviction", false),
        ("Honor", "eviction", true),
        ("Ignore", "handover", true),
        ("Ignore", "outage", true),
    ];
    for (policy, event, is_placed) in cases {
        let constraint = json!({"maxSkew": 1, "topologyKey": HOSTNAME, "whenUnsatisfiable": "DoNotSchedule",
            "nodeTaintsPolicy": policy, "labelSelector": {"matchLabels": {"app": "web"}}});
        let model = model_of(&with_replicas(
            nodes(2),
            "1",
            &spec(json!({"topologySpreadConstraints": [constraint]})),
        ));
        let (evicted, mut state) = (pod(&model, "web-1"), draining(&model));
        if event == "outage" {
            state.delete_node(node(&model, "n1"));
        }
        let placed = if event == "handover" {
            state.place_alongside(evicted)
        } else {
            state.place(evicted)
        };
        assert_eq!(placed.is_some(), is_placed, "{policy} {event}");
    }
}

#[test]
fn replicas_spread_over_the_least_requested_nodes() {
    let names = ["web-1", "web-2", "web-3"];
    let busy = nodes(4)
        .pod("db-1", "n2", "2", &json!({}))
        .pod("cache-1", "n3", "1", &json!({}));
    let stateful = |name: &str| {
        json!({"metadata": {"labels": {"statefulset.kubernetes.io/pod-name": name},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "web"}]}})
    };
    let deployment = names.iter().fold(busy.clone(), |scene, name| {
        scene.pod(name, "n1", "100m", &json!({}))
    });
    let stateful_set = names.iter().fold(busy, |scene, name| {
        scene.pod(name, "n1", "100m", &stateful(name))
    });
    for scene in [deployment, stateful_set] {
        let model = model_of(&scene);
        let mut state = draining(&model);
        assert_eq!(
            names.map(|name| place(&model, &mut state, name)),
            ["n4", "n3", "n2"]
        );
    }
}

#[test]
fn preferred_node_wins_over_a_less_requested_node() {
    let preference = json!({"weight": 1, "preference": {"matchExpressions": [{"key": "fast", "operator": "Exists"}]}});
    let affinity =
        json!({"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [preference]}});
    let scene = nodes(3)
        .change("n3", &labeled(&json!({"fast": "true"})))
        .pod("db-1", "n3", "2", &json!({}))
        .pod("web-1", "n1", "1", &spec(json!({"affinity": affinity})));
    let model = model_of(&scene);
    assert_eq!(place(&model, &mut draining(&model), "web-1"), "n3");
}

#[test]
fn pod_that_tolerates_the_cordon_returns_only_if_nothing_else_fits() {
    for (used, expected) in [("3", "n2"), ("4", "n1")] {
        let tolerant = spec(json!({"tolerations": [{"operator": "Exists"}]}));
        let model = model_of(&nodes(2).pod("web-1", "n1", "1", &tolerant).pod(
            "db-1",
            "n2",
            used,
            &json!({}),
        ));
        assert_eq!(
            ["web-1", "db-1"].map(|name| model.tolerates_cordon(pod(&model, name))),
            [true, false]
        );
        assert_eq!(place(&model, &mut draining(&model), "web-1"), expected);
    }
}

#[test]
fn refusal_is_certain_only_if_no_choice_race_or_preemption_could_avoid_it() {
    // The CPU that is used on `n3`, the CPU and priority of `large-1`, whether `n2` is the only choice for `small-1`,
    // and whether the refusal of `large-1` is certain.
    let cases = [
        ("4", "3", 0, true, false),
        ("4", "4", 0, true, true),
        ("3", "3", 0, false, false),
        ("3", "4", 0, false, true),
        ("4", "4", 10, true, false),
    ];
    for (used, cpu, priority, is_only_choice, is_certain) in cases {
        let scene = nodes(3)
            .pod("small-1", "n1", "1", &json!({}))
            .pod("large-1", "n1", cpu, &spec(json!({"priority": priority})))
            .pod("db-1", "n2", "1", &json!({}))
            .pod("db-2", "n3", used, &json!({}));
        let model = model_of(&scene);
        let mut state = draining(&model);
        let placed = state.place(pod(&model, "small-1")).unwrap();
        assert_eq!(
            (placed.node, placed.is_only_choice),
            (node(&model, "n2"), is_only_choice)
        );
        assert_eq!(place(&model, &mut state, "large-1"), "Pending");
        assert_eq!(
            state.explain(pod(&model, "large-1")).is_certain,
            is_certain,
            "{used} {cpu} {priority}"
        );
    }
}

#[test]
fn trial_on_the_pods_own_node_changes_nothing() {
    let scene = nodes(2)
        .pod("web-1", "n1", "2", &json!({}))
        .pod("small-1", "n2", "1", &json!({}))
        .pod("large-1", "n2", "3", &json!({}));
    let model = model_of(&scene);
    let mut state = DrainState::new(&model, false);
    state.cordon(node(&model, "n2"));

    let targets = state.try_together(&[pod(&model, "web-1")]);
    assert_eq!(targets, [Some(node(&model, "n1"))]);

    assert_eq!(place(&model, &mut state, "small-1"), "n1");
    assert_eq!(place(&model, &mut state, "large-1"), "Pending");
    assert!(
        state.explain(pod(&model, "large-1")).is_certain,
        "web-1 is not a replacement that could have been placed elsewhere"
    );
}

#[test]
fn scale_up_launches_nodes_and_reset_discards_them() {
    let model = model_of(&with_replicas(nodes(2), "3", &json!({})));
    let mut state = DrainState::new(&model, true);
    for _ in 0..2 {
        for target in model.targets() {
            state.delete_node(*target);
        }
        let placed = state.place(pod(&model, "web-1")).unwrap();
        assert!(placed.is_launched && !placed.is_only_choice);
        assert_eq!(state.node_name(placed.node), "general-new-1");
        assert_eq!(state.pods_on(placed.node), [pod(&model, "web-1")]);
        assert_eq!(place(&model, &mut state, "web-2"), "general-new-2");
        state.reset();
    }
}

/// Returns the node and the victims for a pod that fits nowhere, such as `n2: batch-1`.
fn preemption(model: &DrainModel, state: &mut DrainState<'_>, name: &str) -> Option<String> {
    assert_eq!(place(model, state, name), "Pending");
    let (host, victims) = state.preemption(pod(model, name))?;
    let victims: Vec<&str> = victims
        .iter()
        .map(|one| model.cluster.text(model.cluster.pods[one.id()].name))
        .collect();
    Some(format!("{}: {}", state.node_name(host), victims.join(" ")))
}

#[test]
fn preemption_chooses_the_least_important_pods_on_an_uncordoned_node() {
    let cases = [
        (json!({"priority": 10}), Some("n3: batch-1")),
        (json!({"priority": 1}), None),
        (json!({"priority": 10, "preemptionPolicy": "Never"}), None),
    ];
    for (overrides, expected) in cases {
        let scene = nodes(3)
            .pod("web-1", "n1", "2", &spec(overrides.clone()))
            .pod("idle-1", "n1", "2", &json!({}))
            .pod("db-1", "n2", "4", &spec(json!({"priority": 5})))
            .pod("db-2", "n3", "2", &spec(json!({"priority": 5})))
            .pod("batch-1", "n3", "2", &spec(json!({"priority": 1})));
        let model = model_of(&scene);
        assert_eq!(
            preemption(&model, &mut draining(&model), "web-1").as_deref(),
            expected,
            "{overrides}"
        );
    }
}

#[test]
fn preemption_sees_replacements_until_reset() {
    let scene = nodes(2)
        .pod("web-1", "n1", "2", &spec(json!({"priority": 10})))
        .pod("batch-1", "n1", "2", &json!({}))
        .pod("db-1", "n2", "2", &spec(json!({"priority": 5})));
    let model = model_of(&scene);
    let batch = pod(&model, "batch-1");
    let mut state = DrainState::new(&model, false);
    for _ in 0..2 {
        state.cordon(node(&model, "n1"));
        assert_eq!(state.preemption(pod(&model, "web-1")), None);
        state.remove(batch, node(&model, "n1"));
        assert_eq!(place(&model, &mut state, "batch-1"), "n2");
        assert_eq!(
            preemption(&model, &mut state, "web-1").as_deref(),
            Some("n2: batch-1")
        );
        state.remove(batch, node(&model, "n2"));
        assert_eq!(place(&model, &mut state, "web-1"), "n2");
        state.reset();
    }
}
