//! The table of a forecast's page: the findings by namespace, and the figures above it.

use std::collections::HashSet;

use belay_core::wording::{abbreviated_list, plural};
use belay_forecast::{Finding, Forecast, Severity, WorkloadId};

use crate::forecast::findings::extent;
use crate::words::grouped;

/// The number of dependents that are visible without a click.
const MAX_VISIBLE: usize = 4;

pub(super) struct Namespace<'a> {
    pub(super) name: &'a str,
    pub(super) rows: Vec<Row<'a>>,
}

pub(super) struct Row<'a> {
    pub(super) finding: &'a Finding,
    pub(super) anchor: String,
    /// The explanation of a blocker is visible without a click.
    pub(super) is_blocker: bool,
    pub(super) name: &'a str,
    pub(super) effect: String,
    /// The manifest, and the zones or nodes.
    pub(super) places: Vec<String>,
    pub(super) dependents: Vec<&'a str>,
    pub(super) more_dependents: Vec<&'a str>,
}

/// Groups the selected open findings. The namespace with the most harmful one comes first.
pub(super) fn by_namespace(
    forecast: &Forecast,
    is_selected: impl Fn(Severity) -> bool,
) -> Vec<Namespace<'_>> {
    let findings = forecast
        .open_findings()
        .filter(|finding| is_selected(finding.severity));
    let namespaces = grouped(findings, |finding| finding.workload.namespace())
        .into_iter()
        .map(|(name, findings)| {
            let findings = grouped(findings, |finding| &finding.workload)
                .into_iter()
                .flat_map(|(_, findings)| findings);
            Namespace {
                name: name.unwrap_or("Cluster"),
                rows: findings.map(|finding| row(forecast, finding)).collect(),
            }
        });
    namespaces.collect()
}

/// Returns the ID by which a link refers to the finding.
pub(super) fn anchor(finding: &Finding) -> String {
    format!("{:?}-{}", finding.reason, finding.workload).replace(
        |letter: char| !letter.is_ascii_alphanumeric() && !"-.".contains(letter),
        "_",
    )
}

fn row<'a>(forecast: &Forecast, finding: &'a Finding) -> Row<'a> {
    let Finding {
        workload,
        nodes,
        zones,
        source,
        ..
    } = finding;
    let name = |other: &'a WorkloadId| {
        other
            .path()
            .split_once('/')
            .filter(|_| other.namespace() == workload.namespace())
            .map_or(other.path(), |(_, name)| name)
    };
    let effect = match finding.severity {
        Severity::Blocked => "Blocks the drain",
        Severity::Downtime => "Downtime",
        Severity::DataLoss => "Data loss",
        Severity::Warning => "Side effect",
    };
    let (label, names) = if zones.is_empty() {
        ("Nodes", nodes)
    } else {
        ("Zones", zones)
    };
    let places = [
        source
            .as_ref()
            .map(|source| format!("Manifest: {}:{}", source.file, source.line)),
        (!names.is_empty() && !forecast.input.is_assumed)
            .then(|| format!("{label}: {}", abbreviated_list(names))),
    ];
    let mut dependents = finding.dependents.iter().map(name);
    Row {
        finding,
        anchor: anchor(finding),
        is_blocker: finding.severity == Severity::Blocked,
        name: name(workload),
        effect: extent(finding)
            .map_or_else(|| effect.to_owned(), |extent| format!("{effect}: {extent}")),
        places: places.into_iter().flatten().collect(),
        dependents: dependents.by_ref().take(MAX_VISIBLE).collect(),
        more_dependents: dependents.collect(),
    }
}

/// Returns each figure that is not zero, with the words that follow it.
pub(super) fn figures(forecast: &Forecast) -> Vec<(usize, &'static str)> {
    let with = |severity| {
        forecast
            .open_findings()
            .filter(|one| one.severity == severity)
            .map(|one| &one.workload)
            .collect::<HashSet<_>>()
            .len()
    };
    let dependents: HashSet<_> = forecast
        .open_findings()
        .flat_map(|finding| &finding.dependents)
        .collect();
    let figures = [
        (
            with(Severity::Blocked),
            "workload blocks a drain",
            "workloads block a drain",
        ),
        (
            with(Severity::Downtime),
            "workload has downtime",
            "workloads have downtime",
        ),
        (
            with(Severity::DataLoss),
            "workload loses data or work",
            "workloads lose data or work",
        ),
        (
            dependents.len(),
            "probable dependent",
            "probable dependents",
        ),
        (
            forecast
                .open_findings()
                .filter(|finding| finding.fix_verified)
                .count(),
            "verified fix",
            "verified fixes",
        ),
    ];
    figures
        .into_iter()
        .filter(|(count, ..)| *count > 0)
        .map(|(count, one, several)| (count, plural(count, one, several)))
        .collect()
}
