//! The default text of a forecast. Its first screen lists the findings, and the fixes follow at the end.

use std::collections::HashSet;

use belay_forecast::{Finding, Forecast, Severity};

use super::findings::{Detail, Entry, sections};
use super::{
    write_assumptions, write_explanation, write_fix, write_opt_ins, write_verdict, write_warnings,
};
use crate::page::Page;
use crate::words::grouped;

/// The number of blockers that are explained in the list. More would displace the outages from the first screen.
const MAX_EXPLAINED: usize = 5;

/// Writes a summary, and then the details and fixes. Similar findings are collapsed, except for a few with `-f`.
pub fn write_screen(page: &mut Page, forecast: &Forecast) {
    let sections = sections(forecast, Detail::Collapsed);
    write_verdict(page, forecast);
    for section in &sections {
        page.gap();
        page.heading(section.title, "");
        for (position, entry) in section.entries.iter().enumerate() {
            page.bullet_line(&entry.summary());
            if is_explained_in_list(position, entry) {
                write_explanation(page, entry);
            }
        }
    }

    write_warnings(page, forecast);
    write_assumptions(page, forecast);
    page.paragraph(
        0,
        "Use -o wide for every finding, fix and pod, or -o html for a timeline.",
    );

    let entries = sections
        .iter()
        .flat_map(|section| section.entries.iter().enumerate());
    write_details(page, entries);
    write_commands(page, forecast);
    write_opt_ins(page, forecast);
}

/// Returns whether the entry is one of the first blockers. `position` is its index in its section.
fn is_explained_in_list(position: usize, entry: &Entry<'_>) -> bool {
    let is_blocker = entry
        .finding
        .is_some_and(|finding| finding.severity == Severity::Blocked);
    is_blocker && position < MAX_EXPLAINED
}

/// Writes the explanations that the list omits, and the fixes that are not commands.
fn write_details<'a>(page: &mut Page, entries: impl Iterator<Item = (usize, &'a Entry<'a>)>) {
    let described = entries.filter(|(_, entry)| !entry.message.is_empty());
    for (index, (position, entry)) in described.enumerate() {
        if index == 0 {
            page.gap();
            page.heading("Details and fixes", "");
        }
        page.bullet(&entry.title);
        if !is_explained_in_list(position, entry) {
            write_explanation(page, entry);
        }
        if entry.finding.is_some_and(has_commands) {
            page.line(4, "Fix: see Commands.");
        } else {
            write_fix(page, entry);
        }
    }
}

fn has_commands(finding: &Finding) -> bool {
    finding.commands().next().is_some()
}

/// Writes each command once. The fixes that start with the same comments share them.
fn write_commands(page: &mut Page, forecast: &Forecast) {
    let fixes = forecast
        .open_findings()
        .filter(|finding| has_commands(finding));
    let groups = grouped(fixes, |finding| {
        finding
            .fix
            .lines()
            .take_while(|line| line.starts_with('#'))
            .collect::<Vec<_>>()
    });

    let mut written = HashSet::new();
    for (position, (comments, findings)) in groups.into_iter().enumerate() {
        page.gap();
        if position == 0 {
            page.heading("Commands", "");
        }

        for comment in &comments {
            page.verbatim(2, comment);
        }
        let lines = findings
            .iter()
            .flat_map(|finding| finding.fix.lines().skip(comments.len()));
        for line in lines {
            if written.insert(line) {
                page.verbatim(2, line);
            }
        }
    }
}
