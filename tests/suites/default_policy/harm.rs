//! Drains that a hold would make worse, for the client or for another workload.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::{Expected, Namespace};
use k8s_openapi::api::core::v1::PodSpec;
use serde_json::json;

use super::comparison::{Capacity, seen, with_default_policy};
use super::replicas::on_one_node;
use crate::support::{SOON, events, hold_in_phase, hold_of, timestamp};

#[test]
fn client_that_does_not_retry_gets_no_denial() {
    with_default_policy(Capacity::Ample, "ansible", async |ns: &Namespace| {
        // A replacement that is ready within the same second would look like another available pod.
        let web = ns.web("web").ready_after(Duration::from_secs(5));
        let (web, node) = on_one_node(web).await?;
        seen(ns, &web, Expected::Held).await?;
        let pod = web.only_pod().await?;

        let cordon = r#"--patch={"spec":{"unschedulable":true}}"#;
        let manager = "--field-manager=OpenAPI-Generator";
        ns.kubectl(["patch", "node", &node, manager, cordon])
            .ok()
            .await?;
        ns.evict(&pod.name, Expected::AllowedWith("nonRetryingManagers"))
            .await?;

        ns.eventually("an Event explains how to get holds", SOON, async || {
            let events = events(ns, "web").await?;
            let explains = |event: &String| {
                event.starts_with("EvictedWithoutHandover") && event.contains("nonRetryingManagers")
            };
            ensure!(events.iter().any(explains), "{events:#?}");
            Ok(())
        })
        .await
    });
}

#[test]
fn pod_on_a_cordoned_spot_instance_keeps_its_grace_period() {
    with_default_policy(Capacity::Ample, "spot", async |ns: &Namespace| {
        let node = ns.nodes(1).await?.remove(0);
        let label = "eks.amazonaws.com/capacityType=SPOT";
        ns.kubectl(["label", "node", &node, label]).ok().await?;
        let web = ns.web("web").idle().grace(45).create().await?;
        web.available(SOON).await?;
        let pod = web.only_pod().await?;

        ns.cordon(&node).await?;
        ns.evict(&pod.name, Expected::Held).await?;
        let hold = hold_in_phase(ns, &pod, "Active").await?;

        let requested_at = timestamp(&hold["spec"]["requestedAt"])?;
        let limit = timestamp(&hold["spec"]["deadline"])?.duration_since(requested_at);
        ensure!(limit.as_secs() <= 120 - 45, "{hold}");
        Ok(())
    });
}

async fn start_two_members(ns: &Namespace) -> anyhow::Result<()> {
    let mut spec: PodSpec = serde_json::from_value(json!({
        "containers": [{"name": "db", "image": IDLE_IMAGE}],
        "terminationGracePeriodSeconds": 1,
    }))?;
    ns.pin(&mut spec);

    let labels = json!({"app": "db"});
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": {
        "replicas": 2, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec},
    }});
    ns.apply(&set.to_string()).await?;
    ns.eventually("both members are ready", SOON, async || {
        let status = ns.get("statefulset", "db").await?["status"].take();
        ensure!(status["readyReplicas"] == 2, "{status}");
        Ok(())
    })
    .await
}

#[test]
fn extra_pod_does_not_take_the_quota_of_a_missing_member() {
    with_default_policy(Capacity::Short, "quota", async |ns: &Namespace| {
        let node = ns.nodes(1).await?.remove(0);
        let web = ns.web("web").grace(1).create().await?;
        web.available(SOON).await?;
        let pod = web.only_pod().await?;
        start_two_members(ns).await?;

        // The first member returns without a node, so the second one is not created.
        ns.cordon(&node).await?;
        seen(ns, &web, Expected::Held).await?;
        ns.kubectl(["delete", "pods", "db-0", "db-1"]).ok().await?;
        ns.eventually("the first member is recreated", SOON, async || {
            ns.get("pod", "db-0").await
        })
        .await?;

        // The quota controller can miss a pod that is created while others are deleted, until its next resync.
        ns.kubectl(["create", "quota", "pods", "--hard=pods=3"])
            .ok()
            .await?;
        ns.eventually("only the first member has returned", SOON, async || {
            let used = ns.get("resourcequota", "pods").await?["status"]["used"]["pods"].take();
            let members = ns.get("statefulset", "db").await?["status"]["replicas"].take();
            ensure!(used == "2" && members == 1, "{used} {members}");
            Ok(())
        })
        .await?;

        ns.evict(&pod.name, Expected::Held).await?;
        let hold = hold_in_phase(ns, &pod, "Released").await?;

        let message = hold["status"]["message"].to_string();
        ensure!(message.contains("ResourceQuota pods"), "{hold}");
        ensure!(web.pods().await?.len() == 1);
        Ok(())
    });
}

#[test]
fn drain_does_not_wait_for_a_long_min_ready_seconds() {
    with_default_policy(Capacity::Ample, "min-ready", async |ns: &Namespace| {
        let (web, node) = on_one_node(ns.web("web")).await?;
        let pod = web.only_pod().await?;
        web.patch(json!({"spec": {"minReadySeconds": 500}})).await?;
        seen(ns, &web, Expected::Held).await?;

        let drain = ns.drain(&node, &[]).await?;
        let exit = drain.exit(Duration::from_mins(4)).await?;
        ensure!(exit.success(), "{exit}");

        let hold = hold_of(ns, &pod).await?;
        ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
        Ok(())
    });
}
