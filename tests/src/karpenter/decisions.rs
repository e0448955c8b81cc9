//! Parses Karpenter's disruption decisions from its log.

use std::path::Path;

use anyhow::Context as _;
use serde::Deserialize;

/// The log message that Karpenter writes once per decision.
const MESSAGE: &str = "disrupting node(s)";

/// Karpenter's decision to remove a set of nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// The reason, such as `Empty` or `Underutilized`.
    pub reason: String,
    /// Number of pods that Karpenter expected to reschedule.
    pub pods: usize,
    /// Number of replacement nodes.
    pub replacements: usize,
    /// The nodes' names.
    pub nodes: Vec<String>,
}

#[derive(Deserialize)]
struct Line {
    #[serde(default)]
    message: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Disruption {
    command: String,
    pod_count: usize,
    replacement_node_count: usize,
    disrupted_nodes: Vec<Disrupted>,
}

#[derive(Deserialize)]
struct Disrupted {
    #[serde(rename = "Node")]
    node: Named,
}

#[derive(Deserialize)]
struct Named {
    name: String,
}

pub(super) fn read(log: &Path) -> anyhow::Result<Vec<Decision>> {
    let text =
        std::fs::read_to_string(log).with_context(|| format!("cannot read {}", log.display()))?;
    // Read complete lines only. Lines that are not JSON come from the Go runtime.
    let complete_lines = text.rfind('\n').map_or("", |end| &text[..end]);
    let decisions = complete_lines.lines().filter(|line| {
        serde_json::from_str::<Line>(line).is_ok_and(|line| line.message == MESSAGE)
    });
    decisions
        .map(|line| parse(line).with_context(|| format!("invalid decision: {line}")))
        .collect()
}

fn parse(line: &str) -> anyhow::Result<Decision> {
    let disruption: Disruption = serde_json::from_str(line)?;
    Ok(Decision {
        reason: disruption
            .command
            .split('/')
            .next()
            .unwrap_or_default()
            .to_owned(),
        pods: disruption.pod_count,
        replacements: disruption.replacement_node_count,
        nodes: disruption
            .disrupted_nodes
            .into_iter()
            .map(|disrupted| disrupted.node.name)
            .collect(),
    })
}

#[cfg(test)]
mod tests;
