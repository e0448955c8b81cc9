//! The requests of a pre-pull, with and without their permissions.

use anyhow::{bail, ensure};
use belay_e2e::world::Namespace;
use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::core::v1::{Pod, ServiceAccount};
use kube::api::{ListParams, WatchEvent, WatchParams};
use serde_json::json;

use super::operator::{Operator, rules_in};
use super::run::Run;
use super::scene::{add_node, create, patch, start_database, test};

const LABEL: &str = "belay.dev/pre-pull";

/// Drains the node of a single-replica StatefulSet, and checks that no pre-pull pod remains.
async fn move_database(ns: &Namespace, operator: &Operator) -> anyhow::Result<Run> {
    let node = add_node(ns).await?;
    start_database(ns, json!({})).await?;
    ns.nodes(3).await?;

    let run = operator.drain(&[&node, "--accept=restarts"]).await?;
    run.exits_with(0).await?;
    run.event("Evicted", "db-0").await?;

    let labeled = ListParams::default().labels(LABEL);
    let remaining = ns.api::<Pod>().list(&labeled).await?.items;
    ensure!(remaining.is_empty(), "{remaining:?}");
    Ok(run)
}

#[test]
fn replacement_starts_on_the_node_of_its_pre_pull() {
    test("pre-pull", async |ns: &Namespace| {
        let operator = Operator::with_pre_pulls(ns).await?;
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
fn pre_pull_has_the_pull_secret_of_the_replacement() {
    test("pull-secret", async |ns: &Namespace| {
        let secret = |name: &str| json!({"imagePullSecrets": [{"name": name}]});
        create::<ServiceAccount>(ns.api(), "db", secret("old")).await?;
        let node = add_node(ns).await?;
        start_database(ns, json!({"serviceAccountName": "db"})).await?;
        patch::<ServiceAccount>(ns.api(), "db", secret("new")).await?;
        ns.nodes(1).await?;

        let operator = Operator::with_pre_pulls(ns).await?;
        let labeled = WatchParams::default().labels(LABEL).disable_bookmarks();
        let list = ns.api::<Pod>().list(&ListParams::default()).await?;
        let version = list.metadata.resource_version.unwrap_or_default();
        let mut events = ns.api::<Pod>().watch(&labeled, &version).await?.boxed();
        let run = operator.drain(&[&node, "--accept=restarts"]).await?;
        run.exits_with(0).await?;
        run.event("PrePulled", "db-0").await?;

        let event = events.try_next().await?;
        let Some(WatchEvent::Added(pod)) = event else {
            bail!("the watch shows {event:?} instead of a pre-pull pod: {run}");
        };
        let secrets = json!(pod)["spec"]["imagePullSecrets"].take();
        ensure!(secrets == json!([{"name": "new"}]), "{secrets}");
        Ok(())
    });
}

#[test]
fn user_who_cannot_create_pods_drains_without_a_pre_pull() {
    test("no-pre-pull", async |ns: &Namespace| {
        let rules = rules_in("fixtures/drain-role-without-pre-pulls.yaml", "belay-drain")?;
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
