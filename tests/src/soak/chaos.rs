//! Injects the planned faults during drains, and records the time window of each.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use tokio::sync::RwLock;

use super::judge::FaultWindow;
use super::plan::{Fault, FaultKind};
use crate::clock;
use crate::world::{Belay, Cluster, Paused, PodInfo, Silenced, eventually};

/// Timeout for Belay to recover. It covers Lease expiry, a restart backoff of up to ten seconds, cache sync and a busy
/// machine.
const RECOVERY_WITHIN: Duration = Duration::from_mins(3);

/// How soon Belay must have closed its silent connections.
const SILENCE_ENDS_WITHIN: Duration = Duration::from_secs(30);

/// The fault injector.
pub(super) struct Chaos {
    cluster: Cluster,
    belay: Belay,
    /// Read-locked by tasks that need the API server. The API server is killed only under the write lock.
    pub(super) api_server_lock: Arc<RwLock<()>>,
    windows: Mutex<Vec<FaultWindow>>,
}

impl Chaos {
    pub(super) fn new(cluster: &Cluster, belay: &Belay) -> Self {
        let (cluster, belay) = (cluster.clone(), belay.clone());
        Self {
            cluster,
            belay,
            api_server_lock: Arc::default(),
            windows: Mutex::default(),
        }
    }

    /// Returns the window of each fault so far, from injection to recovery. An ongoing fault's window is open-ended.
    pub(super) fn windows(&self) -> Vec<FaultWindow> {
        self.windows.lock().clone()
    }

    /// Injects one fault and waits for recovery.
    ///
    /// # Errors
    /// If the fault's target does not exist or does not recover.
    pub(super) async fn inject(&self, fault: &Fault) -> anyhow::Result<()> {
        // This is a random delay from the plan, not a wait for a condition.
        tokio::time::sleep(fault.after).await;
        // A pod that the previous fault killed can still have appeared Ready then. While it waits to be restarted, it has
        // no process to kill.
        self.belay
            .wait_until_available(RECOVERY_WITHIN)
            .await
            .context("the previous fault")?;
        let api_server_guard = match fault.kind {
            FaultKind::ApiServer(_) | FaultKind::ApiServerAndLeader(_) => {
                Some(self.api_server_lock.clone().write_owned().await)
            }
            _ => None,
        };
        let index = self.open_window(api_server_guard.is_some());
        let injected = self.apply_fault(fault.kind).await;
        drop(api_server_guard);
        let recovered = self.belay.wait_until_available(RECOVERY_WITHIN).await;
        self.windows.lock()[index].to = clock::now();
        injected.and(recovered).with_context(|| fault.kind.label())
    }

    fn open_window(&self, api_server: bool) -> usize {
        let mut windows = self.windows.lock();
        let from = clock::now();
        // The window is open-ended until recovery.
        windows.push(FaultWindow {
            from,
            to: jiff::Timestamp::MAX,
            api_server,
        });
        windows.len() - 1
    }

    async fn apply_fault(&self, kind: FaultKind) -> anyhow::Result<()> {
        match kind {
            FaultKind::Leader => self.belay.kill(&self.leader().await?),
            FaultKind::LeaderTwice => {
                let first = self.leader().await?;
                self.belay.kill(&first)?;
                let next = self.leader_after(&first).await?;
                self.belay.kill(&next)
            }
            FaultKind::LeaderLost => self.belay.force_delete(&self.leader().await?).await,
            FaultKind::LeaderPaused(pause) => {
                // A replica that has just lost its Lease restarts, and briefly has no process.
                let paused = eventually("the leader to be paused", RECOVERY_WITHIN, async || {
                    Paused::stop(&self.belay.leader().await?)
                })
                .await?;
                // The planned pause is longer than the lease duration.
                tokio::time::sleep(pause).await;
                drop(paused);
                Ok(())
            }
            FaultKind::Replica => {
                let replicas = self.belay.webhook_pods().await?;
                let replica = replicas
                    .iter()
                    .min_by_key(|replica| replica.restarts())
                    .context("no webhook replica")?;
                self.belay.kill(replica)?;
                self.wait_for_restart(replica).await
            }
            FaultKind::Replicas => self.kill_all(&self.belay.webhook_pods().await?),
            FaultKind::Everything => {
                self.kill_all(&self.belay.webhook_pods().await?)?;
                self.kill_all(&self.belay.controller_pods().await?)
            }
            FaultKind::Silence => {
                // A replica that has just restarted briefly has no process or no connection.
                let silenced = eventually(
                    "the connections to be silenced",
                    RECOVERY_WITHIN,
                    async || {
                        let pods = [
                            self.belay.webhook_pods().await?,
                            self.belay.controller_pods().await?,
                        ]
                        .concat();
                        Silenced::connections_of(&self.cluster, &pods)
                    },
                )
                .await?;
                eventually(
                    "the silent connections to be closed",
                    SILENCE_ENDS_WITHIN,
                    async || silenced.ensure_closed(),
                )
                .await
            }
            FaultKind::ApiServer(outage) => self.without_api_server(outage, None).await,
            FaultKind::ApiServerAndLeader(outage) => {
                let leader = self.leader().await?;
                self.without_api_server(outage, Some(leader)).await
            }
        }
    }

    fn kill_all(&self, pods: &[PodInfo]) -> anyhow::Result<()> {
        ensure!(!pods.is_empty(), "no pods to kill");
        pods.iter().try_for_each(|pod| self.belay.kill(pod))
    }

    /// Waits until a killed replica has restarted. It still appears Ready until its node reports the crash. Treating
    /// that as recovered would let the next fault hit the other replica, which would be an unplanned outage of both.
    async fn wait_for_restart(&self, killed: &PodInfo) -> anyhow::Result<()> {
        eventually(
            "the killed replica to be Ready again",
            RECOVERY_WITHIN,
            async || {
                let replicas = self.belay.webhook_pods().await?;
                let is_still_down = |pod: &PodInfo| {
                    pod.uid == killed.uid && (pod.restarts() <= killed.restarts() || !pod.ready)
                };
                ensure!(
                    !replicas.iter().any(is_still_down),
                    "{} has not restarted",
                    killed.name
                );
                Ok(())
            },
        )
        .await?;
        self.belay.wait_for_endpoints(RECOVERY_WITHIN).await
    }

    async fn without_api_server(
        &self,
        outage: Duration,
        pod_to_kill: Option<PodInfo>,
    ) -> anyhow::Result<()> {
        let control_plane = self.cluster.control_plane();
        control_plane.lose_machine().await?;
        let killed = pod_to_kill.map_or(Ok(()), |pod| self.belay.kill(&pod));
        tokio::time::sleep(outage).await;
        control_plane.restore_machine().await?;
        killed
    }

    async fn leader(&self) -> anyhow::Result<PodInfo> {
        eventually("a leader", RECOVERY_WITHIN, async || {
            self.belay.leader().await
        })
        .await
    }

    /// Waits for the next leader after a kill. It can be the same pod, if that restarted before its Lease expired.
    async fn leader_after(&self, killed: &PodInfo) -> anyhow::Result<PodInfo> {
        eventually("a new leader", RECOVERY_WITHIN, async || {
            let leader = self.belay.leader().await?;
            let is_new_process = leader.uid != killed.uid || leader.restarts() > killed.restarts();
            ensure!(is_new_process, "{} has not restarted", killed.name);
            Ok(leader)
        })
        .await
    }
}
