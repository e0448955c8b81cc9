//! The `kubectl get` columns of Belay's resources, and their width.

use anyhow::{Context as _, ensure};
use belay_e2e::world::Namespace;

use crate::support::{SOON, evict, hold_of, protected_web, test_with_belay};

/// The default terminal width.
const TERMINAL_WIDTH: usize = 80;

/// The length of the longest reason of an active hold, `ReplacementUnschedulable`.
const LONGEST_REASON: usize = 24;

/// The minimum width of the column: its header and the gap.
const NAMESPACE_COLUMN: usize = "NAMESPACE".len() + 3;

#[test]
fn hold_with_a_long_pod_name_fits_a_terminal() {
    test_with_belay("columns", async |ns: &Namespace| {
        ns.nodes(2).await?;
        // With the ReplicaSet and pod suffixes, the name has about 30 characters.
        let (_, victim) = protected_web(ns.web("payments-front"), "").await?;
        ensure!((28..=31).contains(&victim.name.len()), "{}", victim.name);
        ensure!(evict(ns, &victim.name).await?.is_some(), "{} was not held", victim.name);
        // The hold's phase does not matter. This test only measures the table.
        ns.eventually("the hold has a reason", SOON, async || {
            ensure!(!hold_of(ns, &victim).await?["status"]["reason"].is_null(), "status.reason is not set");
            Ok(())
        })
        .await?;
        let get_args = ["get", "evictionholds", "--all-namespaces", "--field-selector"];
        let table =
            ns.kubectl(get_args.iter().copied().chain([&*format!("metadata.namespace={}", ns.name())])).ok().await?;
        let mut lines = table.lines();
        let columns: Vec<_> = lines.next().context("no header line")?.split_whitespace().collect();
        ensure!(columns == ["NAMESPACE", "NAME", "REASON", "AGE"], "{table}");
        let cells: Vec<_> = lines.next().context("no row")?.split_whitespace().collect();
        let [namespace, name, reason, age] = cells[..] else { anyhow::bail!("{table}") };
        ensure!(namespace == ns.name() && name.starts_with(&victim.name) && !reason.is_empty(), "{table}");
        // Compute the width of kubectl's table for the longest reason, first without the NAMESPACE column.
        let namespaced_width = name.len() + 3 + LONGEST_REASON + 3 + age.len().max("AGE".len() + 1);
        ensure!(namespaced_width <= TERMINAL_WIDTH, "{namespaced_width} columns: {table}");
        let all_namespaces_width = NAMESPACE_COLUMN + name.len() + 3 + reason.len() + 3 + age.len();
        ensure!(reason.len() > 19 || all_namespaces_width <= TERMINAL_WIDTH, "{all_namespaces_width} columns: {table}");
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
            ("by-labels", "selector: {matchLabels: {tier: front}}", r#"{"tier":"front"}"#),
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
            let line =
                output.lines().find(|line| line.starts_with(&format!("{name} "))).context("a policy has no row")?;
            ensure!(line.split_whitespace().nth(1) == Some(target), "{output}");
        }
        Ok(())
    });
}
