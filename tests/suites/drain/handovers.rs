//! Which pods are handed over, and what their clients observe.

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Namespace, PodInfo};
use k8s_openapi::api::admissionregistration::v1::{
    ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use serde_json::json;

use super::operator::Operator;
use super::scene::{
    ACCEPT_DOWNTIME, QUIET, Scene, add_node, create, ensure_detached, is_cordoned, start, test, web,
};
use crate::support::SOON;

#[test]
fn single_replica_with_a_budget_drains_without_a_failed_request() {
    test("served", async |ns: &Namespace| {
        let scene = Scene::on_only_node(web(ns, "web").pre_stop(2)).await?;
        // Only the run itself can delay the eviction of a pod without a budget.
        let (api, api_pod) = start(web(ns, "api").pre_stop(2)).await?;
        ns.nodes(1).await?;
        let loads = [ns.load("web", 20).await?, ns.load("api", 20).await?];
        let gates = [scene.web.block_readiness(), api.block_readiness()];

        let run = scene.operator.drain(&[&scene.node]).await?;
        for pod in [&scene.pod, &api_pod] {
            run.event("Detached", &pod.name).await?;
        }
        ns.throughout("the pods wait for their replacements", QUIET, async || {
            ensure_detached(ns, &scene.pod).await?;
            ensure_detached(ns, &api_pod).await
        })
        .await?;
        drop(gates);
        run.exits_with(0).await?;

        ensure!(
            ns.pods("").await?.iter().all(|pod| pod.node != scene.node),
            "the node is not empty: {run}"
        );
        ensure!(is_cordoned(ns, &scene.node).await?, "{run}");
        scene.ensure_moved(ns).await?;
        for (workload, load) in [&scene.web, &api].into_iter().zip(loads) {
            load.wait_for_successes(5, SOON).await?;
            let served = load.stop().await;
            ensure!(served.failed() == 0, "{served}");
            ensure!(
                workload.deployment().await?.metadata.generation == Some(1),
                "the Deployment changed"
            );
            ensure!(
                run.observed_downtime(workload.name()).await? == 0.0,
                "{run}"
            );
        }
        for write in scene.operator.writes()? {
            let request = (write.verb.as_str(), write.resource.as_str());
            ensure!(
                matches!(
                    request,
                    ("patch", "pods" | "nodes") | ("create", "pods/eviction")
                ),
                "{write:?}"
            );
        }
        Ok(())
    });
}

#[test]
fn deployments_that_forbid_a_second_pod_are_only_evicted() {
    test("skipped", async |ns: &Namespace| {
        let node = add_node(ns).await?;
        let mut cases = Vec::new();
        for (builder, why) in [
            (
                ns.web("opted-out").annotation("belay.dev/handover", "Off"),
                "Off",
            ),
            (ns.web("recreated").recreate(), "Recreate"),
            (ns.web("no-surge").rolling(0, 1), "maxSurge"),
            (ns.web("flagged"), "--skip-handover"),
        ] {
            cases.push((start(builder).await?, why));
        }
        ns.nodes(1).await?;

        let operator = Operator::create(ns).await?;
        let run = operator
            .drain(&[
                &node,
                ACCEPT_DOWNTIME,
                &format!("--skip-handover={}/flagged", ns.name()),
            ])
            .await?;
        run.exits_with(0).await?;

        let forecast = run.event("Forecast", "").await?;
        ensure!(forecast["handovers"] == json!([]), "{run}");
        let skipped = forecast["skippedHandovers"]
            .as_array()
            .context("no skippedHandovers")?;
        for ((workload, pod), why) in cases {
            let entry = skipped
                .iter()
                .find(|entry| entry["workload"].to_string().contains(workload.name()));
            ensure!(
                entry.is_some_and(|entry| entry["why"].to_string().contains(why)),
                "no {why} in {skipped:?}"
            );
            operator.ensure_only_evicted(&pod)?;
        }
        Ok(())
    });
}

/// Creates an admission policy that denies updates to a pod, and waits until it is enforced.
async fn deny_updates(ns: &Namespace, pod: &PodInfo) -> anyhow::Result<()> {
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["pods"],
        "resourceNames": [pod.name]});
    let spec = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "false"}]});
    create::<ValidatingAdmissionPolicy>(Api::all(ns.client()), ns.name(), json!({"spec": spec}))
        .await?;
    let spec = json!({"policyName": ns.name(), "validationActions": ["Deny"]});
    create::<ValidatingAdmissionPolicyBinding>(
        Api::all(ns.client()),
        ns.name(),
        json!({"spec": spec}),
    )
    .await?;
    ns.eventually("the policy is enforced", SOON, async || {
        let (params, patch) = (PatchParams::default().dry_run(), Patch::Merge(json!({})));
        let result = ns.api::<Pod>().patch(&pod.name, &params, &patch).await;
        ensure!(result.is_err_and(|error| error.to_string().contains("ValidatingAdmissionPolicy")));
        Ok(())
    })
    .await
}

#[test]
fn pod_that_cannot_be_detached_is_evicted_only_if_downtime_is_accepted() {
    test("denied", async |ns: &Namespace| {
        let node = add_node(ns).await?;
        let (_, pod) = start(web(ns, "web")).await?;
        ns.nodes(1).await?;
        deny_updates(ns, &pod).await?;
        let operator = Operator::create(ns).await?;

        let refused = operator.drain(&[&node]).await?;
        refused.exits_with(4).await?;
        refused.event("Warning", "cannot be handed over").await?;
        for write in operator.writes()? {
            ensure!(write.dry_run, "{write:?}");
        }
        let accepted = operator.drain(&[&node, ACCEPT_DOWNTIME]).await?;
        accepted.exits_with(0).await?;
        accepted.event("Evicted", &pod.name).await.map(drop)
    });
}

#[test]
fn deployment_in_kube_system_is_handed_over() {
    test("system", async |ns: &Namespace| {
        let node = add_node(ns).await?;
        let mut spec = ns
            .web("coredns")
            .replicas(0)
            .create()
            .await?
            .deployment()
            .await?
            .spec;
        spec.replicas = Some(1);
        spec.template
            .spec
            .get_or_insert_default()
            .priority_class_name = Some("system-cluster-critical".into());
        let deployments: Api<Deployment> = Api::namespaced(ns.client(), "kube-system");
        create(deployments.clone(), "coredns", json!({"spec": spec})).await?;
        let only_pod = async || {
            let api: Api<Pod> = Api::namespaced(ns.client(), "kube-system");
            let mut pods = api
                .list(&ListParams::default().labels("app=coredns"))
                .await?
                .items;
            let pod = pods
                .pop()
                .map(PodInfo::from)
                .filter(|pod| pod.ready && pods.is_empty());
            pod.context("expected exactly one pod, which is Ready")
        };
        let old = ns.eventually("CoreDNS is ready", SOON, only_pod).await?;
        ns.nodes(1).await?;

        let run = Operator::create(ns).await?.drain(&[&node]).await?;
        run.exits_with(0).await?;
        run.event("Detached", &format!("kube-system/{}", old.name))
            .await?;
        ensure!(
            only_pod().await?.node != node && run.observed_downtime("coredns").await? == 0.0,
            "{run}"
        );
        deployments
            .delete("coredns", &DeleteParams::default())
            .await?;
        Ok(())
    });
}
