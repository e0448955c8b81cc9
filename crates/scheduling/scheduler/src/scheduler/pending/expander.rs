//! Chooses the node group to grow, as Cluster Autoscaler's expanders do (`expander/`).
//!
//! All remaining pods are packed onto new nodes of each group, and the expanders choose one. This repeats for the pods
//! that the group cannot take. A group in backoff is last, and the least waste breaks ties. `price` is approximated by
//! the lowest price per pod.

use std::collections::BTreeSet;

use belay_messages::wording::{abbreviated_list, counted};
use belay_messages::{Warning, WarningReason};

use crate::model::Cluster;

/// The new nodes that one group would get, and the pods that they would run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expansion {
    pub(super) template: u32,
    pub(super) nodes: usize,
    pub(super) pods: usize,
    /// The total CPU and memory requests of the pods.
    pub(super) requests: [f64; 2],
    /// The group reaches its maximum size before all pods are placed.
    pub(super) is_limited: bool,
}

/// Why the autoscaler could choose another option than Belay does.
struct Doubt {
    cause: String,
    /// The options that remained when the doubt arose.
    options: Vec<Expansion>,
}

impl Expansion {
    fn pool_name<'a>(&self, cluster: &'a Cluster) -> &'a str {
        cluster.pool_name(cluster.offers.templates[self.template as usize].pool)
    }

    /// Returns the unrequested share of the CPU capacity, plus that of the memory capacity.
    fn waste(&self, cluster: &Cluster) -> f64 {
        let Some(instance_type) = cluster.offers.first_type(self.template) else {
            return 0.0;
        };

        let mut waste = 0.0;
        for (capacity, requested) in instance_type.capacity.iter().zip(self.requests) {
            let total = (*capacity).max(1) as f64 * self.nodes as f64;
            waste += (total - requested) / total;
        }
        waste
    }

    fn price_per_pod(&self, cluster: &Cluster) -> Option<f64> {
        let instance_type = cluster.offers.first_type(self.template)?;
        let price = instance_type.offers.first()?.price?;
        Some(price * self.nodes as f64 / self.pods as f64)
    }

    fn priority(&self, cluster: &Cluster) -> Option<i64> {
        let group_index = cluster.offers.group_of(self.template)?;
        let group = &cluster.autoscaler.groups[group_index];
        let priorities = cluster.autoscaler.priorities.as_ref()?;
        priorities.get(&group.name).copied()
    }

    fn is_skipped(&self, cluster: &Cluster) -> bool {
        cluster
            .offers
            .group_of(self.template)
            .is_some_and(|index| cluster.autoscaler.groups[index].is_skipped())
    }
}

/// Returns the best option, and a warning if the autoscaler could choose another pool.
pub(super) fn choose(
    cluster: &Cluster,
    mut options: Vec<Expansion>,
) -> Option<(Expansion, Option<Warning>)> {
    // The autoscaler skips a group while it is in backoff or unhealthy, so such a group is the last resort.
    retain_lowest(&mut options, |one| f64::from(one.is_skipped(cluster)));

    // Only the first doubt is reported.
    let mut doubt = None;
    let expanders = cluster.autoscaler.expanders();
    if cluster.autoscaler.configured_expanders().is_none() {
        doubt = Some(Doubt {
            cause: format!("The input does not show its --expander, so Belay assumes {expanders}"),
            options: options.clone(),
        });
    }

    for expander in expanders.split(',').chain(["random"]) {
        let before = options.clone();
        let cause = apply(cluster, expander, &mut options);
        if doubt.is_none()
            && let Some(cause) = cause
        {
            doubt = Some(Doubt {
                cause: cause.to_owned(),
                options: before,
            });
        }
    }

    let best = *options.first()?;
    let warning = doubt
        .and_then(|doubt| other_choices(cluster, &best, &doubt))
        .or_else(|| preferred_group(cluster, &best));
    Some((best, warning))
}

/// Warns about a group with a higher priority that Belay could not simulate, or that is only skipped for now.
fn preferred_group(cluster: &Cluster, best: &Expansion) -> Option<Warning> {
    let autoscaler = &cluster.autoscaler;
    let priorities = autoscaler.priorities.as_ref()?;
    if !autoscaler.expanders().starts_with("priority") {
        return None;
    }

    let best_priority = best.priority(cluster);
    let group = autoscaler
        .groups
        .iter()
        .filter(|group| {
            group.max_size != Some(0) && priorities.get(&group.name).copied() > best_priority
        })
        .find(|group| group.is_skipped() || autoscaler.empty_groups.contains(&group.name))?;

    let state = if group.is_skipped() {
        "It is in backoff or unhealthy"
    } else {
        "It has no node that shows whether the pods fit"
    };
    let message = format!(
        "Cluster Autoscaler prefers node group {} to {}. {state}, so Belay skipped it.",
        group.name,
        best.pool_name(cluster)
    );
    Some(Warning::new(WarningReason::AssumedSetting, message).with_objects([&*group.name]))
}

/// Retains the options that an expander prefers. Returns why the real expander could prefer others.
fn apply(cluster: &Cluster, expander: &str, options: &mut Vec<Expansion>) -> Option<&'static str> {
    match expander {
        "least-waste" => retain_lowest(options, |one| one.waste(cluster)),
        "least-nodes" => retain_lowest(options, |one| one.nodes as f64),
        "most-pods" => retain_lowest(options, |one| -(one.pods as f64)),
        "priority" => return apply_priority(cluster, options),
        "price" => {
            retain_lowest(options, |one| {
                one.price_per_pod(cluster).unwrap_or(f64::MAX)
            });
            return Some("Its price expander uses the provider's prices and a preferred node size");
        }
        "random" => {
            retain_lowest(options, |one| one.waste(cluster));
            return Some("It chooses between these groups at random");
        }
        _ => return Some("Its gRPC expander calls an external service"),
    }
    None
}

/// Like [`apply`], for the `priority` expander. Retains all options if their priorities are unknown.
fn apply_priority(cluster: &Cluster, options: &mut Vec<Expansion>) -> Option<&'static str> {
    if cluster.autoscaler.priorities.is_none() {
        return Some(
            "Its priority expander needs the ConfigMaps cluster-autoscaler-priority-expander and \
             cluster-autoscaler-status, and one of them is missing or invalid",
        );
    }
    let has_unknown_group = options
        .iter()
        .any(|one| cluster.offers.group_of(one.template).is_none());
    if has_unknown_group {
        return Some(
            "Belay could not find all node groups in the autoscaler's status, so their priority is unknown",
        );
    }

    retain_lowest(options, |one| {
        one.priority(cluster)
            .map_or(f64::MAX, |value| -(value as f64))
    });
    None
}

fn retain_lowest(options: &mut Vec<Expansion>, score: impl Fn(&Expansion) -> f64) {
    let lowest = options.iter().map(&score).fold(f64::MAX, f64::min);
    options.retain(|one| score(one) <= lowest);
}

/// Warns about the other pools that the autoscaler could choose, if there are any.
fn other_choices(cluster: &Cluster, best: &Expansion, doubt: &Doubt) -> Option<Warning> {
    let describe = |option: &Expansion| {
        let nodes = counted(option.nodes, "node");
        format!("{nodes} to {}", option.pool_name(cluster))
    };

    let mut pools = BTreeSet::from([best.pool_name(cluster)]);
    let mut others = Vec::new();
    for option in &doubt.options {
        let is_other_pool = pools.insert(option.pool_name(cluster));
        if is_other_pool {
            others.push(describe(option));
        }
    }
    if others.is_empty() {
        return None;
    }

    let best = describe(best);
    let others = abbreviated_list(&others);
    let cause = &doubt.cause;
    let message = format!(
        "Instead of adding {best}, Cluster Autoscaler could choose another group ({others}). {cause}."
    );
    Some(Warning::new(WarningReason::AssumedSetting, message).with_objects(pools))
}
