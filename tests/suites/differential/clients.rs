//! The eviction clients. kubectl is the real one, and the others follow the pace of a real client.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::availability::Availability;
use belay_e2e::world::{Namespace, PodInfo};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::json;

use super::case::{Client, DEADLINE, PRE_STOP};
use crate::support::{SOON, evict};

/// The time after which a client gives up. A hold that reaches its deadline still lets the drain finish.
pub(super) const TIMEOUT: Duration = Duration::from_secs(DEADLINE + 40);

/// How long [`Client::Once`] waits before it removes the remaining pods.
const REBOOT_AFTER: Duration = Duration::from_secs(8);

impl Client {
    /// Returns the pause after a denied eviction.
    pub(super) fn retry_interval(self) -> Duration {
        Duration::from_secs(match self {
            Self::Eager => 1,
            Self::Kubectl | Self::KubectlWithGracePeriod | Self::Sequential | Self::Once => 5,
            Self::Slow => 10,
        })
    }

    /// Drains a node. Returns whether the drain finished before the timeout.
    pub(super) async fn drain(self, ns: &Namespace, node: &str, pods: &Availability) -> anyhow::Result<bool> {
        if matches!(self, Self::Kubectl | Self::KubectlWithGracePeriod) {
            let grace_period = if self == Self::Kubectl { -1 } else { PRE_STOP as i64 };
            let flags = [&*format!("--timeout={}s", TIMEOUT.as_secs()), &format!("--grace-period={grace_period}")];
            let exit = ns.drain(node, &flags).await?.exit(TIMEOUT + SOON).await?;
            ensure!(exit.success() || exit.took >= TIMEOUT, "{exit}");
            return Ok(exit.success());
        }
        self.close(ns, node).await?;
        let victims: Vec<PodInfo> = ns.pods("app=web").await?.into_iter().filter(|pod| pod.node == node).collect();
        let evictions = async {
            if self == Self::Sequential {
                for victim in &victims {
                    self.remove(ns, victim, pods).await?;
                }
            } else {
                try_join_all(victims.iter().map(|victim| self.remove(ns, victim, pods))).await?;
            }
            Ok(true)
        };
        tokio::time::timeout(TIMEOUT, evictions).await.unwrap_or(Ok(false))
    }

    /// Makes the node unschedulable.
    async fn close(self, ns: &Namespace, node: &str) -> anyhow::Result<()> {
        let nodes: Api<Node> = Api::all(ns.client());
        let spec = if self == Self::Eager {
            let mut taints = json!(nodes.get(node).await?)["spec"]["taints"].as_array().cloned().unwrap_or_default();
            taints.push(json!({"key": "karpenter.sh/disrupted", "effect": "NoSchedule"}));
            json!({"taints": taints})
        } else {
            json!({"unschedulable": true})
        };
        nodes.patch(node, &PatchParams::default(), &Patch::Merge(json!({"spec": spec}))).await?;
        Ok(())
    }

    /// Evicts a pod, and waits until it is deleted.
    async fn remove(self, ns: &Namespace, victim: &PodInfo, pods: &Availability) -> anyhow::Result<()> {
        while evict(ns, &victim.name).await?.is_some() && self != Self::Once {
            tokio::time::sleep(self.retry_interval()).await;
        }
        let within = if self == Self::Once { REBOOT_AFTER } else { 2 * TIMEOUT };
        let deleted = ns.eventually("the pod is deleted", within, async || {
            ensure!(pods.pods().iter().all(|pod| pod.uid != victim.uid), "{} exists", victim.name);
            Ok(())
        });
        if deleted.await.is_ok() {
            return Ok(());
        }
        match ns.api::<Pod>().delete(&victim.name, &DeleteParams::default().grace_period(0)).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            result => Ok(result.map(drop)?),
        }
    }
}
