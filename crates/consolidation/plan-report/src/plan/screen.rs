//! The default output. Its lists are shortened to fit on one screen if possible, and count what they omit.

use std::collections::BTreeSet;

use belay_messages::{Unread, Warning};
use belay_plan::{Savings, Step};

use super::{BLOCKERS, NOTES, write_finding, write_headline, write_section_title, write_warning};
use crate::money::monthly;
use crate::overview::{
    Finding, first_steps, launched, more_steps, other_nodes, presentable, price_source, remaining,
    saved, split_warnings,
};
use belay_messages::wording::counted;
use belay_terminal::page::{Page, Row, TEXT_WIDTH};
use belay_terminal::words::number;

/// The height of a screen, in lines of [`TEXT_WIDTH`] columns.
pub(super) const HEIGHT: usize = 40;

/// The maximum number of items in a list.
const MAX_ITEMS: usize = 12;

/// The serious warnings are shortened below this number only if no other list can be shortened.
const MIN_WARNINGS: usize = 4;

/// Writes the total, the warnings, the steps, the autoscalers' outlook, the blockers and the minor warnings.
/// `write_execution` writes the controller's status, which follows the warnings.
pub fn write_screen(
    page: &mut Page,
    savings: &Savings,
    unread: &[Unread],
    write_execution: &dyn Fn(&mut Page),
) {
    let savings = &*presentable(savings);
    let has_warnings = !split_warnings(savings).0.is_empty();
    let write = |page: &mut Page, sections: &[Section<'_>]| {
        write_headline(page, savings);
        let (warnings, others) = sections.split_at(usize::from(has_warnings));
        for section in warnings {
            section.write(page);
        }
        write_execution(page);
        for section in others {
            section.write(page);
        }
        write_footer(page, savings, unread);
    };

    let mut sections = sections(savings);
    while height(|page| write(page, &sections)) > HEIGHT {
        let Some(section) = section_to_shorten(&mut sections, has_warnings) else {
            break;
        };
        section.shown -= 1;
    }

    write(page, &sections);
}

/// Returns the tallest section that can omit another item. If `has_warnings`, the first section has the serious
/// warnings, and [`MIN_WARNINGS`] protects it.
fn section_to_shorten<'s, 'a>(
    sections: &'s mut [Section<'a>],
    has_warnings: bool,
) -> Option<&'s mut Section<'a>> {
    let spares_warnings = has_warnings
        && sections[0].shown <= MIN_WARNINGS
        && sections[1..].iter().any(Section::can_shorten);
    let candidates = if spares_warnings {
        &mut sections[1..]
    } else {
        sections
    };

    candidates
        .iter_mut()
        .filter(|section| section.can_shorten())
        .max_by_key(|section| height(|page| section.write(page)))
}

/// Returns the number of lines that `write` needs. It does not depend on the terminal, so neither does the content.
fn height(write: impl Fn(&mut Page)) -> usize {
    let mut page = Page::new(Some(TEXT_WIDTH), false);
    write(&mut page);
    page.text().lines().count()
}

/// A title and a list, of which only the first items are shown.
struct Section<'a> {
    title: String,
    items: Items<'a>,
    shown: usize,
}

enum Items<'a> {
    Warnings(Vec<&'a Warning>),
    Steps(&'a [Step]),
    Findings(Vec<Finding<'a>>),
}

fn sections(savings: &Savings) -> Vec<Section<'_>> {
    let (serious, minor) = split_warnings(savings);
    let mut sections = Vec::from_iter(Section::for_warnings("Warnings", serious));

    if !savings.target.steps.is_empty() {
        let title = format!("Steps ({})", counted(savings.target.pod_moves, "pod move"));
        sections.push(Section::new(&title, Items::Steps(&savings.target.steps)));
    }
    for outlook in remaining(savings) {
        let findings = Items::Findings(outlook.findings);
        sections.push(Section::new(&outlook.title, findings));
    }
    if !savings.blockers.is_empty() {
        let findings = savings.blockers.iter().map(Finding::from_blocker).collect();
        sections.push(Section::new(BLOCKERS, Items::Findings(findings)));
    }
    sections.extend(Section::for_warnings(NOTES, minor));

    sections
}

impl<'a> Section<'a> {
    fn for_warnings(title: &str, warnings: Vec<&'a Warning>) -> Option<Self> {
        // Many warnings with one reason must not displace the other reasons.
        let mut seen = BTreeSet::new();
        let (first, repeated): (Vec<_>, Vec<_>) = warnings
            .into_iter()
            .partition(|warning| seen.insert(warning.reason));
        if first.is_empty() {
            return None;
        }
        Some(Self::new(
            title,
            Items::Warnings([first, repeated].concat()),
        ))
    }

    fn new(title: &str, items: Items<'a>) -> Self {
        let count = match &items {
            Items::Warnings(warnings) => warnings.len(),
            Items::Steps(steps) => steps.len(),
            Items::Findings(findings) => findings.len(),
        };
        Self {
            title: title.to_owned(),
            items,
            shown: count.min(MAX_ITEMS),
        }
    }

    fn can_shorten(&self) -> bool {
        self.shown > 1
    }

    fn write(&self, page: &mut Page) {
        write_section_title(page, &self.title);

        let omitted = match &self.items {
            Items::Warnings(warnings) => {
                let (shown, omitted) = warnings.split_at(self.shown);
                for warning in shown {
                    write_warning(page, warning);
                }
                (!omitted.is_empty())
                    .then(|| format!("and {}", counted(omitted.len(), "more warning")))
            }
            Items::Steps(steps) => {
                let (shown, omitted) = steps.split_at(self.shown);
                write_steps(page, shown);
                (!omitted.is_empty()).then(|| more_steps(omitted))
            }
            Items::Findings(findings) => {
                let (shown, omitted) = findings.split_at(self.shown);
                for finding in shown {
                    write_finding(page, finding, &finding.example());
                }
                (!omitted.is_empty()).then(|| more_findings(omitted))
            }
        };
        if let Some(omitted) = omitted {
            page.paragraph(2, &format!("{omitted} (see -o wide)"));
        }

        if let Items::Steps(steps) = self.items
            && let Some(sentence) = first_steps(steps)
        {
            page.paragraph(2, &sentence);
        }
    }
}

fn more_findings(findings: &[Finding<'_>]) -> String {
    let nodes: BTreeSet<&&str> = findings.iter().flat_map(|finding| &finding.nodes).collect();
    let causes = counted(findings.len(), "more cause");
    let nodes = counted(nodes.len(), "node");
    let cost = monthly(findings.iter().map(|finding| finding.per_hour).sum());
    format!("and {causes}: {nodes}, {cost} a month")
}

fn write_steps(page: &mut Page, steps: &[Step]) {
    let launches_nodes = steps.iter().any(|step| !step.new_nodes.is_empty());
    let columns = if launches_nodes { 4 } else { 3 };
    let head = &["#", "SAVES", "MOVES", "LAUNCH"][..columns];
    let cells: Vec<[String; 4]> = (1..)
        .zip(steps)
        .map(|(index, step)| step_cells(index, step))
        .collect();

    // The names get the remaining width. Two spaces precede each column.
    let mut used_width = 2 * (columns + 1);
    for (column, name) in head.iter().enumerate() {
        let cell_widths = cells.iter().map(|row| row[column].len());
        used_width += cell_widths.fold(name.len(), usize::max);
    }
    let names_width = TEXT_WIDTH.saturating_sub(used_width);

    let rows: Vec<Row> = cells
        .iter()
        .zip(steps)
        .map(|(cells, step)| {
            Row::new(&cells[..columns]).note(names_within(&step.nodes, names_width))
        })
        .collect();
    page.table(head, "REMOVE", &rows);
}

fn step_cells(index: usize, step: &Step) -> [String; 4] {
    [
        index.to_string(),
        format!("{}/mo", saved(std::slice::from_ref(step))),
        number(step.moves.len()),
        launched(step),
    ]
}

/// Lists as many whole names as fit in `width` columns, and counts the rest.
fn names_within(names: &[String], width: usize) -> String {
    let list = |shown: usize| match names.len() - shown {
        0 => names.join(", "),
        more => format!("{} +{more} more", names[..shown].join(", ")),
    };
    (1..=names.len().min(width))
        .rev()
        .map(list)
        .find(|list| list.len() <= width)
        .unwrap_or_else(|| counted(names.len(), "node"))
}

fn write_footer(page: &mut Page, savings: &Savings, unread: &[Unread]) {
    if savings.nodes.is_empty() {
        return;
    }

    page.gap();
    if let Some(sentence) = other_nodes(savings) {
        page.paragraph(0, &sentence);
    }
    if let Some(sentence) = price_source(savings) {
        page.paragraph(0, &sentence);
    }
    if !unread.is_empty() {
        let kinds: Vec<&str> = unread.iter().map(|unread| &*unread.kind).collect();
        page.paragraph(0, &format!("Missing from the input: {}.", kinds.join(", ")));
    }
    page.paragraph(0, "Use -o wide for every pod move and every node's verdict, or -o html for a page with charts.");
}
