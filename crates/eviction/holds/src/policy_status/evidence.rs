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
    /// Looks for a pod of the only ready pod's revision that reports no problem, and has been unready for too long to
    /// be starting.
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

        let limit = longest_start_seconds(deployment, settings);
        let is_standby = |pod: &&PodView| {
            // A pod of another revision can be unready because that revision is broken.
            let has_leader_revision =
                leader.is_some_and(|leader| leader.replica_set == pod.replica_set);
            let is_long_unready = pod
                .unready_since
                .is_some_and(|since| now.duration_since(since).as_secs() > limit);
            has_leader_revision && pod.problem.is_none() && is_long_unready
        };
        if active().any(is_standby) {
            Self::Seen
        } else {
            Self::Possible
        }
    }
}

/// Returns how long an unready pod can still be starting, which is the longest of the limits that apply to it.
fn longest_start_seconds(deployment: &DeploymentView, settings: &Settings) -> i64 {
    let readiness_deadline = settings
        .readiness_deadline_seconds
        .max(DEFAULT_READINESS_DEADLINE_SECONDS);
    let declared_startup = deployment.template.declared_startup_seconds;
    let progress_deadline = deployment
        .progress_deadline_seconds
        .filter(|seconds| *seconds < i32::MAX)
        .unwrap_or(0);

    i64::from(readiness_deadline)
        .max(declared_startup.into())
        .max(progress_deadline.into())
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
        let rejection = match self.writes {
            Some(Writes::Rejected(why)) => Some(format!("{name}: {why}")),
            Some(_) => None,
            None => self.stored_message(stored, REJECTED).map(str::to_owned),
        };
        if let Some(message) = rejection {
            return Some((REJECTED, message));
        }

        let has_standby = match self.standby {
            Standby::Absent => false,
            Standby::Possible => self.stored_message(stored, STANDBY).is_some(),
            Standby::Seen => true,
        };
        let advice = "only one pod is ready, and another runs without becoming ready, so a replacement would not \
             become ready either; if only the leader passes the readiness probe, make standby replicas pass it too";
        has_standby.then(|| (STANDBY, format!("{name}: {advice}")))
    }

    /// Returns the stored condition's message if it has this reason and is about this workload.
    fn stored_message<'s>(&self, stored: Option<Stored<'s>>, reason: &str) -> Option<&'s str> {
        let stored = stored?;
        let (workload, _) = stored.message.split_once(": ")?;
        (stored.reason == reason && workload == self.name).then_some(stored.message)
    }

    /// Explains why the dry runs fail or have no result. A missing result is accepted if the stored condition is true.
    fn why_unchecked(&self, is_stored_true: bool, no_result: &str) -> Option<String> {
        let name = self.name;
        match self.writes {
            Some(Writes::Failing(error)) => Some(format!(
                "{name}: the dry run of a handover's write fails: {error}"
            )),
            None if !is_stored_true => Some(format!("{name}: {no_result}")),
            _ => None,
        }
    }

    /// Describes the switch to `Auto`'s second method, if only its write was accepted.
    fn describe_fallback(&self) -> Option<String> {
        let Some(Writes::Fallback { mode, rejection }) = self.writes else {
            return None;
        };
        Some(format!(
            "Auto will switch to {} for {}, because {rejection}",
            mode.as_str(),
            self.name
        ))
    }
}

/// Sets a true `Protected` condition to false if a workload has a finding.
pub fn apply_findings(
    [_, _, protected]: &mut [Condition; 3],
    workloads: &[Evidence<'_>],
    stored: Option<Stored<'_>>,
) {
    let mut findings = workloads
        .iter()
        .filter_map(|workload| workload.finding(stored));
    if protected.status == Some(true)
        && let Some((reason, message)) = findings.next()
    {
        *protected = Condition {
            status: Some(false),
            reason,
            message,
            ..*protected
        };
    }
}

/// Keeps `Protected` true only if the evidence supports it for every workload. For a workload without a dry-run result,
/// a stored true condition is the evidence. `no_result` explains why that result can be missing.
pub fn apply(
    conditions: &mut [Condition; 3],
    workloads: &[Evidence<'_>],
    stored: Option<Stored<'_>>,
    no_result: &str,
) {
    apply_findings(conditions, workloads, stored);
    let [_, _, protected] = conditions;
    if protected.status != Some(true) {
        return;
    }

    let is_stored_true = stored.is_some_and(|stored| stored.is_true);
    let unchecked = workloads
        .iter()
        .find_map(|workload| workload.why_unchecked(is_stored_true, no_result));
    if let Some(why) = unchecked {
        protected.status = None;
        protected.reason = NOT_CHECKED;
        protected.message = format!("{why}; {}", protected.message);
    }

    if let Some(fallback) = workloads.iter().find_map(Evidence::describe_fallback) {
        protected.message = format!("{}; {fallback}", protected.message);
    }
}
