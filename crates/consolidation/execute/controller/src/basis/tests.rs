use belay_objects::Pod;
use serde_json::{Value, json};

use super::*;

#[test]
fn pod_matches_only_with_same_uid_annotation_and_node() {
    let request = ValidationRequest {
        nodes: vec!["n1".into()],
        ..ValidationRequest::default()
    };
    let meta = |uid: &str, annotations: Value| json!({"name": "db-0", "uid": uid, "annotations": annotations});
    let mut inputs = ValidationInputs::default();
    for (uid, node) in [("old", "n1"), ("elsewhere", "n2")] {
        let pod = json!({"metadata": meta(uid, json!({})), "spec": {"nodeName": node}});
        inputs.record(
            &request,
            &serde_json::from_value::<Pod>(pod).unwrap().into(),
        );
    }
    let table = [
        (meta("old", json!({"other": "1"})), true),
        (meta("old", json!({DO_NOT_DISRUPT: "true"})), false),
        (meta("successor", json!({})), false),
        (meta("elsewhere", json!({})), false),
    ];
    for (live, expected) in table {
        assert_eq!(
            inputs.matches_pod(&serde_json::from_value(live.clone()).unwrap()),
            expected,
            "{live}"
        );
    }
}
