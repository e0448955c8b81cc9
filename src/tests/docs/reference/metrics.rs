//! Generates `docs/reference/metrics.md` from the output of the metrics registry.

use webhook_server::Telemetry;

use super::{assert_page, code_list, list_item};
use crate::cli::testing::{CLUSTER, served};
use crate::server::forecast::metrics::Summary;
use crate::server::metrics::ServerMetrics;
use belay_metrics::Metrics;

const INTRODUCTION: &str = "\
The webhook and the controller serve Prometheus metrics at `/metrics`, on port 8080 by default. Only the webhook serves
the `belay_webhook_…` metrics. Other metrics that belong to one component are 0 or absent in the other component.
Labels are in parentheses. To set up scraping, see [Monitoring](../operations/monitoring.md).";

/// Label values that the help texts do not list.
const LABEL_VALUES: &str = "\
## Label values

[Reasons](reasons.md) describes the label values of evictions, holds, policies and forecasts.
[`reasons.json`](schemas/reasons.json) describes those of plans and consolidation commands. These are the others:

- `kind` of `belay_writes_total`: `Certificates`, `ConsolidationPlan`, `ConsolidationPlanStatus`, `Deployment`, `Event`,
  `EvictionHold`, `EvictionHoldStatus`, `HandoverPolicyStatus`,
  `HorizontalPodAutoscaler`, `Node`, `NodeClaim`, `Owner` (deletions of the owners of idle pods), `Pod` (hints and
  deletion costs), `PodEviction`, `PodStatus` (nominated nodes), `ReplicaSet`, `Rollout` and `ScaledObject`.
- `phase` of `belay_holds`: `Pending`, `Active`, `Released` and `Completed`.
- `state` of `belay_busy_pods`: a [busy state](../concepts/busy-rules.md).
- `reason` of `belay_webhook_handshake_failures_total`: `PeerRefused`, `ClientRejected`, `NoCertificate`, `Timeout`, `Protocol` and
  `PeerClosed`.
- `reason` of `belay_webhook_requests_unserved_total`: `Overloaded`, `Panicked` and `TimedOut`, and for requests that
  could not be read `TooLarge`, `NoRoom`, `SlowBody` and `BrokenBody`.
- `step` of `belay_certificate_rotation_step`: `Create`, `Adopt`, `PatchBundles`, `Publish`, `Record`, `Activate`,
  `Retire` and `Damaged`.";

/// Returns the label names of the first sample of a series.
fn labels<'a>(encoded: &'a str, series: &str) -> Vec<&'a str> {
    let sample = encoded.lines().find_map(|line| {
        line.strip_prefix(series)?
            .strip_prefix('{')?
            .split_once("} ")
    });
    let pairs = sample.into_iter().flat_map(|(pairs, _)| pairs.split("\","));
    pairs
        .filter_map(|pair| Some(pair.split_once("=\"")?.0))
        .collect()
}

/// Returns the heading of a metric's section and its list item, given the rest of its `# TYPE` line.
fn entry(encoded: &str, declaration: &str) -> (&'static str, String) {
    let (family, kind) = declaration.split_once(' ').unwrap();
    let help_prefix = format!("# HELP {family} ");
    let help = encoded
        .lines()
        .find_map(|line| line.strip_prefix(help_prefix.as_str()))
        .unwrap();
    let name = if kind == "counter" {
        format!("{family}_total")
    } else {
        family.to_owned()
    };
    let series = if kind == "histogram" {
        format!("{family}_count")
    } else {
        name.clone()
    };
    let (heading, help) = match (kind, help.strip_suffix(" Reported by the leader.")) {
        ("counter", _) => ("Counters", help),
        ("gauge", None) if family.starts_with("belay_forecast_") => {
            ("Gauges of `belay forecast --serve`", help)
        }
        ("gauge", None) => ("Gauges", help),
        ("gauge", Some(rest)) => ("Gauges that the leader reports", rest),
        ("histogram", _) => ("Histograms", help),
        _ => panic!("{family} has the unknown type {kind}"),
    };
    let names = labels(encoded, &series);
    // The section and the list of labels make these phrases redundant.
    let help = help
        .trim_start_matches("Number of ")
        .trim_start_matches("Current number of ");
    let mut description = help.replace(&format!(", by {}.", names.join(" and ")), ".");
    description[..1].make_ascii_uppercase();
    (heading, list_item(&name, &code_list(names), &description))
}

#[tokio::test]
async fn page_is_up_to_date() {
    // Labels only appear in the output of a metric that has a sample.
    let all = ServerMetrics::new();
    all.count_everything();
    let metrics = all.registry;
    metrics.register(Telemetry::register).count_everything();
    let forecast = Summary::default().next(&served(CLUSTER, "").await.unwrap());
    let encoded = metrics.encode().unwrap() + &forecast.encode().unwrap();
    let declarations = encoded
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE "));
    let mut entries: Vec<_> = declarations
        .map(|declaration| entry(&encoded, declaration))
        .collect();
    entries.sort();
    let mut blocks = vec![INTRODUCTION.to_owned()];
    for section in entries.chunk_by(|first, second| first.0 == second.0) {
        blocks.push(format!("## {}", section[0].0));
        blocks.push(
            section
                .iter()
                .map(|(_, item)| item.as_str())
                .collect::<Vec<_>>()
                .join("\n"),
        );
    }
    blocks.push(LABEL_VALUES.to_owned());
    assert_page("metrics", "Metrics", &blocks);
}

#[test]
fn page_lists_every_kind_of_write() {
    let encoded = Metrics::default().encode().unwrap();
    let kinds: Vec<&str> = encoded
        .lines()
        .filter_map(|line| line.strip_prefix("belay_writes_total{kind=\""))
        .map(|rest| rest.split_once('"').unwrap().0)
        .collect();
    assert!(!kinds.is_empty(), "{encoded}");

    for kind in kinds {
        assert!(
            LABEL_VALUES.contains(&format!("`{kind}`")),
            "{kind} is not listed"
        );
    }
}
