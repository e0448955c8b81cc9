//! The `kubectl get` columns and field selectors of Belay's resources.

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Expected, Namespace};

use crate::support::{hold_in_phase, protected_web, test_with_belay};

#[test]
fn hold_shows_pod_node_and_deadline_and_can_be_selected() {
    test_with_belay("columns", async |ns: &Namespace| {
        // With a single cordoned node, the replacement cannot start, so the hold remains active.
        ns.nodes(1).await?;
        let (_, victim) = protected_web(ns.web("web"), "").await?;
        ns.kubectl(["cordon", &*victim.node]).ok().await?;
        ns.evict(&victim.name, Expected::Held).await?;
        let hold = hold_in_phase(ns, &victim, "Active").await?;
        let get = async |node: &str, phase: &str| {
            let selector = format!("--field-selector=spec.victim.node={node},status.phase={phase}");
            ns.kubectl(["get", "evictionholds", &*selector]).ok().await
        };
        let table = get(&victim.node, "Active").await?;
        let rows: Vec<Vec<_>> = table
            .lines()
            .map(|line| line.split_whitespace().collect())
            .collect();
        let [header, row] = &rows[..] else {
            anyhow::bail!("{table}")
        };
        ensure!(
            *header
                == [
                    "NAME", "POD", "NODE", "PHASE", "OUTCOME", "REASON", "HELD", "DEADLINE", "AGE"
                ],
            "{table}"
        );
        let [_, pod, node, "Active", _, deadline, _] = row[..] else {
            anyhow::bail!("{table}")
        };
        ensure!(pod == victim.name && node == victim.node, "{table}");
        ensure!(hold["spec"]["deadline"] == deadline, "{table}");
        for (node, phase) in [("other", "Active"), (&*victim.node, "Released")] {
            ensure!(
                !get(node, phase).await?.contains(&victim.name),
                "selected by {node} and {phase}"
            );
        }
        Ok(())
    });
}

#[test]
fn deadline_column_prefers_the_status() {
    test_with_belay("deadline", async |ns: &Namespace| {
        // The controller does not update a completed hold.
        const STATUS: &str = r#"{"status": {"phase": "Completed", "completedAt": "2099-01-01T00:00:00Z",
            "deadline": "2099-01-03T00:00:00Z"}}"#;
        ns.apply(
            "apiVersion: belay.dev/v1alpha1\nkind: EvictionHold\nmetadata: {name: held}\nspec: {reason: Busy, victim: \
             {name: p, uid: u}, requestedAt: '2099-01-01T00:00:00Z', deadline: '2099-01-02T00:00:00Z'}\n",
        )
        .await?;
        ns.kubectl([
            "patch",
            "evictionhold",
            "held",
            "--subresource=status",
            "--type=merge",
            "-p",
            STATUS,
        ])
        .ok()
        .await?;
        let table = ns.kubectl(["get", "evictionholds"]).ok().await?;
        ensure!(
            table.contains("2099-01-03T00:00:00Z") && !table.contains("2099-01-02"),
            "{table}"
        );
        Ok(())
    });
}

#[test]
fn policy_target_column_shows_names_and_selectors() {
    test_with_belay("targets", async |ns: &Namespace| {
        let policy = |name: &str, target: &str| {
            format!(
                "apiVersion: belay.dev/v1alpha1\nkind: HandoverPolicy\nmetadata: {{name: {name}}}\nspec: {{{target}}}\n"
            )
        };
        let table = [
            ("by-name", "targetRef: {name: web}", "web"),
            (
                "by-labels",
                "selector: {matchLabels: {tier: front}}",
                r#"{"tier":"front"}"#,
            ),
            (
                "by-expressions",
                "selector: {matchExpressions: [{key: tier, operator: Exists}]}",
                r#"[{"key":"tier","operator":"Exists"}]"#,
            ),
        ];
        for (name, target, _) in table {
            ns.apply(&policy(name, target)).await?;
        }
        let output = ns.kubectl(["get", "handoverpolicies"]).ok().await?;
        for (name, _, target) in table {
            let line = output
                .lines()
                .find(|line| line.starts_with(&format!("{name} ")))
                .context("a policy has no row")?;
            ensure!(line.split_whitespace().nth(1) == Some(target), "{output}");
        }
        Ok(())
    });
}
