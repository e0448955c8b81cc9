//! Tests how the consolidation mode affects the configuration and RBAC rules.

use serde_json::{Value, json};

use crate::chart::{self, NAMESPACE, Objects};
use crate::rbac::{components, grant};

const STEERING: &str = "binding.steering.belay.dev";

fn render(consolidation: &Value) -> Objects {
    Objects::render(&json!({ "consolidation": consolidation }))
}

#[test]
fn mode_off_renders_nothing() {
    let manifest = |values: &Value| chart::template(values, &[]).expect("the values are valid");
    // Helm parses an unquoted `Off` as `false`.
    for mode in [json!("Off"), json!(false)] {
        let off = json!({"mode": mode, "instanceTypes": "types", "interval": "5s", "steerPods": false, "maxConcurrent": 2});
        assert_eq!(
            manifest(&json!({"consolidation": off, "rbac": {"karpenterNamespace": "karpenter"}})),
            manifest(&json!({}))
        );
    }
}

#[test]
fn values_appear_in_the_configuration() {
    for values in [
        json!({"mode": "Execute", "executeNodePools": ["on"], "instanceTypes": "types", "interval": "5s"}),
        json!({"mode": "Execute", "steerPods": false, "maxConcurrent": 5}),
        json!({"preferences": "Respect", "spotToSpot": false}),
        json!({"search": "Prefixes", "coverage": "NodePool"}),
        json!({"minSavings": 0.05}),
        json!({"minSavings": "5%"}),
    ] {
        let config = render(&values).config();
        for (key, value) in values.as_object().expect("an object") {
            assert_eq!(config["consolidation"][key], *value, "{values}");
        }
    }
}

#[test]
fn invalid_values_are_rejected_with_their_key() {
    for (values, key) in [
        (json!({"mode": true}), "mode"),
        (json!({"mode": "Advise", "interval": "0s"}), "interval"),
        (json!({"deadline": "0s"}), "deadline"),
        (json!({"groupLabel": "pool=a"}), "groupLabel"),
        (json!({"spotToSpot": "yes"}), "spotToSpot"),
        (json!({"search": "Greedy"}), "search"),
        (json!({"steerPods": "yes"}), "steerPods"),
        (json!({"maxConcurrent": 0}), "maxConcurrent"),
        (json!({"maxConcurrent": 6}), "maxConcurrent"),
        (json!({"minSavings": -1}), "minSavings"),
        (json!({"minSavings": "101%"}), "minSavings"),
        (
            json!({"mode": "Advise", "instanceTypes": "kube-system/types"}),
            "instanceTypes",
        ),
    ] {
        let error = chart::template(&json!({ "consolidation": values }), &[])
            .expect_err("the values are rejected");
        assert!(format!("{error:?}").contains(key), "{error:?}");
    }
}

#[test]
fn each_mode_adds_exact_controller_permissions() {
    let without_steering = |mode| components(&render(&json!({"mode": mode, "steerPods": false})));
    let [off, advise, execute] = ["Off", "Advise", "Execute"].map(without_steering);
    let read = [
        "persistentvolumes, limitranges, apps/daemonsets: list watch",
        "storage.k8s.io/storageclasses, storage.k8s.io/csinodes, storage.k8s.io/csidrivers: list watch",
        "storage.k8s.io/volumeattachments, node.k8s.io/runtimeclasses, scheduling.k8s.io/priorityclasses: list watch",
        "resource.k8s.io/resourceslices, resource.k8s.io/resourceclaims, resource.k8s.io/deviceclasses: list watch",
        "resource.k8s.io/resourceclaimtemplates, resource.k8s.io/devicetaintrules: list watch",
        "karpenter.sh/nodepools, autoscaling.x-k8s.io/capacitybuffers: list watch",
        "karpenter.sh/nodeclaims: get",
        "configmaps[cluster-autoscaler-status]: get",
        "belay.dev/consolidationplans: create",
        "belay.dev/consolidationplans[cluster]: get list watch patch delete",
        "belay.dev/consolidationplans/status[cluster]: patch",
        "rbac.authorization.k8s.io/clusterroles[belay-planner]: get",
    ];
    assert_eq!(&advise[1] - &off[1], grant("cluster", &read));
    let write = [
        "nodes: patch",
        "apps/statefulsets, batch/jobs, argoproj.io/rollouts: get",
        "karpenter.sh/nodeclaims: create patch delete",
        "karpenter.sh/nodepools: get",
        "karpenter.sh/nodepools/finalizers: update",
    ];
    assert_eq!(&execute[1] - &advise[1], grant("cluster", &write));
    assert_eq!([&advise[0], &execute[0]], [&off[0]; 2]);
    let with_instance_types = components(&render(
        &json!({"mode": "Advise", "instanceTypes": "types"}),
    ));
    assert_eq!(
        &with_instance_types[1] - &advise[1],
        grant(NAMESPACE, &["configmaps[types]: list watch"])
    );
}

#[test]
fn steering_entry_is_rendered_only_if_pods_are_steered() {
    let table = [
        (json!({"mode": "Advise"}), false),
        (json!({"mode": "Execute"}), true),
        // As after `helm upgrade --reuse-values` from a chart without these values.
        (
            json!({"mode": "Execute", "steerPods": null, "maxConcurrent": null, "search": null}),
            true,
        ),
        (json!({"mode": "Execute", "steerPods": false}), false),
        (json!({"mode": "Execute", "search": "Prefixes"}), false),
    ];
    for (values, expected) in table {
        assert_eq!(
            render(&values)
                .webhooks()
                .iter()
                .any(|entry| entry["name"] == STEERING),
            expected,
            "{values}"
        );
    }
}

#[test]
fn steering_entry_always_fails_open_and_needs_no_other_capability() {
    let objects = Objects::render(&json!({
        "consolidation": {"mode": "Execute"},
        "evictionHold": {"enabled": false},
        "admission": {"binding": {"failurePolicy": "Fail"}},
    }));
    let entries = objects.get("ValidatingWebhookConfiguration", "belay")["webhooks"]
        .as_array()
        .expect("entries");
    let [entry] = &entries[..] else {
        panic!("expected one entry: {entries:?}")
    };
    for (pointer, expected) in [
        ("/name", json!(STEERING)),
        ("/clientConfig/service/path", json!("/validate/steering")),
        ("/rules/0/resources", json!(["pods/binding"])),
        ("/rules/0/operations", json!(["CREATE"])),
        ("/failurePolicy", json!("Ignore")),
        ("/sideEffects", json!("None")),
        ("/timeoutSeconds", json!(2)),
    ] {
        assert_eq!(entry.pointer(pointer), Some(&expected), "{pointer}");
    }
}

#[test]
fn steering_adds_exact_permissions() {
    for (holds, added) in [
        (
            false,
            &["pods: get", "pods/eviction: create", "pods/status: patch"][..],
        ),
        (true, &[]),
    ] {
        let [off, on] = [false, true].map(|steer_pods| {
            let consolidation = json!({"mode": "Execute", "steerPods": steer_pods});
            components(&Objects::render(
                &json!({"consolidation": consolidation, "evictionHold": {"enabled": holds}}),
            ))
        });
        assert_eq!(
            &on[0] - &off[0],
            grant(
                "cluster",
                &["belay.dev/consolidationplans[cluster]: list watch"]
            )
        );
        assert_eq!(&on[1] - &off[1], grant("cluster", added), "holds: {holds}");
    }
}

#[test]
fn pod_proxy_is_granted_only_in_karpenter_namespace() {
    let objects = Objects::render(
        &json!({"consolidation": {"mode": "Advise"}, "rbac": {"karpenterNamespace": "karpenter"}}),
    );
    let role = objects.get("Role", "belay-planner");
    assert_eq!(role["metadata"]["namespace"], "karpenter");
    assert_eq!(
        role["rules"],
        json!([{"apiGroups": [""], "resources": ["pods/proxy"], "verbs": ["get"]}])
    );
}

#[test]
fn cleanup_gets_node_permissions_only_after_execute() {
    let table = [
        (json!({"mode": "Advise"}), [false, false]),
        (
            json!({"mode": "Execute", "executeNodePools": ["a"]}),
            [false, true],
        ),
        (
            json!({"mode": "Advise", "executeNodePools": ["a"]}),
            [true, true],
        ),
        (
            json!({"mode": false, "executeNodePools": ["a"]}),
            [true, true],
        ),
    ];
    for (values, expected) in table {
        let objects = render(&values);
        for resource in ["nodeclaims", "pods/status"] {
            let is_granted = |role| {
                objects.get("ClusterRole", role)["rules"]
                    .to_string()
                    .contains(resource)
            };
            assert_eq!(
                ["belay-leftovers", "belay-cleanup"].map(is_granted),
                expected,
                "{values}: {resource}"
            );
        }
    }
}

#[test]
fn upgrade_to_advise_can_revert_a_command_without_pools() {
    for (mode, expected) in [("Advise", true), ("Off", false)] {
        let text = chart::template(&json!({"consolidation": {"mode": mode}}), &["--is-upgrade"])
            .expect("the chart renders");
        assert_eq!(
            text.contains("Reverts an unfinished consolidation"),
            expected,
            "{mode}"
        );
    }
}
