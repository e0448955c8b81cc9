//! The lists of what anonymization preserves.
//!
//! A line of a list has the form `NAME… = VALUE…`, where the values are optional. A name can be on several lines. A value
//! is a keyword, or a format such as `<number>`.

use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

use belay_kube_rules::{duration, node_group, node_pool};
use belay_objects::{Annotations, Quantity};
use jiff::Timestamp;

type List = HashMap<&'static str, Vec<&'static str>>;

static FIELDS: LazyLock<List> = LazyLock::new(|| parse(include_str!("fields.txt")));

static KEYS: LazyLock<List> = LazyLock::new(|| parse(include_str!("keys.txt")));

static KEY_PARTS: LazyLock<HashSet<&str>> = LazyLock::new(|| {
    KEYS.keys()
        .copied()
        .chain(Annotations::RETAINED_KEYS)
        .chain(node_pool::GROUPS)
        .chain(node_group::KEYS)
        .flat_map(|key| key.split('/'))
        .collect()
});

fn parse(text: &'static str) -> List {
    let mut list = List::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (names, values) = line.split_once('=').unwrap_or((line, ""));
        for name in names.split_whitespace() {
            list.entry(name)
                .or_default()
                .extend(values.split_whitespace());
        }
    }
    list
}

/// The keywords and formats that a field or label can have. The default allows only the empty string.
#[derive(Clone, Copy, Default)]
pub(super) struct Rule(&'static [&'static str]);

impl Rule {
    /// Returns the rule for a field of the object in `parent`, or `None` if the field is unknown.
    pub(super) fn for_field(parent: &str, field: &str) -> Option<Self> {
        FIELDS
            .get(&*format!("{parent}.{field}"))
            .or_else(|| FIELDS.get(field))
            .map(|values| Self(values))
    }

    /// Returns the rule for the values of a label, annotation or taint.
    pub(super) fn for_key(key: &str) -> Self {
        KEYS.get(key)
            .map(|values| Self(values))
            .or_else(|| Self::for_any_domain(key))
            .unwrap_or_default()
    }

    /// Returns the rule `*/NAME`, which applies only if the key's domain is known.
    fn for_any_domain(key: &str) -> Option<Self> {
        let (domain, name) = key.split_once('/')?;
        if !is_key_part(domain) {
            return None;
        }
        KEYS.get(&*format!("*/{name}")).map(|values| Self(values))
    }

    pub(super) fn has(self, format: &str) -> bool {
        self.0.contains(&format)
    }

    /// Returns whether `text` is preserved.
    pub(super) fn allows(self, text: &str) -> bool {
        self.is_keyword(text.trim())
            || self
                .0
                .iter()
                .any(|format| self.matches_format(text, format))
    }

    fn is_keyword(self, word: &str) -> bool {
        word.is_empty() || self.0.iter().any(|known| known.eq_ignore_ascii_case(word))
    }

    fn matches_format(self, text: &str, format: &str) -> bool {
        match format {
            "<any>" => true,
            "<duration>" => duration::parse(text).is_some(),
            "<number>" => Quantity::parse(text.trim().trim_end_matches('%').trim()).is_ok(),
            "<time>" => text.parse::<Timestamp>().is_ok(),
            "<words>" => text
                .split(|symbol: char| !symbol.is_alphabetic())
                .all(|word| self.is_keyword(word)),
            _ => false,
        }
    }
}

/// Returns whether `part` is the domain or the name of a known key.
pub(super) fn is_key_part(part: &str) -> bool {
    part.is_empty() || KEY_PARTS.contains(part) || is_huge_pages(part) || is_mig_profile(part)
}

fn is_huge_pages(name: &str) -> bool {
    name.strip_prefix("hugepages-")
        .is_some_and(|size| Quantity::parse(size).is_ok())
}

/// Returns whether the name is that of a partition of an NVIDIA GPU, such as `mig-1g.5gb`.
fn is_mig_profile(name: &str) -> bool {
    const PROFILE: Rule = Rule(&["<words>", "c", "g", "gb", "me"]);
    name.strip_prefix("mig-")
        .is_some_and(|profile| PROFILE.allows(profile))
}
