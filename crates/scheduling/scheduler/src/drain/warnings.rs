//! Warnings about the input of a forecast.

use std::collections::{BTreeMap, BTreeSet};

use belay_messages::wording::{abbreviated_list, counted};
use belay_messages::{Unread, Warning, WarningReason};

use super::index::NodeIndex;
use crate::assessment::has_deleted_nodes;
use crate::ids::PodId;
use crate::model::recreation::Recreation;
use crate::model::{Cluster, Resource};
use crate::scheduler::InitialState;
use crate::unread::{QueryKind, unread};

pub(super) fn warnings(
    cluster: &Cluster,
    initial: &InitialState,
    targets: &[NodeIndex],
) -> Vec<Warning> {
    let replaced: Vec<PodId> = targets
        .iter()
        .flat_map(|node| &cluster.nodes[node.id()].pods)
        .copied()
        .filter(|pod| cluster.pods[*pod].is_movable)
        .collect();

    let mut warnings: Vec<Warning> = unread(cluster, QueryKind::Drain)
        .into_iter()
        .map(|missing| missing_kind(cluster, missing))
        .collect();
    warnings.extend(other_schedulers(cluster, &replaced));
    warnings.extend(unknown_admission(cluster, &replaced));
    warnings.extend(missing_requests(cluster, &replaced));
    warnings.extend(unavailable_nodes(cluster, initial));
    warnings.extend(omitted_pods(cluster));
    warnings.extend(cluster.assumptions.iter().cloned());
    warnings
}

/// Warns about a kind that is not in the input, with the error of its list request if that failed.
fn missing_kind(cluster: &Cluster, missing: Unread) -> Warning {
    let Unread { kind, message } = missing;
    let failed = cluster
        .source
        .failed_lists
        .iter()
        .find(|(failed, _)| failed.name() == kind);
    let cause = match failed {
        Some((_, error)) => format!(" ({error})"),
        None => String::new(),
    };

    let message = format!("The input has no {kind} objects{cause}: {message}.");
    Warning::new(WarningReason::PartialInput, message)
}

fn omitted_pods(cluster: &Cluster) -> Option<Warning> {
    if !has_deleted_nodes(cluster) {
        return None;
    }

    let pods = counted(cluster.pods_of_unknown_nodes.len(), "pod");
    let message =
        format!("The forecast omits {pods} whose node is assumed to have just been deleted.");
    Some(Warning::new(WarningReason::AssumedSetting, message))
}

fn other_schedulers(cluster: &Cluster, pods: &[PodId]) -> Vec<Warning> {
    let mut by_scheduler: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for &pod in pods {
        let scheduler = cluster.pods[pod].scheduler_name;
        if scheduler.is_some() {
            by_scheduler
                .entry(cluster.text(scheduler))
                .or_default()
                .insert(cluster.pod_name(pod));
        }
    }

    let mut warnings = Vec::new();
    for (scheduler, names) in by_scheduler {
        let message = format!(
            "Scheduler {scheduler} places the replacements of {}. Belay applies the rules of kube-scheduler, and does \
             not check queues, gangs or whether {scheduler} is running.",
            counted(names.len(), "pod")
        );
        warnings.push(Warning::new(WarningReason::OtherScheduler, message).with_objects(names));
    }
    warnings
}

fn unknown_admission(cluster: &Cluster, pods: &[PodId]) -> Option<Warning> {
    let names: BTreeSet<String> = pods
        .iter()
        .filter(|pod| *cluster.recreation(&cluster.pods[**pod]) == Recreation::Unknown)
        .map(|pod| cluster.pod_name(*pod))
        .collect();
    let example = names.first()?;

    let message = format!(
        "The replacements of pods such as {example} are assumed to be admitted. That depends on objects that are not \
         in the input, such as a PriorityClass."
    );
    Some(Warning::new(WarningReason::AssumedSetting, message).with_objects(names))
}

fn missing_requests(cluster: &Cluster, pods: &[PodId]) -> Option<Warning> {
    let lacks_request = |pod: &PodId| {
        let requests = &cluster.shape(&cluster.pods[*pod]).requests;
        Resource::CPU_AND_MEMORY
            .iter()
            .any(|wanted| requests.iter().all(|(resource, _)| resource != wanted))
    };
    let names: BTreeSet<String> = pods
        .iter()
        .copied()
        .filter(lacks_request)
        .map(|pod| cluster.pod_name(pod))
        .collect();
    if names.is_empty() {
        return None;
    }

    let message = format!(
        "A CPU or memory request is missing on {} of {}, so replacements can overload the remaining nodes.",
        names.len(),
        counted(pods.len(), "pod")
    );
    Some(Warning::new(WarningReason::NoRequests, message).with_objects(names))
}

fn unavailable_nodes(cluster: &Cluster, initial: &InitialState) -> Option<Warning> {
    let mut names = Vec::new();
    for (id, node) in cluster.nodes.iter_enumerated() {
        let is_unavailable = node.is_deleting || (node.health.is_not_ready && !node.is_starting);
        if is_unavailable && !initial.surge_nodes.contains(id) {
            names.push(cluster.text(node.name));
        }
    }
    if names.is_empty() {
        return None;
    }

    names.sort_unstable();
    let message = format!(
        "Nodes that are NotReady or are being removed are assumed to remain in that state: {}.",
        abbreviated_list(&names)
    );
    Some(Warning::new(WarningReason::NodeNotReady, message).with_objects(names))
}
