//! A node is back only when its DaemonSet and static pods are.

use anyhow::ensure;
use belay_e2e::world::{Namespace, Workload};
use k8s_openapi::api::apps::v1::DaemonSet;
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
        let gate = Workload::named(ns, "agent").block_readiness();
        force_delete(ns, &pod).await?;
        script.clear(Mode::Blocked)?;
        run.event(
            "Waiting",
            &format!("DaemonSet/{}/agent is not ready again", ns.name()),
        )
        .await?;
        run.event("Uncordoned", &nodes[0]).await?;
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
        gate.open();
        run.exits_with(0).await?;
        ensure!(script.calls() == nodes, "{run}");
        Ok(())
    });
}

#[test]
fn unready_static_pod_stops_the_run_at_the_timeout_until_it_is_accepted() {
    test("static", async |ns: &Namespace| {
        let nodes = ns.nodes(2).await?;
        let _leases = renew_leases(ns, &nodes);
        let name = format!("store-{}", nodes[0]);
        let metadata = json!({"name": name, "labels": {"app": "store"}, "annotations": {"kubernetes.io/config.mirror": "1"}});
        let start = async || {
            ns.pod(json!({"metadata": metadata, "spec": {"nodeName": nodes[0]}}))
                .await
        };
        let pod = start().await?;
        ns.ready(&name, SOON).await?;
        let (operator, script) = (Operator::create(ns).await?, Script::create(ns)?);
        script.set(Mode::Blocked)?;
        let args = [&*nodes[0], &nodes[1], "--exec", &script.command];

        let run = operator.drain(&args).await?;
        script.wait_for_calls(&run, 1).await?;
        let _gate = Workload::named(ns, "store").block_readiness();
        force_delete(ns, &pod).await?;
        start().await?;
        script.clear(Mode::Blocked)?;
        run.event("Waiting", "is not ready again").await?;
        run.process.interrupt();
        run.exits_with(130).await?;

        let run = operator
            .drain_adding(&args, &["--timeout=30s".to_owned()])
            .await?;
        run.exits_with(5).await?;
        let flag = format!("--accept {}/{name}", ns.name());
        ensure!(
            run.stderr_contains("exceeded --timeout") && run.stderr_contains(&flag),
            "{run}"
        );
        ensure!(
            operator
                .writes()?
                .iter()
                .all(|write| write.name != nodes[1]),
            "{run}"
        );

        let run = operator
            .drain_adding(&args, &[flag.replace(' ', "=")])
            .await?;
        run.exits_with(0).await?;
        ensure!(script.calls() == nodes, "{run}");
        Ok(())
    });
}
