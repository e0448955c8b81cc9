//! Scale handovers of Argo Rollouts, with the real Argo Rollouts controller.

use anyhow::ensure;
use belay_e2e::availability::Availability;
use belay_e2e::programs;
use belay_e2e::tools::Tool;
use belay_e2e::world::{Cluster, Namespace, test_on};
use serde_json::{Value, json};

use crate::support::{SOON, condition, hold_in_phase, protected};

/// Runs a test with a protected two-replica Rollout that uses the template of a Deployment with the same name.
fn with_rollout(
    name: &str,
    strategy: &Value,
    body: impl AsyncFnOnce(&Namespace) -> anyhow::Result<()>,
) {
    test_on(
        &Cluster::shared("rollouts"),
        name,
        async |ns: &Namespace| {
            let cluster = ns.cluster();
            let (program, crds) = tokio::task::spawn_blocking(programs::argo_rollouts).await??;
            cluster.install_crds(&crds).await?;
            cluster
                .belay_with(json!({"admissionPolicy": {"enabled": true}}))
                .await?;
            // By default, the controller listens on all addresses. With invalid ports it does not listen, but keeps
            // running.
            let args = [
                "--namespaced",
                "-n",
                ns.name(),
                "--leader-elect=false",
                "--metricsPort=-1",
                "--healthzPort=-1",
            ];
            let controller = Tool::new(cluster.control_plane().spawner().clone(), &program, args);
            let _controller = controller
                .env("KUBECONFIG", cluster.kubeconfig())
                .start()
                .await?;
            ns.nodes(1).await?;
            ns.web("web").replicas(0).pre_stop(4).create().await?;
            let template = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
            let spec = json!({"replicas": 2, "workloadRef": template, "strategy": strategy});
            apply(ns, "argoproj.io/v1alpha1", "Rollout", spec).await?;
            let spec =
                json!({"targetRef": {"kind": "Rollout", "name": "web"}, "handover": "Scale"});
            apply(ns, "belay.dev/v1alpha1", "HandoverPolicy", spec).await?;
            wait_until_healthy(ns).await?;
            protected(ns, "web").await?;
            body(ns).await
        },
    );
}

async fn apply(ns: &Namespace, version: &str, kind: &str, spec: Value) -> anyhow::Result<()> {
    ns.apply(
        &json!({"apiVersion": version, "kind": kind, "metadata": {"name": "web"}, "spec": spec})
            .to_string(),
    )
    .await
}

async fn wait_until_healthy(ns: &Namespace) -> anyhow::Result<()> {
    ns.eventually(
        "the Rollout is healthy at its first revision",
        SOON,
        async || {
            let rollout = ns.get("rollout", "web").await?;
            ensure!(
                rollout["status"]["phase"] == "Healthy" && rollout["spec"]["replicas"] == 2,
                "{rollout}"
            );
            ensure!(
                rollout["metadata"]["annotations"]["rollout.argoproj.io/revision"] == "1",
                "{rollout}"
            );
            ensure!(
                !rollout["metadata"].to_string().contains("belay.dev/surge"),
                "{rollout}"
            );
            Ok(())
        },
    )
    .await
}

async fn drain_without_downtime(ns: &Namespace) -> anyhow::Result<()> {
    let pods = ns.pods("app=web").await?;
    let (availability, load) = (
        Availability::watch(ns, "web").await?,
        ns.load("web", 20).await?,
    );
    ns.nodes(1).await?;
    let exit = ns.drain(&pods[0].node, &[]).await?.exit(SOON * 3).await?;
    ensure!(
        exit.success() && exit.text().contains("Rollout web"),
        "{exit}"
    );
    for pod in &pods {
        let hold = hold_in_phase(ns, pod, "Completed").await?;
        ensure!(
            hold["status"]["outcome"] == "HandedOver"
                && hold["spec"]["workload"]["kind"] == "Rollout",
            "{hold}"
        );
    }
    wait_until_healthy(ns).await?;
    let load_results = load.stop().await;
    ensure!(load_results.failed() == 0, "{load_results}");
    availability.ensure_never_fewer_than(2)
}

fn canary() -> Value {
    json!({"canary": {"steps": [{"setWeight": 50}, {"pause": {}}]}})
}

#[test]
fn canary_rollout_is_protected_except_during_update() {
    with_rollout("canary", &canary(), async |ns| {
        drain_without_downtime(ns).await?;
        ns.kubectl(["set", "env", "deployment/web", "RELEASE=2"])
            .ok()
            .await?;
        condition(ns, "web", "Protected", "False", "RolloutInProgress").await?;
        ns.kubectl(["annotate", "rollout/web", "belay.dev/handover=Restart"])
            .ok()
            .await?;
        condition(ns, "web", "Protected", "False", "RolloutNeedsScale").await
    });
}

#[test]
fn a_blue_green_rollout_is_handed_over() {
    with_rollout(
        "blue-green",
        &json!({"blueGreen": {"activeService": "web"}}),
        drain_without_downtime,
    );
}

#[test]
fn autoscaled_rollout_surges_through_min_replicas() {
    with_rollout("autoscaled", &canary(), async |ns| {
        let target =
            json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout", "name": "web"});
        let spec = json!({"scaleTargetRef": target, "minReplicas": 2, "maxReplicas": 5});
        apply(ns, "autoscaling/v2", "HorizontalPodAutoscaler", spec).await?;
        drain_without_downtime(ns).await?;
        let rollout_events =
            crate::support::events_with(ns, "web", &["HandoverStarted: Raising minReplicas"])
                .await?;
        ensure!(
            ns.get("horizontalpodautoscaler", "web").await?["spec"]["minReplicas"] == 2,
            "{rollout_events:#?}"
        );
        Ok(())
    });
}

/// This is why Belay does not detach the pods of a Rollout. The disruption controller resolves a ReplicaSet to its
/// Deployment, but not to its Rollout, so it adds up the replicas of both owners (`pkg/controller/disruption`).
#[test]
fn detaching_a_pod_would_exhaust_the_budget_of_a_rollout() {
    with_rollout("detached", &canary(), async |ns| {
        ns.kubectl([
            "create",
            "poddisruptionbudget",
            "web",
            "--selector=app=web",
            "--max-unavailable=1",
        ])
        .ok()
        .await?;
        let uid = ns.get("rollout", "web").await?["metadata"]["uid"].take();
        let owner = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout", "name": "web", "uid": uid, "controller": true});
        let patch = json!({"metadata": {"ownerReferences": [owner]}}).to_string();
        let pod = ns.pods("app=web").await?.remove(0);
        ns.kubectl(["patch", "pod", &pod.name, "--type=merge", "--patch", &patch])
            .ok()
            .await?;
        ns.eventually(
            "the budget denies the eviction although the replacement is ready",
            SOON,
            async || {
                // kube-controller-manager discovers a new kind within 30 seconds, and does not retry a budget's failed sync.
                let refresh = format!("refresh={}", belay_e2e::clock::now().as_second());
                ns.kubectl([
                    "annotate",
                    "poddisruptionbudget",
                    "web",
                    "--overwrite",
                    &refresh,
                ])
                .ok()
                .await?;
                let status = ns.get("poddisruptionbudget", "web").await?["status"].take();
                ensure!(
                    status["currentHealthy"] == 3 && status["disruptionsAllowed"] == 0,
                    "{status}"
                );
                Ok(())
            },
        )
        .await?;
        ns.kubectl(["annotate", "rollout/web", "belay.dev/handover=Detach"])
            .ok()
            .await?;
        condition(ns, "web", "Protected", "False", "RolloutNeedsScale").await
    });
}
