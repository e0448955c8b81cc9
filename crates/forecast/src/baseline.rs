//! Accepts the findings that an earlier forecast already had.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde::Deserialize;

use crate::findings::SHORTAGES;
use crate::report::{Finding, FindingReason, Forecast, Harm, ReadyPods, Severity, WorkloadId};

/// The findings of an earlier forecast. It is deserialized from that forecast's JSON.
#[derive(Debug, Deserialize)]
#[serde(from = "Saved")]
pub struct Baseline {
    /// By [`identity`] and reason: the worst severity, and the fewest ready pods.
    findings: HashMap<(String, FindingReason), (Severity, u32)>,
    guaranteed: BTreeMap<WorkloadId, ReadyPods>,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with findings")]
struct Saved {
    findings: Vec<SavedFinding>,
    #[serde(default)]
    guaranteed: BTreeMap<WorkloadId, ReadyPods>,
}

#[derive(Deserialize)]
#[serde(expecting = "a finding")]
struct SavedFinding {
    workload: WorkloadId,
    /// A later version can have other reasons.
    reason: String,
    severity: Severity,
    ready: Option<ReadyPods>,
}

impl From<Saved> for Baseline {
    fn from(Saved { findings, guaranteed }: Saved) -> Self {
        Self::new(
            findings
                .iter()
                .filter_map(|one| Some((&one.workload, FindingReason::parse(&one.reason)?, one.severity, one.ready))),
            guaranteed,
        )
    }
}

impl From<&Forecast> for Baseline {
    fn from(forecast: &Forecast) -> Self {
        Self::new(
            forecast.findings.iter().map(|one| (&one.workload, one.reason, one.severity, one.ready)),
            forecast.guaranteed.clone(),
        )
    }
}

/// Returns the name under which a workload is compared. All Jobs of a CronJob share one, because their names end with
/// the scheduled minute (`getJobName` in `pkg/controller/cronjob`).
pub fn identity(workload: &WorkloadId) -> String {
    let stem = workload.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let is_scheduled = workload.kind() == "Job" && stem.ends_with('-') && workload.len() - stem.len() == 8;
    if is_scheduled { stem } else { workload }.to_owned()
}

impl Baseline {
    fn new<'a>(
        all: impl Iterator<Item = (&'a WorkloadId, FindingReason, Severity, Option<ReadyPods>)>,
        guaranteed: BTreeMap<WorkloadId, ReadyPods>,
    ) -> Self {
        let mut findings = HashMap::new();
        for (workload, reason, severity, ready) in all {
            let fewest = ready.map_or(0, |ready| ready.fewest);
            let worst = findings.entry((identity(workload), reason)).or_insert((severity, fewest));
            *worst = (worst.0.min(severity), worst.1.min(fewest));
        }
        Self { findings, guaranteed }
    }

    fn get(&self, finding: &Finding, reason: FindingReason) -> Option<(Severity, u32)> {
        self.findings.get(&(identity(&finding.workload), reason)).copied()
    }

    /// Returns whether the finding is neither new nor worse.
    pub(crate) fn covers(&self, finding: &Finding) -> bool {
        if finding.impact.is_immediate {
            return false;
        }
        // These do not depend on the number of ready pods, which varies with their placement.
        let is_per_pod = matches!(
            finding.reason,
            FindingReason::NoPreStop
                | FindingReason::LocalDataLost
                | FindingReason::LocalTrafficPolicy
                | FindingReason::MinReadySecondsIgnored
        );
        let is_no_worse = |(severity, fewest)| {
            finding.severity >= severity && (is_per_pod || finding.ready.is_none_or(|ready| ready.fewest >= fewest))
        };
        let is_known = if let Some(earlier) = self.get(finding, finding.reason) {
            is_no_worse(earlier)
        } else {
            // A forecast omits a shortage that a worse one implies.
            let worse = SHORTAGES.into_iter().filter(|reason| reason.implies(finding.reason));
            worse.filter_map(|reason| self.get(finding, reason)).any(is_no_worse)
        };
        is_known || (!finding.certain && self.avoided_by_chance(finding))
    }

    /// Returns whether the baseline lacks a shortage only because the workload's pods were on other nodes.
    fn avoided_by_chance(&self, finding: &Finding) -> bool {
        SHORTAGES.contains(&finding.reason)
            && finding.impact.harm != Harm::Endless
            && self
                .guaranteed
                .get(&finding.workload)
                .zip(finding.ready)
                .is_some_and(|(floor, ready)| ready.of >= floor.of && ready.fewest >= floor.fewest)
    }
}

impl Forecast {
    /// Accepts the findings that are in the baseline, unless they became worse.
    pub fn accept(&mut self, baseline: &Baseline) {
        for finding in &mut self.findings {
            // Replacing pods can put all replicas on one node, which makes the shortage certain.
            let is_first_shortage =
                finding.source.is_none() && SHORTAGES.iter().all(|reason| baseline.get(finding, *reason).is_none());
            finding.accepted |= baseline.covers(finding) || (is_first_shortage && baseline.avoided_by_chance(finding));
        }
    }

    /// Returns the findings of `before` that this forecast has neither kept nor hidden behind a new one.
    pub(crate) fn fixed_since(&self, before: &Self) -> Vec<Finding> {
        let (earlier, now) = (Baseline::from(before), Baseline::from(self));
        // A pod that is blocked or Pending is never evicted, so the effects of its eviction disappear.
        let hiding = self.findings.iter().filter(|one| one.severity <= Severity::Downtime && !earlier.covers(one));
        let hiding: HashSet<(&str, Severity)> = hiding
            .map(|one| (&*one.workload, if one.is_failed_rollout() { Severity::Blocked } else { one.severity }))
            .collect();
        let is_hidden = |one: &Finding| {
            [Severity::Blocked, Severity::Downtime]
                .into_iter()
                .any(|severity| severity <= one.severity && hiding.contains(&(&*one.workload, severity)))
        };
        let is_fixed =
            |one: &&Finding| now.get(one, one.reason).is_none() && !now.avoided_by_chance(one) && !is_hidden(one);
        before.findings.iter().filter(is_fixed).cloned().collect()
    }
}
