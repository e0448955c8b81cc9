//! When a fix suggests a second replica.

use super::*;

fn service(app: &str) -> Value {
    object("v1", "Service", app, &json!({"selector": {"app": app}}))
}

fn with_claim(mut objects: Vec<Value>) -> Vec<Value> {
    objects[0]["spec"]["volumes"] =
        json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    objects
}

#[test]
fn only_a_server_without_a_sign_of_state_gets_a_second_replica() {
    struct Case {
        workload: Vec<Value>,
        others: Vec<Value>,
        /// A part of the advice, or `None` for a second replica.
        risk: Option<&'static str>,
    }
    let plain = web(&json!({}), None);
    let shared = object(
        "v1",
        "PersistentVolumeClaim",
        "data",
        &json!({"accessModes": ["ReadWriteMany"]}),
    );
    let cases = [
        Case {
            workload: plain.clone(),
            others: vec![service("web")],
            risk: None,
        },
        Case {
            workload: with_claim(plain.clone()),
            others: vec![service("web"), shared],
            risk: Some("PersistentVolumeClaim"),
        },
        Case {
            workload: plain.clone(),
            others: vec![service("other")],
            risk: Some("No Service selects"),
        },
        Case {
            workload: plain.clone(),
            others: Vec::new(),
            risk: Some("Services were not read"),
        },
        Case {
            workload: web(&json!({}), Some("Off")),
            others: vec![service("web")],
            risk: Some("handover: Off"),
        },
        Case {
            workload: with_claim(plain),
            others: vec![service("web")],
            risk: Some("PersistentVolumeClaim"),
        },
    ];
    for Case {
        workload,
        others,
        risk,
    } in cases
    {
        let nodes = ["node-1", "node-2"].map(ready_node).to_vec();
        let cluster = cluster(&[workload, others, nodes].concat());
        let forecast = forecast_of(cluster, &Query::Drain(Drain::default()));
        let fix = &forecast.findings[0].fix;

        assert_eq!(
            fix.contains("replicas: 2"),
            risk.is_none(),
            "{risk:?}: {fix}"
        );
        assert!(
            fix.contains(risk.unwrap_or("two copies")),
            "{risk:?}: {fix}"
        );
        assert_eq!(
            fix.contains("handover=Auto"),
            risk != Some("handover: Off"),
            "{fix}"
        );
    }
}
