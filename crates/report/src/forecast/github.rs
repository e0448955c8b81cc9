//! Renders a forecast as workflow commands of GitHub Actions, which become annotations.
//!
//! Every line is one command, so the runner cannot read text from the input as another one. The escapes are those of
//! `packages/core/src/command.ts` in actions/toolkit.

use belay_forecast::{Finding, Forecast, Severity};
use belay_plan_types::WarningReason;

use super::{findings, summary};
use crate::page::escape_invisible;

/// GitHub shows this many errors and this many warnings per step (`docs/problem-matchers.md` in actions/toolkit).
const MAX_PER_LEVEL: usize = 10;

/// Returns a notice with the result, and one annotation for each finding that is not accepted.
pub fn github_annotations(forecast: &Forecast) -> String {
    // These warnings can mean that a mistake in the job or in a manifest has disabled the check.
    let (mistakes, others): (Vec<_>, Vec<_>) =
        forecast
            .warnings
            .iter()
            .partition(|warning| match warning.reason {
                WarningReason::UnusedSetting
                | WarningReason::UnknownField
                | WarningReason::UnreadableObject => true,
                WarningReason::PartialInput => summary::is_unchecked(forecast),
                _ => false,
            });
    let (warnings, errors): (Vec<_>, Vec<_>) = forecast
        .open_findings()
        .partition(|one| one.severity == Severity::Warning);
    let hidden = errors.len().saturating_sub(MAX_PER_LEVEL)
        + (mistakes.len() + warnings.len()).saturating_sub(MAX_PER_LEVEL);

    let mut notes = Vec::from_iter(summary::manifests(forecast));
    notes.push(summary::overview(forecast));
    notes.push(format!(
        "Result for the whole cluster: {:?}. {}",
        forecast.result,
        summary::headline(forecast)
    ));
    notes.extend((hidden > 0).then(|| {
        format!("GitHub shows only {MAX_PER_LEVEL} errors and {MAX_PER_LEVEL} warnings per step. The step's log has {hidden} more.")
    }));
    let removed = forecast.removed.iter().flatten();
    notes.extend(removed.map(|one| {
        format!(
            "Removed by the manifests: {:?}: {}",
            one.reason, one.workload
        )
    }));
    notes.extend(
        others
            .iter()
            .map(|warning| warning.message.clone())
            .chain(summary::assumptions(forecast)),
    );

    let command =
        |level: &str, text: &str| format!("::{level} title=Belay forecast::{}\n", data(text));
    let mistakes = mistakes
        .iter()
        .map(|warning| command("warning", &warning.message));
    let findings = errors.into_iter().chain(warnings).map(annotation);
    [command("notice", &notes.join("\n"))]
        .into_iter()
        .chain(mistakes)
        .chain(findings)
        .collect()
}

fn annotation(finding: &Finding) -> String {
    let Finding {
        severity,
        reason,
        workload,
        certain,
        message,
        fix,
        source,
        ..
    } = finding;
    let dependents = findings::dependents(finding, MAX_PER_LEVEL)
        .map(|text| format!(" {text}"))
        .unwrap_or_default();
    let level = if *severity == Severity::Warning {
        "warning"
    } else {
        "error"
    };
    // GitHub matches the path with those in the repository.
    let location = source.as_ref().map(|source| {
        format!(
            "file={},line={},",
            property(source.file.trim_start_matches("./")),
            source.line
        )
    });
    let title = property(&format!(
        "{severity:?}: {reason:?}{}",
        if *certain { "" } else { " (uncertain)" }
    ));
    // The log shows only the message.
    let body = data(&format!(
        "{reason:?}: {workload}: {message}{dependents}\nFix:\n{fix}"
    ));
    format!(
        "::{level} {}title={title}::{body}\n",
        location.unwrap_or_default()
    )
}

fn data(text: &str) -> String {
    text.replace('%', "%25")
        .replace('\r', "%0D")
        .split('\n')
        .map(escape_invisible)
        .collect::<Vec<_>>()
        .join("%0A")
}

fn property(text: &str) -> String {
    data(text).replace(':', "%3A").replace(',', "%2C")
}
