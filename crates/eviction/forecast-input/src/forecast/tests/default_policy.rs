//! Which outages the default policy would prevent.

use belay_forecast::{FindingReason, NodeSelection};

use super::*;

#[test]
fn default_policy_is_suggested_only_if_its_simulation_prevents_the_outage() {
    struct Case {
        name: &'static str,
        strategy: &'static str,
        opt_in: Option<&'static str>,
        namespace: &'static str,
        has_other_node: bool,
        expected: bool,
    }
    let protected = Case {
        name: "single replica",
        strategy: "RollingUpdate",
        opt_in: None,
        namespace: "shop",
        has_other_node: true,
        expected: true,
    };
    let skipped = Case {
        expected: false,
        ..protected
    };
    let table = [
        Case {
            name: "Recreate",
            strategy: "Recreate",
            ..skipped
        },
        Case {
            name: "opt-out",
            opt_in: Some("Off"),
            ..skipped
        },
        Case {
            name: "excluded namespace",
            namespace: "kube-system",
            ..skipped
        },
        Case {
            name: "no node for the replacement",
            has_other_node: false,
            ..skipped
        },
        protected,
    ];
    for case in table {
        let mut objects = web(
            &json!({"replicas": 1, "strategy": {"type": case.strategy}}),
            case.opt_in,
        );
        for object in &mut objects {
            object["metadata"]["namespace"] = json!(case.namespace);
        }
        objects.push(ready_node("node-1"));
        if case.has_other_node {
            objects.push(ready_node("node-2"));
        }
        let query = Query::Drain(Drain {
            nodes: NodeSelection::Named(vec!["node-1".into()]),
            ..Drain::default()
        });

        let findings = forecast_of(cluster(&objects), &query).findings;
        let outage = findings
            .iter()
            .find(|finding| finding.reason == FindingReason::NoReplicaLeft)
            .unwrap();
        assert_eq!(
            outage.impact.is_preventable_by_default, case.expected,
            "{}",
            case.name
        );
    }
}
