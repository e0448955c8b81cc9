use serde_json::{Value, json};

use super::*;

fn requiring(key: &str, operator: &str, value: &str) -> Value {
    let term = json!({"matchExpressions": [{"key": key, "operator": operator, "values": [value]}]});
    json!({"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}}})
}

#[test]
fn node_claim_must_allow_the_labels_that_a_pod_requires() {
    struct Case {
        pod: Value,
        could_run: bool,
    }
    let labels = [("pool", "web"), ("cpus", "8"), ("capacity", "spot")];
    let labels = labels
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into();
    let spec = json!({"requirements": [
        {"key": "zone", "operator": "In", "values": ["a", "b"]},
        {"key": "capacity", "operator": "In", "values": ["spot", "on-demand"]},
        {"key": "team", "operator": "Exists"},
        {"key": "gpu", "operator": "DoesNotExist"},
    ]});
    let node = ExpectedNode::launching(labels, serde_json::from_value(spec).unwrap());

    let cases = [
        Case {
            pod: json!({"nodeSelector": {"pool": "web"}}),
            could_run: true,
        },
        Case {
            pod: json!({"nodeSelector": {"pool": "batch"}}),
            could_run: false,
        },
        Case {
            pod: json!({"nodeSelector": {"undefined": "x"}}),
            could_run: false,
        },
        Case {
            pod: json!({"nodeSelector": {"beta.kubernetes.io/os": "linux"}}),
            could_run: true,
        },
        Case {
            pod: requiring("zone", "In", "b"),
            could_run: true,
        },
        Case {
            pod: requiring("zone", "In", "c"),
            could_run: false,
        },
        Case {
            pod: requiring("zone", "NotIn", "a"),
            could_run: true,
        },
        Case {
            pod: requiring("capacity", "NotIn", "spot"),
            could_run: false,
        },
        Case {
            pod: requiring("team", "In", "shop"),
            could_run: true,
        },
        Case {
            pod: requiring("gpu", "Exists", ""),
            could_run: false,
        },
        Case {
            pod: requiring("undefined", "DoesNotExist", ""),
            could_run: true,
        },
        Case {
            pod: requiring("cpus", "Gt", "7"),
            could_run: true,
        },
        Case {
            pod: requiring("cpus", "Lt", "8"),
            could_run: false,
        },
    ];
    for Case { pod, could_run } in cases {
        let spec = serde_json::from_value(pod.clone()).unwrap();
        assert_eq!(node.could_run(&spec), could_run, "{pod}");
    }
}
