use std::path::Path;

use belay_config::Consolidation;
use belay_messages::Reason;
use belay_plan::MinSavings;
use belay_scheduler::scheduler::Search;
use clap::Parser;

use super::*;

const EXAMPLE: &str = "docs/examples/eks-cluster.yaml";

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    args: PlanArgs,
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

async fn report(file: &str, format: &str) -> Report {
    let path = root().join(file);
    let command =
        Command::parse_from(["plan", "--from", path.to_str().unwrap(), "--output", format]);
    compute(&command.args).await.unwrap().0
}

#[tokio::test]
async fn documented_output_is_up_to_date() {
    let mut page = Page::new(None, false);
    report(EXAMPLE, "text").await.write(&mut page);
    let command = format!("belay plan --from {EXAMPLE}");
    belay_testing::generated::assert_console_output("docs/guides/plan.md", &command, page.text());
}

#[tokio::test]
async fn only_formats_that_show_the_next_command_search_for_it() {
    for (format, has_command) in [
        ("text", false),
        ("html", false),
        ("wide", true),
        ("json", true),
    ] {
        let status = serde_json::to_value(report(EXAMPLE, format).await).unwrap()["status"].take();
        assert_eq!(status["command"].is_object(), has_command, "{format}");
        assert!(status["target"]["steps"][0].is_object(), "{format}");
    }
}

#[tokio::test]
async fn input_without_nodes_gets_no_total() {
    let mut page = Page::new(None, false);
    report("src/cli/plan/tests/no-nodes.yaml", "text")
        .await
        .write(&mut page);
    assert!(
        page.text().starts_with("No plan: the input has no nodes."),
        "{}",
        page.text()
    );
    assert!(!page.text().contains("0 nodes"), "{}", page.text());
}

#[tokio::test]
async fn listed_type_without_a_usable_price_gets_a_warning() {
    let cluster = root().join("docs/examples/karpenter-cluster.yaml");
    let directory = belay_testing::TempDir::new();
    for row in ["0,Linux", ",Linux", "unavailable,Linux", "0.376,Windows"] {
        let table = format!("instance_type,price,os\nm6i.2xlarge,0.384,Linux\nm6i.xlarge,{row}\n");
        let prices = directory.write("prices.csv", &table);
        let command = Command::parse_from([
            "plan",
            "--from",
            cluster.to_str().unwrap(),
            "--prices",
            prices.to_str().unwrap(),
        ]);

        let (report, _) = compute(&command.args).await.unwrap();
        let warnings = format!("{:?}", report.status.savings.warnings);
        assert!(
            warnings.contains("no price for 4 nodes, such as m6i.xlarge ("),
            "{row}: {warnings}"
        );
    }
}

#[tokio::test]
async fn excluded_namespace_keeps_nodes_only_in_execute_mode() {
    let cluster = root().join("docs/examples/karpenter-cluster.yaml");
    let directory = belay_testing::TempDir::new();
    for (mode, exclusion, is_blocked) in [
        (
            "Execute",
            "evictionHold: {excludedNamespaces: [shop]}",
            true,
        ),
        ("Execute", "scope: {namespaces: [billing]}", true),
        ("Execute", "scope: {namespaces: null}", false),
        (
            "Advise",
            "evictionHold: {excludedNamespaces: [shop]}",
            false,
        ),
    ] {
        let values =
            format!("consolidation: {{mode: {mode}, executeNodePools: [web]}}\n{exclusion}");
        let config = directory.write("values.yaml", &values);
        let command = Command::parse_from([
            "plan",
            "--from",
            cluster.to_str().unwrap(),
            "--config",
            config.to_str().unwrap(),
        ]);

        let (report, _) = compute(&command.args).await.unwrap();
        let nodes = report.status.savings.nodes;
        let node = nodes.iter().find(|node| node.name == "web-2").unwrap();
        assert_eq!(
            node.reason == Some(Reason::ExcludedNamespace),
            is_blocked,
            "{values}: {node:?}"
        );
    }
}

#[test]
fn search_flags_override_the_configuration() {
    let text = "consolidation: {search: Prefixes, minSavings: 5%}";
    let configured = Consolidation::parse(Path::new("values.yaml"), text).unwrap();
    let table = [
        ("plan", Search::Prefixes, MinSavings::Percent(5.0)),
        ("plan --search Full", Search::Full, MinSavings::Percent(5.0)),
        (
            "plan --min-savings 0",
            Search::Prefixes,
            MinSavings::PerHour(0.0),
        ),
        (
            "plan --min-savings 10%",
            Search::Prefixes,
            MinSavings::Percent(10.0),
        ),
    ];
    for (line, search, min_savings) in table {
        let options = Command::parse_from(line.split(' '))
            .args
            .search
            .options(&configured);
        assert_eq!(
            (options.search, options.min_savings),
            (search, min_savings),
            "{line}"
        );
    }
}

#[test]
fn invalid_min_savings_is_rejected() {
    for value in ["-1", "101%", "NaN", "some"] {
        let error = Command::try_parse_from(["plan", "--min-savings", value])
            .err()
            .unwrap();
        assert_eq!(
            error.kind(),
            clap::error::ErrorKind::ValueValidation,
            "{value}"
        );
    }
}
