//! Formatting helpers shared by `plan`, `fit`, `template` and `forecast`.

use std::collections::HashMap;
use std::hash::Hash;

use belay_messages::wording::{MAX_SHOWN, counted, list_at_most, with_omitted};
use belay_messages::{Unread, Warning};

use super::page::{Page, Row};

/// Fewer names are shown if together they would exceed this width. An EKS node name has about 40 characters.
const NAMES_WIDTH: usize = 48;

/// The maximum number of rows shown from a list, which is about one screen.
pub const MAX_ROWS: usize = 20;

/// Formats a number with thousands separators.
pub fn number(count: usize) -> String {
    let digits = count.to_string();
    let mut text = String::new();
    for (index, digit) in digits.char_indices() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Lists the first few names and counts the rest. If the first name is long, fewer names are listed.
pub fn list_within_width(names: Vec<&str>) -> String {
    let name_width = names.first().map_or(1, |name| name.len().max(1));
    let shown = (NAMES_WIDTH / name_width).clamp(1, MAX_SHOWN);
    list_at_most(names, shown)
}

/// Groups items by key, in order of first appearance.
pub fn grouped<T, K: Clone + Eq + Hash>(
    items: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> Vec<(K, Vec<T>)> {
    let mut groups = Vec::new();
    let mut indices = HashMap::new();
    for item in items {
        let index = *indices.entry(key(&item)).or_insert_with_key(|key| {
            groups.push((key.clone(), Vec::new()));
            groups.len() - 1
        });
        if let Some((_, group)) = groups.get_mut(index) {
            group.push(item);
        }
    }
    groups
}

/// Returns the number of items in the groups after the first `shown` groups.
pub fn omitted_members<K, T>(groups: &[(K, Vec<T>)], shown: usize) -> usize {
    groups
        .iter()
        .skip(shown)
        .map(|(_, group)| group.len())
        .sum()
}

/// Removes the pod's name and the ordinals in claim names from a message, so that the messages of similar pods are equal.
pub fn without_name(message: &str, pod: &str) -> String {
    let name = pod.rsplit('/').next().unwrap_or(pod);
    without_ordinals(message).replace(&without_ordinals(name), "")
}

/// Removes the digits that follow each hyphen.
fn without_ordinals(text: &str) -> String {
    let mut parts: Vec<&str> = text.split('-').collect();
    for part in parts.iter_mut().skip(1) {
        *part = part.trim_start_matches(|letter: char| letter.is_ascii_digit());
    }
    parts.join("-")
}

/// Writes how many items were omitted, if any.
pub fn write_omitted_count(page: &mut Page, count: usize, noun: &str) {
    if count > 0 {
        let omitted = counted(count, &format!("more {noun}"));
        page.line(2, &format!("and {omitted} (see -o json)"));
    }
}

/// Writes the warnings. Many warnings with one reason do not displace the other reasons.
pub fn warnings(page: &mut Page, all: &[Warning]) {
    if all.is_empty() {
        return;
    }

    page.gap();
    page.heading("Warnings", "");
    for (_, group) in grouped(all, |warning| warning.reason) {
        for warning in group.iter().take(MAX_ROWS) {
            page.bullet(&warning.message);
        }
        write_omitted_count(page, group.len().saturating_sub(MAX_ROWS), "warning");
    }
}

/// Formats the first of `count` names, such as `web-1 and 2 more`.
pub fn first_and_count(name: &str, count: usize) -> String {
    with_omitted(name, count.saturating_sub(1))
}

/// Writes the kinds that are missing from the input.
pub fn unread(page: &mut Page, unread: &[Unread]) {
    if unread.is_empty() {
        return;
    }

    page.gap();
    page.heading("Missing from the input", "");
    let rows: Vec<Row> = unread
        .iter()
        .map(|entry| Row::new([&entry.kind]).note(&entry.message))
        .collect();
    page.table(&["KIND"], "EFFECT", &rows);
}
