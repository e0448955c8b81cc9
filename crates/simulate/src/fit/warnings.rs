//! Warnings about what other components may do with the reported pods.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use belay_core::wording::with_omitted;
use belay_plan_types::{Reason, Warning, WarningReason};

use super::{PodResult, Verdict};
use crate::builder::{Target, Targets, is_extended};
use crate::ids::PodId;
use crate::model::{Cluster, Taint};
use crate::names::Name;
use crate::scheduler::{Assignment, PoolRefusal};

/// A reported pod that exists or would be created, and is not bound to a node.
struct UnboundPod<'a> {
    id: PodId,
    target: &'a Target,
    result: &'a PodResult,
}

pub(super) fn warnings(
    cluster: &Cluster,
    queue: &[PodId],
    results: &HashMap<PodId, PodResult>,
    targets: &Targets,
) -> Vec<Warning> {
    let pods = queue
        .iter()
        .filter(|id| cluster.pods[**id].node.is_none())
        .filter_map(|id| {
            let result = results
                .get(id)
                .filter(|result| result.verdict != Verdict::Rejected)?;
            Some(UnboundPod {
                id: *id,
                target: &targets.details[cluster.pods[*id].target? as usize],
                result,
            })
        });
    let pods: Vec<UnboundPod<'_>> = pods.collect();
    let mut warnings = [
        disagreements(cluster, &pods),
        other_schedulers(cluster, &pods),
        missing_tolerations(cluster, &pods),
    ]
    .concat();
    warnings.extend(already_running(cluster, results, targets));
    warnings
}

/// Warns about workloads that exceed a quota and seem to run already. An update would free the quota of their old pods.
fn already_running(
    cluster: &Cluster,
    results: &HashMap<PodId, PodResult>,
    targets: &Targets,
) -> Option<Warning> {
    let is_over_quota = |result: &PodResult| {
        result
            .node_refusals
            .iter()
            .any(|why| why.reason == Reason::ResourceQuota)
    };
    let rejected = results
        .iter()
        .filter(|(id, result)| is_over_quota(result) && !cluster.pods[**id].is_daemon());
    let workloads: BTreeSet<usize> = rejected
        .filter_map(|(id, _)| targets.details[cluster.pods[*id].target? as usize].workload)
        .collect();
    workloads.first()?;
    let bound = cluster
        .pods
        .ids()
        .filter(|id| cluster.pods[*id].node.is_some());
    let running: BTreeSet<String> = bound.map(|id| cluster.pod_name(id)).collect();
    let has_pods = |name: &String| {
        let prefix = format!("{name}-");
        running
            .range(prefix.clone()..)
            .next()
            .is_some_and(|pod| pod.starts_with(&prefix))
    };
    let workloads = workloads.into_iter().map(|index| &targets.workloads[index]);
    let names: BTreeSet<String> = workloads
        .map(|workload| format!("{}/{}", workload.namespace, workload.name))
        .filter(has_pods)
        .collect();
    let message = format!(
        "Pods of {} seem to run already. Belay adds the manifest's pods to them, so both count against the \
         ResourceQuota. An update that replaces the running pods needs less quota.",
        names.first()?
    );
    Some(Warning::new(WarningReason::AssumedSetting, message).with_objects(names))
}

/// Creates a warning about a group of pods. `message` receives text such as `pod shop/web-1 and 2 more`.
fn about(
    cluster: &Cluster,
    reason: WarningReason,
    pods: &[&UnboundPod<'_>],
    message: impl FnOnce(&str) -> String,
) -> Warning {
    let first = pods
        .first()
        .map(|pod| cluster.real_pod_name(pod.id))
        .unwrap_or_default();
    let message = message(&with_omitted(
        &format!("pod {first}"),
        pods.len().saturating_sub(1),
    ));
    Warning::new(reason, message).with_objects(pods.iter().map(|pod| cluster.real_pod_name(pod.id)))
}

/// Returns a sentence that quotes a `PodScheduled` message, with a leading space.
fn quote(message: &str) -> String {
    if message.is_empty() {
        String::new()
    } else {
        format!(" The PodScheduled condition reports: \"{message}\".")
    }
}

/// Returns one warning for each message with which kube-scheduler has refused pods that fit on existing nodes.
fn disagreements(cluster: &Cluster, pods: &[UnboundPod<'_>]) -> Vec<Warning> {
    let mut by_message: BTreeMap<&str, Vec<&UnboundPod<'_>>> = BTreeMap::new();
    for pod in pods {
        let model = &cluster.pods[pod.id];
        // A pod remains Unschedulable while it waits for the pods that it preempts, or for its node to start.
        if let Some(Assignment::Node(node)) = pod.result.placement
            && let Some(condition) = &pod.target.unscheduled
            && condition.reason == "Unschedulable"
            && !model.scheduler_name.is_some()
            && model.nominated_node != cluster.nodes[node].name
            && cluster.nodes[node].is_initialized
            && !cluster.nodes[node].is_predicted
        {
            by_message
                .entry(condition.message.as_str())
                .or_default()
                .push(pod);
        }
    }
    let warnings = by_message.into_iter().map(|(message, pods)| {
        about(cluster, WarningReason::SchedulerDisagrees, &pods, |pods| {
            format!(
                "kube-scheduler has marked {pods} Unschedulable, but Belay finds capacity on an existing node.{} \
                 Either the cluster has changed since then, or Belay lacks a rule or an object that applies.",
                quote(message)
            )
        })
    });
    warnings.collect()
}

/// Returns one warning for each scheduler other than the default.
fn other_schedulers(cluster: &Cluster, pods: &[UnboundPod<'_>]) -> Vec<Warning> {
    let mut by_scheduler: BTreeMap<&str, Vec<&UnboundPod<'_>>> = BTreeMap::new();
    for pod in pods {
        let scheduler = cluster.pods[pod.id].scheduler_name;
        if scheduler.is_some() {
            by_scheduler
                .entry(cluster.text(scheduler))
                .or_default()
                .push(pod);
        }
    }
    let warnings = by_scheduler.into_iter().map(|(scheduler, pods)| {
        let mut conditions = pods.iter().filter_map(|pod| pod.target.unscheduled.as_ref());
        let message = conditions.find(|one| !one.message.is_empty()).map_or("", |one| one.message.as_str());
        about(cluster, WarningReason::OtherScheduler, &pods, |pods| {
            format!(
                "Scheduler {scheduler} places {pods}. Belay applies the rules of kube-scheduler, and does not check \
                 queues, gangs or whether {scheduler} is running.{}",
                quote(message)
            )
        })
    });
    warnings.collect()
}

/// Returns one warning for each extended resource whose taint keeps new pods that request it off some nodes. An optional
/// admission plugin would add the toleration (`plugin/pkg/admission/extendedresourcetoleration`).
fn missing_tolerations(cluster: &Cluster, pods: &[UnboundPod<'_>]) -> Vec<Warning> {
    let templates = cluster
        .offers
        .templates
        .iter()
        .chain(&cluster.offers.without_types);
    let all_taints = cluster
        .nodes
        .iter()
        .map(|node| &node.taints)
        .chain(templates.map(|template| &template.taints));
    let taints: BTreeSet<(Name, Name, Name)> = all_taints
        .flatten()
        .filter(|taint| {
            is_extended(cluster.text(taint.key)) && cluster.text(taint.effect) == "NoSchedule"
        })
        .map(|taint| (taint.key, taint.value, taint.effect))
        .collect();
    let mut by_resource: BTreeMap<&str, Vec<&UnboundPod<'_>>> = BTreeMap::new();
    // The DaemonSet controller chooses nodes before admission.
    let is_new =
        |pod: &UnboundPod<'_>| pod.target.creation.is_some() && !cluster.pods[pod.id].is_daemon();
    for pod in pods
        .iter()
        .filter(|pod| is_new(pod) && is_refused_by_taints(pod.result))
    {
        let shape = cluster.shape(&cluster.pods[pod.id]);
        for (resource, _) in &shape.requests {
            let key = cluster.resources[resource.0 as usize];
            let mut with_key =
                taints.range((key, Name(0), Name(0))..=(key, Name::NONE, Name::NONE));
            let is_tolerated =
                |taint: Taint| taint.is_tolerated(&cluster.names, &shape.tolerations);
            if with_key.any(|&(key, value, effect)| !is_tolerated(Taint { key, value, effect })) {
                by_resource.entry(cluster.text(key)).or_default().push(pod);
            }
        }
    }
    let warnings = by_resource.into_iter().map(|(resource, pods)| {
        about(cluster, WarningReason::AssumedSetting, &pods, |pods| {
            format!(
                "Taint {resource} is not tolerated by {pods}. Belay assumes that the admission plugin \
                 ExtendedResourceToleration is disabled. If the API server's --enable-admission-plugins lists it, \
                 pods that request {resource} get the toleration. To check that case, add the toleration to the \
                 manifest."
            )
        })
    });
    warnings.collect()
}

fn is_refused_by_taints(result: &PodResult) -> bool {
    let is_taint = |refusal: &PoolRefusal| matches!(refusal, PoolRefusal::Certain(why) if why.reason == Reason::Taints);
    result
        .node_refusals
        .iter()
        .any(|because| because.reason == Reason::Taints)
        || result
            .pool_refusals
            .iter()
            .any(|(_, refusal)| is_taint(refusal))
}
