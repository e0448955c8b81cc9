//! Compares `explain pod` with the recorded results of Cluster Autoscaler's code for 590 pods.
//!
//! The fixture has the result of the default drainability rules for each pod, at the commit that the file
//! specifies. The pods cover each value of nine properties, alone and in pairs, unusual owners and spellings, and each
//! time limit to the second. `unseen` marks pods that a running autoscaler never passes to its rules. `ownerGone` marks
//! pods whose controller was deleted.

use std::sync::Arc;

use parking_lot::Mutex;

use super::*;

/// Serves the pod of a recorded case, its PodDisruptionBudgets and its controller.
fn answer(case: &Value, request_line: &str) -> Reply {
    let meta = &case["pod"]["metadata"];
    let is_requested = |owner: &Value| {
        let [version, kind, name] =
            ["apiVersion", "kind", "name"].map(|key| owner[key].as_str().unwrap());
        request_line.contains(&format!("/{version}/"))
            && request_line.ends_with(&format!("/{}s/{name}", kind.to_lowercase()))
    };
    if request_line.ends_with("/pods/pod") {
        Reply::Json(case["pod"].clone())
    } else if request_line.ends_with("/poddisruptionbudgets") {
        let recorded_budgets = case["budgets"].as_array().unwrap().iter();
        list(
            &recorded_budgets
                .filter(|budget| budget["metadata"]["namespace"] == meta["namespace"])
                .cloned()
                .collect::<Vec<_>>(),
        )
    } else if case["ownerGone"] != true
        && meta["ownerReferences"]
            .as_array()
            .into_iter()
            .flatten()
            .any(is_requested)
    {
        Reply::Json(json!({"metadata": {}}))
    } else {
        Reply::Status(404, "there is no such thing")
    }
}

/// Returns the verdicts that match a recorded case, and text that the reason must contain.
fn expected(case: &Value) -> (&'static [&'static str], &'static str) {
    let owners = case["pod"]["metadata"]["ownerReferences"].as_array();
    let has_controller = owners
        .into_iter()
        .flatten()
        .any(|owner| owner["controller"] == true);
    match (
        case["outcome"].as_str().unwrap(),
        case["rule"].as_str().unwrap_or_default(),
    ) {
        _ if case["unseen"].is_string() => (&["Goes", "Ignored"], ""),
        ("skip", _) | ("drain", "DaemonSet") => (&["Ignored"], ""),
        ("drain" | "undefined", _) => (&["Goes"], ""),
        ("wait", _) => (&["Stays"], "on-completion"),
        ("block", "ReplicaCount") => (&["Stays"], "was not found"),
        ("block", "Replicated") if !has_controller => (&["Stays"], "no controller"),
        ("block", "Replicated") => (&["Stays"], "custom kind"),
        ("block", "System") => (&["Stays"], "kube-system"),
        ("block", "NotSafeToEvict") => (&["Stays"], "\"false\""),
        ("block", "LocalStorage") => (&["Stays"], "uses local storage"),
        ("block", "PDB") => (&["Stays"], "allows 0 disruptions"),
        other => panic!("{other:?}"),
    }
}

/// Returns whether ranking must treat the pod as blocking its node, or `None` if that depends on a flag or a budget.
fn must_stay(case: &Value) -> Option<bool> {
    let meta = &case["pod"]["metadata"];
    match case["rule"].as_str() {
        _ if case["unseen"].is_string() || meta["deletionTimestamp"].is_string() => Some(false),
        Some("NotSafeToEvict" | "OnCompletion") => Some(true),
        Some("Replicated") if meta["ownerReferences"].is_null() => Some(true),
        Some("Replicated" | "ReplicaCount" | "System") => None,
        _ => Some(false),
    }
}

#[tokio::test]
async fn predictions_match_recorded_cluster_autoscaler_results() {
    let records: Value = serde_json::from_str(include_str!(
        "../../../../tests/fixtures/cluster-autoscaler-drainability.json"
    ))
    .unwrap();
    let now: Timestamp = records["now"].as_str().unwrap().parse().unwrap();
    let cases = records["cases"].as_array().unwrap();
    assert_eq!(cases.len(), 590);
    let current = Arc::new(Mutex::new(Value::Null));
    let served = Arc::clone(&current);
    let api =
        ApiServer::start(move |request| answer(&served.lock(), &request.method_and_path)).await;
    let config = testing::config("evictionHold: {enabled: false}");
    let mut differences = Vec::new();
    for case in cases {
        current.lock().clone_from(case);
        let namespace = case["pod"]["metadata"]["namespace"].as_str().unwrap();
        let fetched = fetch::pod(&api.client, &config, "belay-system", namespace, "pod")
            .await
            .unwrap();
        let (report, _) = render(&pod::explain(&fetched, now));
        let (prediction, stays) = (&report["removers"][0], report["mustStay"].is_string());
        // The records end when a node is selected. A PodDisruptionBudget can still deny the eviction that follows.
        let (verdicts, expected_text) = match expected(case) {
            (["Goes"], _) if report["eviction"]["blockedBy"].is_string() => {
                (&["Stays"][..], "Kubernetes denies")
            }
            recorded => recorded,
        };
        let agrees = verdicts
            .iter()
            .any(|verdict| prediction["verdict"] == *verdict)
            && prediction["because"]
                .as_str()
                .unwrap()
                .contains(expected_text)
            && must_stay(case).is_none_or(|expected| expected == stays);
        if !agrees {
            differences.push(format!(
                "{}: {} by {}, not {prediction} ({stays})",
                case["name"], case["outcome"], case["rule"]
            ));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
