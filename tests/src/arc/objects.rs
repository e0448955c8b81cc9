//! The objects that the Actions Runner Controller creates, with its labels, owners and finalizers.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{ApiResource, DynamicObject};
use kube::core::GroupVersionKind;
use serde_json::{Value, json};

use super::Job;
use crate::world::merge;

/// The finalizer that remains until GitHub has deregistered the runner.
pub(super) const REGISTRATION_FINALIZER: &str =
    "ephemeralrunner.actions.github.com/runner-registration-finalizer";

/// The finalizer that remains until the runner's pod is deleted.
pub(super) const RESOURCES_FINALIZER: &str = "ephemeralrunner.actions.github.com/finalizer";

/// The label of runner pods.
pub const RUNNER_LABEL: &str = "actions-ephemeral-runner";

/// The label of the pods in which the container hooks run a job's containers; its value is the runner pod's name.
pub const LINKED_LABEL: &str = "runner-pod";

const GROUP: &str = "actions.github.com";
const VERSION: &str = "v1alpha1";

/// Returns the EphemeralRunner resource.
pub fn ephemeral_runners() -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk(GROUP, VERSION, "EphemeralRunner"))
}

/// Returns the EphemeralRunnerSet resource.
pub fn ephemeral_runner_sets() -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk(GROUP, VERSION, "EphemeralRunnerSet"))
}

/// The version of the listener that reports jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listener {
    /// Up to 0.12: without `jobId`.
    Old,
    /// 0.13 and later.
    New,
}

impl Listener {
    /// Returns the patch that the listener applies to a runner when its job starts.
    pub(super) fn report(self, job: &Job) -> Value {
        let mut status = json!({
            "jobDisplayName": "build",
            "jobRepositoryName": "example/app",
            "jobRequestId": job.request_id,
            "jobWorkflowRef": "example/app/.github/workflows/ci.yaml@refs/heads/main",
            "workflowRunId": job.run_id,
        });
        if self == Self::New {
            status["jobId"] = json!(job.id);
        }
        json!({ "status": status })
    }
}

/// A set of runners that share a pod template.
#[derive(Debug, Clone)]
pub struct RunnerSet {
    pub(super) name: String,
    pub(super) uid: String,
    namespace: String,
    template: Value,
}

impl RunnerSet {
    /// Builds a runner set. `template` (`{ "metadata": …, "spec": … }`) is merged into the default pod template.
    pub(super) fn new(namespace: &str, name: &str, pod_spec: &Value, template: &Value) -> Self {
        let mut merged = json!({ "metadata": {}, "spec": pod_spec });
        merge(&mut merged, template);
        Self {
            name: name.to_owned(),
            uid: String::new(),
            namespace: namespace.to_owned(),
            template: merged,
        }
    }

    fn labels(&self, component: &str) -> Value {
        json!({
            "actions.github.com/organization": "example",
            "actions.github.com/scale-set-name": self.name,
            "actions.github.com/scale-set-namespace": self.namespace,
            "app.kubernetes.io/component": component,
            "app.kubernetes.io/part-of": "gha-runner-scale-set",
            "app.kubernetes.io/version": "0.14.2",
        })
    }

    fn runner_spec(&self) -> Value {
        json!({
            "githubConfigUrl": "https://github.com/example",
            "githubConfigSecret": "github",
            "runnerScaleSetId": 1,
            "metadata": self.template["metadata"],
            "spec": self.template["spec"],
        })
    }

    pub(super) fn object(&self) -> Value {
        json!({
            "apiVersion": format!("{GROUP}/{VERSION}"),
            "kind": "EphemeralRunnerSet",
            "metadata": { "name": self.name, "labels": self.labels("runner-set") },
            "spec": { "patchID": 1, "replicas": 0, "ephemeralRunnerSpec": self.runner_spec() },
        })
    }

    pub(super) fn runner(&self) -> Value {
        json!({
            "apiVersion": format!("{GROUP}/{VERSION}"),
            "kind": "EphemeralRunner",
            "metadata": {
                "generateName": format!("{}-runner-", self.name),
                "labels": self.labels("runner"),
                "annotations": {
                    "actions.github.com/patch-id": "1",
                    "actions.github.com/runner-group-name": "Default",
                    "actions.github.com/runner-scale-set-name": self.name,
                },
                "finalizers": [RESOURCES_FINALIZER, REGISTRATION_FINALIZER],
                "ownerReferences": [owner_reference("EphemeralRunnerSet", &self.name, &self.uid)],
            },
            "spec": self.runner_spec(),
        })
    }
}

/// Builds a runner's pod, which has the runner's name, labels and annotations. The template's metadata overrides them.
pub(super) fn runner_pod(runner: &DynamicObject) -> anyhow::Result<Pod> {
    let template = &runner.data["spec"];
    let mut metadata = json!({
        "name": runner.name_any(),
        "labels": runner.labels(),
        "annotations": runner.annotations(),
        "ownerReferences":
            [owner_reference("EphemeralRunner", &runner.name_any(), &runner.uid().unwrap_or_default())],
    });
    merge(&mut metadata, &template["metadata"]);
    merge(
        &mut metadata,
        &json!({ "labels": { RUNNER_LABEL: "True", "pod-template-hash": "7f4c9d8b6" } }),
    );
    Ok(serde_json::from_value(
        json!({ "metadata": metadata, "spec": template["spec"] }),
    )?)
}

fn owner_reference(kind: &str, name: &str, uid: &str) -> Value {
    json!({
        "apiVersion": format!("{GROUP}/{VERSION}"), "kind": kind, "name": name, "uid": uid,
        "controller": true, "blockOwnerDeletion": true,
    })
}
