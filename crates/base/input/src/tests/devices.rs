//! Tests devices and admission inputs in snapshots, with and without anonymization.

use std::collections::BTreeMap;

use belay_objects::{FitQuery, Options};
use belay_plan::PlanOptions;
use belay_planner::plan;
use belay_scheduler::Builder;
use belay_scheduler::fit::fit;
use belay_scheduler::template::templates;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::written::{cluster, objects, written};
use super::*;

const LAB: &str = include_str!("devices.yaml");

/// Returns the results of `fit`, `template` and `plan` for a snapshot.
fn simulation_results(snapshot: &str) -> Value {
    let builder = || {
        let mut builder = Builder::default();
        cluster(snapshot)
            .1
            .for_each_object(&mut |object| builder.add_object(object))
            .unwrap();
        builder
    };
    let (now, options) = (
        Timestamp::from_second(1_800_000_000).unwrap(),
        Options::default,
    );
    json!({
        "fit": fit(builder(), now, options(), FitQuery::default()).unwrap(),
        "template": templates(builder(), now, options(), &[]).unwrap(),
        "plan": plan(&builder().finish(now, options()), &PlanOptions::default(), &mut || true),
    })
}

/// Clears the messages in a result, and replaces each name with the index of its first occurrence.
fn normalize_names(value: &mut Value, field: &str, numbers: &mut BTreeMap<String, usize>) {
    const SENTENCES: [&str; 5] = ["message", "diagnosis", "differences", "labels", "because"];
    const WORDS: [&str; 8] = [
        "reason", "cpu", "memory", "driver", "source", "decision", "result", "zones",
    ];
    match value {
        Value::String(text) if SENTENCES.contains(&field) => text.clear(),
        Value::String(text) if !WORDS.contains(&field) => {
            let next = numbers.len();
            *value = (*numbers.entry(text.clone()).or_insert(next)).into();
        }
        Value::Array(items) => items
            .iter_mut()
            .for_each(|item| normalize_names(item, field, numbers)),
        Value::Object(map) if field == "labels" => *value = map.len().into(),
        Value::Object(map) => map
            .iter_mut()
            .for_each(|(key, item)| normalize_names(item, key, numbers)),
        _ => {}
    }
}

#[test]
fn devices_of_all_api_versions_are_written_as_v1() {
    let (_dir, lab) = cluster(LAB);
    let text = written(&lab);
    assert!(
        !text.contains("v1beta") && !text.contains("basic"),
        "{text}"
    );
    let expected = objects(lab);
    for kind in &Kind::ALL[Kind::ALL
        .iter()
        .position(|kind| *kind == Kind::LimitRange)
        .unwrap()..]
    {
        assert!(
            expected.iter().any(|object| object.kind() == *kind),
            "no {kind:?}"
        );
    }
    assert_eq!(objects(cluster(&text).1), expected);
}

#[test]
fn anonymization_preserves_placement_and_device_allocation() {
    let (_dir, lab) = cluster(LAB);
    let before = written(&lab);
    let after = written(&lab.anonymised().unwrap());
    for secret in [
        "lab-", "\"lab\"", "acme", "research", "monitor", "proxy", "card-", "wanted", "modest",
        "uid-of",
    ] {
        assert!(
            before.contains(secret) && !after.contains(secret),
            "{secret}: {after}"
        );
    }
    let (mut before, mut after) = (simulation_results(&before), simulation_results(&after));
    assert_eq!(before["fit"]["freshNodes"][0]["count"], 2, "{before:#}");
    assert_eq!(
        before["template"]["templates"][0]["free"]["cpu"], "6600m",
        "{before:#}"
    );
    normalize_names(&mut before, "", &mut BTreeMap::new());
    normalize_names(&mut after, "", &mut BTreeMap::new());
    assert_eq!(format!("{before:#}"), format!("{after:#}"));
}

#[test]
fn snapshot_without_device_kinds_reports_them_unread() {
    let header = json!({"apiVersion": "belay.dev/v1alpha1", "kind": "ClusterSnapshot", "format": 1, "read": ["Node", "Pod"]});
    let (_dir, old) =
        cluster(&json!({"apiVersion": "v1", "kind": "List", "items": [header]}).to_string());
    assert!(old.info.has_read(Kind::Pod) && !old.info.has_read(Kind::ResourceSlice));
}

#[test]
fn v1alpha2_resource_claims_are_ignored() {
    let claim = "apiVersion: resource.k8s.io/v1alpha2\nkind: ResourceClaim\nmetadata: {name: a}\n";
    assert_eq!(objects(cluster(claim).1), []);
}
