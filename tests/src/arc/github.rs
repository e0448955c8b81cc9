//! A simulated GitHub that tracks registered runners, their jobs, and whether each job finished.
//!
//! Only GitHub decides whether a runner can be removed: a runner with a running job cannot be deregistered, and a
//! deregistered runner gets no job. The cluster learns of either event later, or never.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail, ensure};
use parking_lot::Mutex;

/// A job of a workflow, as the listener reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Job {
    /// GitHub's id of the job, which listeners report from 0.13 on.
    pub id: String,
    /// The id of the request for a runner.
    pub request_id: i64,
    /// The id of the run of the workflow.
    pub run_id: i64,
}

impl Job {
    fn numbered(number: i64) -> Self {
        Self {
            id: format!("00000000-0000-4000-8000-{number:012}"),
            request_id: 1000 + number,
            run_id: 17_000_000_000 + number,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Work {
    None,
    Running(Job),
    Done,
}

#[derive(Debug)]
struct Registered {
    /// UID of the pod that is online as this runner.
    pod_uid: String,
    work: Work,
}

#[derive(Debug, Default)]
struct State {
    jobs_started: i64,
    runners: BTreeMap<String, Registered>,
    lost: Vec<String>,
}

/// The runners that GitHub knows, by name.
#[derive(Debug, Default)]
pub(super) struct GitHub(Mutex<State>);

impl GitHub {
    /// Registers a runner whose pod is online and waiting for a job.
    pub(super) fn online(&self, runner: &str, pod: &str) {
        let mut state = self.0.lock();
        let entry = state.runners.entry(runner.to_owned());
        let registered = entry.or_insert_with(|| Registered {
            pod_uid: pod.to_owned(),
            work: Work::None,
        });
        if registered.pod_uid != pod {
            let previous = std::mem::replace(
                registered,
                Registered {
                    pod_uid: pod.to_owned(),
                    work: Work::None,
                },
            );
            state.record_lost_job(runner, &previous, "another pod has its name");
        }
    }

    /// Assigns a job to an idle runner.
    pub(super) fn start_job(&self, runner: &str) -> anyhow::Result<Job> {
        let mut state = self.0.lock();
        let number = state.jobs_started + 1;
        let registered = state
            .runners
            .get_mut(runner)
            .with_context(|| format!("{runner} is not registered"))?;
        ensure!(
            registered.work == Work::None,
            "{runner} is no longer idle: {:?}",
            registered.work
        );
        let job = Job::numbered(number);
        registered.work = Work::Running(job.clone());
        state.jobs_started = number;
        Ok(job)
    }

    /// Returns the runner's running job.
    pub(super) fn job(&self, runner: &str) -> anyhow::Result<Job> {
        match self.0.lock().runners.get(runner) {
            Some(Registered {
                work: Work::Running(job),
                ..
            }) => Ok(job.clone()),
            other => bail!("{runner} has no running job: {other:?}"),
        }
    }

    /// Finishes the runner's job. `pod` is the UID of the runner's pod, unless that is terminating or deleted. The job
    /// is lost if this is not the pod that started it.
    pub(super) fn finish_job(&self, runner: &str, pod: Option<&str>) -> anyhow::Result<()> {
        let mut state = self.0.lock();
        let registered = state
            .runners
            .get_mut(runner)
            .with_context(|| format!("{runner} is not registered"))?;
        ensure!(
            matches!(registered.work, Work::Running(_)),
            "{runner} has no running job: {:?}",
            registered.work
        );
        if pod == Some(&registered.pod_uid) {
            registered.work = Work::Done;
            return Ok(());
        }
        let lost = state
            .runners
            .remove(runner)
            .context("the runner was looked up above")?;
        state.record_lost_job(runner, &lost, "its pod is gone");
        bail!("the job of {runner} is lost: its pod is gone")
    }

    /// Deregisters a runner. Returns false if its job is still running.
    pub(super) fn deregister(&self, runner: &str) -> bool {
        let mut state = self.0.lock();
        if state
            .runners
            .get(runner)
            .is_some_and(|registered| matches!(registered.work, Work::Running(_)))
        {
            return false;
        }
        state.runners.remove(runner);
        true
    }

    /// Records that a pod is terminating or deleted. A job that it was running is lost.
    pub(super) fn pod_deleted(&self, runner: &str, pod: &str) {
        let mut state = self.0.lock();
        if state
            .runners
            .get(runner)
            .is_some_and(|registered| registered.pod_uid == pod)
        {
            let lost = state.runners.remove(runner);
            if let Some(lost) = lost {
                state.record_lost_job(runner, &lost, "its pod was deleted");
            }
        }
    }

    /// Returns the lost jobs, each with the reason.
    pub(super) fn lost(&self) -> Vec<String> {
        self.0.lock().lost.clone()
    }

    /// Returns the runners that are running a job.
    pub(super) fn running(&self) -> Vec<String> {
        let state = self.0.lock();
        let running = state
            .runners
            .iter()
            .filter(|(_, registered)| matches!(registered.work, Work::Running(_)));
        running.map(|(name, _)| name.clone()).collect()
    }
}

impl State {
    fn record_lost_job(&mut self, runner: &str, registered: &Registered, reason: &str) {
        if let Work::Running(job) = &registered.work {
            self.lost
                .push(format!("{runner} ran job {}: {reason}", job.request_id));
        }
    }
}

#[cfg(test)]
mod tests;
