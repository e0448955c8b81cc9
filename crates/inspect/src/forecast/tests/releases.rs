//! Forecasts snapshots that released versions wrote from `releases/dump.json`. Never edit or regenerate them.
//!
//! | File | Binary | Command |
//! |---|---|---|
//! | `0.3.0.json` | commit `8eace780` | `belay snapshot --from dump.json` |
//! | `0.3.0-anonymized.json` | commit `8eace780` | `belay snapshot --anonymize --from dump.json` |

use belay_forecast::{Drain, NodeSelection, Query};
use belay_plan_types::WarningReason;

use super::*;

/// What version 0.3.0 reports for `belay forecast --all` on the dump and on its snapshots.
const REPORTED: [&str; 5] = [
    "NoNodeForReplacement StatefulSet/shop/db",
    "NoPreStop Rollout/shop/cart",
    "NoReplicaLeft StatefulSet/shop/db",
    "TemplateChanged StatefulSet/shop/db",
    "WebhookLosesBackends Deployment/shop/api",
];

/// Only the sidecar of `api` has a hook, which version 0.3.0 accepted.
const CORRECTIONS: [&str; 1] = ["NoPreStop Deployment/shop/api"];

fn findings(text: &str) -> Vec<String> {
    let cluster = read(text);
    let installation = Installation::find(&cluster, None, "belay-system").unwrap();
    let ForecastInput { input, facts } =
        ForecastInput::from_cluster(cluster, installation, Some(EvictionClient::default()), None).unwrap();
    assert!(facts.warnings.iter().all(|one| one.reason != WarningReason::UnreadableObject), "{:?}", facts.warnings);
    let query = Query::Drain(Drain { nodes: NodeSelection::All, ..Drain::default() });
    let forecast = belay_forecast::forecast(input.builder, input.now, input.options, facts, &query).unwrap();
    forecast.findings.iter().map(|finding| format!("{:?} {}", finding.reason, finding.workload)).collect()
}

#[test]
fn snapshots_of_releases_give_the_same_findings_apart_from_corrections() {
    let table = [
        ("dump", include_str!("releases/dump.json"), true),
        ("0.3.0", include_str!("releases/0.3.0.json"), true),
        ("0.3.0, anonymized", include_str!("releases/0.3.0-anonymized.json"), false),
    ];
    for (name, text, has_names) in table {
        let comparable = |findings: Vec<&str>| {
            let parts = if has_names { usize::MAX } else { 1 };
            let mut findings: Vec<String> =
                findings.iter().map(|finding| finding.split('/').take(parts).collect::<Vec<_>>().join("/")).collect();
            findings.sort_unstable();
            findings
        };
        let actual = findings(text);
        let expected = REPORTED.into_iter().chain(CORRECTIONS).collect();
        assert_eq!(comparable(actual.iter().map(String::as_str).collect()), comparable(expected), "{name}");
    }
}
