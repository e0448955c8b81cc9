//! The sequence of a run: the steps for each node, and what is undone at the end.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};

use belay_cluster::held_pod::is_held_by_drain;
use belay_cluster::live::commands::pod_view;
use belay_core::wording::list_at_most;
use belay_decide::view::STALL_WAIT;
use belay_inspect::drain_plan::DrainPlan;
use belay_objects::Pod;
use serde_json::json;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::availability::workload_of;
use crate::claim::{self, Claimant, Written};
use crate::event::{Event, EventKind};
use crate::eviction::{self, name_of};
use crate::last_pod::siblings;
use crate::proposal::Proposal;
use crate::recheck::Recheck;
use crate::recovery::Recovery;
use crate::reporter::Reporter;
use crate::session::{Session, Stop};
use crate::summary::{Downtime, Summary};
use crate::{handovers, maintenance, node};

/// How long a run that ends tries to return its pods.
const UNDO_SECONDS: u64 = 30;

struct Run<'a> {
    session: Session<'a>,
    /// The plan that the user accepted.
    accepted: &'a DrainPlan,
    claimant: Claimant,
    renewal: Option<AbortOnDropHandle<()>>,
    /// The nodes that can have a claim and detached pods, from this run or from a crashed one.
    claimed: BTreeSet<String>,
    cordoned: BTreeSet<String>,
    /// The number of finished nodes.
    finished: usize,
    has_written: bool,
    recheck: Recheck,
    recovery: Recovery,
}

/// Drains the nodes until `interrupted` is canceled. Returns every pod that is still detached, and reports the summary.
pub async fn run(proposal: &Proposal, reporter: &mut Reporter, interrupted: CancellationToken) -> Result<(), Stop> {
    let Proposal { options, plan, claims, .. } = proposal;
    reporter.view.nodes.clone_from(&plan.nodes);
    let mut run = Run {
        session: Session::new(options, reporter, interrupted),
        accepted: plan,
        claimant: Claimant::new(options, claims.clone()),
        renewal: None,
        claimed: claims.keys().cloned().collect(),
        cordoned: BTreeSet::new(),
        finished: 0,
        has_written: false,
        recheck: Recheck::default(),
        recovery: Recovery::default(),
    };
    let result = Box::pin(run.drain_all()).await;
    Box::pin(run.finish(result)).await
}

impl Run<'_> {
    async fn drain_all(&mut self) -> Result<(), Stop> {
        for name in &self.accepted.nodes {
            self.session.node.clone_from(name);
            self.session.reporter.start_node();
            self.session.set_timeout(self.session.options.query.timeout_seconds);
            self.drain_node().await?;
            self.finished += 1;
            self.session.emit(EventKind::NodeFinished, None);
        }
        // The nodes are drained, so this wait only completes the summary.
        self.session.set_timeout(STALL_WAIT.unsigned_abs().as_secs());
        match self.recovery.wait(&mut self.session).await {
            Err(Stop::TimedOut(_)) => self.session.warn("some replacement pods are not available yet".to_owned()),
            result => result?,
        }
        Ok(())
    }

    async fn drain_node(&mut self) -> Result<(), Stop> {
        let options = self.session.options;
        // The claim moves first, so that a crash does not repeat the previous node's maintenance.
        if self.has_written {
            self.claim().await?;
        }
        self.recovery.wait(&mut self.session).await?;
        if let Some(command) = &options.until {
            maintenance::until(&mut self.session, command).await?;
        }
        let Some(plan) = self.forecast().await? else {
            self.session.warn("the Node was deleted, so it is skipped".to_owned());
            return Ok(());
        };
        if !self.has_written {
            self.claim().await?;
        }
        for (position, name) in plan.nodes.iter().enumerate() {
            // Another client can have uncordoned the current node.
            if position == 0 || (options.exec.is_none() && !self.cordoned.contains(name)) {
                let exists = self.session.retry(async |client, _| node::set_cordon(client, name, true).await).await?;
                if exists && self.cordoned.insert(name.clone()) {
                    self.session.reporter.emit(&Event::new(EventKind::Cordoned, Some(name)));
                }
            }
        }
        self.empty_node(plan).await?;
        self.session.emit(EventKind::Drained, None);
        if let Some(command) = &options.exec {
            // This process can have been suspended, and another run can have continued.
            if self.claim().await? {
                maintenance::exec(&mut self.session, command).await?;
            }
            self.cordoned.remove(&self.session.node);
        }
        Ok(())
    }

    /// Claims the current node, and releases the previous one. Returns whether the node exists.
    async fn claim(&mut self) -> Result<bool, Stop> {
        let (name, claimant) = (self.session.node.clone(), &self.claimant);
        self.renewal = None;
        self.claimed.insert(name.clone());
        let written = self.session.retry(async |_, name| claimant.claim(name).await).await?;
        match written {
            Written::Done(skew) => self.session.skew = skew,
            Written::NodeDeleted => {}
            Written::Taken => return Err(Stop::Failed(claim::taken(&name))),
        }
        self.has_written = true;
        self.renewal = Some(claimant.clone().keep(name, self.session.lost.clone()));
        if let Some(previous) = self.accepted.nodes[..self.finished].last().filter(|name| self.claimed.contains(*name))
        {
            self.session.retry(async |_, _| claimant.release(previous).await).await?;
            self.claimed.remove(previous);
        }
        Ok(written != Written::NodeDeleted)
    }

    async fn forecast(&mut self) -> Result<Option<DrainPlan>, Stop> {
        self.recheck.run(&mut self.session, self.accepted, &self.accepted.nodes[self.finished..]).await
    }

    /// Removes the pods of the cordoned node, including those that arrive late, and waits for their volumes.
    async fn empty_node(&mut self, mut plan: DrainPlan) -> Result<(), Stop> {
        let (mut evicted, mut are_volumes_detached) = (HashSet::new(), false);
        loop {
            self.session.await_cache().await?;
            let all = self.session.retry(node::pods).await?.into_iter();
            let evictable = all.filter(|pod| !pod.metadata.pod_controller().is_skipped_by_drains());
            // A replacement that ignores the cordon would return after each eviction.
            let (returned, pods): (Vec<Pod>, Vec<Pod>) =
                evictable.partition(|pod| evicted.contains(&workload_of(&pod.metadata)));
            if pods.is_empty() && are_volumes_detached {
                return self.accept_returned_pods(&returned, &plan).await;
            }
            let known = plan.forecast.nodes.iter().take(1).flat_map(|node| &node.pods);
            let known: HashSet<&str> = known.map(|pod| &*pod.pod).collect();
            if pods.iter().any(|pod| pod.eviction_state().is_active() && !known.contains(&*name_of(pod))) {
                plan = self.forecast().await?.unwrap_or(plan);
            }
            self.recovery.expect(&self.session, &pods, &plan.forecast);
            evicted.extend(pods.iter().map(|pod| workload_of(&pod.metadata)));
            Box::pin(eviction::remove(&mut self.session, &pods, &plan)).await?;
            maintenance::await_volumes(&mut self.session).await?;
            are_volumes_detached = true;
        }
    }

    /// Checks that the node is still cordoned, so that only pods that ignore the cordon can have `returned`.
    async fn accept_returned_pods(&mut self, returned: &[Pod], plan: &DrainPlan) -> Result<(), Stop> {
        if self.session.retry(node::get).await?.is_some_and(|node| !node.spec.unschedulable) {
            return Err(Stop::Failed(format!(
                "another client uncordoned node {} during its drain; stop that client, and drain the node again",
                self.session.node
            )));
        }
        for pod in returned.iter().filter(|pod| self.session.options.exec.is_some() && eviction::is_serving(pod)) {
            let workload = workload_of(&pod.metadata);
            let has_sibling = siblings(&self.session, pod).iter().any(|pod| pod.ready_since.is_some());
            if !has_sibling && !plan.downtime.contains_key(&workload) {
                return Err(Stop::Failed(format!(
                    "pod {} tolerates the cordon and returned to the node, so --exec would leave {workload} without a ready pod. {}",
                    name_of(pod),
                    handovers::advice(&workload)
                )));
            }
        }
        if !returned.is_empty() {
            let pods = list_at_most(returned.iter().map(name_of), 5);
            self.session.warn(format!("replacement pods ignore the cordon, and remain on the node: {pods}"));
        }
        Ok(())
    }

    async fn finish(mut self, result: Result<(), Stop>) -> Result<(), Stop> {
        let mut result = result.map_err(|stop| match stop {
            // Ctrl-C also makes the user's command fail.
            _ if self.session.interrupted.is_cancelled() => Stop::Interrupted,
            Stop::Failed(cause) if !self.has_written => Stop::NotStarted(cause),
            Stop::Refused(cause) if self.has_written => Stop::Failed(cause),
            stop => stop,
        });
        let node = self.session.node.clone();
        (self.renewal, self.session.interrupted, self.session.lost) = <_>::default();
        self.session.set_timeout(UNDO_SECONDS);
        if matches!(result, Err(Stop::Refused(_) | Stop::NotStarted(_))) {
            self.claimed.clear();
        }
        if let Err(error) = self.undo().await {
            let cause = result.err().map(|stop| format!("{stop}. ")).unwrap_or_default();
            let error = if let Stop::Failed(error) = error { error } else { list_at_most(&self.session.waits, 3) };
            result = Err(Stop::Failed(format!(
                "{cause}Pods may still be detached, because {error}. Run the same command to continue, or `belay cleanup` to return them"
            )));
        }
        if let Err(stop) = &result {
            self.session.reporter.record(&Event::new(EventKind::Stopped, Some(&node)).with(stop.to_string()));
        }
        let summary = self.summary();
        self.session.reporter.document(EventKind::Summary, &json!(summary), &summary);
        result
    }

    /// Returns the detached pods and removes the claims, except on a node that another run has claimed since.
    async fn undo(&mut self) -> Result<(), Stop> {
        let (session, claimant) = (&mut self.session, &self.claimant);
        for name in &self.claimed {
            session.node.clone_from(name);
            if session.retry(node::metadata).await?.is_some_and(|node| claimant.is_taken(name, &node)) {
                continue;
            }
            let mut pods = session.retry(node::pods).await?;
            pods.retain(|pod| is_held_by_drain(&pod.metadata.labels) && pod.metadata.deletion_timestamp.is_none());
            handovers::return_pods(session, pods.iter().map(|pod| pod_view(pod).object).collect()).await?;
            session.retry(async |_, name| claimant.release(name).await).await?;
        }
        self.cordoned = session.retry(async |client, _| node::cordoned(client).await).await?;
        Ok(())
    }

    fn summary(&self) -> Summary {
        let DrainPlan { nodes, downtime, .. } = self.accepted;
        let workloads = self.session.cache.availability.outages().into_iter().map(|(workload, outage)| Downtime {
            observed_seconds: outage.total().as_secs_f64().ceil() as u64,
            ongoing: outage.since.is_some(),
            forecast_seconds: downtime.get(&workload).copied().unwrap_or(Some(0)),
            workload,
        });
        let mut workloads: Vec<Downtime> = workloads.collect();
        workloads.sort_by_key(|one| Reverse((one.ongoing, one.observed_seconds)));
        let (finished, remaining) = nodes.split_at(self.finished);
        let cordoned = nodes.iter().filter(|name| self.cordoned.contains(*name)).cloned().collect();
        Summary { finished: finished.to_vec(), remaining: remaining.to_vec(), cordoned, workloads }
    }
}
