//! Reads the configuration of Cluster Autoscaler's priority expander (`expander/priority/priority.go`).

use std::collections::BTreeMap;

use belay_objects::AutoscalerGroup;
use regex::RegexBuilder;

use super::yaml::{self, RepeatedField};

/// The name of the ConfigMap, which is in the autoscaler's namespace.
pub const CONFIG_MAP: &str = "cluster-autoscaler-priority-expander";

pub(crate) const KEY: &str = "priorities";

/// The maximum size of a compiled pattern, in bytes.
const MAX_PATTERN_SIZE: usize = 1 << 20;

/// Returns the highest priority of each node group in `status` that matches a pattern of the priority expander's
/// configuration. Returns `None` if that configuration is invalid.
pub(crate) fn by_group(text: &str, status: &str) -> Option<BTreeMap<String, i64>> {
    let groups = AutoscalerGroup::from_status(status);
    let configuration = yaml::to_value(text, RepeatedField::Replaces).ok()?;

    let mut priorities = BTreeMap::new();
    for (priority, patterns) in configuration.as_object()? {
        let priority: i64 = priority.parse().ok()?;
        if patterns.is_null() {
            continue;
        }

        for pattern in patterns.as_array()? {
            let pattern = RegexBuilder::new(pattern.as_str()?)
                .size_limit(MAX_PATTERN_SIZE)
                .build()
                .ok()?;
            for group in groups.iter().filter(|group| pattern.is_match(&group.name)) {
                let highest = priorities.entry(group.name.clone()).or_insert(priority);
                *highest = priority.max(*highest);
            }
        }
    }

    Some(priorities)
}

#[cfg(test)]
mod tests;
