//! Tests how the consolidation mode affects the configuration and RBAC rules.

use serde_json::{Value, json};

use crate::chart::{self, NAMESPACE, Objects};
use crate::rbac::{components, grant};

fn render(consolidation: &Value) -> Objects {
    Objects::render(&json!({ "consolidation": consolidation }))
}

#[test]
fn mode_off_renders_nothing() {
    let manifest = |values: &Value| chart::template(values, &[]).expect("the values are valid");
    // Helm parses an unquoted `Off` as `false`.
    for mode in [json!("Off"), json!(false)] {
        let off = json!({"mode": mode, "instanceTypes": "types", "interval": "5s"});
        assert_eq!(
            manifest(&json!({"consolidation": off, "rbac": {"karpenterNamespace": "karpenter"}})),
            manifest(&json!({}))
        );
    }
}

#[test]
fn values_appear_in_the_configuration_when_enabled() {
    let on = json!({"mode": "Execute", "executeNodePools": ["on"], "instanceTypes": "types", "interval": "5s"});
    assert_eq!(render(&on).config()["consolidation"], on);
}

#[test]
fn explicit_karpenter_settings_are_rendered_even_if_they_are_karpenters_defaults() {
    let explicit = json!({"preferences": "Respect", "spotToSpot": false});
    assert_eq!(render(&explicit).config()["consolidation"], explicit);
}

#[test]
fn search_settings_are_rendered_only_if_they_differ_from_the_defaults() {
    assert_eq!(render(&json!({"search": "Full", "minSavings": 0})).config()["consolidation"], Value::Null);
    for values in [json!({"search": "Prefixes"}), json!({"minSavings": 0.05}), json!({"minSavings": "5%"})] {
        assert_eq!(render(&values).config()["consolidation"], values);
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
        (json!({"minSavings": -1}), "minSavings"),
        (json!({"minSavings": "101%"}), "minSavings"),
        (json!({"mode": "Advise", "instanceTypes": "kube-system/types"}), "instanceTypes"),
    ] {
        let error = chart::template(&json!({ "consolidation": values }), &[]).expect_err("the values are rejected");
        assert!(format!("{error:?}").contains(key), "{error:?}");
    }
}

#[test]
fn each_mode_adds_exact_controller_permissions() {
    let [off, advise, execute] = ["Off", "Advise", "Execute"].map(|mode| components(&render(&json!({"mode": mode}))));
    let read = [
        "persistentvolumes, events, limitranges, apps/daemonsets, policy/poddisruptionbudgets: list watch",
        "storage.k8s.io/storageclasses, storage.k8s.io/csinodes, storage.k8s.io/csidrivers: list watch",
        "storage.k8s.io/volumeattachments, node.k8s.io/runtimeclasses, scheduling.k8s.io/priorityclasses: list watch",
        "resource.k8s.io/resourceslices, resource.k8s.io/resourceclaims, resource.k8s.io/deviceclasses: list watch",
        "resource.k8s.io/resourceclaimtemplates, resource.k8s.io/devicetaintrules: list watch",
        "karpenter.sh/nodepools, karpenter.sh/nodeclaims: list watch",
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
        "karpenter.sh/nodeclaims: create patch delete",
        "karpenter.sh/nodepools: get",
        "karpenter.sh/nodepools/finalizers: update",
    ];
    assert_eq!(&execute[1] - &advise[1], grant("cluster", &write));
    assert_eq!([&advise[0], &execute[0]], [&off[0]; 2]);
    let with_instance_types = components(&render(&json!({"mode": "Advise", "instanceTypes": "types"})));
    assert_eq!(&with_instance_types[1] - &advise[1], grant(NAMESPACE, &["configmaps[types]: list watch"]));
}

#[test]
fn pod_proxy_is_granted_only_in_karpenter_namespace() {
    let objects =
        Objects::render(&json!({"consolidation": {"mode": "Advise"}, "rbac": {"karpenterNamespace": "karpenter"}}));
    let role = objects.get("Role", "belay-planner");
    assert_eq!(role["metadata"]["namespace"], "karpenter");
    assert_eq!(role["rules"], json!([{"apiGroups": [""], "resources": ["pods/proxy"], "verbs": ["get"]}]));
}

#[test]
fn cleanup_gets_node_permissions_only_after_execute() {
    let table = [
        (json!({"mode": "Advise"}), [false, false]),
        (json!({"mode": "Execute", "executeNodePools": ["a"]}), [false, true]),
        (json!({"mode": "Advise", "executeNodePools": ["a"]}), [true, true]),
        (json!({"mode": false, "executeNodePools": ["a"]}), [true, true]),
    ];
    for (values, expected) in table {
        let objects = render(&values);
        let grants_node_claims = |role| objects.get("ClusterRole", role)["rules"].to_string().contains("nodeclaims");
        assert_eq!(["belay-leftovers", "belay-cleanup"].map(grants_node_claims), expected, "{values}");
    }
}

#[test]
fn upgrade_to_advise_can_revert_a_command_without_pools() {
    for (mode, expected) in [("Advise", true), ("Off", false)] {
        let text =
            chart::template(&json!({"consolidation": {"mode": mode}}), &["--is-upgrade"]).expect("the chart renders");
        assert_eq!(text.contains("Reverts an unfinished consolidation"), expected, "{mode}");
    }
}
