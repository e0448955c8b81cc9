//! The steps of the guide for pull requests, on a real control plane.

use anyhow::ensure;
use belay_e2e::world::{Namespace, test_alone};
use belay_testing::TempDir;
use serde_json::json;

use crate::support::SOON;

const ROLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../docs/examples/snapshot-role.yaml"
);
const PASSWORD: &str = "planted-password";

/// Runs `belay` with only the permissions of the documented role. Returns the standard output.
async fn belay(ns: &Namespace, line: &str, succeeds: bool) -> anyhow::Result<String> {
    let binary = ns.cluster().belay_binary().await?;
    let exit = ns
        .cluster()
        .tool(&binary, line.split(' ').chain(["--as=ci"]))
        .output()
        .await?;
    ensure!(exit.success() == succeeds, "{exit}");
    Ok(exit.stdout())
}

#[test]
fn baseline_survives_new_pods_and_nodes_and_the_role_suffices() {
    test_alone("gate", async |ns: &Namespace| {
        ns.kubectl(["apply", "-f", ROLE]).ok().await?;
        ns.kubectl([
            "create",
            "clusterrolebinding",
            "ci",
            "--clusterrole=belay-snapshot",
            "--user=ci",
        ])
        .ok()
        .await?;
        let old_nodes = ns.nodes(3).await?;
        let (single, many) = (
            ns.web("single").grace(1).create().await?,
            ns.web("many").grace(1).create().await?,
        );
        many.patch(json!({"spec": {"replicas": 3}})).await?;
        ns.kubectl([
            "set",
            "env",
            "deployment/single",
            &format!("PASSWORD={PASSWORD}"),
        ])
        .ok()
        .await?;
        ns.kubectl([
            "annotate",
            "deployments,services",
            "--all",
            &format!("token={PASSWORD}"),
        ])
        .ok()
        .await?;
        single.available(SOON).await?;
        many.available(SOON).await?;

        let snapshot = belay(ns, "snapshot", true).await?;
        ensure!(
            snapshot.contains("single") && !snapshot.contains(PASSWORD),
            "{snapshot}"
        );
        // The ClusterRole omits ConfigMaps, because they can contain secrets.
        ensure!(
            snapshot.matches("is forbidden").count() == 1
                && snapshot.contains("configmaps is forbidden"),
            "{snapshot}"
        );

        let directory = TempDir::new();
        let gate = "forecast --all --fail-on warning -o json";
        let baseline = directory.write("baseline.json", &belay(ns, gate, false).await?);
        ns.nodes(3).await?;
        for node in &old_nodes {
            ns.cordon(node).await?;
        }
        for node in &old_nodes {
            ns.kubectl(["drain", node]).ok().await?;
            ns.kubectl(["delete", "node", node]).ok().await?;
        }
        single.available(SOON).await?;
        many.available(SOON).await?;
        let accepted = belay(
            ns,
            &format!("{gate} --baseline {}", baseline.display()),
            true,
        )
        .await?;
        ensure!(accepted.contains("NoReplicaLeft"), "{accepted}");

        // Applying the cluster's own objects changes nothing.
        let export = directory.write(
            "export.json",
            &json!(ns.list("deployments,services").await?).to_string(),
        );
        let unchanged = belay(ns, &format!("{gate} -f {}", export.display()), true).await?;
        ensure!(
            unchanged.contains(r#""removed": []"#) && !unchanged.contains("-new-"),
            "{unchanged}"
        );
        Ok(())
    });
}
