//! Starting nodes, varying labels and feature gates in templates.

use belay_messages::WarningReason;

use super::*;

const COMPUTE_DOMAIN: &str = "resource.nvidia.com/computeDomain";

fn labels(labels: &Value) -> Value {
    json!({"metadata": {"labels": labels}})
}

#[test]
fn starting_node_is_not_the_reference_and_is_reported() {
    let gpu = json!({"status": {"allocatable": {"nvidia.com/gpu": "1"}}});
    let young = json!({"metadata": {"creationTimestamp": "2026-12-24T11:58:00Z"}});
    let report = group(&["new", "old"])
        .change("old", &gpu)
        .change("new", &young)
        .templates();
    assert_eq!(
        (
            &*report.templates[0].from,
            &*report.templates[0].free["nvidia.com/gpu"]
        ),
        ("old", "1")
    );
    let [warning] = &*report.warnings else {
        panic!("{report:?}")
    };
    assert_eq!(
        (warning.reason, &*warning.objects),
        (WarningReason::NodeNotReady, &["new".to_owned()][..])
    );
}

#[test]
fn label_is_copied_only_if_all_nodes_have_the_same_value() {
    let young = json!({"metadata": {"creationTimestamp": "2026-12-24T11:58:00Z"}});
    let table = [
        ("rack", labels(&json!({"rack": "1"})), true),
        ("rack", labels(&json!({"rack": "2"})), false),
        ("rack", json!({}), false),
        ("rack", young, true),
        (COMPUTE_DOMAIN, labels(&json!({COMPUTE_DOMAIN: "1"})), false),
    ];
    for (key, other, is_copied) in table {
        let template = template(
            &group(&["a", "b"])
                .change("a", &labels(&json!({key: "1"})))
                .change("b", &other),
        );
        assert_eq!(template.labels.contains_key(key), is_copied, "{other}");
        assert_eq!(
            template.unpredictable_labels.is_empty(),
            is_copied,
            "{other}"
        );
    }
}

#[test]
fn daemon_set_of_running_job_is_not_copied() {
    let selector = json!({"nodeSelector": {COMPUTE_DOMAIN: "job"}});
    let scene = group(&["a"])
        .change("a", &labels(&json!({COMPUTE_DOMAIN: "job"})))
        .daemon_set("imex", "1", &selector)
        .daemon_pod("imex", "a", "1", &spec(selector));
    for scene in [scene.clone(), scene.without(&["DaemonSet"])] {
        assert!(template(&scene).pods.is_empty());
    }
}

#[test]
fn daemon_set_for_one_value_of_a_varying_label_keeps_its_capacity() {
    let scene = group(&["a", "b"])
        .change("a", &labels(&json!({"kernel": "5"})))
        .change("b", &labels(&json!({"kernel": "6"})))
        .daemon_set("driver", "1", &json!({"nodeSelector": {"kernel": "5"}}));
    assert_eq!(template(&scene).free["cpu"], "3");
}
