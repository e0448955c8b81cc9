//! Pods of excluded namespaces in Execute mode.

use belay_plan::NamespaceExclusions;
use belay_scheduler::testing::now;

use super::execute::{executing, with_execute_budget};
use super::*;

struct Case {
    name: &'static str,
    /// The namespace of a second pod on `n1`.
    namespace: &'static str,
    owner: &'static str,
    /// The value of the namespace's label `belay.dev/ignore`.
    label: &'static str,
    listed: &'static [&'static str],
    scope: &'static [&'static str],
    /// A part of the reason why `n1` remains, or `None` if it can be removed.
    blocked_by: Option<&'static str>,
}

const NOT_EXCLUDED: Case = Case {
    name: "no exclusion",
    namespace: "vault",
    owner: "ReplicaSet",
    label: "false",
    listed: &[],
    scope: &[],
    blocked_by: None,
};

const LISTED: Case = Case {
    name: "a listed namespace",
    listed: &["vault"],
    blocked_by: Some(
        "pod vault/agent-1, because its namespace is in evictionHold.excludedNamespaces",
    ),
    ..NOT_EXCLUDED
};

impl Case {
    fn scene(&self) -> Scene {
        let owner = json!({"apiVersion": "apps/v1", "kind": self.owner, "name": "agent", "controller": true});
        let pod = json!({"metadata": {"namespace": self.namespace, "ownerReferences": [owner]}});
        let namespace = json!({"kind": "Namespace",
            "metadata": {"name": self.namespace, "labels": {"belay.dev/ignore": self.label}}});
        with_execute_budget(three_nodes())
            .with(namespace)
            .pod("agent-1", "n1", "100m", &pod)
    }

    fn options(&self) -> PlanOptions {
        let owned = |names: &[&str]| names.iter().map(ToString::to_string).collect();
        PlanOptions {
            namespace_exclusions: NamespaceExclusions {
                listed: owned(self.listed),
                scope: owned(self.scope),
                own_namespace: "belay-system".to_owned(),
            },
            ..executing()
        }
    }
}

#[test]
fn pod_of_an_excluded_namespace_keeps_its_node() {
    let cases = [
        NOT_EXCLUDED,
        LISTED,
        Case {
            name: "a namespace outside the scope",
            scope: &["shop"],
            blocked_by: Some("is not in scope.namespaces"),
            ..NOT_EXCLUDED
        },
        Case {
            name: "a namespace in the scope",
            scope: &["shop", "vault"],
            ..NOT_EXCLUDED
        },
        Case {
            name: "a labeled namespace",
            label: "true",
            blocked_by: Some("has the label belay.dev/ignore=true"),
            ..NOT_EXCLUDED
        },
        Case {
            name: "a DaemonSet pod",
            owner: "DaemonSet",
            listed: &["vault"],
            ..NOT_EXCLUDED
        },
        Case {
            name: "kube-system",
            namespace: "kube-system",
            label: "true",
            listed: &["kube-system"],
            scope: &["shop"],
            ..NOT_EXCLUDED
        },
        Case {
            name: "Belay's namespace",
            namespace: "belay-system",
            scope: &["shop"],
            ..NOT_EXCLUDED
        },
    ];
    for case in cases {
        let validated = validate(
            &case.scene().cluster(),
            &case.options(),
            &["n1".to_owned()],
            &ExpectedReplacement::ExistingNodes,
        );
        match (validated, case.blocked_by) {
            (Ok(_), None) => {}
            (Err(invalid), Some(cause)) if invalid.message.contains(cause) => {}
            (result, _) => panic!("{}: {result:?}", case.name),
        }
    }
}

#[test]
fn target_reports_the_exclusion_only_for_a_pool_in_execute_mode() {
    let scene = LISTED.scene();
    let reason_of_n1 = |scene: &Scene, options: &PlanOptions| {
        let savings = savings(scene.builder(), now(), &scene.options, options, &mut || {
            true
        });
        let node = savings.nodes.into_iter().find(|node| node.name == "n1");
        node.unwrap().reason
    };
    assert_eq!(
        reason_of_n1(&scene, &LISTED.options()),
        Some(Reason::ExcludedNamespace)
    );

    let other_pool = PlanOptions {
        execute_node_pools: vec!["b".to_owned()],
        ..LISTED.options()
    };
    assert_ne!(
        reason_of_n1(&scene, &other_pool),
        Some(Reason::ExcludedNamespace)
    );
}
