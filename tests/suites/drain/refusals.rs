//! Runs that must not write anything.

use anyhow::ensure;
use belay_e2e::world::Namespace;
use serde_json::{Value, json};

use super::operator::{Operator, documented_rules};
use super::scene::{
    ACCEPT_DOWNTIME, Scene, add_budget, ensure_detached, start_database, test, web,
};

#[test]
fn finding_refuses_the_drain_without_a_write() {
    test("refused", async |ns: &Namespace| {
        let Scene { node, operator, .. } = Scene::on_only_node(web(ns, "web")).await?;
        start_database(ns, json!({})).await?;
        ns.nodes(1).await?;
        let ensure_refused = async |args: &[&str], reason: &str| {
            let exit = operator.command(args).await?.output().await?;
            ensure!(
                exit.code == Some(4) && exit.text().contains(reason),
                "{exit}"
            );
            operator.ensure_no_writes()
        };
        ensure_refused(&[&node, "--yes"], "NoReplicaLeft").await?;
        ensure_refused(&[&node, "--dry-run"], "NoReplicaLeft").await?;
        add_budget(ns, "db").await?;
        ensure_refused(&[&node, "--yes", ACCEPT_DOWNTIME], "BudgetAllowsNone").await
    });
}

#[test]
fn dry_run_and_unconfirmed_run_do_not_write() {
    test("dry-run", async |ns: &Namespace| {
        let Scene {
            node,
            pod,
            operator,
            ..
        } = Scene::create(ns).await?;
        let exit = operator
            .command(&[&node, "--dry-run"])
            .await?
            .output()
            .await?;
        ensure!(
            exit.success() && exit.stdout().contains(&pod.name),
            "{exit}"
        );
        let exit = operator
            .command(&[&node])
            .await?
            .stdin("y\n")
            .output()
            .await?;
        ensure!(
            exit.code == Some(2) && exit.text().contains("--yes"),
            "{exit}"
        );
        operator.ensure_no_writes()
    });
}

/// Returns the documented rules without one permission.
fn rules_without(verb: &str, resource: &str) -> anyhow::Result<Vec<Value>> {
    let mut rules = Vec::new();
    for rule in documented_rules()? {
        let items = |field: &str| rule[field].as_array().into_iter().flatten();
        for granted in items("resources") {
            let verbs: Vec<_> = items("verbs")
                .filter(|it| *it != verb || granted != resource)
                .collect();
            if !verbs.is_empty() {
                rules.push(
                    json!({"apiGroups": rule["apiGroups"], "resources": [granted], "verbs": verbs}),
                );
            }
        }
    }
    Ok(rules)
}

#[test]
fn missing_permission_is_reported_before_the_first_write() {
    test("forbidden", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let permissions = [
            ("patch", "nodes"),
            ("patch", "pods"),
            ("create", "pods/eviction"),
            ("list", "poddisruptionbudgets"),
            ("list", "volumeattachments"),
            ("get", "leases"),
        ];
        for (index, (verb, resource)) in permissions.into_iter().enumerate() {
            let rules = rules_without(verb, resource)?;
            let operator = Operator::with_rules(ns, &format!("limited-{index}"), &rules).await?;
            let run = operator.drain(&[&scene.node, "--exec=true"]).await?;
            run.exits_with(1).await?;
            ensure!(run.stderr_contains(resource), "{verb} {resource}: {run}");
            operator.ensure_no_writes()?;
        }
        Ok(())
    });
}

#[test]
fn second_concurrent_run_does_not_take_over() {
    test("concurrent", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let colleague = Operator::with_rules(ns, "colleague", &documented_rules()?).await?;
        let gate = scene.web.block_readiness();
        let first = scene.operator.drain(&[&scene.node]).await?;
        first.event("Detached", &scene.pod.name).await?;

        let second = colleague.drain(&[&scene.node]).await?;
        second.exits_with(1).await?;
        ensure!(second.stderr_contains(&scene.node), "{second}");
        colleague.ensure_no_writes()?;
        ensure_detached(ns, &scene.pod).await?;

        gate.open();
        first.exits_with(0).await?;
        scene.ensure_moved(ns).await
    });
}
