//! Decides whether a forecast has read all input that can change its result. The headline and the exit code both follow it.

use belay_core::wording::{counted, with_omitted};
use belay_plan_types::{Warning, WarningReason};

use crate::report::{Forecast, MissingPods, Severity};

/// The most serious thing that a forecast did not check. The text says what that is, and what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Gap {
    /// The manifests are empty or an error message. No flag accepts that.
    FailedRender(String),
    /// The input shows that something is missing.
    Proven(String),
    /// A complete input can look the same. For example, a cluster can have no budgets.
    Suspected(String),
}

impl Forecast {
    /// Returns the gap of a check for findings of this severity or a worse one.
    pub fn gap(&self, threshold: Severity) -> Option<Gap> {
        let unread = || {
            self.manifests
                .iter()
                .flat_map(|account| &account.not_checked)
                .filter(|entry| entry.fails_check)
        };
        if let Some(first) = unread().min_by_key(|entry| !entry.is_failed_render) {
            let text = format!(
                "{}. {}",
                with_omitted(&first.to_string(), unread().count() - 1),
                first.why
            );
            return Some(if first.is_failed_render {
                Gap::FailedRender(text)
            } else {
                Gap::Proven(text)
            });
        }
        let incomplete = self.is_input_incomplete.then(|| {
            "a part of the cluster: a file is empty, truncated or skipped, or some nodes, pods, workloads or \
             PodDisruptionBudgets are missing. Fix the cause that the forecast's warnings show, and export the cluster again."
                .to_owned()
        });
        let proven = incomplete
            .or_else(|| self.workload_without_pods())
            .or_else(|| self.unknown_namespace())
            .or_else(|| self.hidden_finding(threshold));
        proven.map(Gap::Proven).or_else(|| {
            let signs = self.warnings.iter().filter(|one| {
                matches!(
                    one.reason,
                    WarningReason::PartialInput | WarningReason::UnreadableObject
                )
            });
            let signs: Vec<&str> = signs.map(|warning| warning.message.as_str()).collect();
            (!signs.is_empty()).then(|| Gap::Suspected(signs.join(" ")))
        })
    }

    /// Fewer pods than a status reports prove nothing, because a pod can end while kubectl writes a dump.
    fn workload_without_pods(&self) -> Option<String> {
        let mut workloads = self
            .input
            .missing_pods
            .iter()
            .filter(|one| !one.has_any_pod);
        let first = workloads.next()?.workload();
        Some(format!(
            "the workload {}, whose available pods are not in the dump. Export the cluster again, with -A.",
            with_omitted(&first, workloads.count())
        ))
    }

    fn unknown_namespace(&self) -> Option<String> {
        let mut namespaces = self.unknown_namespaces.iter();
        Some(format!(
            "the namespace {}, which was not found in the cluster. Correct -n. If the namespace is new, add its Namespace to \
             the manifests, or export the cluster again.",
            with_omitted(namespaces.next()?, namespaces.len())
        ))
    }

    /// Describes a new finding that `-n` hides, although the manifests change its namespace.
    fn hidden_finding(&self, threshold: Severity) -> Option<String> {
        self.omitted.iter().filter(|one| !one.accepted && one.severity <= threshold).find_map(|finding| {
            let namespace = self.input.changed_namespaces.get(finding.workload.namespace()?)?;
            Some(format!(
                "the namespace {namespace}, in which the manifests cause {:?} for {}. Add -n {namespace}.",
                finding.reason, finding.workload
            ))
        })
    }
}

/// Returns the warning about the workloads that have only some of their pods. Those without pods have another one.
pub(crate) fn missing_pods_warning(missing: &[MissingPods]) -> Option<Warning> {
    let partial = || missing.iter().filter(|one| one.found > 0);
    let first = partial().next()?;
    let message = format!(
        "The dump lacks pods of some workloads, so findings can be missing or wrong. For example, {} reports {}, but \
         the dump has {}. Export the cluster again.",
        first.workload(),
        counted(first.available as usize, "available pod"),
        first.found
    );
    Some(
        Warning::new(WarningReason::PartialInput, message)
            .with_objects(partial().map(MissingPods::workload)),
    )
}
