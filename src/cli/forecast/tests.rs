use std::path::Path;

use belay_forecast::{
    Drain, EvictionClient, FindingReason, NodeSelection, Outage, OutageScope, Query,
};
use belay_kube_rules::IntOrPercent;
use clap::Parser;
use clap::error::ErrorKind;

use super::testing::{CLUSTER, Command, served};
use super::*;

const EXAMPLE: &str = "docs/examples/upgrade-cluster.yaml";

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn parse(line: &str) -> Result<ForecastArgs, ErrorKind> {
    let words = std::iter::once("forecast").chain(line.split_whitespace());
    Command::try_parse_from(words)
        .map(|command| command.args)
        .map_err(|error| error.kind())
}

async fn forecast_example(line: &str) -> anyhow::Result<Forecast> {
    forecast_file(&root().join(EXAMPLE), line).await
}

async fn forecast_file(path: &Path, line: &str) -> anyhow::Result<Forecast> {
    let words = ["forecast", "--from", path.to_str().unwrap()]
        .into_iter()
        .chain(line.split(' '));
    let command = Command::parse_from(words);
    Box::pin(compute(&command.args)).await
}

fn names(words: &[&str]) -> Vec<String> {
    words.iter().copied().map(str::to_owned).collect()
}

#[test]
fn flags_become_the_query() {
    let drain = |nodes| {
        Query::Drain(Drain {
            nodes,
            ..Drain::default()
        })
    };
    let outage = |scope, names, scale_up| {
        Query::Outage(Outage {
            scope,
            names,
            scale_up,
        })
    };
    let tuned = Drain {
        nodes: NodeSelection::All,
        client: EvictionClient::from_flag("cluster-api").unwrap(),
        surge: Some(IntOrPercent::Int(0)),
        parallel: Some(IntOrPercent::Percent(33)),
        timeout_seconds: Some(1200),
        scale_up: true,
        ..Drain::default()
    };
    let table = [
        ("b node/a", drain(NodeSelection::Named(names(&["b", "a"])))),
        (
            "--node-pool a,b --node-pool c",
            drain(NodeSelection::Pools(names(&["a", "b", "c"]))),
        ),
        (
            "-l a=b,c!=d",
            drain(NodeSelection::Selector("a=b,c!=d".to_owned())),
        ),
        ("", drain(NodeSelection::All)),
        ("--all", drain(NodeSelection::All)),
        (
            "--all --evictor cluster-api --surge 0 --parallel 33% --timeout 20m --scale-up",
            Query::Drain(tuned),
        ),
        (
            "--outage zone --scale-up",
            outage(OutageScope::Zone, Vec::new(), true),
        ),
        (
            "--outage node a node/b",
            outage(OutageScope::Node, names(&["a", "b"]), false),
        ),
    ];
    for (line, expected) in table {
        assert_eq!(parse(line).unwrap().query(), expected, "{line}");
    }
}

#[test]
fn invalid_arguments_are_rejected() {
    let table = [
        ("a --all", ErrorKind::ArgumentConflict),
        ("a --node-pool b", ErrorKind::ArgumentConflict),
        ("--node-pool a --selector b", ErrorKind::ArgumentConflict),
        ("--selector a --all", ErrorKind::ArgumentConflict),
        ("--outage node --all", ErrorKind::ArgumentConflict),
        (
            "--outage node --evictor kubectl",
            ErrorKind::ArgumentConflict,
        ),
        ("--outage zone --surge 1", ErrorKind::ArgumentConflict),
        ("--selector a==(", ErrorKind::ValueValidation),
        ("--selector=", ErrorKind::ValueValidation),
        ("--all --parallel 0", ErrorKind::ValueValidation),
        ("--interval 1m", ErrorKind::MissingRequiredArgument),
        ("--serve :8080", ErrorKind::ValueValidation),
        (
            "--serve 127.0.0.1:1 --interval 0",
            ErrorKind::ValueValidation,
        ),
        (
            "--serve 127.0.0.1:1 --fail-on blocked",
            ErrorKind::ArgumentConflict,
        ),
        ("--serve 127.0.0.1:1 -o json", ErrorKind::ArgumentConflict),
        ("--all --surge 101%", ErrorKind::ValueValidation),
        ("--all --timeout soon", ErrorKind::ValueValidation),
        ("--outage node --parallel 2", ErrorKind::ArgumentConflict),
        ("--outage region", ErrorKind::InvalidValue),
        ("--all --evictor other", ErrorKind::InvalidValue),
        ("--all --fail-on never", ErrorKind::InvalidValue),
    ];
    for (line, expected) in table {
        assert_eq!(parse(line).err(), Some(expected), "{line}");
    }
}

#[tokio::test]
async fn fail_on_selects_a_severity_and_all_worse_ones() {
    let mut forecast = forecast_example("--all").await.unwrap();
    forecast
        .findings
        .retain(|finding| finding.reason == FindingReason::NoReplicaLeft);
    let table = [
        ("", 0),
        ("--fail-on blocked", 0),
        ("--fail-on downtime", 4),
        ("--fail-on data-loss", 4),
        ("--fail-on warning", 4),
    ];
    for (flag, expected) in table {
        assert_eq!(
            exit_code(&parse(&format!("--all {flag}")).unwrap(), &forecast).unwrap(),
            expected,
            "{flag}"
        );
    }
}

#[tokio::test]
async fn fail_on_downtime_includes_the_loss_of_stored_data() {
    let mut forecast = forecast_example("--all").await.unwrap();
    forecast.findings.truncate(1);
    let args = parse("--all --fail-on downtime").unwrap();

    for (reason, expected) in [
        (FindingReason::OnlyCopyLost, 4),
        (FindingReason::NodeDataLost, 4),
        (FindingReason::JobInterrupted, 0),
    ] {
        forecast.findings[0].reason = reason;
        forecast.findings[0].severity = reason.severity();
        assert_eq!(exit_code(&args, &forecast).unwrap(), expected, "{reason:?}");
    }
}

#[tokio::test]
async fn dump_without_pods_does_not_pass_fail_on() {
    let dir = belay_testing::TempDir::new();
    let path = dir.write(
        "nodes.yaml",
        "{apiVersion: v1, kind: Node, metadata: {name: node-1}}",
    );
    assert!(
        forecast_file(&path, "--all")
            .await
            .unwrap()
            .findings
            .is_empty()
    );
    let error = forecast_file(&path, "--all --fail-on blocked")
        .await
        .unwrap_err();
    assert!(error.to_string().contains("no pods"), "{error}");
}

#[tokio::test]
async fn input_that_is_known_to_be_incomplete_does_not_pass_fail_on() {
    const ONE_NAMESPACE: &str = r#"
{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node-1"}}
{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a", "namespace": "shop"}, "spec": {"nodeName": "node-1"}}
"#;
    const FAILED_LIST: &str = r#"{"apiVersion": "belay.dev/v1alpha1", "kind": "ClusterSnapshot", "format": 1,
        "unread": [{"kind": "PodDisruptionBudget", "message": "it is forbidden"}]}"#;
    const BAD_BUDGET: &str = r#"{"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "a"}, "spec": 1}"#;
    const BAD_SERVICE: &str =
        r#"{"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}, "spec": 1}"#;
    const TRUNCATED: &str = r#"{"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "meta"#;
    // The rest of the input, the flags, a part of a warning, and the exit code. `None` is an error.
    let table = [
        (
            "",
            "--all --fail-on blocked",
            "only contains pods from shop",
            Some(0),
        ),
        (FAILED_LIST, "--all", "it is forbidden", Some(0)),
        (
            FAILED_LIST,
            "--all --fail-on blocked",
            "it is forbidden",
            None,
        ),
        (
            FAILED_LIST,
            "--all --fail-on data-loss",
            "it is forbidden",
            Some(4),
        ),
        (
            BAD_BUDGET,
            "--outage node --fail-on blocked",
            "cannot parse",
            None,
        ),
        (
            BAD_SERVICE,
            "--outage node --fail-on blocked",
            "cannot parse",
            Some(0),
        ),
        (
            TRUNCATED,
            "--outage node --fail-on blocked",
            "truncated",
            None,
        ),
    ];
    for (rest, line, warning, expected) in table {
        let dir = belay_testing::TempDir::new();
        let path = dir.write("cluster.json", &format!("{ONE_NAMESPACE}{rest}"));
        let forecast = forecast_file(&path, line).await.unwrap();
        assert!(
            forecast
                .warnings
                .iter()
                .any(|one| one.message.contains(warning)),
            "{line}: {forecast:?}"
        );
        assert_eq!(
            exit_code(&parse(line).unwrap(), &forecast).ok(),
            expected,
            "{line} {rest}"
        );
    }
}

#[tokio::test]
async fn unknown_node_is_an_error() {
    let error = forecast_example("node-9").await.unwrap_err();
    assert!(error.to_string().contains("node-9"), "{error}");
}

#[tokio::test]
async fn json_is_the_unchanged_forecast() {
    let forecast = forecast_example("--all").await.unwrap();
    let json = serde_json::to_value(Report {
        forecast: &forecast,
        is_wide: true,
    })
    .unwrap();
    assert_eq!(json, serde_json::to_value(&forecast).unwrap());
    // The guide describes these two findings.
    let findings = [
        (0, "BudgetAllowsNone", "StatefulSet/shop/db"),
        (1, "NoReplicaLeft", "Deployment/shop/checkout"),
    ];
    for (index, reason, workload) in findings {
        let finding = &json["findings"][index];
        assert!(
            finding["reason"] == reason && finding["workload"] == workload,
            "{json:#}"
        );
    }
}

#[tokio::test]
async fn documented_output_is_up_to_date() {
    let table = [
        (
            "docs/guides/cluster-upgrade.md",
            "--node-pool general --evictor eks",
        ),
        ("docs/guides/cluster-upgrade.md", "--outage zone"),
        (
            "docs/guides/pull-requests.md",
            "--all -f docs/examples/change.yaml",
        ),
    ];
    for (name, line) in table {
        let mut page = Page::new(None, false);
        write_screen(&mut page, &forecast_example(line).await.unwrap());
        belay_testing::generated::assert_console_output(
            name,
            &format!("belay forecast {line} --from {EXAMPLE}"),
            page.text(),
        );
    }
}

#[test]
fn flag_that_the_client_does_not_support_is_rejected() {
    for (line, is_valid) in [
        ("--evictor belay --maintenance 5m --parallel 1", true),
        ("--evictor cluster-autoscaler --parallel 2", true),
        ("--maintenance 5m", false),
        ("--evictor belay --maintenance 169h", false),
        ("--evictor belay --parallel 2", true),
        ("--evictor belay --surge 1", false),
        ("--evictor cluster-autoscaler --surge 1", false),
    ] {
        assert_eq!(
            parse(line).unwrap().check_client().is_ok(),
            is_valid,
            "{line}"
        );
    }
}

#[tokio::test]
async fn each_node_is_forecast_with_its_client() {
    let eks = "eks.amazonaws.com/nodegroup";
    let mixed = CLUSTER
        .replacen(eks, "cloud.google.com/gke-nodepool", 1)
        .replacen(eks, "pool", 1);
    for (dump, flags, expected) in [
        (CLUSTER, "--evictor auto", "eks: node-1 node-2 node-3"),
        (
            &CLUSTER.replace(eks, "pool"),
            "--evictor auto",
            "kubectl: node-1 node-2 node-3",
        ),
        (
            &mixed,
            "--evictor auto",
            "eks: node-3; gke: node-1; kubectl: node-2",
        ),
        (
            &mixed,
            "--evictor auto -l !pool",
            "eks: node-3; gke: node-1",
        ),
        (
            &mixed.replace("{pool: general", "{eks.amazonaws.com/compute-type: fargate"),
            "--evictor auto",
            "eks: node-3; gke: node-1",
        ),
        (&mixed, "--evictor kured", "kured: node-1 node-2 node-3"),
        (CLUSTER, "--all", "eks: node-1 node-2 node-3"),
        (CLUSTER, "--node-pool general", "eks: node-1 node-2 node-3"),
        (&mixed, "-l !pool", "eks: node-3; gke: node-1"),
        (
            &CLUSTER.replacen(
                &format!("{eks}: general"),
                "cloud.google.com/gke-nodepool: other",
                1,
            ),
            "--node-pool general,other",
            "eks: node-2 node-3; gke: node-1",
        ),
    ] {
        let describe = |forecast: &Forecast| {
            let nodes: Vec<&str> = forecast.nodes.iter().map(|node| &*node.name).collect();
            format!("{}: {}", forecast.client().flag(), nodes.join(" "))
        };
        let parts = served(dump, flags).await.unwrap();
        let actual: Vec<String> = parts.iter().map(describe).collect();
        assert_eq!(actual.join("; "), expected, "{flags}");

        // Without --serve, one forecast has the same nodes and findings.
        let combined = forecast_dump(dump, flags).await;
        assert_eq!(
            subjects(std::slice::from_ref(&combined)),
            subjects(&parts),
            "{flags}"
        );
        assert_eq!(combined.input.premise.is_some(), parts.len() > 1, "{flags}");
    }
}

#[tokio::test]
async fn named_nodes_are_drained_by_kubectl() {
    let forecast = forecast_dump(CLUSTER, "node-1").await;
    assert_eq!(forecast.client().flag(), "kubectl");
}

async fn forecast_dump(dump: &str, flags: &str) -> Forecast {
    let directory = belay_testing::TempDir::new();
    forecast_file(&directory.write("dump.yaml", dump), flags)
        .await
        .unwrap()
}

/// Returns the result of each node, and each finding's reason and workload.
fn subjects(forecasts: &[Forecast]) -> std::collections::BTreeSet<String> {
    let nodes = forecasts.iter().flat_map(|forecast| &forecast.nodes);
    let findings = forecasts.iter().flat_map(|forecast| &forecast.findings);
    nodes
        .map(|node| format!("{:?} {}", node.result, node.name))
        .chain(findings.map(|one| format!("{:?} {}", one.reason, one.workload)))
        .collect()
}

#[tokio::test]
async fn nodes_of_cluster_api_get_a_hint_unless_the_client_was_chosen() {
    let node = r"---
apiVersion: v1
kind: Node
metadata: {name: node-4, annotations: {cluster.x-k8s.io/machine: md-0-abcde}}
";
    let dump = format!(
        "{}{node}",
        CLUSTER.replace("eks.amazonaws.com/nodegroup", "pool")
    );
    for (flags, has_hint) in [
        ("--all", true),
        ("--evictor auto", true),
        ("--evictor kubectl", false),
        ("node-1", false),
    ] {
        let hint = forecast_dump(&dump, flags).await.input.premise;
        let names_client = hint.is_some_and(|one| one.message.contains("--evictor cluster-api"));
        assert_eq!(names_client, has_hint, "{flags}");
    }
}

#[tokio::test]
async fn cordon_of_all_nodes_is_stated_before_the_findings() {
    for (flags, is_stated) in [
        ("--all --evictor belay", true),
        ("--all --evictor belay --maintenance 5m", false),
        ("node-1 --evictor belay", false),
    ] {
        let premise = forecast_dump(CLUSTER, flags).await.input.premise;
        let suggests_flag = premise.is_some_and(|one| one.message.contains("--maintenance"));
        assert_eq!(suggests_flag, is_stated, "{flags}");
    }
}

#[tokio::test]
async fn serve_rejects_incomplete_input() {
    let with_header = |fields: &str| {
        format!(
            "apiVersion: belay.dev/v1alpha1\nkind: ClusterSnapshot\nformat: 1\n{fields}\n---\n{CLUSTER}"
        )
    };
    for (dump, flags, expected) in [
        (
            with_header("unread: [{kind: CSINode, message: timed out}]"),
            "",
            "CSINode: timed out",
        ),
        (
            with_header("forecast: {unread: [{kind: Rollout, message: forbidden}]}"),
            "",
            "Rollout: forbidden",
        ),
        (
            CLUSTER.replace("kind: Pod\n", "kind: Other\n"),
            "",
            "no pods",
        ),
        (CLUSTER.to_owned(), "-n typo", "namespace typo"),
    ] {
        let error = served(&dump, flags)
            .await
            .map(drop)
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
    // Only an installed webhook has a configuration.
    served(
        &with_header("unread: [{kind: ConfigMap, message: forbidden}]"),
        "",
    )
    .await
    .unwrap();
}
