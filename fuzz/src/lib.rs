//! The bodies of the fuzz targets, and the invariants that they check for any input.
//!
//! Each function accepts any bytes and panics if an invariant is violated. No state that affects a result is kept
//! between calls, so one input is enough to reproduce a bug.

#![allow(
    clippy::expect_used,
    clippy::panic,
    clippy::missing_panics_doc,
    reason = "a fuzz target reports a bug by panicking"
)]

pub mod archives;
pub mod connection;
mod fill;
pub mod prices;
mod seeds;
pub mod simulation;
mod stage;

use std::collections::BTreeSet;
use std::path::Path;

use belay_busy_rules::expression::{Expression, Inputs};
use belay_cache::settings::Settings;
use belay_config::Config;
use belay_input::Cluster;
use belay_manifests::Manifests;
use belay_testing::TempDir;
use belay_webhook::review::{AdmissionResponse, Eviction, Review};
use jiff::Timestamp;
use serde_json::{Value, json};

pub use seeds::{TARGETS, seeds};

/// Returns the input as text, or `None` if it is not UTF-8. Such input is skipped, because a user cannot have typed it.
fn text(data: &[u8]) -> Option<&str> {
    std::str::from_utf8(data).ok()
}

/// Splits the input of a target with several parsers into its first line, which selects the parser, and the rest.
fn split_first_line(data: &[u8]) -> Option<(&str, &[u8])> {
    let end = data.iter().position(|byte| *byte == b'\n')?;
    Some((text(&data[..end])?, &data[end + 1..]))
}

/// Calls `read` with a temporary file that contains `data`. The path does not depend on the input.
fn with_file<T>(data: &[u8], read: impl FnOnce(&Path) -> T) -> T {
    let dir = TempDir::new();
    let path = dir.path().join("input");
    std::fs::write(&path, data).expect("the temporary directory is writable");
    read(&path)
}

/// Encodes text as Windows PowerShell does.
fn utf16(text: &str) -> Vec<u8> {
    std::iter::once(0xfeff)
        .chain(text.encode_utf16())
        .flat_map(u16::to_le_bytes)
        .collect()
}

/// Returns the snapshot of a cluster.
fn written(cluster: &Cluster) -> Vec<u8> {
    let mut text = Vec::new();
    cluster
        .write(&mut text)
        .expect("writing to memory succeeds");
    text
}

fn assert_one_line(message: &str) {
    assert!(!message.contains('\n'), "{message:?}");
}

/// Checks that the response to a review is valid JSON with the request's UID.
pub fn review(data: &[u8]) {
    let Ok(review) = Review::parse(data) else {
        return;
    };
    let Some(request) = &review.request else {
        return;
    };
    let eviction = request
        .object
        .and_then(|object| serde_json::from_str::<Eviction<'_>>(object.get()).ok());
    if let Some(eviction) = eviction {
        assert!(eviction.uid().is_none_or(|uid| !uid.is_empty()));
    }
    let words = format!("{} {eviction:?}", request.user(), eviction = request.name);
    let bytes = AdmissionResponse::allow_with_warning(words.clone())
        .encode(review.api_version.as_deref(), &request.uid);
    let answer: Value = serde_json::from_slice(&bytes).expect("the response is JSON");
    assert_eq!(
        answer["response"],
        json!({ "uid": request.uid, "allowed": true, "warnings": [words] })
    );
}

/// Posts a body to every endpoint of a webhook with a populated cache. See [`stage::Stage::check`].
pub fn answer(data: &[u8]) {
    kinds_of_answers(data);
}

/// Returns each endpoint's path with its outcome for a body: `allowed`, `denied` or `patched`.
pub fn kinds_of_answers(data: &[u8]) -> Vec<String> {
    let mut kinds = Vec::new();
    stage::with(|stage| kinds = stage.check(data));
    kinds
}

/// Checks that an accepted configuration compiles and can be applied, and that an error includes the file name.
pub fn config(data: &[u8]) {
    let Some(text) = text(data) else { return };
    match Config::parse(Path::new("config.yaml"), text) {
        Ok(config) => {
            let (rules, rule_selectors) = config
                .busy_hints
                .compile()
                .expect("an accepted configuration compiles");
            assert_eq!(rules.len(), rule_selectors.len());
            let settings = Settings::from_config(&config, "belay-system");
            assert!(
                settings.rules.excludes("belay-system") && settings.rules.excludes("kube-system")
            );
            assert!(config.leader_election.renew_deadline < config.leader_election.lease_duration);
            assert_eq!(
                Config::parse(Path::new("config.yaml"), text).expect("it was accepted"),
                config
            );
        }
        Err(error) => assert!(error.to_string().contains("config.yaml"), "{error}"),
    }
}

/// Checks that a busy rule expression that compiles evaluates deterministically on any input.
pub fn expression(data: &[u8]) {
    let Some(text) = text(data) else { return };
    let Ok(expression) = Expression::compile(
        text,
        &["pod", "owner", "linked", "related", "now", "maxBusy"],
    ) else {
        return;
    };
    let pod = json!({ "metadata": { "name": "runner", "labels": { "a": "b", "c": "" }, "annotations": {} },
        "status": { "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }], "count": 3 } });
    let owner = json!({ "status": { "jobId": "7", "ready": true, "items": [1, 2.5, null, "x"], "map": { "k": [] } } });
    let now = Timestamp::UNIX_EPOCH;
    for (owner, linked) in [
        (Some(&owner), vec![&pod, &owner]),
        (Some(&Value::Null), vec![]),
        (None, vec![&Value::Null]),
    ] {
        let inputs = Inputs {
            pod: &pod,
            owner,
            linked: &linked,
            now,
        };
        let (first, second) = (expression.evaluate(&inputs), expression.evaluate(&inputs));
        assert_eq!(first, second, "{text}");
    }
}

/// Checks that a parsed cluster dump round-trips through a snapshot, and that a parse error is one line.
pub fn snapshot(data: &[u8]) {
    match Cluster::from_reader("a file", data) {
        Ok(cluster) => {
            let text = written(&cluster);
            let again = Cluster::from_reader("a snapshot", text.as_slice())
                .expect("a written snapshot can be read");
            assert_eq!(String::from_utf8(written(&again)), String::from_utf8(text));
            // Only an invalid configuration can make anonymization fail.
            let has_configuration = !cluster.info.configurations.is_empty();
            assert!(cluster.anonymised().is_ok() || has_configuration);
        }
        Err(error) => {
            let error = error.to_string();
            assert!(
                error.starts_with("cannot read a file") && !error.contains('\n'),
                "{error}"
            );
        }
    }
}

/// Checks that each pod generated from manifests has a namespace and a unique name, and that a parse error is one line.
pub fn manifests(data: &[u8]) {
    match Manifests::from_reader("a file", data).map(|manifests| manifests.apply("default")) {
        Ok(Ok(applied)) => {
            let names: BTreeSet<_> = applied
                .pods
                .iter()
                .map(|pod| (&pod.metadata.namespace, &pod.metadata.name))
                .collect();
            assert_eq!(names.len(), applied.pods.len());
            assert!(
                names
                    .iter()
                    .all(|(namespace, name)| !namespace.is_empty() && !name.is_empty())
            );
        }
        Ok(Err(too_much)) => assert!(
            too_much
                .to_string()
                .ends_with("reduce the number of replicas in the file")
        ),
        Err(error) => {
            let error = error.to_string();
            assert!(
                error.starts_with("cannot read a file") && !error.contains('\n'),
                "{error}"
            );
        }
    }
}

/// Reads a dump in an archive or another encoding. See [`archives::check`].
pub fn archives(data: &[u8]) {
    archives::check(data);
}

/// Reads a price table and Karpenter's metrics. See [`prices::check`].
pub fn prices(data: &[u8]) {
    prices::check(data);
}

/// Reads a kubeconfig, proxy settings or credentials. See [`connection::check`].
pub fn connection(data: &[u8]) {
    connection::check(data);
}

/// Reads a selector, a schedule or another value that the simulation parses. See [`simulation::check`].
pub fn simulation(data: &[u8]) {
    simulation::check(data);
}
