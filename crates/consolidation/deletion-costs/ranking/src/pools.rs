//! Matches nodes against the entries of `deletionCost.nodePools`.
//!
//! An entry is a pool name, or labels in the form `key=value,key=value`. In names and values, `*` matches any text.
//! A lone `*` matches all nodes, including those without a pool.

use super::view::NodeFacts;

/// Returns whether `entry` matches the node.
pub(super) fn selects(entry: &str, node: &NodeFacts) -> bool {
    entry.split(',').all(|term| term_selects(term, node))
}

/// Returns whether one comma-separated part of an entry matches the node.
fn term_selects(term: &str, node: &NodeFacts) -> bool {
    match term.split_once('=') {
        Some((key, pattern)) => node
            .topology
            .get(key)
            .is_some_and(|value| matches(pattern, value)),
        None => matches(term, node.pool.as_deref().unwrap_or_default()),
    }
}

/// Returns whether `text` matches `pattern`, in which `*` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));

    let between = text
        .strip_prefix(first)
        .and_then(|text| text.strip_suffix(last));
    let Some(mut remaining) = between else {
        return false;
    };

    for part in middle.split('*') {
        let Some((_, after_part)) = remaining.split_once(part) else {
            return false;
        };
        remaining = after_part;
    }
    true
}

#[cfg(test)]
mod tests;
