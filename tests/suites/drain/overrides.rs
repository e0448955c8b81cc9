//! `--override-budget`, with the API server's own denials.

use anyhow::ensure;
use belay_e2e::world::{Namespace, test_alone};
use serde_json::json;

use super::operator::{Operator, documented_rules};
use super::scene::{
    QUIET, add_budget, add_node, ensure_unchanged, start_database, start_on, test, web,
};
use crate::busy_support;
use crate::support::SOON;

fn flag(ns: &Namespace) -> String {
    format!("--override-budget={}/db", ns.name())
}

#[test]
fn only_the_budget_of_the_named_database_is_overridden() {
    test("override", async |ns: &Namespace| {
        let first = add_node(ns).await?;
        let on_first = json!({"nodeSelector": {"kubernetes.io/hostname": first}});
        let database = start_database(ns, on_first).await?;
        add_budget(ns, "db").await?;
        let second = add_node(ns).await?;
        let third = add_node(ns).await?;
        let (_, other) = start_on(web(ns, "other"), &third).await?;
        add_budget(ns, "other").await?;

        // The refusal describes the flag, but does not offer it for pasting.
        let operator = Operator::with_pre_pulls(ns).await?;
        let refused = operator.drain(&[&first, "--exec=true"]).await?;
        refused.exits_with(4).await?;
        let refusal = refused.event("Refused", "--override-budget").await?;
        ensure!(
            !refusal["flags"].to_string().contains("--override-budget"),
            "{refused}"
        );
        ensure!(
            refused.stderr_contains("down until its node returns"),
            "{refused}"
        );

        let flag = flag(ns);
        let without_delete = Operator::with_rules(ns, "limited", &documented_rules()?).await?;
        let denied = without_delete
            .drain(&[&first, "--exec=true", &flag])
            .await?;
        denied.exits_with(1).await?;
        ensure!(denied.stderr_contains("delete pods"), "{denied}");
        without_delete.ensure_no_writes()?;

        let no_handover = format!("--skip-handover={}/other", ns.name());
        let all = [
            &*first,
            &second,
            &third,
            "--exec=true",
            "--skip-blocked",
            &flag,
            &no_handover,
        ];
        let run = operator.drain(&all).await?;
        run.exits_with(5).await?;
        run.event("Deleted", "despite PodDisruptionBudget").await?;

        let summary = run.summary().await?;
        let budget = format!("{}/db", ns.name());
        ensure!(summary["overriddenBudgets"][0]["budget"] == budget, "{run}");
        ensure!(summary["finished"] == json!([first, second]), "{run}");
        ensure!(summary["skipped"] == json!([third]), "{run}");
        ensure!(ns.ready("db-0", SOON).await?.uid != database.uid, "{run}");
        ensure_unchanged(ns, &other).await
    });
}

#[test]
fn hold_of_a_busy_pod_is_not_bypassed() {
    test_alone("override-busy", async |ns: &Namespace| {
        let rule = json!({"name": "backup", "podSelector": {"matchLabels": {"app": "db"}},
            "states": [{"state": "Busy", "when": "'backup' in pod.metadata.labels", "message": "a backup is running"}]});
        let values = json!({"busyHints": {"enabled": true, "rules": [rule]}});
        ns.cluster().install_belay(values).await?;

        let node = add_node(ns).await?;
        start_database(ns, json!({})).await?;
        add_budget(ns, "db").await?;
        ns.nodes(1).await?;
        ns.kubectl(["label", "pod", "db-0", "backup=true"])
            .ok()
            .await?;
        ns.eventually("Belay has seen the backup", SOON, async || {
            let marks = busy_support::marks(&ns.pod_info("db-0").await?);
            ensure!(!marks.is_empty(), "the pod has no hints");
            Ok(())
        })
        .await?;

        let operator = Operator::with_pre_pulls(ns).await?;
        let run = operator.drain(&[&node, &flag(ns)]).await?;
        run.event("Waiting", "a backup is running").await?;
        ns.throughout("the busy pod remains", QUIET, async || {
            let pod = ns.pod_info("db-0").await?;
            ensure!(pod.node == node && !pod.terminating, "{run}");
            Ok(())
        })
        .await?;

        ns.kubectl(["label", "pod", "db-0", "backup-"]).ok().await?;
        run.event("Deleted", "despite PodDisruptionBudget").await?;
        run.exits_with(0).await.map(drop)
    });
}
