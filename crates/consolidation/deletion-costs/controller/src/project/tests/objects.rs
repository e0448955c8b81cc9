//! Tests for the projection of nodes, ReplicaSets, PodDisruptionBudgets and Karpenter's resources.

use super::*;

fn read_node(metadata: &Value, spec: &Value) -> NodeFacts {
    let mut raw = json!({"metadata": {"name": "n1", "creationTimestamp": "2026-11-30T09:00:00Z"}, "spec": spec});
    json_patch::merge(&mut raw["metadata"], metadata);
    node(&serde_json::from_value(raw).unwrap(), now())
}

#[test]
fn node_pool_comes_from_highest_priority_label() {
    let mut labels = serde_json::Map::new();
    assert_eq!(
        read_node(&json!({"labels": {"pool": "x"}}), &json!({})).pool,
        None
    );
    for (key, pool) in [
        ("kubernetes.azure.com/agentpool", "aks"),
        ("eks.amazonaws.com/nodegroup", "eks"),
        ("cloud.google.com/gke-nodepool", "gke"),
        ("karpenter.sh/nodepool", "karpenter"),
    ] {
        labels.insert(key.to_owned(), json!(pool));
        let facts = read_node(&json!({"labels": labels}), &json!({}));
        assert_eq!(
            facts.pool.as_deref(),
            Some(pool),
            "{key} takes precedence over the earlier labels"
        );
    }
}

#[test]
fn node_is_kept_for_first_matching_reason() {
    let disrupt = |value: &str| json!({"annotations": {DO_NOT_DISRUPT: value}});
    let disabled = |value: &str| json!({"annotations": {SCALE_DOWN_DISABLED: value}});
    let labelled = |key: &str| json!({"labels": {key: ""}});
    let all_reasons = json!({
        "annotations": {DO_NOT_DISRUPT: "true", SCALE_DOWN_DISABLED: "true"},
        "labels": {"node-role.kubernetes.io/control-plane": ""},
    });
    let table = [
        ("no annotation", json!({}), None),
        (
            "do-not-disrupt is true",
            disrupt("true"),
            Some(KeepReason::DoNotDisrupt),
        ),
        (
            "do-not-disrupt is a duration, which is not valid on nodes",
            disrupt("1h"),
            None,
        ),
        ("do-not-disrupt is false", disrupt("false"), None),
        (
            "scale-down-disabled is true",
            disabled("true"),
            Some(KeepReason::ScaleDownDisabled),
        ),
        ("scale-down-disabled is false", disabled("false"), None),
        (
            "a control plane node",
            labelled("node-role.kubernetes.io/control-plane"),
            Some(KeepReason::ControlPlane),
        ),
        (
            "the legacy control plane label",
            labelled("node-role.kubernetes.io/master"),
            Some(KeepReason::ControlPlane),
        ),
        (
            "a worker node",
            labelled("node-role.kubernetes.io/worker"),
            None,
        ),
        (
            "all three reasons apply",
            all_reasons,
            Some(KeepReason::DoNotDisrupt),
        ),
    ];
    for (name, metadata, expected) in table {
        assert_eq!(read_node(&metadata, &json!({})).keep, expected, "{name}");
    }
}

#[test]
fn node_has_topology_age_and_deletion_state() {
    let labels =
        json!({"topology.kubernetes.io/zone": "a", "kubernetes.io/hostname": "n1", "rack": "7"});
    let spec = json!({"unschedulable": true, "taints": [{"key": "karpenter.sh/disrupted", "effect": "NoSchedule"}]});
    let facts = read_node(
        &json!({"labels": labels, "deletionTimestamp": "2026-11-30T11:00:00Z"}),
        &spec,
    );
    for (key, domain) in [
        ("topology.kubernetes.io/zone", "a"),
        ("kubernetes.io/hostname", "n1"),
        ("rack", "7"),
    ] {
        assert_eq!(
            facts.topology.get(key).map(|value| &**value),
            Some(domain),
            "{key}"
        );
    }
    assert_eq!(
        (facts.created, facts.leaving),
        (at("2026-11-30T09:00:00Z"), true)
    );
    assert_eq!(
        (
            &*facts.node.name,
            facts.node.unschedulable,
            facts.node.taints.len()
        ),
        ("n1", true, 1)
    );
    // These fields do not come from the Node object.
    assert_eq!((facts.drifted, facts.paused), (false, false));
    assert!(!read_node(&json!({}), &json!({})).leaving);
}

fn read_set(spec: &Value) -> KnownSet {
    let raw = json!({
        "metadata": {"namespace": "shop", "name": "web-1", "uid": "s-1",
            "ownerReferences": owner("apps/v1", "Deployment", true)},
        "spec": spec,
    });
    set(&serde_json::from_value(raw).unwrap())
}

#[test]
fn replica_set_has_size_and_owner() {
    let known = read_set(&json!({"replicas": 3}));
    let set = &known.set;
    assert_eq!(
        (&*set.namespace, &*set.name, &*set.uid, set.replicas),
        ("shop", "web-1", "s-1", 3)
    );
    assert_eq!(
        (
            known.deployment.as_deref(),
            set.paused,
            set.constraints.len()
        ),
        (Some("o-1"), false, 0)
    );
    assert_eq!(read_set(&json!({"replicas": 0})).set.replicas, 0);
    assert_eq!(
        read_set(&json!({})).set.replicas,
        1,
        "the API server's default"
    );
}

#[test]
fn constraint_applies_only_if_it_selects_own_pods() {
    let labels = json!({"app": "web", "tier": "front", "pod-template-hash": "h"});
    let applies = |selector: &Value| {
        let constraint = json!({"topologyKey": "zone", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule",
            "labelSelector": selector});
        let template = json!({"metadata": {"labels": labels}, "spec": {"topologySpreadConstraints": [constraint]}});
        !read_set(&json!({"template": template}))
            .set
            .constraints
            .is_empty()
    };
    let expression = |key: &str, operator: &str, values: &[&str]| json!({"matchExpressions": [{"key": key, "operator": operator, "values": values}]});
    let table = [
        (
            "one of the template's labels",
            json!({"matchLabels": {"app": "web"}}),
            true,
        ),
        (
            "all of the template's labels",
            json!({"matchLabels": labels}),
            true,
        ),
        (
            "another application's label",
            json!({"matchLabels": {"app": "api"}}),
            false,
        ),
        (
            "one matching label and one missing label",
            json!({"matchLabels": {"app": "web", "zone": "a"}}),
            false,
        ),
        (
            "an expression that matches",
            expression("tier", "In", &["front", "back"]),
            true,
        ),
        (
            "an expression that does not match",
            expression("tier", "NotIn", &["front"]),
            false,
        ),
        ("an empty selector", json!({}), true),
        ("no selector", Value::Null, false),
        (
            "an invalid selector",
            expression("tier", "Near", &["front"]),
            false,
        ),
    ];
    for (name, selector, expected) in table {
        assert_eq!(applies(&selector), expected, "{name}");
    }
}

#[test]
fn constraints_keep_order_skew_and_hardness() {
    let constraint = |key: &str, max_skew: i32, unsatisfiable: &str| {
        json!({"topologyKey": key, "maxSkew": max_skew, "whenUnsatisfiable": unsatisfiable,
            "labelSelector": {"matchLabels": {"app": "web"}}, "matchLabelKeys": ["pod-template-hash"], "minDomains": 3,
            "nodeTaintsPolicy": "Honor"})
    };
    let foreign = json!({"topologyKey": "row", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": {"app": "api"}}});
    let constraints = json!([
        constraint("zone", 2, "DoNotSchedule"),
        foreign,
        constraint("kubernetes.io/hostname", 1, "ScheduleAnyway"),
        constraint("rack", 0, "DoNotSchedule"),
    ]);
    let template = json!({"metadata": {"labels": {"app": "web", "pod-template-hash": "h"}},
        "spec": {"topologySpreadConstraints": constraints}});
    let expected = [
        ("zone", 2, true),
        ("kubernetes.io/hostname", 1, false),
        ("rack", 1, true),
    ];
    let expected = expected.map(|(key, max_skew, hard)| Constraint {
        key: key.into(),
        max_skew,
        hard,
    });
    assert_eq!(
        read_set(&json!({"template": template})).set.constraints,
        expected,
        "maxSkew is at least 1"
    );
}

fn read_budget(spec: &Value, status: &Value) -> Budget {
    let raw = json!({
        "metadata": {"namespace": "shop", "name": "web", "creationTimestamp": "2026-11-30T09:00:00Z"},
        "spec": spec, "status": status,
    });
    budget(&serde_json::from_value(raw).unwrap(), now())
}

#[test]
fn budget_covers_pods_matching_selector() {
    let labels = |app: &str| Labels::from([("app".to_owned(), app.to_owned())]);
    let near = json!({"matchExpressions": [{"key": "app", "operator": "Near", "values": ["web"]}]});
    let table = [
        (
            "a label selector",
            json!({"matchLabels": {"app": "web"}}),
            true,
            false,
        ),
        ("an empty selector", json!({}), true, true),
        ("no selector", Value::Null, false, false),
        ("an invalid selector", near, false, false),
    ];
    let mut serialized = std::collections::BTreeSet::new();
    for (name, selector, web, api) in table {
        let budget = read_budget(
            &json!({"selector": selector}),
            &json!({"disruptionsAllowed": 1}),
        );
        let covers = (
            (budget.selects)(&labels("web")),
            (budget.selects)(&labels("api")),
        );
        assert_eq!(covers, (web, api), "{name}");
        assert!(
            serialized.insert(budget.selector),
            "{name}: different selectors serialize differently"
        );
    }
}

#[test]
fn budget_exhaustion_time_comes_from_condition() {
    let disruption_allowed = |status: &str| {
        json!({"type": "DisruptionAllowed", "status": status, "reason": "", "message": "",
            "lastTransitionTime": "2026-11-30T11:00:00Z"})
    };
    let other = json!({"type": "Else", "status": "False", "reason": "", "message": "",
        "lastTransitionTime": "2026-11-30T10:00:00Z"});
    let conditions = |allowed: i32, conditions: &[Value]| json!({"disruptionsAllowed": allowed, "conditions": conditions});
    let (nine, eleven) = (
        Some(at("2026-11-30T09:00:00Z")),
        Some(at("2026-11-30T11:00:00Z")),
    );
    let table = [
        (
            "one disruption is allowed",
            conditions(1, &[disruption_allowed("True")]),
            None,
        ),
        (
            "one disruption is allowed, but the condition is stale",
            conditions(1, &[disruption_allowed("False")]),
            None,
        ),
        (
            "no disruption is allowed",
            conditions(0, &[other.clone(), disruption_allowed("False")]),
            eleven,
        ),
        (
            "disruptionsAllowed is negative",
            conditions(-1, &[disruption_allowed("False")]),
            eleven,
        ),
        (
            "the condition is Unknown",
            conditions(0, &[disruption_allowed("Unknown")]),
            eleven,
        ),
        (
            "no disruption is allowed, but the condition is stale",
            conditions(0, &[disruption_allowed("True")]),
            nine,
        ),
        (
            "no disruption is allowed, and the condition is missing",
            conditions(0, &[other]),
            nine,
        ),
        ("no status yet", Value::Null, nine),
    ];
    for (name, status, expected) in table {
        assert_eq!(
            read_budget(&json!({"selector": {}}), &status).exhausted_since,
            expected,
            "{name}"
        );
    }
}

#[test]
fn budget_can_allow_evicting_unready_pods() {
    let allows_unready = |spec: &Value| read_budget(spec, &Value::Null).lets_unready_go;
    assert!(allows_unready(
        &json!({"unhealthyPodEvictionPolicy": "AlwaysAllow"})
    ));
    assert!(!allows_unready(
        &json!({"unhealthyPodEvictionPolicy": "IfHealthyBudget"})
    ));
    assert!(!allows_unready(&json!({})));
    for (current, wanted, expected) in [(3, 3, true), (4, 3, true), (2, 3, false), (0, 0, false)] {
        let status =
            json!({"currentHealthy": current, "desiredHealthy": wanted, "disruptionsAllowed": 0});
        assert_eq!(
            read_budget(&json!({}), &status).lets_unready_go,
            expected,
            "{current} of {wanted}"
        );
    }
}

fn object(raw: Value) -> DynamicObject {
    serde_json::from_value(raw).unwrap()
}

#[test]
fn node_claim_has_node_drift_and_deletion_state() {
    let drifted = |status: &str| json!([{"type": "Ready", "status": "True"}, {"type": "Drifted", "status": status}]);
    let table = [
        (
            "not drifted",
            json!({"status": {"nodeName": "n1", "conditions": drifted("False")}}),
            (Some("n1"), false, false),
        ),
        (
            "drifted",
            json!({"status": {"nodeName": "n1", "conditions": drifted("True")}}),
            (Some("n1"), false, true),
        ),
        (
            "the Drifted condition is Unknown",
            json!({"status": {"nodeName": "n1", "conditions": drifted("Unknown")}}),
            (Some("n1"), false, false),
        ),
        (
            "not registered",
            json!({"status": {"nodeName": ""}}),
            (None, false, false),
        ),
        ("without a status", json!({}), (None, false, false)),
        (
            "status fields of the wrong type",
            json!({"status": {"nodeName": 7, "conditions": {"type": "Drifted"}}}),
            (None, false, false),
        ),
        (
            "being deleted",
            json!({"metadata": {"deletionTimestamp": "2026-11-30T11:00:00Z"}, "status": {"nodeName": "n1"}}),
            (Some("n1"), true, false),
        ),
    ];
    for (name, merge, (node, leaving, drifted)) in table {
        let mut raw = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "metadata": {"name": "c1"}});
        json_patch::merge(&mut raw, &merge);
        let expected = Claim {
            name: "c1".into(),
            node: node.map(Into::into),
            leaving,
            drifted,
        };
        assert_eq!(claim(&object(raw)), expected, "{name}");
    }
}

#[test]
fn consolidate_after_never_disables_consolidation() {
    let table = [
        (
            json!({"spec": {"disruption": {"consolidateAfter": "Never"}}}),
            true,
        ),
        (
            json!({"spec": {"disruption": {"consolidateAfter": "0s"}}}),
            false,
        ),
        (json!({"spec": {"disruption": {}}}), false),
        (json!({"spec": {}}), false),
        (json!({}), false),
    ];
    for (merge, never_consolidates) in table {
        let mut raw = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "default"}});
        json_patch::merge(&mut raw, &merge);
        assert_eq!(
            pool(&object(raw)),
            Pool {
                name: "default".into(),
                never_consolidates
            },
            "{merge}"
        );
    }
}

#[test]
fn planned_nodes_follow_the_steps_that_will_be_executed() {
    use belay_config::ConsolidationMode::{Advise, Execute};
    let (first, second) = (FIRST_TARGET_STEP, FIRST_TARGET_STEP + 1);
    let target = json!({"steps": [{"nodes": ["c", "d"]}, {"nodes": ["a"]}]});
    let target_nodes = vec![("c", first), ("d", first), ("a", second)];
    let table = [
        (Advise, true, target.clone(), target_nodes.clone()),
        (Advise, false, target.clone(), target_nodes.clone()),
        // The optimizer keeps b, although a command could remove it.
        (Execute, true, target.clone(), target_nodes),
        (
            Execute,
            false,
            target,
            vec![
                ("a", 0),
                ("b", 1),
                ("c", first),
                ("d", first),
                ("a", second),
            ],
        ),
        (Advise, true, json!({"steps": []}), vec![]),
        (Advise, true, Value::Null, vec![("a", 0)]),
        (Execute, true, Value::Null, vec![("a", 0)]),
        (Execute, false, Value::Null, vec![("a", 0), ("b", 1)]),
    ];
    for (mode, steer_pods, target, expected) in table {
        let config = Consolidation {
            mode,
            steer_pods,
            ..Consolidation::default()
        };
        let status =
            json!({"command": {"nodes": ["a"]}, "further": [{"nodes": ["b"]}], "target": target});
        let mut object: DynamicObject =
            serde_json::from_value(json!({"metadata": {"name": "cluster"}, "status": status}))
                .unwrap();
        let PlannedNodes(nodes) = crate::project::plan(&object, &config).unwrap();
        let nodes: Vec<(&str, u32)> = nodes.iter().map(|(name, step)| (&**name, *step)).collect();
        assert_eq!(nodes, expected, "{mode:?} {steer_pods} {status}");
        object.metadata.name = Some("other".to_owned());
        assert_eq!(crate::project::plan(&object, &config), None);
    }
}
