//! Renders a forecast as workflow commands of GitHub Actions, which become annotations.
//!
//! Every line is one command, so the runner cannot read text from the input as another one. The escapes are those of
//! `packages/core/src/command.ts` in actions/toolkit.

use belay_forecast::{Finding, Forecast, Severity};
use belay_plan_types::WarningReason;

use super::summary;
use crate::page::escape_invisible;

/// Returns one annotation for each finding that is not accepted, and one notice with the rest of the result.
pub fn github_annotations(forecast: &Forecast) -> String {
    let mut notes = vec![
        summary::overview(forecast),
        format!("Result for the whole cluster: {:?}. {}", forecast.result, summary::headline(forecast)),
    ];
    notes.extend(
        forecast
            .removed
            .iter()
            .flatten()
            .map(|one| format!("Removed by the manifests: {:?}: {}", one.reason, one.workload)),
    );
    // These warnings can mean that a mistake in the job or in a manifest has disabled the check.
    let (mistakes, others): (Vec<_>, Vec<_>) = forecast.warnings.iter().partition(|warning| {
        matches!(
            warning.reason,
            WarningReason::UnusedSetting | WarningReason::UnknownField | WarningReason::UnreadableObject
        )
    });
    notes.extend(others.iter().map(|warning| warning.message.clone()));
    let mistakes =
        mistakes.iter().map(|warning| format!("::warning title=Belay forecast::{}\n", data(&warning.message)));
    let notice = format!("::notice title=Belay forecast::{}\n", data(&notes.join("\n")));
    forecast.open_findings().map(annotation).chain(mistakes).chain([notice]).collect()
}

fn annotation(Finding { severity, reason, workload, certain, message, fix, source, .. }: &Finding) -> String {
    let level = if *severity == Severity::Warning { "warning" } else { "error" };
    // GitHub matches the path with those in the repository.
    let location = source
        .as_ref()
        .map(|source| format!("file={},line={},", property(source.file.trim_start_matches("./")), source.line));
    let title = property(&format!("{severity:?}: {reason:?}{}", if *certain { "" } else { " (uncertain)" }));
    // The log shows only the message.
    let body = data(&format!("{reason:?}: {workload}: {message}\nFix:\n{fix}"));
    format!("::{level} {}title={title}::{body}\n", location.unwrap_or_default())
}

fn data(text: &str) -> String {
    text.replace('%', "%25").replace('\r', "%0D").split('\n').map(escape_invisible).collect::<Vec<_>>().join("%0A")
}

fn property(text: &str) -> String {
    data(text).replace(':', "%3A").replace(',', "%2C")
}
