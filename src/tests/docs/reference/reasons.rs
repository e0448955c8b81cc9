//! Generates `docs/reference/reasons.md` and `docs/reference/schemas/reasons.json` from comments in the source.
//!
//! In the page's template, a paragraph `{{Title}}` stands for the list with that title (see [`lists`]). A paragraph
//! `{{Title: First, Second}}` takes these entries out of that list. The schema has the reasons that the page omits,
//! and that the other schemas declare as plain strings.

use std::collections::HashMap;

use serde_json::{Value, json};

use super::lists::{self, Entry};
use super::{assert_generated, assert_page, list_item};
use crate::tests::docs::read;

const TEMPLATE: &str = include_str!("reasons.md.in");

const FORECAST_REPORT: &str = "crates/maintenance/forecast/src/report.rs";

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

fn list(title: &str) -> Vec<Entry> {
    match title {
        "Forecast severities" => enum_variants(FORECAST_REPORT, "Severity"),
        "Forecast findings" => enum_variants(FORECAST_REPORT, "FindingReason"),
        _ => lists::entries(title),
    }
}

/// Returns the entries that a placeholder stands for, and removes them from `remaining`.
fn expand<'a>(placeholder: &'a str, remaining: &mut HashMap<&'a str, Vec<Entry>>) -> Vec<Entry> {
    let (title, names) = placeholder.split_once(": ").unwrap_or((placeholder, ""));
    let entries = remaining.entry(title).or_insert_with(|| list(title));
    if names.is_empty() {
        return std::mem::take(entries);
    }

    let mut selected = Vec::new();
    for name in names.split(", ") {
        let index = entries.iter().position(|entry| entry.name == name);
        selected.push(entries.remove(index.unwrap_or_else(|| panic!("{title} lacks {name}"))));
    }
    selected
}

fn item(entry: &Entry) -> String {
    list_item(
        &entry.name,
        &entry.details,
        &lists::summary(&entry.description),
    )
}

/// Returns the schema of a string that is the name of one of the entries.
fn definition(description: &str, entries: &[Entry]) -> Value {
    let mut values = Vec::new();
    for entry in entries {
        let summary = lists::summary(&entry.description);
        values.push(json!({ "const": entry.name, "description": summary }));
    }
    json!({ "description": description, "oneOf": values })
}

#[test]
fn page_is_up_to_date() {
    let mut remaining = HashMap::new();
    let mut blocks = Vec::new();
    for paragraph in TEMPLATE.trim_end().split("\n\n") {
        let placeholder = paragraph
            .strip_prefix("{{")
            .and_then(|rest| rest.strip_suffix("}}"));
        blocks.push(match placeholder {
            Some(placeholder) => {
                let entries = expand(placeholder, &mut remaining);
                entries.iter().map(item).collect::<Vec<_>>().join("\n")
            }
            None => paragraph.to_owned(),
        });
    }
    assert_page("reasons", "Reasons", &blocks);
}

#[test]
fn schema_is_up_to_date() {
    let method = definition(
        "An EvictionHold's `status.methodReason`, unless it is an unsupported case that `Auto` avoided.",
        &lists::entries("Method reasons"),
    );
    let simulation = definition(
        "Why a pod cannot be scheduled, a node cannot be removed, or a result cannot be predicted.",
        &simulation_reasons(),
    );
    let withdrawal = definition(
        "Why Belay withdraws a consolidation command in `Execute` mode.",
        &enum_variants(
            "crates/consolidation/execute/steps/src/execution.rs",
            "Reason",
        ),
    );

    let schema = json!({
        "$defs": {
            "MethodReason": method,
            "SimulationReason": simulation,
            "WithdrawalReason": withdrawal,
        },
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "Reasons",
    });
    let text = serde_json::to_string_pretty(&schema).unwrap();
    assert_generated("docs/reference/schemas/reasons.json", &format!("{text}\n"));
}
