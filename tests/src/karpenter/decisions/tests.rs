use serde_json::json;

use super::*;

#[test]
fn decisions_are_found_among_other_lines() {
    let log = std::env::temp_dir().join(format!("belay-decisions-{}", std::process::id()));
    let decision = json!({
        "level": "INFO",
        "message": MESSAGE,
        "command": "Underutilized/8a9b: delete: nodepools=[a]: [kwok-a-1, kwok-a-2] (savings: $0.22)",
        "decision": "delete",
        "pod-count": 7,
        "replacement-node-count": 1,
        "disrupted-nodes": [
            { "Node": { "name": "kwok-a-1" }, "NodeClaim": { "name": "a-1" } },
            { "Node": { "name": "kwok-a-2" }, "NodeClaim": { "name": "a-2" } },
        ],
    });
    let other = json!({ "message": "found provisionable pod(s)" });
    let unfinished = &decision.to_string()[..40];
    std::fs::write(
        &log,
        format!("{other}\npanic: not JSON\n{decision}\n{unfinished}"),
    )
    .unwrap();
    let result = read(&log);
    std::fs::remove_file(&log).unwrap();
    let nodes = ["kwok-a-1", "kwok-a-2"].map(str::to_owned).to_vec();
    assert_eq!(
        result.unwrap(),
        [Decision {
            reason: "Underutilized".into(),
            pods: 7,
            replacements: 1,
            nodes
        }]
    );
}

#[test]
fn decision_with_missing_fields_is_an_error() {
    let log = std::env::temp_dir().join(format!("belay-decisions-bad-{}", std::process::id()));
    std::fs::write(
        &log,
        format!(
            "{}\n",
            json!({ "message": MESSAGE, "command": "Empty/1: delete" })
        ),
    )
    .unwrap();
    let result = read(&log);
    std::fs::remove_file(&log).unwrap();
    assert!(format!("{:#}", result.unwrap_err()).starts_with("invalid decision: "));
}
