//! Tests each preset with busy and idle objects of the system that it supports.
//!
//! `busy_arc` and `busy_drain` cover the Actions Runner Controller preset.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::{Expected, Namespace, PodInfo};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::PodSpec;
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use crate::busy_support::{
    ANY_TIME, BUSY, DESCHEDULER, HELD_AS_BUSY, IDLE, KARPENTER, NOTHING, SAFE, SINCE, WORKING,
    ensure_hints, patch_metadata, record, wait_for_hints, written_pods,
};
use crate::support::{SOON, test_with_belay};

/// The Argo Workflows CRD. No rule reads this owner kind, because Argo Workflows pods report their state in a label.
const ARGO: &str = include_str!("../../fixtures/crds/argoproj.io.yaml");

/// The hints of a busy pod whose own controller has already set `safe-to-evict`.
const ALL_BUT_SAFE: &[(&str, &str)] = &[
    (KARPENTER, "true"),
    (DESCHEDULER, "true"),
    (BUSY, "true"),
    (SINCE, ANY_TIME),
];

/// Objects of a custom resource.
struct Custom {
    api: Api<DynamicObject>,
    resource: ApiResource,
}

impl Custom {
    fn new(ns: &Namespace, group: &str, version: &str, kind: &str) -> Self {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
        Self {
            api: ns.custom(&resource),
            resource,
        }
    }

    /// Creates an object, and returns a controller owner reference to it.
    async fn create(&self, name: &str, content: Value) -> anyhow::Result<Value> {
        let mut object = DynamicObject::new(name, &self.resource);
        object.data = content;
        let created = self.api.create(&PostParams::default(), &object).await?;
        Ok(json!({
            "apiVersion": self.resource.api_version, "kind": self.resource.kind, "name": name, "uid": created.uid(),
            "controller": true, "blockOwnerDeletion": true,
        }))
    }

    async fn patch(&self, name: &str, patch: Value) -> anyhow::Result<()> {
        self.api
            .patch(name, &PatchParams::default(), &Patch::Merge(patch))
            .await?;
        Ok(())
    }

    async fn patch_status(&self, name: &str, status: Value) -> anyhow::Result<()> {
        let patch = Patch::Merge(json!({ "status": status }));
        self.api
            .patch_status(name, &PatchParams::default(), &patch)
            .await?;
        Ok(())
    }
}

/// Waits until a finished pod has no busy hints and its eviction is allowed.
async fn ensure_finished_pod_evicts(
    ns: &Namespace,
    pod: &PodInfo,
    phase: &str,
) -> anyhow::Result<()> {
    ns.eventually(
        "the pod has finished and has no busy hints",
        SOON,
        async || {
            let actual_phase = ns
                .pod_info(&pod.name)
                .await?
                .pod
                .status
                .and_then(|status| status.phase);
            ensure!(
                actual_phase.as_deref() == Some(phase),
                "the pod's phase is {actual_phase:?}"
            );
            let recorded = record(&ns.pod_info(&pod.name).await?)?;
            ensure!(
                recorded
                    .iter()
                    .all(|(key, value)| key == SAFE && value.as_deref() == Some("true")),
                "the record is {recorded:?}"
            );
            Ok(())
        },
    )
    .await?;
    ns.evict(&pod.name, Expected::Allowed).await
}

#[test]
fn a_game_server_is_busy_while_it_is_allocated_or_reserved() {
    test_with_belay("agones", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let servers = Custom::new(ns, "agones.dev", "v1", "GameServer");
        let container = json!({ "name": "game", "image": IDLE_IMAGE });
        let spec = json!({
            "container": "game", "eviction": { "safe": "OnUpgrade" }, "scheduling": "Packed",
            "template": { "spec": { "containers": [container] } },
        });
        let status =
            json!({ "state": "Starting", "eviction": { "safe": "OnUpgrade" }, "nodeName": "" });
        let owner = servers
            .create("arena", json!({ "spec": spec, "status": status }))
            .await?;
        // Agones sets this annotation once.
        let theirs = [(SAFE, "false")];
        let pod = ns
            .pod(json!({
                "metadata": {
                    "name": "arena",
                    "labels": {
                        "agones.dev/gameserver": "arena", "agones.dev/role": "gameserver",
                        "agones.dev/safe-to-evict": "true",
                    },
                    "annotations": { SAFE: "false", "agones.dev/container": "game" },
                    "ownerReferences": [owner],
                },
                "spec": { "restartPolicy": "Never", "containers": [container] },
            }))
            .await?;
        ensure_hints(&pod, NOTHING, &theirs)?;
        ns.ready("arena", SOON).await?;
        for (state, expected) in [
            ("Ready", NOTHING),
            ("Allocated", ALL_BUT_SAFE),
            ("Shutdown", NOTHING),
            ("Reserved", ALL_BUT_SAFE),
            // The hints change after a debounce, so a server that is reallocated within seconds causes no write.
            ("Ready", NOTHING),
        ] {
            servers
                .patch("arena", json!({ "status": { "state": state } }))
                .await?;
            wait_for_hints(ns, "arena", expected, &theirs)
                .await
                .with_context(|| state.to_owned())?;
            if expected == ALL_BUT_SAFE {
                ns.evict("arena", HELD_AS_BUSY).await?;
            }
        }
        ensure!(written_pods(ns)?.len() == 4, "{:?}", written_pods(ns)?);
        ns.evict("arena", Expected::Allowed).await
    });
}

#[test]
fn a_task_run_is_busy_until_it_has_succeeded_or_failed() {
    test_with_belay("tekton", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let runs = Custom::new(ns, "tekton.dev", "v1", "TaskRun");
        for (name, outcome) in [("good", "True"), ("bad", "False")] {
            let owner = runs
                .create(name, json!({ "spec": { "taskRef": { "name": "build" } } }))
                .await?;
            let pod = format!("{name}-pod");
            let created_pod = ns
                .pod(json!({
                    "metadata": {
                        "name": pod,
                        "labels": {
                            "app.kubernetes.io/managed-by": "tekton-pipelines", "tekton.dev/task": "build",
                            "tekton.dev/taskRun": name, "tekton.dev/taskRunUID": owner["uid"],
                        },
                        "ownerReferences": [owner],
                    },
                    "spec": {
                        "restartPolicy": "Never",
                        "containers": [
                            { "name": "step-build", "image": IDLE_IMAGE }, { "name": "sidecar-log", "image": IDLE_IMAGE },
                        ],
                    },
                }))
                .await?;
            ns.ready(&pod, SOON).await?;
            let running = json!({ "type": "Succeeded", "status": "Unknown", "reason": "Running" });
            runs.patch_status(name, json!({ "podName": pod, "conditions": [running] }))
                .await?;
            wait_for_hints(ns, &pod, WORKING, &[]).await?;
            ns.evict(&pod, HELD_AS_BUSY).await?;
            // The step has ended; the sidecar runs on until Tekton stops it.
            ns.cluster()
                .node_agent()
                .finish(ns.name(), &pod, Some("step-build"), 0)?;
            let finished = json!({ "type": "Succeeded", "status": outcome, "reason": "Over" });
            runs.patch_status(name, json!({ "podName": pod, "conditions": [finished] }))
                .await?;
            wait_for_hints(ns, &pod, IDLE, &[]).await?;
            ensure!(!ns.pod_info(&pod).await?.terminating && !created_pod.terminating);
            ns.evict(&pod, Expected::Allowed).await?;
        }
        Ok(())
    });
}

#[test]
fn a_pod_of_a_workflow_is_busy_until_it_is_marked_as_completed() {
    test_with_belay("argo", async |ns: &Namespace| {
        ns.nodes(1).await?;
        ns.cluster().install_crds(ARGO).await?;
        let workflows = Custom::new(ns, "argoproj.io", "v1alpha1", "Workflow");
        let owner = workflows
            .create("release", json!({ "spec": { "entrypoint": "main" } }))
            .await?;
        let pod = ns
            .pod(json!({
                "metadata": {
                    "name": "release-main-1234",
                    "labels": {
                        "workflows.argoproj.io/completed": "false", "workflows.argoproj.io/workflow": "release",
                    },
                    "annotations": {
                        "workflows.argoproj.io/node-id": "release-1234", "workflows.argoproj.io/node-name": "release.main",
                    },
                    "ownerReferences": [owner],
                },
                "spec": {
                    "restartPolicy": "Never",
                    "containers": [{ "name": "main", "image": IDLE_IMAGE }, { "name": "wait", "image": IDLE_IMAGE }],
                },
            }))
            .await?;
        ensure_hints(&pod, WORKING, &[])?;
        ns.ready(&pod.name, SOON).await?;
        ns.evict(&pod.name, HELD_AS_BUSY).await?;
        patch_metadata(
            ns,
            &pod.name,
            json!({ "labels": { "workflows.argoproj.io/completed": "true" } }),
        )
        .await?;
        wait_for_hints(ns, &pod.name, IDLE, &[]).await?;
        ensure!(written_pods(ns)?.len() == 1, "{:?}", written_pods(ns)?);
        ns.evict(&pod.name, Expected::Allowed).await
    });
}

#[test]
fn a_job_pod_of_gitlab_runner_is_busy_until_it_ends() {
    test_with_belay("gitlab", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let pod = ns
            .pod(json!({
                "metadata": {
                    "name": "runner-t1-project-7-concurrent-0-abcd",
                    "labels": {
                        "job.runner.gitlab.com/pod": "runner-t1-project-7-concurrent-0",
                        "manager.runner.gitlab.com/id-short": "t1",
                        "manager.runner.gitlab.com/name": "linux",
                        "pod": "runner-t1-project-7-concurrent-0",
                        "project.runner.gitlab.com/id": "7",
                        "project.runner.gitlab.com/name": "app",
                        "project.runner.gitlab.com/namespace": "example",
                    },
                },
                "spec": {
                    "restartPolicy": "Never",
                    "containers": [{ "name": "build", "image": IDLE_IMAGE }, { "name": "helper", "image": IDLE_IMAGE }],
                },
            }))
            .await?;
        ensure_hints(&pod, WORKING, &[])?;
        let pod = ns.ready(&pod.name, SOON).await?;
        ns.evict(&pod.name, HELD_AS_BUSY).await?;
        ns.cluster().finish_pod(ns.name(), &pod.name, 0)?;
        ensure_finished_pod_evicts(ns, &pod, "Succeeded").await
    });
}

#[test]
fn a_job_pod_of_buildkite_is_busy_until_it_ends() {
    test_with_belay("buildkite", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let mut spec: PodSpec = serde_json::from_value(json!({
            "restartPolicy": "Never",
            "containers": [{ "name": "agent", "image": IDLE_IMAGE }, { "name": "container-0", "image": IDLE_IMAGE }],
        }))?;
        ns.pin(&mut spec);
        let metadata = json!({
            "labels": { "buildkite.com/job-uuid": "01900000-0000-7000-8000-000000000001", "tag.buildkite.com/queue": "k8s" },
            "annotations": { SAFE: "false", "buildkite.com/pipeline-slug": "app" },
        });
        let mut job_metadata = metadata.clone();
        job_metadata["name"] = json!("buildkite-01900000");
        let job: Job = serde_json::from_value(json!({
            "metadata": job_metadata,
            "spec": { "backoffLimit": 0, "template": { "metadata": metadata, "spec": spec } },
        }))?;
        ns.api().create(&PostParams::default(), &job).await?;
        let pod = ns
            .eventually("the Job has its pod", SOON, async || {
                ns.pods("buildkite.com/job-uuid")
                    .await?
                    .into_iter()
                    .find(|pod| pod.ready)
                    .context("no pod is Ready")
            })
            .await?;
        // Buildkite sets safe-to-evict itself.
        ensure_hints(&pod, ALL_BUT_SAFE, &[(SAFE, "false")])?;
        ns.evict(&pod.name, HELD_AS_BUSY).await?;
        ns.throughout(
            "the eviction is denied",
            Duration::from_secs(1),
            async || ns.request_eviction(&pod.name).await?.check(HELD_AS_BUSY),
        )
        .await?;
        ns.cluster().finish_pod(ns.name(), &pod.name, 0)?;
        ensure_finished_pod_evicts(ns, &pod, "Succeeded").await
    });
}
