//! Jobs and StatefulSets, and the records of what was not protected.

use anyhow::ensure;
use belay_e2e::node_agent::{IDLE_IMAGE, READY_AFTER};
use belay_e2e::world::{Expected, Namespace, PodInfo};
use k8s_openapi::api::core::v1::PodSpec;
use serde_json::{Value, json};

use super::comparison::{Capacity, with_default_policy};
use crate::support::{SOON, hold_in_phase};

fn pod_spec(ns: &Namespace, restart_policy: &str) -> anyhow::Result<PodSpec> {
    let mut spec = serde_json::from_value(json!({
        "restartPolicy": restart_policy,
        "terminationGracePeriodSeconds": 1,
        "containers": [{"name": "main", "image": IDLE_IMAGE, "resources": {"requests": {"cpu": "1"}}}],
    }))?;
    ns.pin(&mut spec);
    Ok(spec)
}

async fn ready_pods(ns: &Namespace, app: &str, count: usize) -> anyhow::Result<Vec<PodInfo>> {
    ns.eventually("the pods are ready", SOON * 2, async || {
        let pods = ns.pods(&format!("app={app}")).await?;
        ensure!(
            pods.iter().filter(|pod| pod.ready).count() == count,
            "{pods:?}"
        );
        Ok(pods)
    })
    .await
}

/// Starts a Job without retries, and returns its pod.
pub(crate) async fn start_job(ns: &Namespace, name: &str) -> anyhow::Result<PodInfo> {
    let template = json!({"metadata": {"labels": {"app": name}}, "spec": pod_spec(ns, "Never")?});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name},
        "spec": {"backoffLimit": 0, "template": template}});
    ns.apply(&job.to_string()).await?;
    Ok(ready_pods(ns, name, 1).await?.remove(0))
}

/// Ends the pod of a Job, and checks that the Job is complete and that its hold shows this.
pub(crate) async fn finish_job(ns: &Namespace, name: &str, pod: &PodInfo) -> anyhow::Result<()> {
    ns.cluster().finish_pod(ns.name(), &pod.name, 0)?;
    let job = format!("job/{name}");
    ns.kubectl(["wait", "--for=condition=Complete", &job, "--timeout=60s"])
        .ok()
        .await?;

    let hold = hold_in_phase(ns, pod, "Completed").await?;
    ensure!(hold["status"]["outcome"] == "JobEnded", "{hold}");
    Ok(())
}

async fn stateful_set(ns: &Namespace, name: &str, replicas: usize) -> anyhow::Result<Vec<PodInfo>> {
    let labels = json!({"app": name});
    let metadata = json!({"labels": labels, "annotations": {READY_AFTER: "3s"}});
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": {
        "replicas": replicas, "podManagementPolicy": "Parallel", "selector": {"matchLabels": labels},
        "template": {"metadata": metadata, "spec": pod_spec(ns, "Always")?}}});
    ns.apply(&set.to_string()).await?;
    ready_pods(ns, name, replicas).await
}

async fn completed_holds(ns: &Namespace, count: usize) -> anyhow::Result<Vec<Value>> {
    ns.eventually("the holds are completed", SOON, async || {
        let holds = ns.holds_and_records().await?;
        let completed = holds
            .iter()
            .filter(|hold| hold["status"]["phase"] == "Completed");
        ensure!(
            holds.len() == count && completed.count() == count,
            "{holds:?}"
        );
        Ok(holds)
    })
    .await
}

#[test]
fn drain_waits_for_a_job_and_leaves_its_pod_unchanged() {
    with_default_policy(Capacity::Ample, "job", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let pod = start_job(ns, "report").await?;
        ns.wait_for_dry_runs(&pod.name, Expected::Held, SOON)
            .await?;

        let drain = ns.drain(&pod.node, &[]).await?;
        hold_in_phase(ns, &pod, "Active").await?;
        finish_job(ns, "report", &pod).await?;

        let exit = drain.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");
        ensure!(ns.pod_writes()?.is_empty(), "{:?}", ns.pod_writes());
        Ok(())
    });
}

#[test]
fn members_of_one_node_are_evicted_in_turn() {
    with_default_policy(Capacity::Ample, "majority", async |ns: &Namespace| {
        let nodes = ns.nodes(2).await?;
        ns.cordon(&nodes[1]).await?;
        let members = stateful_set(ns, "db", 3).await?;
        ns.uncordon(&nodes[1]).await?;
        for member in &members {
            ns.wait_for_dry_runs(&member.name, Expected::Held, SOON)
                .await?;
        }

        let exit = ns.drain(&nodes[0], &[]).await?.exit(SOON * 3).await?;
        ensure!(exit.success(), "{exit}");
        ready_pods(ns, "db", 3).await?;

        // Each new pod was created only after the previous one was ready.
        let mut recoveries = Vec::new();
        for pod in ns.list("pods").await? {
            let conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
            let ready = conditions.filter(|condition| condition["type"] == "Ready");
            let created_at = pod["metadata"]["creationTimestamp"].to_string();
            recoveries
                .extend(ready.map(|it| (created_at.clone(), it["lastTransitionTime"].to_string())));
        }
        recoveries.sort();
        ensure!(
            recoveries.is_sorted_by(|first, next| first.1 <= next.0),
            "{recoveries:?}"
        );

        for hold in completed_holds(ns, 3).await? {
            ensure!(hold["status"]["outcome"] == "MajorityKept", "{hold}");
        }
        Ok(())
    });
}

#[test]
fn workloads_that_go_down_leave_a_record_with_the_reason() {
    with_default_policy(Capacity::Ample, "records", async |ns: &Namespace| {
        let nodes = ns.nodes(2).await?;
        ns.cordon(&nodes[1]).await?;
        stateful_set(ns, "db", 1).await?;
        ns.web("bot")
            .recreate()
            .grace(1)
            .create()
            .await?
            .available(SOON)
            .await?;
        ns.uncordon(&nodes[1]).await?;

        let exit = ns.drain(&nodes[0], &[]).await?.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");

        completed_holds(ns, 2).await?;
        let table = ns.kubectl(["get", "evictionholds"]).ok().await?;
        for reason in ["NoSurge", "SingleMember"] {
            let shows = |line: &str| {
                line.split_whitespace()
                    .skip(4)
                    .take(3)
                    .eq(["Unprotected", reason, "0s"])
            };
            ensure!(table.lines().any(shows), "{table}");
        }
        Ok(())
    });
}
