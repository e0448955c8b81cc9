//! The simulated controller. It creates a pod per runner, copies its status to the runner, and handles both finalizers.
//!
//! The steps and their order follow `controllers/actions.github.com/ephemeralrunner_controller.go` in ARC. There is no
//! backoff after failures, and waits are shorter: the real controller retries after 30 s if a job is still running.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, DynamicObject, Patch, PatchParams, PostParams, Preconditions};
use kube::runtime::watcher;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use tokio::time::MissedTickBehavior;

use super::github::GitHub;
use super::objects::{self, REGISTRATION_FINALIZER, RESOURCES_FINALIZER, RUNNER_LABEL};
use crate::clock;
use crate::watching::{Change, changes};
use crate::world::PodInfo;

/// Interval between retries.
const RETRY: Duration = Duration::from_millis(250);

/// The controller for one namespace.
pub(super) struct Controller {
    pub(super) runners: Api<DynamicObject>,
    pub(super) pods: Api<Pod>,
    pub(super) github: Arc<GitHub>,
}

#[derive(Default)]
struct Cache {
    runners: BTreeMap<String, DynamicObject>,
    pods: BTreeMap<String, Pod>,
    /// Names of the runners to reconcile again.
    requeued: BTreeSet<String>,
}

/// The result of reconciling a runner.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Settled,
    Requeue,
}

impl Controller {
    pub(super) async fn run(self) {
        let runner_pods_config = watcher::Config::default().labels(&format!("{RUNNER_LABEL}=True"));
        let mut runners = std::pin::pin!(changes(self.runners.clone(), watcher::Config::default()));
        let mut pods = std::pin::pin!(changes(self.pods.clone(), runner_pods_config));
        let mut ticks = tokio::time::interval(RETRY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut cache = Cache::default();
        loop {
            let name = tokio::select! {
                Some(change) = runners.next() => cache.runner_changed(change),
                Some(change) = pods.next() => cache.pod_changed(change, &self.github),
                _ = ticks.tick() => cache.requeued.pop_first(),
            };
            let Some(name) = name else { continue };
            match self.reconcile(&name, &cache).await {
                Ok(Outcome::Settled) => {}
                Ok(Outcome::Requeue) => {
                    cache.requeued.insert(name);
                }
                Err(error) => {
                    tracing::debug!(runner = name, "reconcile failed: {error:#}");
                    cache.requeued.insert(name);
                }
            }
        }
    }

    async fn reconcile(&self, name: &str, cache: &Cache) -> anyhow::Result<Outcome> {
        let Some(runner) = cache.runners.get(name) else {
            return Ok(Outcome::Settled);
        };
        if runner.metadata.deletion_timestamp.is_some() {
            return self.finalize(runner).await;
        }
        let Some(pod) = cache.pods.get(name) else {
            return self.create_pod(runner).await;
        };
        if pod.metadata.deletion_timestamp.is_some() {
            return Ok(Outcome::Settled);
        }
        match pod
            .status
            .as_ref()
            .and_then(|status| status.phase.as_deref())
        {
            Some("Succeeded") => self.delete_runner(runner).await?,
            Some("Failed") => self.handle_failed_pod(runner, pod).await?,
            _ => self.sync_status(runner, pod).await?,
        }
        Ok(Outcome::Settled)
    }

    /// Deregisters the runner from GitHub, then deletes its pod. Changes nothing while its job is running.
    async fn finalize(&self, runner: &DynamicObject) -> anyhow::Result<Outcome> {
        let name = runner.name_any();
        if has_finalizer(runner, REGISTRATION_FINALIZER) {
            if !self.github.deregister(&name) {
                tracing::debug!(runner = name, "the runner's job is still running");
                return Ok(Outcome::Requeue);
            }
            self.remove_finalizer(runner, REGISTRATION_FINALIZER)
                .await?;
        }
        if has_finalizer(runner, RESOURCES_FINALIZER) {
            ignore_gone(
                self.pods
                    .delete(&name, &DeleteParams::default())
                    .await
                    .map(drop),
            )?;
            // Read the runner again, because the other finalizer may just have been removed.
            let latest = self.runners.get_opt(&name).await?;
            if let Some(latest) = latest.filter(|latest| latest.uid() == runner.uid()) {
                self.remove_finalizer(&latest, RESOURCES_FINALIZER).await?;
            }
        }
        Ok(Outcome::Settled)
    }

    async fn remove_finalizer(
        &self,
        runner: &DynamicObject,
        finalizer: &str,
    ) -> anyhow::Result<()> {
        let remaining: Vec<&String> = runner
            .finalizers()
            .iter()
            .filter(|name| *name != finalizer)
            .collect();
        let patch = json!({ "metadata": { "uid": runner.uid(), "finalizers": remaining } });
        let patched = self
            .runners
            .patch(&runner.name_any(), &as_manager(), &Patch::Merge(patch))
            .await;
        Ok(ignore_gone(patched.map(drop))?)
    }

    async fn create_pod(&self, runner: &DynamicObject) -> anyhow::Result<Outcome> {
        match self
            .pods
            .create(&PostParams::default(), &objects::runner_pod(runner)?)
            .await
        {
            Ok(_) => {}
            // The previous pod still exists, or the watch is behind.
            Err(kube::Error::Api(status)) if status.code == 409 => return Ok(Outcome::Requeue),
            Err(error) => return Err(error.into()),
        }
        if runner.data["status"]["runnerId"].is_null() {
            let name = runner.name_any();
            self.patch_status(runner, json!({ "runnerId": 1, "runnerName": name }))
                .await?;
        }
        Ok(Outcome::Settled)
    }

    async fn delete_runner(&self, runner: &DynamicObject) -> anyhow::Result<()> {
        let preconditions = Preconditions {
            uid: runner.uid(),
            resource_version: None,
        };
        let params = DeleteParams {
            preconditions: Some(preconditions),
            ..DeleteParams::default()
        };
        Ok(ignore_gone(
            self.runners
                .delete(&runner.name_any(), &params)
                .await
                .map(drop),
        )?)
    }

    /// Deletes a failed pod so that it is recreated. Deletes the runner instead if it had a job.
    async fn handle_failed_pod(&self, runner: &DynamicObject, pod: &Pod) -> anyhow::Result<()> {
        if runner.data["status"]["jobId"].is_string() {
            return self.delete_runner(runner).await;
        }
        let failure = json!({ "failures": { pod.uid().unwrap_or_default(): clock::time() } });
        self.patch_status(runner, failure).await?;
        Ok(ignore_gone(
            self.pods
                .delete(&pod.name_any(), &DeleteParams::default())
                .await
                .map(drop),
        )?)
    }

    async fn sync_status(&self, runner: &DynamicObject, pod: &Pod) -> anyhow::Result<()> {
        let info = PodInfo::from(pod.clone());
        if info.ready {
            self.github.online(&info.name, &info.uid);
        }
        let phase = pod
            .status
            .as_ref()
            .and_then(|status| status.phase.clone())
            .unwrap_or_default();
        let status = &runner.data["status"];
        if status["phase"] != *phase || status["ready"].as_bool().unwrap_or_default() != info.ready
        {
            self.patch_status(runner, json!({ "phase": phase, "ready": info.ready }))
                .await?;
        }
        Ok(())
    }

    async fn patch_status(&self, runner: &DynamicObject, status: Value) -> anyhow::Result<()> {
        let patch = Patch::Merge(json!({ "metadata": { "uid": runner.uid() }, "status": status }));
        let patched = self
            .runners
            .patch_status(&runner.name_any(), &as_manager(), &patch)
            .await;
        Ok(ignore_gone(patched.map(drop))?)
    }
}

impl Cache {
    fn runner_changed(&mut self, change: Change<DynamicObject>) -> Option<String> {
        match change {
            Change::Applied(runner) => {
                let name = runner.name_any();
                self.runners.insert(name.clone(), runner);
                Some(name)
            }
            Change::Gone(key) => {
                if self
                    .runners
                    .get(&key.name)
                    .is_some_and(|runner| runner.uid().as_ref() == Some(&key.uid))
                {
                    self.runners.remove(&key.name);
                }
                None
            }
            Change::Synced => None,
        }
    }

    fn pod_changed(&mut self, change: Change<Pod>, github: &GitHub) -> Option<String> {
        match change {
            Change::Applied(pod) => {
                let name = pod.name_any();
                if pod.metadata.deletion_timestamp.is_some() {
                    github.pod_deleted(&name, &pod.uid().unwrap_or_default());
                }
                self.pods.insert(name.clone(), pod);
                Some(name)
            }
            Change::Gone(key) => {
                github.pod_deleted(&key.name, &key.uid);
                if self
                    .pods
                    .get(&key.name)
                    .is_some_and(|pod| pod.uid().as_ref() == Some(&key.uid))
                {
                    self.pods.remove(&key.name);
                }
                Some(key.name)
            }
            Change::Synced => None,
        }
    }
}

/// Returns patch parameters with the controller's field manager. Field managers default to the binary's name, which
/// distinguishes the controller's writes from the listener's.
fn as_manager() -> PatchParams {
    PatchParams {
        field_manager: Some("manager".to_owned()),
        ..PatchParams::default()
    }
}

fn has_finalizer(runner: &DynamicObject, finalizer: &str) -> bool {
    runner.finalizers().iter().any(|name| name == finalizer)
}

/// Ignores the errors for an object that was deleted or replaced by another with the same name.
fn ignore_gone(outcome: kube::Result<()>) -> kube::Result<()> {
    match outcome {
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        other => other,
    }
}
