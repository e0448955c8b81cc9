//! Runs the quick start: a drain without Belay, and a drain that Belay holds.

use std::path::Path;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Cluster, Namespace, test_alone};
use belay_testing::repository;
use serde_json::json;

use crate::support::SOON;

const QUICK_START: &str = "docs/getting-started/quickstart.md";

#[test]
fn quick_start_loses_its_job_only_without_belay() {
    test_alone("example", async |ns: &Namespace| {
        let cluster = ns.cluster();
        cluster
            .add_nodes(&["node-1".to_owned(), "node-2".to_owned()])
            .await?;
        run(cluster, &block("kubectl apply")?).await?;

        let drain = block("kubectl create job -n belay-shop without-belay")?;
        run(cluster, &drain).await?;
        wait_for_job(cluster, "without-belay", "Failed").await?;

        let values = json!({"evictionHold": {"defaultPolicy": {"enabled": true}}});
        cluster.install_belay(values).await?;

        let drain = block("kubectl rollout status")?;
        let output = run(cluster, &format!("{{ {drain} }} 2>&1")).await?;
        for text in ["denied the request: belay: holding checkout-", " drained"] {
            ensure!(output.contains(text), "{output}");
        }
        wait_for_job(cluster, "with-belay", "Complete").await?;

        ns.eventually("the records show each outcome", SOON, async || {
            let output = run(cluster, &block("kubectl get evictionholds")?).await?;
            for outcome in ["HandedOver", "JobEnded", "MajorityKept"] {
                ensure!(output.contains(outcome), "{output}");
            }
            ensure!(!output.contains("Unprotected"), "{output}");
            Ok(())
        })
        .await
    });
}

async fn wait_for_job(cluster: &Cluster, name: &str, condition: &str) -> anyhow::Result<()> {
    let command = format!("kubectl wait -n belay-shop job/{name} --for=condition={condition}");
    run(cluster, &command).await.map(drop)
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
    let script = format!(r#"cd "$ROOT"; kubectl() {{ "$KUBECTL" "$@"; }}; {commands}"#);
    cluster
        .tool(Path::new("/bin/sh"), ["-ec", &script])
        .env("ROOT", repository())
        .env("KUBECTL", &cluster.programs().kubectl)
        .ok()
        .await
}
