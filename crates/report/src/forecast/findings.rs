//! Groups the findings of a forecast into sections and entries.

use belay_core::wording::{MAX_SHOWN, list_at_most, plural};
use belay_forecast::{Finding, FindingReason, Fold, Forecast, Harm, Severity, outage_length};

use crate::words::{abbreviated_list, counted, grouped};

/// The number of workloads that have their own line in the summary.
const MAX_LISTED: usize = 18;

/// How many findings get their own entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    /// One entry for each of the most harmful workloads. The others share entries.
    Collapsed,
    /// All findings, but those with severity `Warning` share one entry per reason.
    CollapsedWarnings,
    /// All findings.
    Full,
}

/// The findings of one severity.
pub(crate) struct Section<'a> {
    pub(crate) title: &'static str,
    pub(crate) entries: Vec<Entry<'a>>,
}

/// One finding, or the first of several.
pub(crate) struct Entry<'a> {
    pub(crate) title: String,
    /// Empty if the entry consists only of its title.
    pub(crate) message: String,
    /// The sentence that lists the dependents.
    pub(crate) dependents: Option<String>,
    /// The lines of the fix.
    pub(crate) fix: Vec<&'a str>,
    /// `None` for a finding that the manifests remove.
    pub(crate) finding: Option<&'a Finding>,
    /// The entry stands for no other finding.
    is_single: bool,
}

impl Entry<'_> {
    /// Returns the title, followed by the number of dependents and the title of the fix.
    pub(crate) fn summary(&self) -> String {
        let title = &self.title;
        let finding = match self.finding {
            Some(finding) if self.is_single => finding,
            _ => return title.clone(),
        };

        let dependents = match finding.dependents.len() {
            0 => String::new(),
            count => format!(", {}", counted(count, "probable dependent")),
        };
        match &finding.fix_title {
            Some(fix) => format!("{title}{dependents}. Fix: {fix}"),
            None if finding.severity == Severity::Warning => title.clone(),
            None => format!("{title}{dependents}. No verified fix"),
        }
    }
}

/// Where an entry lists the nodes of its finding.
#[derive(Clone, Copy)]
enum Nodes {
    InTitle,
    InMessage,
    /// The nodes do not exist.
    Omitted,
}

/// What the findings of one entry in the summary have in common.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Group {
    /// The position of a workload in the summary.
    Listed(usize),
    Reason(FindingReason),
    Folded(Fold),
}

/// Returns one section per severity for the findings that are not accepted, and one for those that manifests remove.
pub(crate) fn sections(forecast: &Forecast, detail: Detail) -> Vec<Section<'_>> {
    // Every finding of a manifest needs its line and its fix.
    let detail = if forecast.removed.is_some() {
        Detail::Full
    } else {
        detail
    };
    let mut listed = 0;
    let section = |(severity, findings): (Severity, Vec<_>)| {
        let entries = match detail {
            Detail::CollapsedWarnings if severity == Severity::Warning => {
                collapse(severity, findings, &mut listed)
            }
            Detail::Full | Detail::CollapsedWarnings => findings
                .into_iter()
                .map(|finding| {
                    single(
                        finding,
                        if forecast.input.is_assumed {
                            Nodes::Omitted
                        } else {
                            Nodes::InTitle
                        },
                        detail,
                    )
                })
                .collect(),
            Detail::Collapsed => collapse(severity, findings, &mut listed),
        };
        Section {
            title: title(severity),
            entries,
        }
    };
    let mut sections: Vec<Section<'_>> =
        grouped(forecast.open_findings(), |finding| finding.severity)
            .into_iter()
            .map(section)
            .collect();
    let entries: Vec<_> = forecast
        .removed
        .iter()
        .flatten()
        .map(|one| titled(format!("{:?}: {}", one.reason, one.workload), None))
        .collect();
    sections.extend((!entries.is_empty()).then_some(Section {
        title: "Removed by the manifests",
        entries,
    }));
    sections
}

/// Returns the entries of one section of the summary. `listed` counts the workloads that have their own line.
fn collapse<'a>(
    severity: Severity,
    findings: Vec<&'a Finding>,
    listed: &mut usize,
) -> Vec<Entry<'a>> {
    let is_short = findings.len() <= 3;
    // A workload with several causes of downtime is listed once, with the most harmful one.
    let distinct = grouped(findings, |finding| {
        (
            &finding.workload,
            (severity != Severity::Downtime || is_short).then_some(finding.reason),
        )
    });
    let mut group_of = |finding: &Finding| match finding.impact.fold {
        _ if severity == Severity::Warning => Group::Reason(finding.reason),
        fold @ (Fold::NoBudget | Fold::ShortRestart | Fold::Platform) if !is_short => {
            Group::Folded(fold)
        }
        fold if *listed < MAX_LISTED || fold == Fold::Never => {
            *listed += 1;
            Group::Listed(*listed)
        }
        _ => Group::Reason(finding.reason),
    };
    let firsts = distinct
        .into_iter()
        .filter_map(|(_, group)| group.first().copied());
    let mut groups = grouped(
        firsts.map(|finding| (group_of(finding), finding)),
        |(group, _)| *group,
    );
    groups.sort_by_key(|(group, _)| !matches!(group, Group::Listed(_)));
    let entry = |(group, members): (Group, Vec<(Group, _)>)| {
        let members: Vec<&Finding> = members.into_iter().map(|(_, finding)| finding).collect();
        let count = counted(members.len(), "workload");
        let first = *members.first()?;
        Some(match group {
            Group::Folded(Fold::Platform) => titled(
                format!(
                    "Downtime of {count} of the platform, such as {}",
                    name(first)
                ),
                Some(first),
            ),
            Group::Folded(Fold::NoBudget) => {
                let names = abbreviated_list(members.iter().map(|finding| name(finding)).collect());
                titled(
                    format!("A PodDisruptionBudget would protect {count}: {names}"),
                    Some(first),
                )
            }
            Group::Folded(_) => titled(
                format!(
                    "Short restarts of {count} without a known Service, such as {}",
                    name(first)
                ),
                Some(first),
            ),
            _ if members.len() == 1 => single(first, Nodes::InMessage, Detail::Collapsed),
            Group::Listed(_) | Group::Reason(_) => several(first, &members),
        })
    };
    groups.into_iter().filter_map(entry).collect()
}

fn title(severity: Severity) -> &'static str {
    match severity {
        Severity::Blocked => "Blocked or forced drains",
        Severity::Downtime => "Downtime",
        Severity::DataLoss => "Data loss",
        Severity::Warning => "Side effects and assumptions (severity Warning)",
    }
}

/// Returns the workload without its kind.
fn name(finding: &Finding) -> &str {
    finding.workload.path()
}

fn titled(title: String, finding: Option<&Finding>) -> Entry<'_> {
    Entry {
        title,
        message: String::new(),
        dependents: None,
        fix: Vec::new(),
        finding,
        is_single: false,
    }
}

/// Describes findings with one reason by the first.
fn several<'a>(first: &'a Finding, members: &[&Finding]) -> Entry<'a> {
    let doubt = if first.certain { "" } else { " (uncertain)" };
    let title = format!(
        "{:?}: {}{doubt} and {}",
        first.reason,
        first.workload,
        counted(members.len() - 1, "more workload")
    );

    // A second replica can be right for the first workload, and split the data of the next.
    let shares_fix =
        first.severity == Severity::Warning || members.iter().all(|one| one.fix == first.fix);
    let (fix, hint) = if shares_fix {
        (first.fix.lines().collect(), "")
    } else {
        (Vec::new(), " Use -o wide for each workload's fix.")
    };

    Entry {
        title,
        message: format!("For the first workload: {}{hint}", first.message),
        dependents: None,
        fix,
        finding: Some(first),
        is_single: false,
    }
}

/// Describes one finding. The summary omits the nodes from the title, which must also make sense without the message.
fn single(finding: &Finding, place: Nodes, detail: Detail) -> Entry<'_> {
    let Finding {
        reason,
        workload,
        nodes,
        zones,
        certain,
        message,
        fix,
        ..
    } = finding;
    let names = abbreviated_list(nodes.iter().map(String::as_str).collect());

    // `belay drain` does not know how long a maintenance takes, so a duration would understate the outage.
    let outage = if detail == Detail::CollapsedWarnings && finding.impact.awaits_node {
        Some("until its node returns".to_owned())
    } else {
        extent(finding)
    };
    let notes: Vec<String> = outage
        .into_iter()
        .chain((!certain).then(|| "uncertain".to_owned()))
        .collect();
    let notes = if notes.is_empty() {
        String::new()
    } else {
        format!(" ({})", notes.join(", "))
    };

    let (location, message) = match (names.is_empty(), place) {
        _ if !zones.is_empty() => (
            format!(
                " in {} {}",
                plural(zones.len(), "zone", "zones"),
                zones.join(", ")
            ),
            message.clone(),
        ),
        (true, _) | (_, Nodes::Omitted) => (String::new(), message.clone()),
        (false, Nodes::InTitle) => (format!(" on {names}"), message.clone()),
        (false, Nodes::InMessage) => (String::new(), format!("On {names}: {message}")),
    };
    let source = finding
        .source
        .as_ref()
        .map(|source| format!("{}:{}: ", source.file, source.line))
        .unwrap_or_default();
    Entry {
        title: format!("{source}{reason:?}: {workload}{location}{notes}"),
        message,
        dependents: dependents(
            finding,
            if matches!(place, Nodes::InMessage) {
                MAX_SHOWN
            } else {
                usize::MAX
            },
        ),
        fix: fix.lines().collect(),
        finding: Some(finding),
        is_single: true,
    }
}

/// Returns how long the workload is down, if it is.
pub(crate) fn extent(Finding { impact, .. }: &Finding) -> Option<String> {
    let length = outage_length(impact.seconds, impact.grace_seconds);
    match impact.seconds {
        _ if impact.harm == Harm::Endless => Some("does not recover".to_owned()),
        0 => None,
        _ if impact.times > 1 => Some(format!("{length}, {} times", impact.times)),
        _ => Some(length),
    }
}

/// Returns the sentence that lists at most `max` dependents.
pub(super) fn dependents(finding: &Finding, max: usize) -> Option<String> {
    let names = list_at_most(
        finding
            .dependents
            .iter()
            .map(belay_forecast::WorkloadId::path),
        max,
    );
    let limit = if finding.dependents.len() == Finding::MAX_DEPENDENTS {
        ", and possibly others"
    } else {
        ""
    };
    (!names.is_empty()).then(|| format!("Probable dependents: {names}{limit}."))
}
