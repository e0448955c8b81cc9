//! Text output of `belay plan`.

mod screen;
mod search;
mod wide;

#[cfg(test)]
mod tests;

pub use screen::write_screen;
pub use wide::write_wide;

use belay_messages::Warning;
use belay_plan::Savings;

use crate::overview::{Finding, Headline};
use belay_terminal::page::Page;

/// The heading of the blockers.
const BLOCKERS: &str = "What blocks further savings";

/// The heading of the minor warnings.
const NOTES: &str = "Notes";

fn write_headline(page: &mut Page, savings: &Savings) {
    let Headline { doubt, total } = Headline::new(savings);
    if let Some(doubt) = doubt {
        page.problem(doubt);
    }
    page.title(&total);
}

fn write_section_title(page: &mut Page, title: &str) {
    page.gap();
    page.title(title);
}

fn write_warning(page: &mut Page, warning: &Warning) {
    page.bullet(&warning.message);
}

/// Writes a finding. `nodes` is the text that lists its nodes.
fn write_finding(page: &mut Page, finding: &Finding<'_>, nodes: &str) {
    page.bullet(&format!("{}: {nodes}", finding.title));
    page.paragraph(4, &finding.message);
    if let Some(fix) = &finding.fix {
        page.paragraph(4, &format!("Fix: {fix}"));
    }
}
