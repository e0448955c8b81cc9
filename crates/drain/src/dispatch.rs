//! Waits until another node can start, and claims and cordons it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use belay_decide::order::nodes::Window;
use belay_forecast::Progress;
use belay_inspect::drain_plan::DrainPlan;
use jiff::Timestamp;
use serde_json::json;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::claim::{self, Written};
use crate::event::{Event, EventKind, Wait};
use crate::progress::{self, Record, Step};
use crate::recheck::{RETRY_INTERVAL, Verdict};
use crate::recovery::Awaited;
use crate::session::{Session, Stop};
use crate::state::{Phase, State};
use crate::{maintenance, node};

/// A node that is claimed and cordoned.
pub(crate) struct Start<'a> {
    pub(crate) session: Session<'a>,
    /// `None` if an earlier run has maintained the node, which must only return.
    pub(crate) plan: Option<Box<DrainPlan>>,
    pub(crate) record: Record,
}

/// The latest forecast that let no node start.
struct Delay {
    progress: Option<Progress>,
    waits: Vec<Wait>,
    ended: Instant,
    took: Duration,
}

impl Delay {
    /// A forecast reads the whole cluster, so it is repeated early only after a change, and for at most half of the time.
    fn is_current(&self, progress: Option<&Progress>) -> bool {
        let interval = if self.progress.as_ref() == progress {
            RETRY_INTERVAL.max(self.took * 4)
        } else {
            self.took
        };
        self.ended.elapsed() < interval
    }
}

pub(crate) struct Dispatcher<'a> {
    /// Its node is the first one in the queue.
    session: Session<'a>,
    state: &'a State<'a>,
    started_at: Timestamp,
    /// The tasks that renew the claims, by node.
    renewals: BTreeMap<String, AbortOnDropHandle<()>>,
    /// The nodes that can have a claim and detached pods, from this run or from a crashed one.
    pub(crate) claimed: BTreeSet<String>,
    pub(crate) has_written: bool,
    /// The nodes that this run has cordoned.
    cordoned: BTreeSet<String>,
}

impl<'a> Dispatcher<'a> {
    pub(crate) fn new(session: Session<'a>, state: &'a State<'a>) -> Self {
        Self {
            started_at: session.now(),
            session,
            state,
            renewals: BTreeMap::new(),
            claimed: state.proposal.claims.keys().cloned().collect(),
            has_written: false,
            cordoned: BTreeSet::new(),
        }
    }

    /// Returns the next node, or `None` if no node is queued or the run has stopped.
    pub(crate) async fn next(&mut self) -> Option<Start<'a>> {
        Box::pin(self.await_next()).await.unwrap_or_else(|stop| {
            self.state.stop(&self.session, stop);
            None
        })
    }

    pub(crate) fn stop_renewals(&mut self) {
        self.renewals.clear();
    }

    async fn await_next(&mut self) -> Result<Option<Start<'a>>, Stop> {
        let options = self.session.options;
        let mut delay: Option<Delay> = None;
        self.session.set_timeout(options.query.timeout_seconds);
        loop {
            let Some(first) = self.state.nodes().queued.first().cloned() else {
                return Ok(None);
            };
            self.session.node = first;
            // The nodes in progress have their own time limits.
            if !self.state.nodes().in_progress.is_empty() {
                self.session.set_timeout(options.query.timeout_seconds);
            }
            if self.earlier_record().step == Step::Maintained {
                return self.start(None).await.map(Some);
            }
            self.session.await_cache().await?;
            let awaited = self.session.awaited();
            self.check_replacements(&awaited)?;
            if !self.is_window_open() {
                self.session.idle().await?;
                continue;
            }
            let failing: Vec<Wait> = awaited
                .iter()
                .filter(|one| one.is_failing)
                .map(|one| one.wait.clone())
                .collect();
            if !failing.is_empty() {
                self.session.pause(failing).await?;
                continue;
            }
            if let Some(delay) = delay
                .as_ref()
                .filter(|delay| delay.is_current(self.progress().as_ref()))
            {
                self.session.pause(delay.waits.clone()).await?;
                continue;
            }
            if let Some(command) = &options.until
                && !maintenance::passes(&mut self.session, self.state, command).await?
            {
                continue;
            }
            let progress = self.progress();
            let queued = self.state.nodes().queued.clone();
            let started = Instant::now();
            let message = match self
                .state
                .recheck
                .run(&mut self.session, &queued, progress.clone())
                .await?
            {
                Verdict::Start(plan) => return self.start(Some(plan)).await.map(Some),
                Verdict::Wait(message) => message,
                Verdict::AwaitJobs(message) => {
                    self.occupy().await?;
                    message
                }
                Verdict::Skip(nodes) => {
                    self.skip(&nodes).await?;
                    continue;
                }
                Verdict::Deleted(nodes) => {
                    self.drop_deleted(&nodes);
                    continue;
                }
            };
            delay = Some(Delay {
                progress,
                waits: Wait::only(message),
                ended: Instant::now(),
                took: started.elapsed(),
            });
        }
    }

    fn earlier_record(&self) -> Record {
        self.state
            .proposal
            .unfinished()
            .get(&self.session.node)
            .cloned()
            .unwrap_or_default()
    }

    /// Stops the run for a replacement that has not become available within `--timeout`.
    fn check_replacements(&self, awaited: &[Awaited]) -> Result<(), Stop> {
        let limit = self.session.options.query.timeout_seconds;
        let overdue = awaited.iter().find_map(|one| {
            let (node, _) = one
                .finished
                .as_ref()
                .filter(|(_, waited)| limit > 0 && waited.as_secs() >= limit)?;
            Some(
                self.session
                    .timed_out(node, std::slice::from_ref(&one.wait)),
            )
        });
        overdue.map_or(Ok(()), Err)
    }

    /// The check of `--until` must see the effects of all earlier drains.
    fn is_window_open(&self) -> bool {
        let options = self.session.options;
        let nodes = self.state.nodes();
        let window = Window {
            limit: self.state.proposal.parallel,
            in_progress: nodes.in_progress.len(),
            is_unproven: options.exec.is_some() && !nodes.has_proven_command,
        };
        window.is_open()
            && (options.until.is_none()
                || nodes
                    .in_progress
                    .values()
                    .all(|phase| *phase != Phase::Draining))
    }

    /// Returns what the run is still waiting for, or `None` if there is nothing.
    fn progress(&self) -> Option<Progress> {
        let awaited = self.session.awaited();
        let nodes: Vec<String> = self.state.nodes().in_progress.keys().cloned().collect();
        if nodes.is_empty() && awaited.is_empty() {
            return None;
        }
        // The clients of a workload that is down can be unready too.
        let has_outage = awaited.iter().any(|one| one.is_down);
        let mut missing_pods = if has_outage {
            self.session
                .cache
                .availability
                .unready_since(self.started_at)
        } else {
            BTreeMap::new()
        };
        missing_pods.extend(awaited.into_iter().map(|one| (one.workload, one.missing)));
        let proposal = self.state.proposal;
        // `--until` has checked only the first node, and a node that is already cordoned must not wait behind others.
        let can_reorder = proposal.can_reorder
            && proposal.parallel > 1
            && proposal.options.until.is_none()
            && self.earlier_record() == Record::default();
        Some(Progress {
            nodes,
            missing_pods,
            can_reorder,
        })
    }

    async fn start(&mut self, plan: Option<Box<DrainPlan>>) -> Result<Start<'a>, Stop> {
        self.session.reporter.waiting(&self.session.node, &[]);
        if let Some(chosen) = plan.as_ref().and_then(|plan| plan.nodes.first()) {
            self.session.node.clone_from(chosen);
        }
        let lost = self.occupy().await?;
        let name = self.session.node.clone();
        if self.session.options.exec.is_none() {
            let queued = self.state.nodes().queued.clone();
            for other in queued
                .iter()
                .filter(|other| !self.cordoned.contains(*other))
                .cloned()
                .collect::<Vec<_>>()
            {
                self.cordon(&other).await?;
            }
        }
        let mut nodes = self.state.nodes_mut();
        nodes.queued.retain(|queued| *queued != name);
        nodes.in_progress.insert(
            name,
            if plan.is_some() {
                Phase::Draining
            } else {
                Phase::Maintenance
            },
        );
        let mut session = self.session.clone();
        session.lost = lost;
        // A long wait before the node must not shorten the time of `--exec`.
        session.set_timeout(session.options.query.timeout_seconds);
        Ok(Start {
            session,
            plan,
            record: self.earlier_record(),
        })
    }

    /// Claims and cordons the session's node. Returns the token that reports the loss of the claim.
    async fn occupy(&mut self) -> Result<CancellationToken, Stop> {
        let name = self.session.node.clone();
        let claimant = &self.state.claimant;
        self.renewals.remove(&name);
        self.claimed.insert(name.clone());
        match self
            .session
            .retry(async |_, name| claimant.claim(name).await)
            .await?
        {
            Written::Done(skew) => self.session.shared.skew.set(skew),
            Written::NodeDeleted => {}
            Written::Taken => return Err(Stop::Failed(claim::taken(&name))),
        }
        self.has_written = true;
        let lost = CancellationToken::new();
        self.renewals.insert(
            name.clone(),
            claimant.clone().keep(name.clone(), lost.clone()),
        );
        // A finished node keeps its claim until now, so that another run always sees this one.
        let finished: Vec<String> = self
            .state
            .nodes()
            .finished
            .iter()
            .filter(|it| self.claimed.contains(*it))
            .cloned()
            .collect();
        for previous in finished {
            self.renewals.remove(&previous);
            self.session
                .retry(async |_, _| claimant.release(&previous).await)
                .await?;
            self.claimed.remove(&previous);
        }
        // Another client can have uncordoned the node.
        self.cordon(&name).await?;
        Ok(lost)
    }

    async fn cordon(&mut self, name: &str) -> Result<(), Stop> {
        let has_record = self.session.options.exec.is_some();
        let changes = if has_record {
            self.state.record_patch(&self.earlier_record())
        } else {
            json!({})
        };
        let changes = node::with_cordon(changes, true);
        let patched = self
            .session
            .retry(async |client, _| node::patch(client, name, &changes).await)
            .await?;
        if patched.is_some() && self.cordoned.insert(name.to_owned()) {
            self.session
                .reporter
                .emit(&Event::new(EventKind::Cordoned, Some(name)));
        }
        Ok(())
    }

    /// Removes nodes from the queue, and reverts the cordons that this run has set in advance.
    async fn skip(&mut self, names: &BTreeSet<String>) -> Result<(), Stop> {
        for name in names {
            if self.cordoned.remove(name) && !self.state.proposal.cordoned.contains(name) {
                let changes = node::with_cordon(progress::patch(None), false);
                self.session
                    .retry(async |client, _| node::patch(client, name, &changes).await)
                    .await?;
                self.session
                    .reporter
                    .emit(&Event::new(EventKind::Uncordoned, Some(name)));
            }
            let mut nodes = self.state.nodes_mut();
            nodes.queued.retain(|queued| queued != name);
            nodes.skipped.push(name.clone());
            self.session.reporter.emit(
                &Event::new(EventKind::NodeSkipped, Some(name))
                    .with("it is blocked or unreachable"),
            );
        }
        Ok(())
    }

    fn drop_deleted(&self, names: &[String]) {
        for name in names {
            let warning = Event::new(EventKind::Warning, Some(name))
                .with("the Node was deleted, so it is skipped");
            self.session.reporter.emit(&warning);
            self.state.finish_node(&self.session, name);
        }
    }
}
