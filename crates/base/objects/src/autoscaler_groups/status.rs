//! Reads and writes the `status` key of Cluster Autoscaler's status ConfigMap.
//!
//! It is YAML from version 1.30 (`clusterstate/api/types.go`). Before that, it is text with a line `Name: a` and a line
//! `Health: … cloudProviderTarget=1 (minSize=1, maxSize=3))`.

use std::iter::Peekable;

use super::AutoscalerGroup;

/// The keys that every group has. A key that repeats starts the next group.
const KEYS: [&str; 4] = ["name", "minSize", "maxSize", "cloudProviderTarget"];

/// What was read of one group.
#[derive(Default)]
struct Entry<'a> {
    /// Indexed like [`KEYS`].
    values: [Option<&'a str>; 4],
    /// The code and the message of the last error.
    error: Vec<String>,
    is_in_backoff: bool,
    is_unhealthy: bool,
    long_unregistered: Option<&'a str>,
}

impl Entry<'_> {
    /// Returns `None` if the entry lacks a name or a minimum size.
    fn to_group(&self, is_cluster_unhealthy: bool) -> Option<AutoscalerGroup> {
        let number = |text: Option<&str>| text?.parse::<usize>().ok();
        let [name, min, max, target] = self.values;

        Some(AutoscalerGroup {
            name: name?.to_owned(),
            min_size: number(min)?,
            max_size: number(max),
            target_size: number(target),
            backoff: self.is_in_backoff.then(|| self.error.join(": ")),
            is_unhealthy: self.is_unhealthy || is_cluster_unhealthy,
            long_unregistered: number(self.long_unregistered).unwrap_or_default(),
        })
    }
}

impl AutoscalerGroup {
    /// Parses a status in either format.
    pub fn from_status(status: &str) -> Vec<Self> {
        let is_cluster_unhealthy = is_cluster_unhealthy(status);
        read_entries(status)
            .iter()
            .filter_map(|entry| entry.to_group(is_cluster_unhealthy))
            .collect()
    }

    /// Formats groups as [`Self::from_status`] reads them. Omits errors, because they can contain account names.
    pub fn to_status(groups: &[Self]) -> String {
        let mut lines = vec!["nodeGroups:\n".to_owned()];
        for group in groups {
            lines.push(format!("- name: {}\n  health:\n", group.name));
            if group.is_unhealthy {
                lines.push("    status: Unhealthy\n".to_owned());
            }
            if group.long_unregistered > 0 {
                let count = group.long_unregistered;
                lines.push(format!(
                    "    nodeCounts:\n      longUnregistered: {count}\n"
                ));
            }

            if let Some(size) = group.target_size {
                lines.push(format!("    cloudProviderTarget: {size}\n"));
            }
            lines.push(format!("    minSize: {}\n", group.min_size));
            if let Some(size) = group.max_size {
                lines.push(format!("    maxSize: {size}\n"));
            }

            if group.backoff.is_some() {
                lines.push("  scaleUp:\n    status: Backoff\n".to_owned());
            }
        }
        lines.concat()
    }
}

/// Reads the section that lists the groups.
fn read_entries(status: &str) -> Vec<Entry<'_>> {
    let mut lines = status
        .lines()
        .skip_while(|line| !is_groups_heading(line))
        .peekable();

    let mut entries = vec![Entry::default()];
    while let Some(line) = lines.next() {
        // An error is free text, which can contain the keys and continue on further lines.
        let Some(("errorCode" | "errorMessage", start)) = line.trim_start().split_once(':') else {
            read_words(line, &mut entries);
            continue;
        };

        let text = read_error(start, indent(line), &mut lines);
        if !text.is_empty()
            && let Some(entry) = entries.last_mut()
        {
            entry.error.push(text);
        }
    }
    entries
}

/// Joins the `start` of an error with the lines that continue it, which are empty or indented more than its key.
fn read_error<'a>(
    start: &'a str,
    key_indent: usize,
    lines: &mut Peekable<impl Iterator<Item = &'a str>>,
) -> String {
    let mut words: Vec<&str> = start.split_whitespace().collect();
    while let Some(line) = lines.next_if(|line| line.is_empty() || indent(line) > key_indent) {
        words.extend(line.split_whitespace());
    }

    words
        .join(" ")
        .trim_matches(['\'', '"', '|', '>', '-', ' ', '.'])
        .to_owned()
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Matches both `nodeGroups` and `NodeGroups`.
fn is_groups_heading(line: &str) -> bool {
    line.contains("odeGroups")
}

/// Returns whether the autoscaler has stopped for all groups (`core/static_autoscaler.go`, `IsClusterHealthy`).
fn is_cluster_unhealthy(status: &str) -> bool {
    status
        .lines()
        .take_while(|line| !is_groups_heading(line))
        .flat_map(words)
        .any(|word| word == "Unhealthy")
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    let is_separator = |letter: char| letter.is_whitespace() || "(){},=\"'".contains(letter);
    line.split(is_separator)
        .filter(|word| !matches!(*word, "" | ":"))
}

/// Reads a line as a sequence of keys and values.
fn read_words<'a>(line: &'a str, entries: &mut Vec<Entry<'a>>) {
    let mut words = words(line);
    while let Some(word) = words.next()
        && let Some(entry) = entries.last_mut()
    {
        let key = word.trim_end_matches(':');
        let key_index = KEYS
            .iter()
            .position(|known| known.eq_ignore_ascii_case(key));

        match (key, key_index) {
            ("Backoff", _) => entry.is_in_backoff = true,
            ("Unhealthy", _) => entry.is_unhealthy = true,
            ("longUnregistered", _) => entry.long_unregistered = words.next(),
            (_, Some(index)) if entry.values[index].is_none() => entry.values[index] = words.next(),
            // A repeated key starts the next group, unless it is the target that the text format repeats in `ScaleUp`.
            (_, Some(index)) if word != "cloudProviderTarget" => {
                let mut next = Entry::default();
                next.values[index] = words.next();
                entries.push(next);
            }
            _ => {}
        }
    }
}
