//! Admits and places the pods of a rollout, and returns the objects that the cluster has afterwards.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use belay_messages::{Because, Reason, Warning, WarningReason};
use belay_objects::{
    FitQuery, Gate, ManifestChanges, NewPod, Object, Options, PodCondition, PodStatus,
};
use jiff::Timestamp;

use super::spread::Spread;
use super::{FreshNodes, NotFound, PodFit, Verdict, describe, schedule, scheduling_queue};
use crate::builder::{Builder, Purpose, Targets};
use crate::ids::PodId;
use crate::model::Cluster;
use crate::names::Name;

/// The maximum number of reasons in the message of a [`Setback`].
const MAX_REASONS: usize = 3;

/// The result of a rollout.
#[derive(Debug, Default)]
pub struct RolledOut {
    /// The objects to add or replace. A later one replaces an earlier one.
    pub objects: Vec<Object>,
    pub setbacks: Vec<Setback>,
    pub warnings: Vec<Warning>,
}

/// A pod that a rollout cannot start, or that it preempts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setback {
    /// `NAMESPACE/NAME`.
    pub pod: String,
    pub cause: SetbackCause,
    /// The details, as a clause.
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetbackCause {
    Rejected(Reason),
    Unschedulable {
        reason: Option<Reason>,
        is_certain: bool,
    },
    Preempted,
}

/// Simulates the end of a rollout, in which the deleted pods are gone. With `scale_up`, an autoscaler adds nodes.
pub fn roll_out(
    builder: Builder,
    now: Timestamp,
    options: Options,
    rollout: ManifestChanges,
    scale_up: bool,
) -> Result<RolledOut, NotFound> {
    let mut run = RolloutRun::new(builder, now);

    let (mut targets, new_pods) = run.add_objects(rollout)?;
    let stalls = run.builder.stalls(now);
    let pools_by_node = run.builder.nodes.pools_by_node(&options);
    let (mut cluster, _) = run.builder.clone().finish_for(Purpose::Fit, now, options);
    cluster.real_names = vec![None; new_pods.len()];

    // Within a priority, pods that have a previous node are first, so that other pods do not fill that node.
    let mut queue = scheduling_queue(&cluster);
    let previous_nodes = previous_nodes(&cluster, &queue, &new_pods);
    queue.sort_by_key(|pod| {
        let has_previous_node = previous_nodes.contains_key(pod);
        Reverse((cluster.pods[*pod].priority, has_previous_node))
    });

    let spread = Spread::new(&cluster, previous_nodes);
    let scheduled = schedule(&cluster, &queue, &mut targets, Some(spread));
    run.record_admission(&targets);
    let report = describe::describe(&scheduled, targets, &stalls);

    if scale_up {
        run.launch_nodes(&report.fresh_nodes, &pools_by_node);
    }

    for ((pod, new_pod), fit) in reported_pods(&cluster, &queue, &new_pods).zip(&report.pods) {
        run.create_pod(cluster.text(cluster.pods[pod].name), new_pod, fit);
    }
    Ok(run.finish(report.warnings))
}

/// The state of [`roll_out`].
struct RolloutRun {
    builder: Builder,
    now: Timestamp,
    /// The name of each launched node, by its placeholder name in the report.
    launched_nodes: HashMap<String, String>,
    result: RolledOut,
}

impl RolloutRun {
    fn new(builder: Builder, now: Timestamp) -> Self {
        Self {
            builder,
            now,
            launched_nodes: HashMap::new(),
            result: RolledOut::default(),
        }
    }

    /// Applies the rollout to the builder. Returns the pods to schedule, and what each is created from, both indexed by
    /// `Pod::target`.
    fn add_objects(
        &mut self,
        rollout: ManifestChanges,
    ) -> Result<(Targets, Vec<NewPod>), NotFound> {
        for object in rollout.objects {
            self.builder.add_new_object(object.clone());
            self.result.objects.push(object);
        }

        let query = FitQuery {
            pods: rollout.created.iter().map(|new| new.pod.clone()).collect(),
            daemon_sets: rollout.daemon_sets.clone(),
            has_manifests: true,
            ..FitQuery::default()
        };
        let targets = self.builder.add_rollout_targets(query, &rollout.deleted)?;

        let mut new_pods = rollout.created;
        for daemon_set in rollout.daemon_sets {
            new_pods.push(NewPod {
                pod: daemon_set.pod(),
                ..NewPod::default()
            });
            self.result.objects.push(daemon_set.into());
        }

        Ok((targets, new_pods))
    }

    /// Adds the ResourceQuotas with their new usage, and the warnings of admission, to the result.
    fn record_admission(&mut self, targets: &Targets) {
        let quotas = targets.quotas.objects().cloned().map(Object::from);
        self.result.objects.extend(quotas);
        self.result.warnings.extend_from_slice(&targets.warnings);
    }

    fn launch_nodes(&mut self, pools: &[FreshNodes], pools_by_node: &BTreeMap<String, String>) {
        for pool in pools {
            for fresh in &pool.nodes {
                let node = self.builder.nodes.add_launched_node(
                    &pool.node_pool,
                    &fresh.zones,
                    pools_by_node,
                );
                self.launched_nodes
                    .insert(fresh.name.clone(), node.metadata.name.clone());
                self.result.objects.push(node.into());
            }
        }
    }

    /// Adds a pod to the result, running if it has a node and otherwise Pending, with the setbacks that it causes.
    fn create_pod(&mut self, name: &str, new_pod: &NewPod, fit: &PodFit) {
        let mut pod = self.builder.admitted(&new_pod.pod);
        name.clone_into(&mut pod.metadata.name);
        pod.metadata.uid.clone_from(&fit.pod);

        if let Some(node) = self.node_of(fit) {
            pod.spec.node_name.clone_from(node);
            pod.status = new_pod.status.clone().unwrap_or_else(|| ready(self.now));
            self.result.objects.extend(self.builder.bind_claims(&pod));
        } else {
            pod.spec.node_name.clear();
            "Pending".clone_into(&mut pod.status.phase);
            if !new_pod.was_unscheduled {
                // The pod remains in the cluster to represent its workload, but no node that joins later may run it.
                pod.spec.scheduling_gates.push(Gate {
                    name: "rollout".to_owned(),
                });
                self.result.setbacks.push(failure(fit));
            }
        }
        self.result.objects.push(pod.into());

        for victim in &fit.preempts {
            self.result.setbacks.push(Setback {
                pod: victim.clone(),
                cause: SetbackCause::Preempted,
                message: format!("the new pod {} has a higher priority", fit.pod),
            });
        }
    }

    /// Returns the name of a pod's node, or `None` if the pod does not fit or its new node was not launched.
    fn node_of<'a>(&'a self, fit: &'a PodFit) -> Option<&'a String> {
        let node = fit.on.as_ref()?;
        if fit.verdict == Verdict::NeedsNewNode {
            self.launched_nodes.get(node)
        } else {
            Some(node)
        }
    }

    /// Returns the result, with those warnings of the report that apply to a rollout.
    fn finish(mut self, mut fit_warnings: Vec<Warning>) -> RolledOut {
        fit_warnings.retain(|warning| {
            matches!(
                warning.reason,
                WarningReason::StorageCapacity | WarningReason::AssumedSetting
            )
        });
        self.result.warnings.extend(fit_warnings);
        self.result
    }
}

/// Returns the pods of the queue that belong to the rollout, with what each is created from.
fn reported_pods<'a>(
    cluster: &'a Cluster,
    queue: &'a [PodId],
    new_pods: &'a [NewPod],
) -> impl Iterator<Item = (PodId, &'a NewPod)> {
    queue.iter().filter_map(|pod| {
        let target = cluster.pods[*pod].target?;
        let new_pod = new_pods.get(target as usize)?;
        Some((*pod, new_pod))
    })
}

/// Returns, for each pod that replaces a bound pod, the name of that pod's node.
fn previous_nodes(cluster: &Cluster, queue: &[PodId], new_pods: &[NewPod]) -> HashMap<PodId, Name> {
    let mut nodes = HashMap::new();
    for (pod, new_pod) in reported_pods(cluster, queue, new_pods) {
        let name = &new_pod.previous_node;
        if !name.is_empty()
            && let Some(node) = cluster.names.find(name)
        {
            nodes.insert(pod, node);
        }
    }
    nodes
}

fn ready(now: Timestamp) -> PodStatus {
    let condition = PodCondition {
        type_: "Ready".to_owned(),
        status: "True".to_owned(),
        ..PodCondition::default()
    };
    PodStatus {
        phase: "Running".to_owned(),
        conditions: vec![condition],
        start_time: Some(now),
        ..PodStatus::default()
    }
}

/// Explains why a pod has no node. Omits why each pool refused to launch one.
fn failure(fit: &PodFit) -> Setback {
    let reasons: Vec<&Because> = fit
        .because
        .iter()
        .chain(&fit.pending_because)
        .filter(|because| because.node_pool.is_none())
        .take(MAX_REASONS)
        .collect();

    let first_reason = reasons.first().map(|because| because.reason);
    let cause = match first_reason {
        Some(reason) if fit.verdict == Verdict::Rejected => SetbackCause::Rejected(reason),
        reason => SetbackCause::Unschedulable {
            reason,
            is_certain: fit.verdict == Verdict::DoesNotFit,
        },
    };

    let clauses: Vec<String> = reasons.into_iter().map(clause).collect();
    Setback {
        pod: fit.pod.clone(),
        cause,
        message: clauses.join("; "),
    }
}

fn clause(because: &Because) -> String {
    match &because.example {
        Some(node) => format!("on {node}, {}", because.message),
        None => because.message.clone(),
    }
}
