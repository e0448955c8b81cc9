//! Runs the example of the README and the quick start, from a blocked forecast to a finished drain.

use std::path::Path;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Cluster, Namespace, test_alone};
use belay_testing::generated::assert_console_output;
use belay_testing::repository;

const README: &str = "README.md";
const QUICK_START: &str = "docs/getting-started/quickstart.md";

#[test]
fn example_goes_from_blocked_to_drained() {
    test_alone("example", async |ns: &Namespace| {
        let cluster = ns.cluster();
        // The pages show this node's name, so the pods must start there.
        cluster.add_nodes(&["node-1".to_owned()]).await?;
        let node = run(cluster, &(common_block("kubectl apply")? + "echo $node")).await?;
        ensure!(node.trim_end().ends_with("node-1"), "{node}");
        cluster.add_nodes(&["node-2".to_owned()]).await?;

        let forecast = r#"belay forecast "$node" -n belay-shop"#;
        let output = run(cluster, forecast).await?;
        let server = cluster.control_plane().server().ip().to_string();
        let excerpt = findings(&output)?.replace(&server, "example.com");
        for page in [README, QUICK_START] {
            assert_console_output(page, forecast, &excerpt);
        }

        run(cluster, &common_block("kubectl patch")?).await?;

        let drain = r#"belay drain "$node" --pod-selector example=belay-shop"#;
        let output = run(cluster, &format!("{drain} --yes --accept restarts")).await?;
        let start = output.rfind("Finished 1").context("no summary")?;
        let summary = format!("…\n{}\n", output[start..].trim_end());
        for page in [README, QUICK_START] {
            assert_console_output(page, drain, &summary);
        }
        Ok(())
    });
}

/// Returns the README's code block that starts with this command. The quick start must have the same block.
fn common_block(command: &str) -> anyhow::Result<String> {
    let read = |page| std::fs::read_to_string(repository().join(page));
    let readme = read(README)?;
    let block = readme
        .split("```sh\n")
        .find(|text| text.starts_with(command))
        .and_then(|text| text.split("```").next())
        .with_context(|| format!("{README} has no block that starts with {command}"))?;
    ensure!(
        read(QUICK_START)?.contains(block),
        "{QUICK_START} lacks {block}"
    );
    Ok(block.to_owned())
}

/// Runs commands in the repository's root, as a reader does. Returns their standard output.
async fn run(cluster: &Cluster, commands: &str) -> anyhow::Result<String> {
    let script = format!(
        r#"cd "$ROOT"; node=node-1; belay() {{ "$BELAY" "$@"; }}; kubectl() {{ "$KUBECTL" "$@"; }}; {commands}"#
    );
    cluster
        .tool(Path::new("/bin/sh"), ["-ec", &script])
        .env("ROOT", repository())
        .env("BELAY", cluster.belay_binary().await?)
        .env("KUBECTL", &cluster.programs().kubectl)
        .ok()
        .await
}

/// Returns a forecast up to its first duration, which depends on how fast the pod started.
fn findings(forecast: &str) -> anyhow::Result<String> {
    let last = "Deployment/belay-shop/checkout";
    let (before, _) = forecast
        .split_once(last)
        .with_context(|| forecast.to_owned())?;
    Ok(format!("{before}{last} …\n"))
}
