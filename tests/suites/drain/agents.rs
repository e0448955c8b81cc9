//! A node is back only when its DaemonSet pods are.

use anyhow::ensure;
use belay_e2e::world::{Namespace, Workload};
use k8s_openapi::api::apps::v1::DaemonSet;
use kube::api::DeleteParams;
use serde_json::json;

use super::operator::Operator;
use super::scene::{create, force_delete, is_cordoned, renew_leases, template, test};
use super::script::{Mode, Script};
use crate::support::SOON;

#[test]
fn unready_daemon_set_pod_keeps_the_second_node_from_starting() {
    test("daemon", async |ns: &Namespace| {
        let nodes = ns.nodes(2).await?;
        let _leases = renew_leases(ns, &nodes);
        let spec = json!({"selector": {"matchLabels": {"app": "agent"}}, "template": template(ns, "agent", &json!({}))?});
        create::<DaemonSet>(ns.api(), "agent", json!({"spec": spec})).await?;
        let pod = ns
            .eventually("both agents are ready", SOON, async || {
                let mut pods = ns.pods("app=agent").await?;
                ensure!(pods.len() == 2 && pods.iter().all(|pod| pod.ready));
                pods.retain(|pod| pod.node == nodes[0]);
                Ok(pods.remove(0))
            })
            .await?;
        let (operator, script) = (Operator::create(ns).await?, Script::create(ns)?);
        script.set(Mode::Blocked)?;
        let args = [&*nodes[0], &nodes[1], "--exec", &script.command];

        let run = operator.drain(&args).await?;
        script.wait_for_calls(&run, 1).await?;
        let _gate = Workload::named(ns, "agent").block_readiness();
        force_delete(ns, &pod).await?;
        script.clear(Mode::Blocked)?;
        run.event(
            "Waiting",
            &format!("DaemonSet/{}/agent is not ready again", ns.name()),
        )
        .await?;
        ensure!(is_cordoned(ns, &nodes[0]).await?, "{run}");
        run.process.terminate();
        run.exits_with(130).await?;
        ensure!(
            run.summary().await?["cordoned"] == json!([nodes[0]]),
            "{run}"
        );
        ensure!(
            operator
                .writes()?
                .iter()
                .all(|write| write.name != nodes[1]),
            "{run}"
        );

        let run = operator.drain(&args).await?;
        run.event("Waiting", "is not ready again").await?;
        ensure!(!is_cordoned(ns, &nodes[1]).await?, "{run}");
        ns.api::<DaemonSet>()
            .delete("agent", &DeleteParams::default())
            .await?;
        run.event("Warning", "it was deleted").await?;
        run.exits_with(0).await?;
        ensure!(script.calls() == nodes, "{run}");
        Ok(())
    });
}
