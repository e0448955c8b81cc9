//! The end of a run: the last checks, the removal of its marks, and its result.

use std::collections::BTreeSet;

use belay_core::wording::{counted, list_at_most};
use belay_decide::view::STALL_WAIT;
use belay_forecast::WorkloadId;
use jiff::SignedDuration;

use super::context::Context;
use super::node_run::{NodeRun, UNDO_LIMIT};
use super::pause::{Flow, Pause, Timer};
use super::pre_pulls::PrePulls;
use super::requests::Freshness;
use super::{health, summarize};
use crate::consent::outlasts_run;
use crate::event::{Event, EventKind};
use crate::progress::{Record, Step};
use crate::protocol::{Outcome, Request, Signal, Stop};

/// How long the requests are retried that no pod depends on.
const BEST_EFFORT_LIMIT: SignedDuration = SignedDuration::from_secs(30);

/// The stages follow each other in this order. A run that must be continued keeps its records.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The finished nodes must be healthy, and the replacements available.
    LastChecks,
    ReleasingClaims,
    FindingRecords,
    /// One record marks the run as complete, so that a crash during the removal of the others repeats nothing.
    MarkingCompletion,
    RemovingRecords,
    RemovingLastRecord,
    /// The deletions start after the last checks, but do not delay the stages in between.
    DeletingPrePulls,
    Summarizing,
    Ended,
}

pub(super) struct Closing {
    stage: Stage,
    pub(super) timer: Timer,
    /// No node remains, and the finished ones were healthy when they were last checked.
    is_complete: bool,
    /// The nodes with a record of this command.
    recorded: Vec<String>,
    /// Why the records could not be removed.
    record_problem: Option<String>,
    /// The run stopped before its first write.
    has_not_started: bool,
}

impl Closing {
    pub(super) fn new(cx: &Context<'_>, has_not_started: bool) -> Self {
        Self {
            stage: if has_not_started {
                Stage::Summarizing
            } else {
                Stage::LastChecks
            },
            timer: Timer::start(cx.now),
            is_complete: false,
            recorded: Vec::new(),
            record_problem: None,
            has_not_started,
        }
    }

    /// Passes through all stages that are complete. Returns the outcome after the last one.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context<'_>,
        nodes: &mut [NodeRun],
        pre_pulls: &mut PrePulls,
    ) -> Option<Outcome> {
        while self.stage != Stage::Ended {
            self.stage = match self.next_stage(cx, nodes, pre_pulls) {
                Ok(next) => next,
                Err(pause) => {
                    let stop = self.timer.note(pause).or_else(|| self.expiry(cx))?;
                    self.fail(cx, nodes, pre_pulls, stop)
                }
            };
            self.timer = Timer::start(cx.now);
        }

        let result = self.result(cx);
        let node = cx.stop.take().and_then(|(node, _)| node);
        Some(Outcome {
            result,
            node,
            summary: summarize::finish(cx, nodes),
        })
    }

    fn next_stage(
        &mut self,
        cx: &mut Context<'_>,
        nodes: &mut [NodeRun],
        pre_pulls: &mut PrePulls,
    ) -> Flow<Stage> {
        if !matches!(
            self.stage,
            Stage::LastChecks | Stage::DeletingPrePulls | Stage::Summarizing
        ) {
            pre_pulls.end_all(cx);
            cx.await_all_marks()?;
        }

        match self.stage {
            Stage::LastChecks => {
                self.check(cx)?;
                Ok(release_claims(cx, nodes))
            }
            Stage::ReleasingClaims if self.is_complete && cx.has_exec() => {
                Ok(Stage::FindingRecords)
            }
            Stage::FindingRecords => {
                self.mark_completion(cx)?;
                Ok(Stage::MarkingCompletion)
            }
            Stage::MarkingCompletion => {
                for name in self.recorded.iter().skip(1) {
                    cx.marks(name).remove_record();
                }
                Ok(Stage::RemovingRecords)
            }
            Stage::RemovingRecords => {
                if let Some(name) = self.recorded.first() {
                    cx.marks(name).remove_record();
                }
                Ok(Stage::RemovingLastRecord)
            }
            Stage::ReleasingClaims | Stage::RemovingLastRecord => Ok(Stage::DeletingPrePulls),
            Stage::DeletingPrePulls => {
                pre_pulls.await_deletions()?;
                Ok(Stage::Summarizing)
            }
            Stage::Summarizing | Stage::Ended => {
                cx.forget_marks();
                summarize::read_cluster(cx, self.timer.since)?;
                Ok(Stage::Ended)
            }
        }
    }

    fn expiry(&self, cx: &Context<'_>) -> Option<Stop> {
        let elapsed = self.timer.elapsed(cx.now);
        if self.stage == Stage::LastChecks {
            let is_exceeded = cx.timeout.is_exceeded(elapsed);
            return is_exceeded.then(|| {
                Stop::TimedOut(
                    cx.timeout
                        .message("the wait after the last node", &self.timer.cause()),
                )
            });
        }

        let is_best_effort = matches!(self.stage, Stage::DeletingPrePulls | Stage::Summarizing)
            || !cx.cleanup_problems.is_empty();
        let limit = if is_best_effort {
            BEST_EFFORT_LIMIT
        } else {
            UNDO_LIMIT
        };
        let must_end = cx.signal == Some(Signal::Abort) || elapsed >= limit;
        must_end.then(|| Stop::Failed(self.timer.cause()))
    }

    fn fail(
        &mut self,
        cx: &mut Context<'_>,
        nodes: &mut [NodeRun],
        pre_pulls: &mut PrePulls,
        stop: Stop,
    ) -> Stage {
        match self.stage {
            Stage::LastChecks => {
                cx.stop = Some((cx.summary.finished.last().cloned(), stop));
                release_claims(cx, nodes)
            }
            Stage::DeletingPrePulls => {
                pre_pulls.abandon_deletions(cx);
                Stage::Summarizing
            }
            Stage::Summarizing => {
                let message = format!(
                    "the summary can omit cordoned or unhealthy nodes and failed Jobs, because they cannot be read: {stop}"
                );
                cx.events
                    .push(Event::new(EventKind::Warning, None).with(message));
                Stage::Ended
            }
            _ => {
                self.record_problem = Some(stop.to_string());
                Stage::DeletingPrePulls
            }
        }
    }

    /// Waits until the run has ended well. Fails if a node was skipped, or an outage continues that was not accepted.
    fn check(&mut self, cx: &mut Context<'_>) -> Flow {
        if cx.stop.is_some() {
            self.is_complete = false;
            return Ok(());
        }

        let health = health::await_healthy(cx);
        if !matches!(health, Err(Pause::Pending)) {
            self.is_complete = health.is_ok();
        }
        health?;

        await_replacements(cx, self.timer.elapsed(cx.now))?;
        match cx.summary.skipped.len() {
            0 => Ok(()),
            count => Err(Pause::failed(format!(
                "--skip-blocked skipped {}",
                counted(count, "node")
            ))),
        }
    }

    fn mark_completion(&mut self, cx: &mut Context<'_>) -> Flow {
        cx.read(Request::ListNodes, Freshness::Since(self.timer.since))?;
        let recorded = cx.nodes.iter().filter(|node| {
            Record::read(&node.metadata)
                .is_some_and(|record| record.series.command == cx.series.command)
        });
        self.recorded = recorded.map(|node| node.name().to_owned()).collect();

        if let [first, _, ..] = self.recorded.as_slice()
            && cx.summary.skipped.is_empty()
        {
            cx.set_record(
                first,
                &Record {
                    step: Step::Completed,
                    ..Record::default()
                },
            );
        }
        Ok(())
    }

    fn result(&self, cx: &Context<'_>) -> Result<(), Stop> {
        let stop = match cx.stop.clone().map(|(_, stop)| stop) {
            // A signal after the last check has interrupted nothing.
            Some(Stop::Interrupted) if self.is_complete => None,
            // Ctrl-C also makes the user's command fail.
            Some(_) if cx.signal.is_some() => Some(Stop::Interrupted),
            Some(Stop::Failed(cause)) if self.has_not_started => Some(Stop::NotStarted(cause)),
            Some(Stop::Refused(cause)) if cx.has_written => Some(Stop::Failed(cause)),
            other => other,
        };

        let problem = if !cx.cleanup_problems.is_empty() {
            format!(
                "Pods may still be detached ({}). Run the same command to continue, or `belay cleanup` to return them",
                list_at_most(&cx.cleanup_problems, 3)
            )
        } else if let Some(cause) = &self.record_problem {
            format!(
                "The run's annotations remain on its nodes ({cause}). Run the same command, or `belay cleanup`"
            )
        } else {
            return stop.map_or(Ok(()), Err);
        };
        Err(Stop::Failed(match stop {
            Some(stop) => format!("{stop}. {problem}"),
            None => problem,
        }))
    }
}

fn release_claims(cx: &mut Context<'_>, nodes: &mut [NodeRun]) -> Stage {
    for node in nodes {
        node.release_claim(cx);
    }

    // A crashed attempt can have left its claim on a node that it had finished.
    let proposal = cx.proposal;
    for name in proposal
        .finished
        .iter()
        .filter(|name| proposal.claims.contains_key(*name))
    {
        cx.marks(name).set_claim(false);
    }
    Stage::ReleasingClaims
}

fn await_replacements(cx: &mut Context<'_>, waited: SignedDuration) -> Flow {
    let Some(last_node) = cx.summary.finished.last().cloned() else {
        return Ok(());
    };
    cx.await_watches()?;
    let awaited = &cx.replacements.awaited;
    let down = unaccepted_outages(cx);

    // No further node depends on the last node's replacements, so a short wait only completes the summary.
    let is_required = awaited.iter().any(|one| {
        down.contains(&one.workload)
            || one
                .finished
                .as_ref()
                .is_none_or(|(node, _)| *node != last_node)
    });
    if !awaited.is_empty() && (is_required || waited <= STALL_WAIT) {
        return Err(Pause::Waiting(
            awaited.iter().map(|one| one.wait.clone()).collect(),
        ));
    }

    if !down.is_empty() {
        return Err(Pause::failed(format!(
            "these workloads are still down: {}",
            list_at_most(down, 10)
        )));
    }
    if !awaited.is_empty() {
        cx.warn(
            &last_node,
            "some replacement pods are not available yet".to_owned(),
        );
    }
    Ok(())
}

/// Returns the workloads that the run has left without a ready pod or a majority, although the user expected a recovery.
fn unaccepted_outages(cx: &Context<'_>) -> BTreeSet<WorkloadId> {
    let ongoing = cx
        .cache
        .outages
        .iter()
        .filter(|(_, outages)| outages.is_ongoing())
        .map(|(workload, _)| workload);
    ongoing
        .filter(|workload| cx.replacements.is_unrecovered(workload) && !may_stay_down(cx, workload))
        .cloned()
        .collect()
}

fn may_stay_down(cx: &Context<'_>, workload: &WorkloadId) -> bool {
    let consent = &cx.options.consent;
    let findings = &cx.proposal.plan.forecast.findings;
    consent.covers_all_downtime()
        || consent.covers(workload)
        || findings
            .iter()
            .any(|one| one.workload == *workload && outlasts_run(one))
}
