//! Reads and writes the `status` key of Cluster Autoscaler's status ConfigMap.
//!
//! It is YAML from version 1.30 (`clusterstate/api/types.go`). Before that, it is text with a line `Name: a` and a line
//! `Health: … cloudProviderTarget=1 (minSize=1, maxSize=3))`.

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

impl AutoscalerGroup {
    /// Parses a status in either format.
    pub fn from_status(status: &str) -> Vec<Self> {
        let indent = |line: &str| line.len() - line.trim_start().len();
        let mut lines = status
            .lines()
            .skip_while(|line| !line.contains("odeGroups"))
            .peekable();
        let mut entries = vec![Entry::default()];
        while let Some(line) = lines.next() {
            // An error is free text, which can contain the keys and continue on further lines.
            let Some(("errorCode" | "errorMessage", start)) = line.trim_start().split_once(':')
            else {
                read_words(line, &mut entries);
                continue;
            };
            let rest = std::iter::from_fn(|| {
                lines.next_if(|next| next.is_empty() || indent(next) > indent(line))
            });
            let words: Vec<&str> = std::iter::once(start)
                .chain(rest)
                .flat_map(str::split_whitespace)
                .collect();
            let text = words
                .join(" ")
                .trim_matches(['\'', '"', '|', '>', '-', ' ', '.'])
                .to_owned();
            if let Some(entry) = entries.last_mut().filter(|_| !text.is_empty()) {
                entry.error.push(text);
            }
        }
        let is_halted = is_cluster_unhealthy(status);
        let number = |text: Option<&str>| text?.parse::<usize>().ok();
        let groups = entries.into_iter().filter_map(|entry| {
            let [name, min, max, target] = entry.values;
            Some(Self {
                name: name?.to_owned(),
                min_size: number(min)?,
                max_size: number(max),
                target_size: number(target),
                backoff: entry.is_in_backoff.then(|| entry.error.join(": ")),
                is_unhealthy: entry.is_unhealthy || is_halted,
                long_unregistered: number(entry.long_unregistered).unwrap_or_default(),
            })
        });
        groups.collect()
    }

    /// Formats groups as [`Self::from_status`] reads them. Omits errors, because they can contain account names.
    pub fn to_status(groups: &[Self]) -> String {
        let lines = groups.iter().flat_map(|group| {
            let unregistered = Some(group.long_unregistered).filter(|count| *count > 0);
            [
                Some(format!("- name: {}\n  health:\n", group.name)),
                group
                    .is_unhealthy
                    .then(|| "    status: Unhealthy\n".to_owned()),
                unregistered
                    .map(|count| format!("    nodeCounts:\n      longUnregistered: {count}\n")),
                group
                    .target_size
                    .map(|size| format!("    cloudProviderTarget: {size}\n")),
                Some(format!("    minSize: {}\n", group.min_size)),
                group.max_size.map(|size| format!("    maxSize: {size}\n")),
                group
                    .backoff
                    .is_some()
                    .then(|| "  scaleUp:\n    status: Backoff\n".to_owned()),
            ]
        });
        std::iter::once("nodeGroups:\n".to_owned())
            .chain(lines.flatten())
            .collect()
    }
}

/// Returns whether the autoscaler has stopped for all groups (`core/static_autoscaler.go`, `IsClusterHealthy`).
fn is_cluster_unhealthy(status: &str) -> bool {
    status
        .lines()
        .take_while(|line| !line.contains("odeGroups"))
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
    while let Some((word, entry)) = words.next().zip(entries.last_mut()) {
        let key = word.trim_end_matches(':');
        match (
            key,
            KEYS.iter()
                .position(|known| known.eq_ignore_ascii_case(key)),
        ) {
            ("Backoff", _) => entry.is_in_backoff = true,
            ("Unhealthy", _) => entry.is_unhealthy = true,
            ("longUnregistered", _) => entry.long_unregistered = words.next(),
            (_, Some(index)) if entry.values[index].is_none() => entry.values[index] = words.next(),
            // The text format repeats the target in the line `ScaleUp`.
            (_, Some(index)) if word != "cloudProviderTarget" => {
                let mut next = Entry::default();
                next.values[index] = words.next();
                entries.push(next);
            }
            _ => {}
        }
    }
}
