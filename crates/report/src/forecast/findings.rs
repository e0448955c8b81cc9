//! Groups the findings of a forecast into sections and entries.

use belay_core::wording::plural;
use belay_forecast::{Finding, FindingReason, Fold, Forecast, Harm, Severity, duration};

use crate::words::{abbreviated_list, counted, grouped};

/// The number of workloads that have their own line in the summary.
const MAX_LISTED: usize = 18;

/// The number of lines for the findings of the summary. Their messages and fixes get those that the titles leave.
const MAX_LINES: usize = 44;

/// The number of lines that a message and a fix usually take.
const EXPLANATION_LINES: usize = 8;

/// How many findings get their own entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    /// One entry for each of the most harmful workloads. The others share entries, and only the first entries have a
    /// message and a fix.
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
    /// The lines of the fix.
    pub(crate) fix: Vec<&'a str>,
    /// `None` for a finding that the manifests remove.
    pub(crate) finding: Option<&'a Finding>,
}

impl Entry<'_> {
    /// Returns the ID of the finding in an HTML page.
    pub(crate) fn anchor(&self) -> Option<String> {
        let name = self.finding.map(|finding| format!("{:?}-{}", finding.reason, finding.workload))?;
        Some(name.replace(|letter: char| !letter.is_ascii_alphanumeric() && !"-.".contains(letter), "_"))
    }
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
    let detail = if forecast.removed.is_some() { Detail::Full } else { detail };
    let mut listed = 0;
    let section = |(severity, findings): (Severity, Vec<_>)| {
        let entries = match detail {
            Detail::CollapsedWarnings if severity == Severity::Warning => collapse(severity, findings, &mut listed),
            Detail::Full | Detail::CollapsedWarnings => {
                findings.into_iter().map(|finding| single(finding, true)).collect()
            }
            Detail::Collapsed => collapse(severity, findings, &mut listed),
        };
        Section { title: title(severity), entries }
    };
    let mut sections: Vec<Section<'_>> =
        grouped(forecast.open_findings(), |finding| finding.severity).into_iter().map(section).collect();
    if detail == Detail::Collapsed {
        let titles: usize = sections.iter().map(|section| 2 + section.entries.len()).sum();
        let explained = (MAX_LINES.saturating_sub(titles) / EXPLANATION_LINES).max(2);
        for entry in sections.iter_mut().flat_map(|section| &mut section.entries).skip(explained) {
            entry.message.clear();
            entry.fix.clear();
        }
    }
    let entries: Vec<_> = forecast
        .removed
        .iter()
        .flatten()
        .map(|one| titled(format!("{:?}: {}", one.reason, one.workload), None))
        .collect();
    sections.extend((!entries.is_empty()).then_some(Section { title: "Removed by the manifests", entries }));
    sections
}

/// Returns the entries of one section of the summary. `listed` counts the workloads that have their own line.
fn collapse<'a>(severity: Severity, findings: Vec<&'a Finding>, listed: &mut usize) -> Vec<Entry<'a>> {
    let is_short = findings.len() <= 3;
    // A workload with several causes of downtime is listed once, with the most harmful one.
    let distinct = grouped(findings, |finding| {
        (&finding.workload, (severity != Severity::Downtime || is_short).then_some(finding.reason))
    });
    let mut group_of = |finding: &Finding| match finding.impact.fold {
        _ if severity == Severity::Warning => Group::Reason(finding.reason),
        fold @ (Fold::NoBudget | Fold::ShortRestart | Fold::Platform) if !is_short => Group::Folded(fold),
        fold if *listed < MAX_LISTED || fold == Fold::Never => {
            *listed += 1;
            Group::Listed(*listed)
        }
        _ => Group::Reason(finding.reason),
    };
    let firsts = distinct.into_iter().filter_map(|(_, group)| group.first().copied());
    let mut groups = grouped(firsts.map(|finding| (group_of(finding), finding)), |(group, _)| *group);
    groups.sort_by_key(|(group, _)| !matches!(group, Group::Listed(_)));
    let entry = |(group, members): (Group, Vec<(Group, _)>)| {
        let members: Vec<&Finding> = members.into_iter().map(|(_, finding)| finding).collect();
        let count = counted(members.len(), "workload");
        let first = *members.first()?;
        Some(match group {
            Group::Folded(Fold::Platform) => {
                titled(format!("Downtime of {count} of the platform, such as {}", name(first)), Some(first))
            }
            Group::Folded(Fold::NoBudget) => {
                let names = abbreviated_list(members.iter().map(|finding| name(finding)).collect());
                titled(format!("A PodDisruptionBudget would protect {count}: {names}"), Some(first))
            }
            Group::Folded(_) => {
                titled(format!("Short restarts of {count} without a Service, such as {}", name(first)), Some(first))
            }
            _ if members.len() == 1 => single(first, false),
            Group::Listed(_) | Group::Reason(_) => {
                let doubt = if first.certain { "" } else { " (uncertain)" };
                let title = format!(
                    "{:?}: {}{doubt} and {}",
                    first.reason,
                    first.workload,
                    counted(members.len() - 1, "more workload")
                );
                Entry {
                    title,
                    message: format!("For the first workload: {}", first.message),
                    fix: first.fix.lines().collect(),
                    finding: Some(first),
                }
            }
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
    Entry { title, message: String::new(), fix: Vec::new(), finding }
}

/// Describes one finding. The summary omits the nodes from the title, which must also make sense without the message.
fn single(finding: &Finding, has_nodes_in_title: bool) -> Entry<'_> {
    let Finding { reason, workload, nodes, zones, certain, message, fix, impact, .. } = finding;
    let names = abbreviated_list(nodes.iter().map(String::as_str).collect());
    let extent = match impact.seconds {
        _ if impact.harm == Harm::Endless => Some("does not recover".to_owned()),
        0 => None,
        seconds if impact.times > 1 => Some(format!("about {}, {} times", duration(seconds), impact.times)),
        seconds => Some(format!("about {}", duration(seconds))),
    };
    let notes: Vec<String> = extent.into_iter().chain((!certain).then(|| "uncertain".to_owned())).collect();
    let notes = if notes.is_empty() { String::new() } else { format!(" ({})", notes.join(", ")) };
    let (location, message) = match (names.is_empty(), has_nodes_in_title) {
        _ if !zones.is_empty() => {
            (format!(" in {} {}", plural(zones.len(), "zone", "zones"), zones.join(", ")), message.clone())
        }
        (true, _) => (String::new(), message.clone()),
        (false, true) => (format!(" on {names}"), message.clone()),
        (false, false) => (String::new(), format!("On {names}: {message}")),
    };
    let source = finding.source.as_ref().map(|source| format!("{}:{}: ", source.file, source.line)).unwrap_or_default();
    Entry {
        title: format!("{source}{reason:?}: {workload}{location}{notes}"),
        message,
        fix: fix.lines().collect(),
        finding: Some(finding),
    }
}
