//! Runs the quick start, from a forecast of downtime to a drain that Belay holds.

use std::path::Path;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Cluster, Namespace, test_alone};
use belay_testing::generated::assert_console_output;
use belay_testing::repository;
use serde_json::json;

const QUICK_START: &str = "docs/getting-started/quickstart.md";

#[test]
fn quick_start_goes_from_downtime_to_a_handover() {
    test_alone("example", async |ns: &Namespace| {
        let cluster = ns.cluster();
        // The page shows this node's name, so the pod must start there.
        cluster.add_nodes(&["node-1".to_owned()]).await?;
        let node = run(cluster, &(block("kubectl apply")? + "echo $node")).await?;
        ensure!(node.trim_end().ends_with("node-1"), "{node}");
        cluster.add_nodes(&["node-2".to_owned()]).await?;

        let forecast = r#"belay forecast "$node" -n belay-shop"#;
        let output = run(cluster, forecast).await?;
        let server = cluster.control_plane().server().ip().to_string();
        let excerpt = findings(&output)?.replace(&server, "example.com");
        assert_console_output(QUICK_START, forecast, &excerpt);

        let values = json!({"evictionHold": {"defaultPolicy": {"enabled": true}}});
        cluster.install_belay(values).await?;

        let drain = format!("{{ {} }} 2>&1", block("kubectl drain")?);
        let output = run(cluster, &drain).await?;
        for line in [
            "denied the request: belay: holding checkout-",
            "node/node-1 drained",
        ] {
            ensure!(output.contains(line), "{output}");
        }

        let output = run(cluster, &block("kubectl get evictionholds")?).await?;
        ensure!(output.contains("HandedOver"), "{output}");
        Ok(())
    });
}

/// Returns the quick start's code block that starts with this command.
fn block(command: &str) -> anyhow::Result<String> {
    let page = std::fs::read_to_string(repository().join(QUICK_START))?;
    let block = page
        .split("```sh\n")
        .find(|text| text.starts_with(command))
        .and_then(|text| text.split("```").next())
        .with_context(|| format!("{QUICK_START} has no block that starts with {command}"))?;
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
