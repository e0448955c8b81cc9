//! The requests of a pre-pull, with and without their permissions.

use anyhow::ensure;
use belay_e2e::world::Namespace;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use serde_json::json;

use super::operator::{Operator, documented_rules, rules_in, rules_of};
use super::run::Run;
use super::scene::{add_node, start_database, test};

/// Drains the node of a single-replica StatefulSet, and checks that no pre-pull pod remains.
async fn move_database(ns: &Namespace, operator: &Operator) -> anyhow::Result<Run> {
    let node = add_node(ns).await?;
    start_database(ns, json!({})).await?;
    ns.nodes(3).await?;

    let run = operator.drain(&[&node, "--accept=restarts"]).await?;
    run.exits_with(0).await?;
    run.event("Evicted", "db-0").await?;

    let labeled = ListParams::default().labels("belay.dev/pre-pull");
    let remaining = ns.api::<Pod>().list(&labeled).await?.items;
    ensure!(remaining.is_empty(), "{remaining:?}");
    Ok(run)
}

#[test]
fn replacement_starts_on_the_node_of_its_pre_pull() {
    test("pre-pull", async |ns: &Namespace| {
        let rules = [documented_rules()?, rules_of("belay-drain-pre-pull")?].concat();
        let operator = Operator::with_rules(ns, "operator", &rules).await?;
        let run = move_database(ns, &operator).await?;

        let workload = format!("StatefulSet/{}/db", ns.name());
        ensure!(
            run.event("Forecast", "").await?["prePulls"] == json!([workload]),
            "{run}"
        );
        let target = format!("on node {}", ns.pod_info("db-0").await?.node);
        ensure!(
            run.event("PrePulled", "db-0").await?["message"] == target,
            "{run}"
        );
        Ok(())
    });
}

#[test]
fn user_who_cannot_create_pods_drains_without_a_pre_pull() {
    test("no-pre-pull", async |ns: &Namespace| {
        let rules = rules_in("fixtures/drain-role-0.5.0.yaml", "belay-drain")?;
        let operator = Operator::with_rules(ns, "operator", &rules).await?;
        let run = move_database(ns, &operator).await?;

        run.event("Warning", "you lack permission to create pods")
            .await?;
        let writes = operator.writes()?;
        ensure!(
            writes.iter().all(|write| write.resource != "pods"),
            "{writes:#?}"
        );
        Ok(())
    });
}
