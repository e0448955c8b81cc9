//! The first line of `belay fit`.

use crate::fit::{FitReport, PodFit, Verdict};
use crate::template::shared_text;
use belay_messages::WarningReason;

use super::{Pools, label, pool_of, stalls};
use belay_messages::wording::counted;
use belay_terminal::page::{Page, Tone};

pub(super) fn write(page: &mut Page, report: &FitReport, pools: &Pools<'_>) {
    let stalled = report.pods.iter().filter(|pod| is_stalled(pod)).count();
    let caveat = caveat(report);
    let has = |verdict| count_pods(report, verdict) > 0;
    let has_failure = stalled > 0 || has(Verdict::Rejected) || has(Verdict::DoesNotFit);
    let has_condition =
        has(Verdict::Unknown) || has(Verdict::Preempts) || has(Verdict::NeedsNewNode);
    let tone = if has_failure {
        Tone::Bad
    } else if has_condition || !caveat.is_empty() {
        Tone::Waiting
    } else {
        Tone::Good
    };

    match report.pods.as_slice() {
        [] if has_uncounted_kinds(report) => page.heading("No pods were counted", caveat),
        [] => page.heading("No pods to schedule", caveat),
        [pod] => {
            let (verdict, rest) = for_one_pod(pod, pools);
            page.verdict(&label(pod), verdict, tone, &format!("{rest}{caveat}"));
            if !pod.devices.is_empty() {
                page.line(2, &shared_text::devices(&pod.devices));
            }
        }
        _ => {
            let (subject, verdict) = for_several_pods(report);
            let mut details = details(report, pools);
            if stalled > 0 {
                details.push(format!("{stalled} cannot start until a failure is fixed"));
            }
            let rest = details.join("; ");
            page.verdict(&subject, verdict, tone, &format!("{rest}{caveat}"));
        }
    }
}

/// Returns whether the pod fits, but a failure of another component keeps it Pending.
fn is_stalled(pod: &PodFit) -> bool {
    pod.fits && !stalls(pod).is_empty()
}

fn count_pods(report: &FitReport, verdict: Verdict) -> usize {
    report
        .pods
        .iter()
        .filter(|pod| pod.verdict == verdict)
        .count()
}

fn has_uncounted_kinds(report: &FitReport) -> bool {
    report
        .warnings
        .iter()
        .any(|warning| warning.reason == WarningReason::KindNotCounted)
}

/// Returns the end of the line if a warning could change the verdicts.
fn caveat(report: &FitReport) -> &'static str {
    let reasons = || report.warnings.iter().map(|warning| warning.reason);
    if reasons().any(|reason| reason == WarningReason::PartialInput) {
        "; the input looks incomplete, see the warnings"
    } else if has_uncounted_kinds(report) {
        "; some kinds in the manifests were not counted"
    } else if reasons().any(|reason| reason <= WarningReason::OtherScheduler) {
        "; this is uncertain, see the warnings"
    } else {
        ""
    }
}

/// Returns the verdict and the rest of the line.
fn for_one_pod(pod: &PodFit, pools: &Pools<'_>) -> (&'static str, String) {
    let place = match (pool_of(pod, pools), &pod.on) {
        (Some(pool), _) => format!(" on a new node in pool {pool}"),
        (None, Some(node)) => format!(" on {node}"),
        (None, None) => String::new(),
    };
    if is_stalled(pod) {
        return ("stays Pending", format!(", although it would fit{place}"));
    }

    match pod.verdict {
        Verdict::Rejected => ("would be rejected", " by the API server".to_owned()),
        Verdict::Unknown => ("cannot be checked", place),
        Verdict::Fits if pod.bound => ("is already", place),
        Verdict::Fits | Verdict::NeedsNewNode => ("fits", place),
        Verdict::Preempts => {
            let preempted = counted(pod.preempts.len(), "pod");
            ("fits", format!("{place} by preempting {preempted}"))
        }
        Verdict::DoesNotFit => ("does not fit", place),
    }
}

/// Returns the subject and the verdict.
fn for_several_pods(report: &FitReport) -> (String, &'static str) {
    let total = report.pods.len();
    let placed = report.pods.iter().filter(|pod| pod.fits).count();
    match placed {
        0 if count_pods(report, Verdict::Unknown) > 0 => {
            (format!("None of {total} pods"), "is known to fit")
        }
        0 => (format!("None of {total} pods"), "fits"),
        1 => (format!("1 of {total} pods"), "fits"),
        _ if placed < total => (format!("{placed} of {total} pods"), "fit"),
        _ if has_uncounted_kinds(report) => (format!("{total} counted pods"), "fit"),
        _ => (format!("All {total} pods"), "fit"),
    }
}

/// Returns the clauses that follow the verdict for several pods. The first is their location, and can be empty.
fn details(report: &FitReport, pools: &Pools<'_>) -> Vec<String> {
    let placed = report.pods.iter().filter(|pod| pod.fits).count();
    let on_new_nodes = report
        .pods
        .iter()
        .filter(|pod| pool_of(pod, pools).is_some())
        .count();
    let new_node_count = report.fresh_nodes.iter().map(|fresh| fresh.count).sum();
    let new_nodes = counted(new_node_count, "new node");
    let location = match (placed - on_new_nodes, on_new_nodes) {
        (0, 0) => String::new(),
        (_, 0) => " on existing nodes".to_owned(),
        (0, _) => format!(" on {new_nodes}"),
        (existing, _) => format!(": {existing} on existing nodes, {on_new_nodes} on {new_nodes}"),
    };

    let mut details = vec![location];
    for (verdict, text) in [
        (Verdict::Preempts, "by preempting other pods"),
        (Verdict::Rejected, "would be rejected by the API server"),
        (Verdict::Unknown, "cannot be checked"),
    ] {
        let pods = count_pods(report, verdict);
        if pods > 0 {
            details.push(format!("{pods} {text}"));
        }
    }
    details
}
