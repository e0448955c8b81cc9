//! Warnings about the input of a forecast.

use std::collections::{BTreeMap, BTreeSet};

use belay_core::wording::{abbreviated_list, counted};
use belay_plan_types::{Unread, Warning, WarningReason};

use super::index::NodeIndex;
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
    let on_targets = targets
        .iter()
        .flat_map(|node| &cluster.nodes[node.id()].pods);
    let replaced: Vec<PodId> = on_targets
        .copied()
        .filter(|pod| cluster.pods[*pod].is_movable)
        .collect();
    let unread_kinds =
        unread(cluster, QueryKind::Drain)
            .into_iter()
            .map(|Unread { kind, message }| {
                let failed = cluster
                    .source
                    .failed_lists
                    .iter()
                    .find(|(failed, _)| failed.name() == kind);
                let cause = failed
                    .map(|(_, error)| format!(" ({error})"))
                    .unwrap_or_default();
                Warning::new(
                    WarningReason::PartialInput,
                    format!("The input has no {kind} objects{cause}: {message}."),
                )
            });
    let mut warnings: Vec<Warning> = unread_kinds.collect();
    warnings.extend(other_schedulers(cluster, &replaced));
    warnings.extend(unknown_admission(cluster, &replaced));
    warnings.extend(missing_requests(cluster, &replaced));
    warnings.extend(unavailable_nodes(cluster, initial));
    warnings.extend(crate::assessment::has_deleted_nodes(cluster).then(|| {
        let pods = counted(cluster.pods_of_unknown_nodes.len(), "pod");
        Warning::new(
            WarningReason::AssumedSetting,
            format!("The forecast omits {pods} whose node is assumed to have just been deleted."),
        )
    }));
    warnings.extend(cluster.assumptions.iter().cloned());
    warnings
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
    let warnings = by_scheduler.into_iter().map(|(scheduler, names)| {
        let message = format!(
            "Scheduler {scheduler} places the replacements of {}. Belay applies the rules of kube-scheduler, and does \
             not check queues, gangs or whether {scheduler} is running.",
            counted(names.len(), "pod")
        );
        Warning::new(WarningReason::OtherScheduler, message).with_objects(names)
    });
    warnings.collect()
}

fn unknown_admission(cluster: &Cluster, pods: &[PodId]) -> Option<Warning> {
    let unknown = pods
        .iter()
        .filter(|pod| *cluster.recreation(&cluster.pods[**pod]) == Recreation::Unknown);
    let names: BTreeSet<String> = unknown.map(|pod| cluster.pod_name(*pod)).collect();
    let message = format!(
        "The replacements of pods such as {} are assumed to be admitted. That depends on objects that are not in the \
         input, such as a PriorityClass.",
        names.first()?
    );
    Some(Warning::new(WarningReason::AssumedSetting, message).with_objects(names))
}

fn missing_requests(cluster: &Cluster, pods: &[PodId]) -> Option<Warning> {
    let lacks_request = |pod: &PodId| {
        let requests = &cluster.shape(&cluster.pods[*pod]).requests;
        [Resource(0), Resource(1)]
            .iter()
            .any(|wanted| requests.iter().all(|(resource, _)| resource != wanted))
    };
    let names: BTreeSet<String> = pods
        .iter()
        .copied()
        .filter(lacks_request)
        .map(|pod| cluster.pod_name(pod))
        .collect();
    let message = format!(
        "A CPU or memory request is missing on {} of {}, so replacements can overload the remaining nodes.",
        names.len(),
        counted(pods.len(), "pod")
    );
    (!names.is_empty())
        .then(|| Warning::new(WarningReason::NoRequests, message).with_objects(names))
}

fn unavailable_nodes(cluster: &Cluster, initial: &InitialState) -> Option<Warning> {
    let unavailable = cluster.nodes.iter_enumerated().filter(|(id, node)| {
        !initial.surge_nodes.contains(*id)
            && (node.is_deleting || (node.health.is_not_ready && !node.is_starting))
    });
    let mut names: Vec<&str> = unavailable
        .map(|(_, node)| cluster.text(node.name))
        .collect();
    names.sort_unstable();
    let message = format!(
        "Nodes that are NotReady or are being removed are assumed to remain in that state: {}.",
        abbreviated_list(&names)
    );
    (!names.is_empty())
        .then(|| Warning::new(WarningReason::NodeNotReady, message).with_objects(names))
}
