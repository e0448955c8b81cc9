//! Renders a forecast as Markdown for GitHub and GitLab. Text from the input cannot become markup, a link or a mention.

use belay_forecast::Forecast;

use super::findings::{Detail, Entry, sections};
use super::{handovers, summary};
use crate::page::escape_invisible;
use crate::words::counted;

/// GitHub rejects a comment of more than 65,536 characters.
const MAX_BYTES: usize = 60_000;

/// Both sites look for links and references after they have removed escapes. A zero-width space prevents a match.
const SEPARATOR: &str = "&#8203;";

/// Returns the verdict, a summary and the warnings. The details of the findings that are not accepted are folded.
pub fn markdown(forecast: &Forecast) -> String {
    let mut blocks = vec![
        format!(
            "## Belay forecast\n\n**{}**",
            text(&summary::overview(forecast))
        ),
        format!(
            "Result for the whole cluster: {:?}. {}",
            forecast.result,
            text(&summary::headline(forecast))
        ),
    ];
    blocks.splice(1..1, summary::manifests(forecast));
    blocks.extend(handovers::advice(forecast).map(|line| text(&line)));
    for section in sections(forecast, Detail::Collapsed) {
        blocks.push(format!("### {}", section.title));
        blocks.extend(
            section
                .entries
                .iter()
                .map(|entry| format!("- {}", text(&entry.summary()))),
        );
    }
    blocks.push("### Warnings and assumptions".to_owned());
    let notes = forecast
        .warnings
        .iter()
        .map(|warning| warning.message.clone())
        .chain(summary::assumptions(forecast));
    blocks.extend(notes.map(|note| format!("- {}", text(&note))));
    let details_start = blocks.len();
    if forecast.open_findings().next().is_some() {
        blocks.push("<details>\n<summary>All findings with their fixes</summary>".to_owned());
        let entries = sections(forecast, Detail::Full)
            .into_iter()
            .flat_map(|section| section.entries);
        blocks.extend(
            entries
                .filter(|one| one.finding.is_some())
                .map(|one| entry(&one)),
        );
        let opt_ins = handovers::opt_ins(forecast);
        if !opt_ins.is_empty() {
            blocks.push(format!(
                "**{}**\n\n{}",
                handovers::OPT_IN_TITLE,
                code_block(&opt_ins)
            ));
        }
    }

    let mut bytes = 0;
    let fitting = blocks.iter().take_while(|block| {
        bytes += block.len() + 2;
        bytes <= MAX_BYTES
    });
    let omitted = blocks.split_off(fitting.count()).len();
    if blocks.len() > details_start {
        blocks.push("</details>".to_owned());
    }
    if omitted > 0 {
        let omitted = counted(omitted, "more item");
        blocks.push(format!(
            "The size limit of a comment omits {omitted}. Use `-o wide` to see everything."
        ));
    }
    blocks.join("\n\n") + "\n"
}

fn entry(
    Entry {
        title,
        message,
        dependents,
        fix,
        ..
    }: &Entry<'_>,
) -> String {
    let message = format!("{message} {}", dependents.as_deref().unwrap_or_default());
    format!(
        "**{}**\n\n{}\n\n{}",
        text(title),
        text(&message),
        code_block(fix)
    )
}

fn code_block(lines: &[impl AsRef<str>]) -> String {
    let code = lines
        .iter()
        .map(|line| escape_invisible(line.as_ref()))
        .collect::<Vec<_>>()
        .join("\n");
    let longest_run = code
        .split(|letter| letter != '`')
        .map(str::len)
        .max()
        .unwrap_or(0);
    let fence = "`".repeat(longest_run.max(2) + 1);
    format!("{fence}\n{code}\n{fence}")
}

/// Escapes one line of text.
fn text(raw: &str) -> String {
    let raw = escape_invisible(raw.trim());
    let mut escaped = String::new();
    for (position, letter) in raw.char_indices() {
        let (before, rest) = raw.split_at(position);
        // At the start of a line, punctuation can begin a list or a GitLab quick action.
        let starts_block =
            letter.is_ascii_punctuation() && before.bytes().all(|byte| byte.is_ascii_digit());
        match letter {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            _ if starts_block || "\\`*_[]|~#!$".contains(letter) => escaped.extend(['\\', letter]),
            _ => escaped.push(letter),
        }
        if "@#!".contains(letter)
            || rest.starts_with("://")
            || rest
                .get(..3)
                .is_some_and(|next| next.eq_ignore_ascii_case("www"))
        {
            escaped.push_str(SEPARATOR);
        }
    }
    escaped
}
