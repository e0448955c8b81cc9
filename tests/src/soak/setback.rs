//! What goes wrong before a drain gets through, and what is mended after it.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use kube::api::EvictParams;
use serde_json::{Value, json};

use super::chaos::Chaos;
use super::judge::{Finding, Law};
use super::plan::Setback;
use crate::world::{FROZEN, Namespace, PodInfo, Workload};

/// `abandonAfter` in a soak: as short as it may be.
pub(super) const ABANDON_AFTER: Duration = Duration::from_secs(270);

/// For one step of a handover, whatever is broken meanwhile.
const STEP_WITHIN: Duration = Duration::from_mins(3);

/// One setback, and whom it meets.
pub(super) struct Played<'a> {
    pub(super) setback: Setback,
    pub(super) ns: &'a Namespace,
    pub(super) nodes: &'a [String],
    pub(super) web: &'a Workload,
    pub(super) victim: &'a PodInfo,
}

impl Played<'_> {
    /// What happens before the drain.
    pub(super) async fn before(&self, chaos: &Chaos) -> anyhow::Result<()> {
        if matches!(self.setback, Setback::Quota | Setback::Refused) {
            let _quiet = chaos.quiet.read().await;
            return if self.setback == Setback::Quota {
                self.ns.quota(0).await
            } else {
                self.ns.freeze(self.web.name()).await
            };
        }
        // Without room the handover stays in its middle for as long as it takes.
        self.cordon(|_| true).await?;
        self.held_with("no node fits").await?;
        match self.setback {
            Setback::Undo => {
                // An undo whose answer is lost cannot be repeated.
                let _quiet = chaos.quiet.read().await;
                self.ns.kubectl(["rollout", "undo", "deployment", self.web.name()]).ok().await?;
            }
            Setback::Pause => self.pause(true).await?,
            Setback::Abandoned => {
                // The drainer stays away, by the plan.
                tokio::time::sleep(ABANDON_AFTER).await;
                self.status("completedAt").await?;
                self.held_with("no node fits").await?;
            }
            _ => {}
        }
        self.cordon(|node| node == self.victim.node).await
    }

    /// What is mended after the drain; and whether the hold kept silent about what was in its way.
    pub(super) async fn after(&self) -> anyhow::Result<Option<Finding>> {
        let words = match self.setback {
            Setback::Quota => "exceeded quota",
            Setback::Refused => FROZEN,
            Setback::Pause => return self.pause(false).await.map(|()| None),
            _ => return Ok(None),
        };
        let status = self.status("outcome").await?.to_string();
        self.ns.eventually("nothing is in the way", STEP_WITHIN, async || self.ns.thaw().await).await?;
        Ok((!status.contains(words)).then(|| Finding::of(Law::Untold, &self.victim.name, status)))
    }

    async fn cordon(&self, which: impl Fn(&str) -> bool) -> anyhow::Result<()> {
        let api: Api<Node> = Api::all(self.ns.client());
        for node in self.nodes {
            let write = async || Ok(if which(node) { api.cordon(node).await? } else { api.uncordon(node).await? });
            self.ns.eventually("the node is written", STEP_WITHIN, write).await?;
        }
        Ok(())
    }

    async fn pause(&self, paused: bool) -> anyhow::Result<()> {
        let write = async || self.web.patch(json!({ "spec": { "paused": paused } })).await.map(drop);
        self.ns.eventually("the Deployment is written", STEP_WITHIN, write).await
    }

    async fn held_with(&self, words: &str) -> anyhow::Result<()> {
        // As a drainer that pauses: a hasty one would have the kubectl after it told to wait.
        let mut turns = tokio::time::interval(Duration::from_secs(2));
        self.ns
            .eventually(&format!("the refusal says {words:?}"), STEP_WITHIN, async || {
                turns.tick().await;
                let answer =
                    format!("{:?}", self.ns.api::<Pod>().evict(&self.victim.name, &EvictParams::default()).await);
                ensure!(answer.contains(words), "{answer}");
                Ok(())
            })
            .await
    }

    /// The status of the victim's hold, once it has this field.
    async fn status(&self, field: &str) -> anyhow::Result<Value> {
        self.ns
            .eventually(&format!("the hold has {field}"), STEP_WITHIN, async || {
                let mut holds = self.ns.holds().await?.into_iter();
                let mut hold =
                    holds.find(|hold| hold["spec"]["victim"]["uid"] == *self.victim.uid).context("no hold")?;
                ensure!(!hold["status"][field].is_null(), "{hold}");
                Ok(hold["status"].take())
            })
            .await
    }
}
