//! Generates `docs/reference/reasons.md` from comments in the source.
//!
//! In the template, a paragraph `{{Title}}` stands for the list with that title (see [`lists`]). `{{First..Last}}`
//! stands for an inclusive range of the simulation's reasons. A title in [`SERIALIZED_ENUMS`] stands for that enum.

use std::collections::BTreeSet;

use super::lists::{self, Entry};
use super::{assert_page, list_item};
use crate::tests::docs::read;

const TEMPLATE: &str = include_str!("reasons.md.in");

/// The title, file and name of each enum whose variants are published under their identifiers.
const SERIALIZED_ENUMS: [(&str, &str, &str); 7] = [
    (
        "Forecast results",
        "crates/eviction/forecast/src/report.rs",
        "ForecastResult",
    ),
    (
        "Forecast node results",
        "crates/eviction/forecast/src/report.rs",
        "NodeResult",
    ),
    (
        "Forecast pod outcomes",
        "crates/eviction/forecast/src/report.rs",
        "PodOutcome",
    ),
    (
        "Forecast severities",
        "crates/eviction/forecast/src/report.rs",
        "Severity",
    ),
    (
        "Forecast findings",
        "crates/eviction/forecast/src/report.rs",
        "FindingReason",
    ),
    (
        "Plan warnings",
        "crates/base/messages/src/warning.rs",
        "WarningReason",
    ),
    (
        "Price sources",
        "crates/scheduling/scheduler/src/model/price_source.rs",
        "PriceSource",
    ),
];

fn enum_variants(file: &str, name: &str) -> Vec<Entry> {
    let source = read(file);
    let (_, definition) = source
        .split_once(&format!("\npub enum {name} {{\n"))
        .unwrap();
    lists::variants(definition.split_once("\n}\n").unwrap().0)
}

/// Returns the reasons of `belay plan`, `belay fit` and `belay template`, which a macro defines.
fn simulation_reasons() -> Vec<Entry> {
    let source = read("crates/base/messages/src/reason.rs");
    let (_, invocation) = source.split_once("\nreasons! {\n").unwrap();
    lists::variants(invocation.split_once("\n}\n").unwrap().0)
}

/// Returns the entries that a paragraph of the template stands for, or `None` if it is ordinary text.
fn expand(paragraph: &str) -> Option<Vec<Entry>> {
    let title = paragraph.strip_prefix("{{")?.strip_suffix("}}")?;
    if let Some((_, file, name)) = SERIALIZED_ENUMS
        .into_iter()
        .find(|(listed, ..)| *listed == title)
    {
        return Some(enum_variants(file, name));
    }
    let Some((first, last)) = title.split_once("..") else {
        return Some(lists::entries(title));
    };
    let mut reasons = simulation_reasons();
    let [start, end] = [first, last].map(|name| {
        reasons
            .iter()
            .position(|reason| reason.name == name)
            .unwrap_or_else(|| panic!("there is no reason {name}"))
    });
    reasons.truncate(end + 1);
    Some(reasons.split_off(start))
}

fn paragraphs() -> impl Iterator<Item = &'static str> {
    TEMPLATE.trim_end().split("\n\n")
}

fn item(entry: &Entry) -> String {
    list_item(
        &entry.name,
        &entry.details,
        &lists::summary(&entry.description),
    )
}

#[test]
fn page_is_up_to_date() {
    let blocks = paragraphs().map(|paragraph| match expand(paragraph) {
        Some(entries) => entries.iter().map(item).collect::<Vec<_>>().join("\n"),
        None => paragraph.to_owned(),
    });
    assert_page("reasons", "Reasons", &blocks.collect::<Vec<_>>());
}

#[test]
fn every_reason_of_the_simulation_is_listed() {
    let listed: BTreeSet<_> = paragraphs()
        .filter_map(expand)
        .flatten()
        .map(|entry| entry.name)
        .collect();
    for reason in simulation_reasons() {
        assert!(
            listed.contains(&reason.name),
            "no range in reasons.md.in includes {}",
            reason.name
        );
    }
}
