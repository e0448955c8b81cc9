//! Which nodes an entry of `deletionCost.nodePools` names.
//!
//! An entry is the name of a pool, or labels as `key=value,key=value`. In names and values `*` stands for any text; alone it
//! is all nodes, also those of no pool.

use belay_core::names;

use super::view::NodeFacts;

/// The entry names this node.
pub(super) fn selects(entry: &str, node: &NodeFacts) -> bool {
    entry.split(',').all(|term| match term.split_once('=') {
        Some((key, pattern)) => node.topology.get(key).is_some_and(|value| matches(pattern, value)),
        None => matches(term, node.pool.as_deref().unwrap_or_default()),
    })
}

/// There can be nodes that the entry names.
pub fn is_valid(entry: &str) -> bool {
    let is_pattern = |pattern: &str| names::is_label_value(&pattern.replace('*', "x"));
    let is_label =
        |term: &str| term.split_once('=').is_some_and(|(key, value)| names::is_label_key(key) && is_pattern(value));
    !entry.is_empty() && (is_pattern(entry) || entry.split(',').all(is_label))
}

fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = text.strip_prefix(first).and_then(|text| text.strip_suffix(last));
    between.and_then(|text| middle.split('*').try_fold(text, |text, part| Some(text.split_once(part)?.1))).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cost::testing::node;

    #[test]
    fn nodes_are_named_by_their_pool_a_pattern_or_labels() {
        let table = [
            ("gpu-a10", Some("gpu-a10"), true),
            ("gpu", Some("gpu-a10"), false),
            ("gpu-*", Some("gpu-a10"), true),
            ("*-a*0", Some("gpu-a10"), true),
            ("*a*u*", Some("gpu-a10"), false),
            ("ab*ba", Some("aba"), false),
            ("gpu-*", None, false),
            ("*", None, true),
            ("topology.kubernetes.io/zone=west-*", None, true),
            ("topology.kubernetes.io/zone=west-1,kubernetes.io/hostname=n1", None, true),
            ("topology.kubernetes.io/zone=west-1,kubernetes.io/hostname=n2", None, false),
            ("tier=*", None, false),
        ];
        for (entry, pool, expected) in table {
            let node = NodeFacts { pool: pool.map(Into::into), ..node("n1", "west-1") };
            assert!(is_valid(entry), "{entry}");
            assert_eq!(selects(entry, &node), expected, "{entry} and {pool:?}");
        }
    }

    #[test]
    fn what_no_node_can_match_is_no_entry() {
        for entry in ["", "a b", "a,b", "gpu-?", "=a", "tier!=batch", "tier==batch", "tier=a, b=c", "tier in (a)"] {
            assert!(!is_valid(entry), "{entry}");
        }
    }
}
