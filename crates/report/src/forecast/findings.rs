//! Groups the findings of a forecast into sections and entries.

use belay_core::wording::{MAX_SHOWN, list_at_most, plural};
use belay_forecast::{Finding, FindingReason, Fold, Forecast, Harm, Severity};

use crate::words::{counted, grouped, list_within_width};

/// The number of workloads that have their own line in the summary. Findings with `Fold::Never` can exceed it.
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
    /// Returns the entry's line in the summary: its title and, for a single finding, its number of dependents and the
    /// title of its fix.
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
    /// The cluster is only assumed, so its nodes do not exist.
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
    // `removed` is only set with `-f`. A few findings then have their own entries, to show their lines and fixes.
    let detail = if forecast.removed.is_some() && forecast.open_findings().count() <= MAX_LISTED {
        Detail::Full
    } else {
        detail
    };
    let place = if forecast.input.is_assumed {
        Nodes::Omitted
    } else {
        Nodes::InTitle
    };

    let mut sections = Vec::new();
    let mut listed = 0;
    for (severity, findings) in grouped(forecast.open_findings(), |finding| finding.severity) {
        let is_collapsed = match detail {
            Detail::Collapsed => true,
            Detail::CollapsedWarnings => severity == Severity::Warning,
            Detail::Full => false,
        };
        let entries = if is_collapsed {
            collapse(severity, findings, &mut listed)
        } else {
            findings
                .into_iter()
                .map(|finding| single(finding, place, detail))
                .collect()
        };
        sections.push(Section {
            title: title(severity),
            entries,
        });
    }

    let removed: Vec<_> = forecast
        .removed
        .iter()
        .flatten()
        .map(|finding| titled(format!("{:?}: {}", finding.reason, finding.workload), None))
        .collect();
    if !removed.is_empty() {
        sections.push(Section {
            title: "Removed by the manifests",
            entries: removed,
        });
    }

    sections
}

/// Returns the entries of a collapsed section. `listed` counts the findings that are assigned to [`Group::Listed`],
/// across all sections.
fn collapse<'a>(
    severity: Severity,
    findings: Vec<&'a Finding>,
    listed: &mut usize,
) -> Vec<Entry<'a>> {
    let is_short = findings.len() <= 3;

    // In a long section, a workload with several causes of downtime is listed once, with the most harmful one.
    let is_once_per_workload = severity == Severity::Downtime && !is_short;
    let duplicates = grouped(findings, |finding| {
        let reason = (!is_once_per_workload).then_some(finding.reason);
        (&finding.workload, reason)
    });
    let distinct = duplicates
        .iter()
        .filter_map(|(_, group)| group.first().copied());

    let mut assigned = Vec::new();
    for finding in distinct {
        let group = match finding.impact.fold {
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
        assigned.push((group, finding));
    }

    // The sort is stable, so the listed workloads remain in order of harm.
    let mut groups = grouped(assigned, |(group, _)| *group);
    groups.sort_by_key(|(group, _)| !matches!(group, Group::Listed(_)));

    let mut entries = Vec::new();
    for (group, members) in groups {
        let members: Vec<&Finding> = members.into_iter().map(|(_, finding)| finding).collect();
        entries.extend(group_entry(group, &members));
    }
    entries
}

/// Returns the entry for the findings of one group.
fn group_entry<'a>(group: Group, members: &[&'a Finding]) -> Option<Entry<'a>> {
    let first = *members.first()?;
    let entry = match group {
        Group::Folded(fold) => titled(folded_title(fold, first, members), Some(first)),
        _ if members.len() == 1 => single(first, Nodes::InMessage, Detail::Collapsed),
        Group::Listed(_) | Group::Reason(_) => several(first, members),
    };
    Some(entry)
}

fn folded_title(fold: Fold, first: &Finding, members: &[&Finding]) -> String {
    let count = counted(members.len(), "workload");
    let example = name(first);
    match fold {
        Fold::Platform => format!("Downtime of {count} of the platform, such as {example}"),
        Fold::NoBudget => {
            let names = list_within_width(members.iter().map(|finding| name(finding)).collect());
            format!("A PodDisruptionBudget would protect {count}: {names}")
        }
        _ => format!("Short restarts of {count} without a known Service, such as {example}"),
    }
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

/// Returns an entry that consists only of its title.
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

/// Returns one entry for several findings that have the same reason. It shows the message of the `first`.
fn several<'a>(first: &'a Finding, members: &[&Finding]) -> Entry<'a> {
    let doubt = if first.certain { "" } else { " (uncertain)" };
    let title = format!(
        "{:?}: {}{doubt} and {}",
        first.reason,
        first.workload,
        counted(members.len() - 1, "more workload")
    );

    // One workload's fix can harm another workload. For example, a second replica could split its data.
    let shares_fix =
        first.severity == Severity::Warning || members.iter().all(|member| member.fix == first.fix);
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

/// Describes one finding. `place` decides where its nodes are listed. If the finding has zones, the title lists those
/// instead of the nodes.
fn single(finding: &Finding, place: Nodes, detail: Detail) -> Entry<'_> {
    let Finding {
        reason,
        workload,
        nodes,
        zones,
        message,
        ..
    } = finding;

    let names = list_within_width(nodes.iter().map(String::as_str).collect());
    let (location, message) = match place {
        _ if !zones.is_empty() => {
            let noun = plural(zones.len(), "zone", "zones");
            (format!(" in {noun} {}", zones.join(", ")), message.clone())
        }
        Nodes::InTitle if !names.is_empty() => (format!(" on {names}"), message.clone()),
        Nodes::InMessage if !names.is_empty() => (String::new(), format!("On {names}: {message}")),
        _ => (String::new(), message.clone()),
    };

    let source = finding
        .source
        .as_ref()
        .map(|source| format!("{}:{}: ", source.file, source.line))
        .unwrap_or_default();
    let notes = title_notes(finding, detail);
    let max_dependents = match place {
        Nodes::InMessage => MAX_SHOWN,
        Nodes::InTitle | Nodes::Omitted => usize::MAX,
    };

    Entry {
        title: format!("{source}{reason:?}: {workload}{location}{notes}"),
        message,
        dependents: dependents(finding, max_dependents),
        fix: finding.fix.lines().collect(),
        finding: Some(finding),
        is_single: true,
    }
}

/// Returns the end of a title: how long the outage is, and whether the finding is uncertain.
fn title_notes(finding: &Finding, detail: Detail) -> String {
    // `belay drain` does not know how long a maintenance takes, so a duration would understate the outage.
    let outage = if detail == Detail::CollapsedWarnings && finding.impact.awaits_node {
        Some("until its node returns".to_owned())
    } else {
        extent(finding)
    };

    match (outage, finding.certain) {
        (Some(outage), true) => format!(" ({outage})"),
        (Some(outage), false) => format!(" ({outage}, uncertain)"),
        (None, true) => String::new(),
        (None, false) => " (uncertain)".to_owned(),
    }
}

/// Returns how long the workload is down, if it is.
pub(crate) fn extent(finding: &Finding) -> Option<String> {
    let impact = finding.impact;
    let length = finding.outage();
    match impact.seconds {
        _ if impact.harm == Harm::Endless => Some("does not recover".to_owned()),
        0 => None,
        _ if impact.times > 1 => Some(format!("{length}, {} times", impact.times)),
        _ => Some(length.to_string()),
    }
}

/// Returns the sentence that lists at most `max` dependents.
pub(super) fn dependents(finding: &Finding, max: usize) -> Option<String> {
    let paths = finding
        .dependents
        .iter()
        .map(belay_forecast::WorkloadId::path);
    let names = list_at_most(paths, max);
    let limit = if finding.dependents.len() == Finding::MAX_DEPENDENTS {
        ", and possibly others"
    } else {
        ""
    };
    (!names.is_empty()).then(|| format!("Probable dependents: {names}{limit}."))
}
