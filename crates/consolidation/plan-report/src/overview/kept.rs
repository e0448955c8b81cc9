//! Describes the nodes that neither a step nor a blocker lists.

use std::cmp::Reverse;
use std::collections::HashSet;

use belay_messages::Reason;
use belay_plan::{NodeVerdict, PlanVerdict, Savings};

use super::{Finding, Outlook};
use belay_terminal::words::{grouped, number};

/// Groups kept nodes by reason, the most common reason first.
pub(crate) fn by_reason<'a>(
    nodes: impl Iterator<Item = &'a NodeVerdict>,
) -> Vec<(&'static str, Vec<&'a NodeVerdict>)> {
    kept_by(nodes, Reason::as_str)
}

fn kept_by<'a>(
    nodes: impl Iterator<Item = &'a NodeVerdict>,
    name: fn(Reason) -> &'static str,
) -> Vec<(&'static str, Vec<&'a NodeVerdict>)> {
    let kept = nodes.filter(|node| node.verdict == PlanVerdict::Keep);
    let mut groups = grouped(kept, |node| {
        name(node.reason.unwrap_or(Reason::NotSearched))
    });
    groups.sort_by_key(|(name, nodes)| (Reverse(nodes.len()), *name));
    groups
}

/// Returns the nodes that no blocker lists.
fn unlisted(savings: &Savings) -> impl Iterator<Item = &NodeVerdict> {
    let blocked: HashSet<&String> = savings
        .blockers
        .iter()
        .flat_map(|blocker| &blocker.nodes)
        .collect();
    savings
        .nodes
        .iter()
        .filter(move |node| !blocked.contains(&node.name))
}

/// Returns whether the node looks removable, but one object keeps it.
fn is_pinned(node: &NodeVerdict) -> bool {
    const PINS: [Reason; 13] = [
        Reason::Dedicated,
        Reason::ExcludedNamespace,
        Reason::DoNotDisrupt,
        Reason::PodDisruptionBudget,
        Reason::NodeAffinity,
        Reason::PodAffinity,
        Reason::HostPorts,
        Reason::Devices,
        Reason::VolumeAffinity,
        Reason::VolumeNotFound,
        Reason::NotRecreated,
        Reason::ReplacementRejected,
        Reason::TemplateChanged,
    ];
    node.is_underused && node.reason.is_some_and(|reason| PINS.contains(&reason))
}

/// Describes what pins the underused nodes that no blocker lists, even if the plan would save no more without it.
pub(super) fn pinned(savings: &Savings) -> Option<Outlook<'_>> {
    let pinned = unlisted(savings).filter(|node| is_pinned(node));
    let groups = grouped(pinned, |node| (node.reason, node.message.as_deref()));
    if groups.is_empty() {
        return None;
    }

    let mut findings = Vec::new();
    for ((reason, message), nodes) in groups {
        let reason = reason.map(Reason::as_str);
        let message = message.unwrap_or_default();
        findings.push(Finding::for_nodes(reason, &nodes, message, None));
    }
    findings.sort_by(|one, other| other.per_hour.total_cmp(&one.per_hour));

    Some(Outlook {
        title: "Underused nodes that must remain".to_owned(),
        findings,
    })
}

/// Counts the nodes that no section lists. Returns `None` if there are none.
pub(crate) fn other_nodes(savings: &Savings) -> Option<String> {
    let kept = kept_by(unlisted(savings).filter(|node| !is_pinned(node)), phrase);
    let mut counts: Vec<String> = kept
        .iter()
        .map(|(phrase, nodes)| format!("{} {phrase}", number(nodes.len())))
        .collect();

    let ignored = savings
        .nodes
        .iter()
        .filter(|node| node.verdict == PlanVerdict::Ignored)
        .count();
    if ignored > 0 {
        counts.push(format!(
            "{} ignored (control plane, Fargate or virtual)",
            number(ignored)
        ));
    }

    (!counts.is_empty()).then(|| format!("Other nodes: {}.", counts.join(", ")))
}

/// Returns why nodes remain, worded to follow their number, as in "3 needed for capacity".
fn phrase(reason: Reason) -> &'static str {
    match reason {
        Reason::Resources
        | Reason::Unschedulable
        | Reason::SeveralNewNodes
        | Reason::NoInstanceType => "needed for capacity",
        Reason::NotCheaper => "without a cheaper alternative",
        Reason::NotSearched => "not evaluated",
        Reason::Deleting => "being deleted",
        Reason::Uninitialized => "still starting",
        Reason::Nominated => "needed for pending pods",
        Reason::NoNodePool => "in no known pool",
        Reason::UnknownInstanceType => "of an unknown instance type",
        Reason::MinSize => "kept for a minimum size",
        Reason::StaticPool
        | Reason::Policy
        | Reason::ConsolidateAfter
        | Reason::DisruptionBudget
        | Reason::PoolLimits => "kept by a NodePool's settings",
        Reason::DoNotDisrupt => "kept by an annotation or a busy pod",
        Reason::PodDisruptionBudget => "kept by a disruption budget",
        Reason::NotRecreated | Reason::ReplacementRejected | Reason::TemplateChanged => {
            "kept by a pod that may not return"
        }
        Reason::ExcludedNamespace => "kept by a pod of an excluded namespace",
        Reason::Dedicated => "dedicated to a service or to storage",
        Reason::VolumeAffinity | Reason::VolumeLimits | Reason::VolumeNotFound => {
            "needed for volumes"
        }
        Reason::Devices | Reason::ClaimNotFound => "needed for devices",
        _ => "needed for placement rules",
    }
}
