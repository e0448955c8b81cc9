//! Each version continues the `belay drain` that the other one has left unfinished.

use std::path::Path;

use anyhow::ensure;
use belay_e2e::programs::released;
use belay_e2e::world::{Namespace, test_alone};
use belay_testing::TempDir;

use crate::drain::renew_leases;
use crate::support::SOON;

/// Lets the first binary fail at the last node, and the second one continue.
async fn stop_and_continue(
    ns: &Namespace,
    nodes: &[String],
    [first, second]: [&Path; 2],
) -> anyhow::Result<()> {
    let directory = TempDir::new();
    let failing = directory.write("failing", &nodes[1]);
    let calls = directory.write("calls", "");
    let exec = format!(
        r#"echo "$BELAY_NODE" >> '{}' && ! grep -qx "$BELAY_NODE" '{}'"#,
        calls.display(),
        failing.display()
    );
    let args = ["drain", &nodes[0], &nodes[1], "--exec", &exec, "--yes"];

    let stopped = ns.cluster().tool(first, args).output().await?;
    ensure!(!stopped.success(), "{stopped}");
    directory.write("failing", "");
    ns.cluster().tool(second, args).ok().await?;

    let calls = std::fs::read_to_string(calls)?;
    let expected = [&nodes[0], &nodes[1], &nodes[1]];
    ensure!(calls.lines().eq(expected), "{calls}");
    for name in nodes {
        let node = ns.get("node", name).await?;
        let record = &node["metadata"]["annotations"]["belay.dev/drain-progress"];
        ensure!(
            record.is_null() && node["spec"]["unschedulable"].is_null(),
            "{node}"
        );
    }
    Ok(())
}

#[test]
fn unfinished_drain_survives_upgrade_and_rollback_from_latest_release() {
    let old_binary = released::LATEST.binary().unwrap();
    test_alone("drains", async move |ns: &Namespace| {
        let nodes = ns.nodes(2).await?;
        let _leases = renew_leases(ns, &nodes);
        ns.web("web").create().await?.available(SOON).await?;

        let new_binary = ns.cluster().belay_binary().await?;
        stop_and_continue(ns, &nodes, [&old_binary, &new_binary]).await?;
        stop_and_continue(ns, &nodes, [&new_binary, &old_binary]).await
    });
}
