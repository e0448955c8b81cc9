use jiff::Timestamp;
use serde_json::Value;

use super::*;
use crate::resource::ConsolidationPlanStatus;

fn executions(status: &Value) -> Vec<decided::Execution> {
    serde_json::from_value::<ConsolidationPlanStatus>(status.clone())
        .unwrap()
        .executions()
}

#[test]
fn patch_replaces_every_field_of_another_command() {
    let requirements = NodeClaimRequirements {
        requirements: json!([{"key": "a", "operator": "Exists"}]),
        ..NodeClaimRequirements::default()
    };
    let replacement = |name: &str| decided::Replacement {
        node_pool: "a".into(),
        node_claim: name.into(),
        requirements: Some(requirements.clone()),
    };
    let bare = decided::Execution::new(Step::Tainting, Timestamp::UNIX_EPOCH);
    let full = decided::Execution {
        step: Step::Withdrawing,
        since: Timestamp::UNIX_EPOCH,
        sources: vec![Source {
            node: "n1".into(),
            node_claim: "c1".into(),
            uid: "u1".into(),
        }],
        node_pools: vec!["a".into()],
        replacements: vec![replacement("a-1"), replacement("a-2")],
        moves: vec![decided::PodMove {
            pod: "shop/web-1".into(),
            workload: "Deployment/web".into(),
            to: "a-2".into(),
        }],
        evicting_since: Some(Timestamp::UNIX_EPOCH),
        savings_per_hour: Some("0.1000".into()),
        withdrawal: Some(Reason::NoPlace.because("full")),
    };
    let mut status = json!({});
    for recorded in [
        vec![full.clone(), bare.clone()],
        vec![bare.clone(), full],
        vec![bare],
        Vec::new(),
    ] {
        json_patch::merge(&mut status, &status_patch(&recorded));
        assert_eq!(executions(&status), recorded);
    }
    assert_eq!(status, json!({}));
}

#[test]
fn record_of_an_earlier_version_keeps_its_replacement() {
    let replacement = json!({"nodePool": "a", "nodeClaim": "a-1"});
    let status = json!({"execution": {
        "step": "Launching", "since": "2026-12-24T12:00:00Z", "message": "", "nodes": ["n1"],
        "nodeClaims": [{"name": "c1", "uid": "u1"}], "nodePools": ["a"], "replacement": replacement,
    }});
    let read = executions(&status);
    assert_eq!(
        (read[0].step, read[0].launches("a-1")),
        (Step::Launching, true)
    );
    assert_eq!(
        status_patch(&read)["execution"]["replacements"],
        json!([replacement])
    );
}
