//! The drains that the suite measures, their limits, and the table of results.

use std::fmt;
use std::time::Duration;

use super::client::Counts;

/// Without a preStop hook, a pod stops while its removal from the endpoints is still in flight.
const MAX_FAILED_WITHOUT_PRE_STOP: usize = 2;

/// One drain.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    /// The handover mode, or `None` for a drain before Belay is installed.
    pub(super) handover: Option<&'static str>,
    pub(super) has_pre_stop: bool,
}

impl Case {
    /// Returns the name of the case's Deployment, Service and HandoverPolicy.
    pub(super) fn name(self) -> String {
        let suffix = if self.has_pre_stop { "-pre-stop" } else { "" };
        format!(
            "{}{suffix}",
            self.handover.unwrap_or("baseline").to_lowercase()
        )
    }

    /// Returns the method that Belay must use, or `None` without Belay.
    pub(super) fn method(self) -> Option<&'static str> {
        self.handover.map(|handover| {
            if handover == "Auto" {
                "Detach"
            } else {
                handover
            }
        })
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.handover {
            Some(handover) => write!(f, "with {handover}")?,
            None => f.write_str("without Belay")?,
        }
        f.write_str(if self.has_pre_stop {
            " (preStop hook)"
        } else {
            " (no preStop hook)"
        })
    }
}

pub(super) struct Measurement {
    pub(super) case: Case,
    pub(super) counts: Counts,
    /// The requests per second that the client achieved.
    pub(super) rate: f64,
    pub(super) drain_time: Duration,
    /// The outcome of the EvictionHold, or `None` without Belay.
    pub(super) hold_outcome: Option<String>,
}

impl Measurement {
    /// Returns the reason why this result fails the suite, if it does.
    pub(super) fn failure(&self) -> Option<String> {
        let (case, failed) = (self.case, self.counts.failed);
        let limit = if case.has_pre_stop {
            0
        } else {
            MAX_FAILED_WITHOUT_PRE_STOP
        };
        if let Some(outcome) = &self.hold_outcome {
            if outcome != "HandedOver" {
                return Some(format!(
                    "drain {case}: the hold's outcome is {outcome}, not HandedOver"
                ));
            }
            return (failed > limit)
                .then(|| format!("drain {case}: {failed} requests failed; the limit is {limit}"));
        }
        (!case.has_pre_stop && failed <= limit)
            .then(|| format!("drain {case}: only {failed} requests failed, so the client does not detect an outage"))
    }
}

/// Formats the results as a Markdown table.
pub(super) fn table(measurements: &[Measurement]) -> String {
    let header = "| Handover      | preStop hook | Failed requests | Requests per second | Drain time |\n\
                  |---------------|--------------|-----------------|---------------------|------------|\n";
    let rows = measurements.iter().map(
        |Measurement {
             case,
             counts,
             rate,
             drain_time,
             ..
         }| {
            let handover = case.handover.unwrap_or("Without Belay");
            let hook = if case.has_pre_stop { "Yes" } else { "No" };
            let failed = format!("{} of {}", counts.failed, counts.total);
            format!(
                "| {handover:<13} | {hook:<12} | {failed:>15} | {rate:>19.0} | {:>8.0} s |\n",
                drain_time.as_secs_f64()
            )
        },
    );
    std::iter::once(header.to_owned()).chain(rows).collect()
}

#[cfg(test)]
mod tests;
