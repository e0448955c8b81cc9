//! The evidence that `Protected: True` needs in addition to a supported spec: accepted dry runs, and pods that become
//! ready.
//!
//! # Reasons of false policy conditions
//!
//! - `DryRunRejected` (`Protected`): The API server rejected a dry run of the write that starts a handover. The message
//!   includes the response. If a mutating webhook sets a key on each update, add it to `admissionPolicy.extraKeys`.
//! - `NotChecked` (`Protected`): The status is `Unknown`, because no dry run has a result. The workload has no pod yet,
//!   a handover is in progress, or the requests fail.
//! - `StandbyNotReady` (`Protected`): Only one pod is ready, and another has run without becoming ready for longer than
//!   a handover can last. If only the leader passes the readiness probe, make standby replicas pass it too, or opt out.

#[cfg(test)]
mod tests;

use jiff::Timestamp;

use super::Condition;
use crate::policy::{DEFAULT_READINESS_DEADLINE_SECONDS, Mode, Settings};
use crate::view::{DeploymentView, PodView};

const REJECTED: &str = "DryRunRejected";
const NOT_CHECKED: &str = "NotChecked";
const STANDBY: &str = "StandbyNotReady";

/// The result of trying a workload's writes as dry runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Writes {
    Accepted,
    /// The API server accepted only the write of `Auto`'s second method.
    Fallback {
        mode: Mode,
        rejection: String,
    },
    /// The API server rejected the write of every method.
    Rejected(String),
    /// The requests have kept failing, most recently with this error.
    Failing(String),
}

impl Writes {
    /// Combines the rejected methods, each with the API server's message, and the method that was accepted after them.
    pub fn from_attempts(rejections: &[(Mode, String)], accepted: Option<Mode>) -> Self {
        let describe = |(mode, why): &(Mode, String)| {
            format!("a dry run of {} was rejected: {why}", mode.as_str())
        };
        let rejection = rejections
            .iter()
            .map(describe)
            .collect::<Vec<_>>()
            .join("; ");
        match accepted {
            Some(_) if rejections.is_empty() => Self::Accepted,
            Some(mode) => Self::Fallback { mode, rejection },
            None => Self::Rejected(rejection),
        }
    }
}

/// What the pods show about replicas that stay unready while another one leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standby {
    /// Several pods are ready, or the workload has only one replica.
    Absent,
    /// At most one pod is ready, but the others may be starting.
    Possible,
    Seen,
}

impl Standby {
    /// Examines a workload's pods.
    pub fn observe(
        deployment: &DeploymentView,
        pods: &[&PodView],
        settings: &Settings,
        now: Timestamp,
    ) -> Self {
        let active = || pods.iter().filter(|pod| pod.is_active());
        let mut ready = active().filter(|pod| pod.ready_since.is_some());
        let leader = ready.next();
        if deployment.replicas < 2 || ready.next().is_some() {
            return Self::Absent;
        }
        let limit = i64::from(
            settings
                .readiness_deadline_seconds
                .max(DEFAULT_READINESS_DEADLINE_SECONDS),
        )
        .max(deployment.template.declared_startup_seconds.into())
        .max(
            deployment
                .progress_deadline_seconds
                .filter(|seconds| *seconds < i32::MAX)
                .map_or(0, i64::from),
        );
        // A pod of another revision can be unready because that revision is broken.
        let is_standby = |pod: &&PodView| {
            leader.is_some_and(|leader| leader.replica_set == pod.replica_set)
                && pod.problem.is_none()
                && pod
                    .unready_since
                    .is_some_and(|since| now.duration_since(since).as_secs() > limit)
        };
        if active().any(is_standby) {
            Self::Seen
        } else {
            Self::Possible
        }
    }
}

/// What is known about one workload.
#[derive(Clone, Copy, Debug)]
pub struct Evidence<'a> {
    pub name: &'a str,
    /// `None` if this process has no result.
    pub writes: Option<&'a Writes>,
    pub standby: Standby,
}

/// The stored `Protected` condition of a policy whose spec has not changed since.
#[derive(Clone, Copy, Debug)]
pub struct Stored<'a> {
    pub is_true: bool,
    pub reason: &'a str,
    pub message: &'a str,
}

impl Evidence<'_> {
    /// Returns the reason and the message if the workload is not protected. A stored finding remains until there is
    /// evidence against it, so that a new leader or a new pod does not change the status.
    pub fn finding(&self, stored: Option<Stored<'_>>) -> Option<(&'static str, String)> {
        let name = self.name;
        let stored_as = |reason| {
            let is_about_workload = |message: &&str| {
                message
                    .split_once(": ")
                    .is_some_and(|(about, _)| about == name)
            };
            stored
                .filter(|stored| stored.reason == reason)
                .map(|stored| stored.message)
                .filter(is_about_workload)
        };
        let rejection = match self.writes {
            Some(Writes::Rejected(why)) => Some(format!("{name}: {why}")),
            Some(_) => None,
            None => stored_as(REJECTED).map(str::to_owned),
        };
        let has_standby = self.standby == Standby::Seen
            || self.standby == Standby::Possible && stored_as(STANDBY).is_some();
        rejection.map(|message| (REJECTED, message)).or_else(|| {
            let advice = "only one pod is ready, and another runs without becoming ready, so a replacement would not \
                 become ready either; if only the leader passes the readiness probe, make standby replicas pass it too";
            has_standby.then(|| (STANDBY, format!("{name}: {advice}")))
        })
    }
}

/// Keeps `Protected` true only if the evidence supports it for every workload. Without a result, a stored true
/// condition is the evidence. `no_result` explains why a result can be missing.
pub fn apply(
    [_, _, protected]: &mut [Condition; 3],
    workloads: &[Evidence<'_>],
    stored: Option<Stored<'_>>,
    no_result: &str,
) {
    if protected.status != Some(true) {
        return;
    }
    if let Some((reason, message)) = workloads
        .iter()
        .find_map(|workload| workload.finding(stored))
    {
        *protected = Condition {
            status: Some(false),
            reason,
            message,
            ..*protected
        };
        return;
    }
    let unchecked = workloads
        .iter()
        .find_map(|Evidence { name, writes, .. }| match writes {
            Some(Writes::Failing(error)) => Some(format!(
                "{name}: the dry run of a handover's write fails: {error}"
            )),
            None if !stored.is_some_and(|stored| stored.is_true) => {
                Some(format!("{name}: {no_result}"))
            }
            _ => None,
        });
    let fallback = workloads
        .iter()
        .find_map(|Evidence { name, writes, .. }| match writes {
            Some(Writes::Fallback { mode, rejection }) => Some(format!(
                "Auto will switch to {} for {name}, because {rejection}",
                mode.as_str()
            )),
            _ => None,
        });
    if unchecked.is_some() {
        (protected.status, protected.reason) = (None, NOT_CHECKED);
    }
    let summary = std::mem::take(&mut protected.message);
    protected.message = [unchecked, Some(summary), fallback]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join("; ");
}
