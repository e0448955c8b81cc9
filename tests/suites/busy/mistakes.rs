//! A mistake in a busy rule is reported during an upgrade, and fails a first install.

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Belay, Namespace};
use serde_json::json;

use crate::busy::stage::{PATIENCE, lifecycle, off};
use crate::busy_support::PRESETS;

/// The expected message. Detecting this mistake requires the CRD schema from the cluster.
const MISTAKE: &str =
    "rule typo: states[0] (Busy): owner.status has no field stat; did you mean state?";

#[test]
fn unknown_owner_field_warns_on_upgrade_and_fails_install() {
    let rule = json!({
        "name": "typo",
        "podSelector": { "matchLabels": { "app": "game" } },
        "owner": { "group": "agones.dev", "kind": "GameServer" },
        "states": [{ "state": "Busy", "when": "has(owner.status) && has(owner.status.stat)" }],
    });
    let values = json!({ "busyHints": { "enabled": true, "presets": PRESETS, "rules": [rule] } });
    lifecycle("mistakes", &off(), async |ns: &Namespace, belay: &Belay| {
        belay.upgrade(values.clone()).await?;
        let get = |resource: &str| {
            ns.cluster()
                .kubectl(["get", "--namespace=belay-system", "--no-headers", resource])
                .ok()
        };
        ns.eventually("only this mistake is reported", PATIENCE, async || {
            let events = get("events").await?;
            let mistake_events: Vec<_> = events
                .lines()
                .filter(|line| line.contains("ConfigurationMistake"))
                .collect();
            ensure!(
                !mistake_events.is_empty()
                    && mistake_events.iter().all(|line| line.contains(MISTAKE)),
                "{mistake_events:?}"
            );
            Ok(())
        })
        .await?;
        belay.uninstall().await?;
        // Try twice, because Helm treats an attempt that follows a failed install as an upgrade.
        for _ in 0..2 {
            let install_error = ns
                .cluster()
                .install_belay(values.clone())
                .await
                .err()
                .context("the install succeeded")?;
            let expected = format!("rules.yaml: busyHints.rules: {MISTAKE}");
            ensure!(
                install_error.to_string().contains(&expected),
                "{install_error}"
            );
            ensure!(
                get("deployments").await?.is_empty(),
                "the failed install created a Deployment"
            );
        }
        Ok(())
    });
}
