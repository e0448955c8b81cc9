//! Checks every render with the strict decoders of Kubernetes 1.33 to 1.37, which reject unknown and duplicate fields.

use std::io::Write as _;
use std::process::Stdio;

use belay_e2e::{process, programs};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::chart;
use crate::matrix;

/// Kinds that are not built into Kubernetes. `live.rs` validates them with a real API server.
const THIRD_PARTY_KINDS: &[(&str, &str)] = &[
    ("monitoring.coreos.com/v1", "PodMonitor"),
    ("monitoring.coreos.com/v1", "ServiceMonitor"),
    ("monitoring.coreos.com/v1", "PrometheusRule"),
    ("cert-manager.io/v1", "Certificate"),
    ("cert-manager.io/v1", "Issuer"),
];

/// The result of decoding one object with one Kubernetes version; see `tests/go/schemas/main.go`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DecodeResult {
    api_version: String,
    kind: String,
    name: String,
    known: bool,
    error: String,
}

/// Decodes each manifest with every Kubernetes version, and returns the results by version.
fn decode_all(manifests: &[String]) -> Vec<(String, Vec<Vec<DecodeResult>>)> {
    let programs = programs::schemas().expect("the schema checkers can be built");
    let by_version = programs.into_iter().map(|(version, program)| {
        let mut child = process::guarded(&program)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the schema checker starts");
        let mut input = child.stdin.take().expect("stdin is piped");
        let output = std::thread::scope(|scope| {
            // Write from a separate thread, so that full pipes cannot deadlock the two processes.
            scope.spawn(move || {
                for manifest in manifests {
                    let line = json!(manifest).to_string() + "\n";
                    input
                        .write_all(line.as_bytes())
                        .expect("the schema checker reads every manifest");
                }
            });
            child.wait_with_output().expect("the schema checker exits")
        });
        assert!(
            output.status.success(),
            "{version}: the schema checker failed"
        );
        let text = String::from_utf8(output.stdout).expect("the output is UTF-8");
        let verdicts: Vec<_> = text
            .lines()
            .map(|line| serde_json::from_str(line).expect("a JSON line"))
            .collect();
        assert_eq!(verdicts.len(), manifests.len(), "{version}");
        (version, verdicts)
    });
    by_version.collect()
}

#[test]
fn every_version_accepts_every_render() {
    let cases = matrix::cases();
    let render = |case: &matrix::Case| {
        chart::template(&case.values, &[]).unwrap_or_else(|error| panic!("{error}"))
    };
    let manifests: Vec<String> = cases.iter().map(render).collect();
    for (version, verdicts) in decode_all(&manifests) {
        for (case, verdicts) in cases.iter().zip(verdicts) {
            for verdict in verdicts {
                let DecodeResult {
                    api_version,
                    kind,
                    name,
                    known,
                    error,
                } = verdict;
                let is_third_party =
                    THIRD_PARTY_KINDS.contains(&(api_version.as_str(), kind.as_str()));
                assert_eq!(
                    known, !is_third_party,
                    "{version}: {}: {api_version} {kind}",
                    case.name
                );
                assert!(
                    is_third_party || error.is_empty(),
                    "{version}: {}: {kind}/{name}: {error}",
                    case.name
                );
            }
        }
    }
}

#[test]
fn unknown_and_duplicate_fields_are_rejected() {
    const HEAD: &str =
        "apiVersion: v1\nkind: Service\nmetadata: {name: web}\nspec:\n  type: ClusterIP\n";
    let manifests = [
        format!("{HEAD}  clusterip: None\n"),
        format!("{HEAD}  type: ClusterIP\n"),
        HEAD.to_owned(),
    ];
    for (version, verdicts) in decode_all(&manifests) {
        let errors: Vec<&str> = verdicts
            .iter()
            .map(|verdicts| verdicts[0].error.as_str())
            .collect();
        assert!(
            errors[0].contains("unknown field \"spec.clusterip\""),
            "{version}: {errors:?}"
        );
        assert!(errors[1].contains("already set"), "{version}: {errors:?}");
        assert_eq!(errors[2], "", "{version}");
    }

    // Confirm the decoders' versions: `hostnameOverride` was added in 1.34, and `evictionResponders` in 1.37.
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "web" }, "spec": { "containers": [] } });
    let pod_with = |key: &str, value: Value| {
        let mut pod = pod.clone();
        pod["spec"][key] = value;
        pod.to_string()
    };
    let manifests = [
        pod_with("hostnameOverride", json!("x")),
        pod_with("evictionResponders", json!([])),
    ];
    let accepted: Vec<Vec<bool>> = decode_all(&manifests)
        .into_iter()
        .map(|(_, verdicts)| {
            verdicts
                .iter()
                .map(|verdicts| verdicts[0].error.is_empty())
                .collect()
        })
        .collect();
    assert_eq!(
        accepted,
        [
            [false, false],
            [true, false],
            [true, false],
            [true, false],
            [true, true]
        ]
    );
}
