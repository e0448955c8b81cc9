//! Injects a setback before a drain, and removes it afterward. A setback is a problem that disrupts the handover, such
//! as an exhausted quota or `kubectl rollout undo`.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use kube::api::EvictParams;
use serde_json::{Value, json};

use super::chaos::Chaos;
use super::judge::{Finding, Invariant};
use super::plan::Setback;
use crate::world::{FROZEN, Namespace, PodInfo, Workload};

/// The soak's `abandonAfter`, which is the lowest allowed value.
pub(super) const ABANDON_AFTER: Duration = Duration::from_secs(270);

/// Timeout for one step of a handover, including any faults.
const STEP_WITHIN: Duration = Duration::from_mins(3);

/// A setback and the objects it applies to.
pub(super) struct ActiveSetback<'a> {
    pub(super) setback: Setback,
    pub(super) ns: &'a Namespace,
    pub(super) nodes: &'a [String],
    pub(super) web: &'a Workload,
    pub(super) victim: &'a PodInfo,
}

impl ActiveSetback<'_> {
    /// Injects the setback before the drain.
    pub(super) async fn before(&self, chaos: &Chaos) -> anyhow::Result<()> {
        if matches!(self.setback, Setback::Quota | Setback::Refused) {
            let _api_server_guard = chaos.api_server_lock.read().await;
            return if self.setback == Setback::Quota {
                self.ns.quota(0).await
            } else {
                self.ns.freeze(self.web.name()).await
            };
        }
        // With every node cordoned, the handover stalls for as long as needed.
        self.cordon(|_| true).await?;
        self.wait_for_denial("is unschedulable").await?;
        match self.setback {
            Setback::Undo => {
                // An undo cannot be safely retried if its response is lost.
                let _api_server_guard = chaos.api_server_lock.read().await;
                self.ns
                    .kubectl(["rollout", "undo", "deployment", self.web.name()])
                    .ok()
                    .await?;
            }
            Setback::Pause => self.pause(true).await?,
            Setback::Abandoned => {
                // The eviction client makes no request during this time.
                tokio::time::sleep(ABANDON_AFTER).await;
                self.wait_for_status("completedAt").await?;
                self.wait_for_denial("is unschedulable").await?;
            }
            _ => {}
        }
        self.cordon(|node| node == self.victim.node).await
    }

    /// Removes the setback after the drain. Returns a finding if the hold did not report what blocked it.
    pub(super) async fn after(&self) -> anyhow::Result<Option<Finding>> {
        let expected_reason = match self.setback {
            Setback::Quota => "exceeded quota",
            Setback::Refused => FROZEN,
            Setback::Pause => return self.pause(false).await.map(|()| None),
            _ => return Ok(None),
        };
        let status = self.wait_for_status("outcome").await?.to_string();
        self.ns
            .eventually("the setback is removed", STEP_WITHIN, async || {
                self.ns.thaw().await
            })
            .await?;
        Ok((!status.contains(expected_reason))
            .then(|| Finding::new(Invariant::MissingReason, &self.victim.name, status)))
    }

    async fn cordon(&self, should_cordon: impl Fn(&str) -> bool) -> anyhow::Result<()> {
        let api: Api<Node> = Api::all(self.ns.client());
        for node in self.nodes {
            let write = async || {
                Ok(if should_cordon(node) {
                    api.cordon(node).await?
                } else {
                    api.uncordon(node).await?
                })
            };
            self.ns
                .eventually("the node is cordoned or uncordoned", STEP_WITHIN, write)
                .await?;
        }
        Ok(())
    }

    async fn pause(&self, paused: bool) -> anyhow::Result<()> {
        let write = async || {
            self.web
                .patch(json!({ "spec": { "paused": paused } }))
                .await
                .map(drop)
        };
        self.ns
            .eventually("the Deployment is paused or resumed", STEP_WITHIN, write)
            .await
    }

    async fn wait_for_denial(&self, expected_text: &str) -> anyhow::Result<()> {
        // Pause like a real eviction client. Rapid retries would cause the following kubectl to be throttled.
        let mut ticks = tokio::time::interval(Duration::from_secs(2));
        self.ns
            .eventually(
                &format!("the denial contains {expected_text:?}"),
                STEP_WITHIN,
                async || {
                    ticks.tick().await;
                    let response = format!(
                        "{:?}",
                        self.ns
                            .api::<Pod>()
                            .evict(&self.victim.name, &EvictParams::default())
                            .await
                    );
                    ensure!(response.contains(expected_text), "{response}");
                    Ok(())
                },
            )
            .await
    }

    /// Waits until the status of the pod's hold has this field, and returns the status.
    async fn wait_for_status(&self, field: &str) -> anyhow::Result<Value> {
        self.ns
            .eventually(&format!("the hold has {field}"), STEP_WITHIN, async || {
                let mut holds = self.ns.holds().await?.into_iter();
                let mut hold = holds
                    .find(|hold| hold["spec"]["victim"]["uid"] == *self.victim.uid)
                    .context("no hold")?;
                ensure!(!hold["status"][field].is_null(), "{hold}");
                Ok(hold["status"].take())
            })
            .await
    }
}
