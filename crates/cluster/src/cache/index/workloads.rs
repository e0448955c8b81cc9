//! Workload and policy queries. Each runs under the read lock.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use belay_core::workload::{Parent, ParentKind};
use belay_decide::busy::Rule;
use belay_decide::handover::Workload;
use belay_decide::hold::Facts;
use belay_decide::node_affinity::HandoverState;
use belay_decide::policy::{Trigger, evictor_matches, supported};
use belay_decide::policy_status::evidence::{Evidence, Standby, Stored, Writes};
use belay_decide::view::hold::{HoldReason, HoldView, Phase, hold_name};
use belay_decide::view::{AutoscalerView, PodView, ReplicaSetView, Strategy, WorkloadKind};
use belay_decide::{drain, policy_status};
use jiff::{SignedDuration, Timestamp};
use kube::core::{Selector, SelectorExt};

use super::{
    DefaultPolicy, DeploymentView, Index, LabelSelector, Policy, PolicyView, Protection, State,
    WorkloadKey, get, protection,
};

/// What a HandoverPolicy selects.
#[derive(Clone, Debug)]
pub enum Target {
    /// The workload with this qualified name.
    Name(String),
    /// Deployments with these labels.
    Labels(Selector),
    /// Nothing, because the policy is invalid. Contains the reason.
    Invalid(String),
}

impl Target {
    /// Parses a policy's `targetRef` and `selector`.
    pub fn parse(name: Option<&str>, selector: Option<&LabelSelector>) -> Self {
        match (name, selector) {
            (Some(_), Some(_)) => {
                Self::Invalid("targetRef and selector are both set; set exactly one".to_owned())
            }
            (None, None) => {
                Self::Invalid("neither targetRef nor selector is set; set exactly one".to_owned())
            }
            (Some(name), None) => Self::Name(name.to_owned()),
            (None, Some(selector)) => match Selector::try_from(selector.clone()) {
                Ok(selector) if selector.selects_all() => Self::Invalid(
                    "the selector is empty and would cover the whole namespace".to_owned(),
                ),
                Ok(selector) => Self::Labels(selector),
                Err(error) => Self::Invalid(format!(
                    "spec.selector is not a valid label selector: {error}"
                )),
            },
        }
    }

    pub(crate) fn selects(&self, deployment: &DeploymentView) -> bool {
        match self {
            Self::Name(name) => *name == deployment.kind.qualified(&deployment.name),
            Self::Labels(selector) => {
                deployment.kind == WorkloadKind::Deployment && selector.matches(&deployment.labels)
            }
            Self::Invalid(_) => false,
        }
    }
}

impl Policy {
    /// Returns the stored `Protected` condition, unless the spec has changed since.
    pub fn stored_protected(&self) -> Option<Stored<'_>> {
        let mut conditions = self.status.iter().flat_map(|status| &status.conditions);
        let stored = conditions.find(|it| {
            it.type_ == "Protected" && it.observed_generation == Some(self.generation)
        })?;
        Some(Stored {
            is_true: stored.status == "True",
            reason: &stored.reason,
            message: &stored.message,
        })
    }
}

/// A Deployment and the state that determines how its handovers work.
#[derive(Clone, Debug)]
pub struct SelectedWorkload<'a> {
    pub deployment: &'a DeploymentView,
    /// The Deployment's protection settings, if it is protected.
    pub protection: Option<Protection>,
    /// The autoscaler that controls its replica count, if any.
    pub autoscaler: Option<&'a AutoscalerView>,
    exclusive_claim: Option<&'a str>,
    pods: Vec<&'a PodView>,
    /// A busy rule that selects one of its pods.
    busy_rule: Option<&'a str>,
    /// The holds whose pods exist and are not terminating.
    live_holds: Vec<&'a HoldView>,
}

impl SelectedWorkload<'_> {
    /// Combines the result of the workload's dry runs with what its pods show.
    pub fn evidence<'a>(&'a self, writes: Option<&'a Writes>, now: Timestamp) -> Evidence<'a> {
        let observe =
            |it: &Protection| Standby::observe(self.deployment, &self.pods, &it.settings, now);
        Evidence {
            name: &self.deployment.name,
            writes,
            standby: self.protection.as_ref().map_or(Standby::Absent, observe),
        }
    }

    /// Returns the input from which a policy's status is computed.
    pub fn target<'a>(
        &'a self,
        quota_rejection: Option<&'a str>,
        abandon_after: SignedDuration,
        now: Timestamp,
    ) -> policy_status::Target<'a> {
        policy_status::Target {
            quota_rejection,
            abandon_after,
            busy_rule: self.busy_rule,
            exclusive_claim: self.exclusive_claim,
            draining: self
                .live_holds
                .iter()
                .copied()
                .filter(|hold| now < drain::ends_at(hold, abandon_after))
                .collect(),
            deployment: self.deployment,
            protection: self.protection.as_ref(),
            autoscaler: self.autoscaler,
        }
    }
}

/// A policy with the Deployments that it selects, and the policy that governs each.
#[derive(Clone, Debug)]
pub struct PolicyState<'a> {
    pub policy: &'a Policy,
    /// The selected Deployments, sorted by name.
    pub deployments: Vec<SelectedWorkload<'a>>,
    /// The most recently released hold of any selected Deployment.
    pub last_released: Option<&'a HoldView>,
}

/// Derives the qualified name of a new pod's workload from the pod's labels and its ReplicaSet's name, which is
/// `<workload>-<template hash>`. The ReplicaSet can be too new to be cached.
pub fn derive_workload_name<'a>(
    replica_set: &'a str,
    label: impl Fn(&str) -> Option<&'a str>,
) -> Option<Cow<'a, str>> {
    let Parent { kind, name } = Parent::derive(replica_set, label)?;
    Some(match kind {
        ParentKind::Deployment => WorkloadKind::Deployment.qualified(name),
        ParentKind::Rollout => WorkloadKind::Rollout.qualified(name),
    })
}

impl State {
    pub(super) fn protection(
        &self,
        deployment: &DeploymentView,
        default: &DefaultPolicy,
    ) -> Option<Protection> {
        if self
            .ignored_namespaces
            .contains(deployment.namespace.as_str())
        {
            return None;
        }
        let policies: Vec<&PolicyView> = self
            .policies
            .get(deployment.namespace.as_str())
            .into_iter()
            .flat_map(|policies| policies.values())
            .filter(|policy| policy.target.selects(deployment))
            .map(|policy| &policy.view)
            .collect();
        let autoscaler = self
            .autoscalers
            .governing(&WorkloadKey::for_workload(deployment));
        protection(deployment, &policies, default, autoscaler)
    }

    fn selected<'a>(
        &'a self,
        deployment: &'a DeploymentView,
        default: &DefaultPolicy,
        rules: &'a [Rule],
    ) -> SelectedWorkload<'a> {
        let key = WorkloadKey::for_workload(deployment);
        let has_live_pod = |hold: &&HoldView| {
            self.pod_of_uid(
                &hold.namespace,
                &hold.spec.victim_name,
                &hold.spec.victim_uid,
            )
            .is_some_and(|pod| !pod.terminating)
        };
        let pods = self.pods_of(&self.replica_sets_of(deployment));
        let rule_index = pods
            .iter()
            .filter_map(|pod| Some(self.busy.governed(&pod.namespace, &pod.name)?.0))
            .min();
        SelectedWorkload {
            busy_rule: rule_index
                .and_then(|index| rules.get(index))
                .map(|rule| rule.spec.name.as_str()),
            pods,
            exclusive_claim: self.exclusive_claim(deployment),
            live_holds: self.holds_of(&key).filter(has_live_pod).collect(),
            deployment,
            protection: self.protection(deployment, default),
            autoscaler: self.autoscalers.governing(&key),
        }
    }

    pub(super) fn holds_of<'a>(
        &'a self,
        key: &WorkloadKey,
    ) -> impl Iterator<Item = &'a HoldView> + use<'a> {
        let names = self.holds_by_workload.get(key).into_iter().flatten();
        let holds_in_namespace = self.holds.get(&key.namespace);
        names.filter_map(move |name| holds_in_namespace?.get(name))
    }

    /// Returns the workloads with a handover in progress: those with holds, or with a surge to revert. A workload can
    /// appear twice.
    pub(super) fn workloads_in_handover(&self) -> impl Iterator<Item = &WorkloadKey> {
        self.holds_by_workload.keys().chain(&self.surged)
    }

    fn replica_sets_of(&self, deployment: &DeploymentView) -> Vec<&ReplicaSetView> {
        let names = self
            .sets_by_deployment
            .get(deployment.uid.as_str())
            .into_iter()
            .flatten();
        names
            .filter_map(|name| get(&self.replica_sets, &deployment.namespace, name))
            .collect()
    }

    fn pods_of(&self, replica_sets: &[&ReplicaSetView]) -> Vec<&PodView> {
        let pods = replica_sets.iter().flat_map(|set| {
            let names = self.pods_by_set.get(&*set.uid).into_iter().flatten();
            names.filter_map(|name| get(&self.pods, &set.namespace, name))
        });
        pods.map(|pod| &**pod).collect()
    }

    /// Returns the Deployment with its ReplicaSets and pods, sorted by name.
    pub(super) fn workload<'a>(&'a self, deployment: &'a DeploymentView) -> Workload<'a> {
        let replica_sets = self.replica_sets_of(deployment);
        let pods = self.pods_of(&replica_sets);
        let key = WorkloadKey::for_workload(deployment);
        // After a hold is released, its node can receive pods again, unless the node also has a removal signal.
        let held_pod_nodes = self
            .holds_of(&key)
            .filter(|hold| !hold.status.phase.is_released())
            .map(|hold| hold.spec.victim_node.as_str())
            .filter(|node| !node.is_empty());
        let autoscaler = self.autoscalers.governing(&key);
        let node_removals = self.node_removals(&pods);
        let being_removed = node_removals
            .iter()
            .filter(|(_, removal)| !removal.soft)
            .map(|(node, _)| *node);
        let leaving_nodes: BTreeSet<&str> = being_removed.chain(held_pod_nodes).collect();
        let nodes = pods.iter().filter_map(|pod| pod.node.as_deref());
        let unreachable_nodes = nodes
            .filter(|node| self.nodes.is_unreachable(node))
            .collect();
        let exclusive_claim = self.exclusive_claim(deployment);
        Workload {
            deployment,
            replica_sets,
            pods,
            leaving_nodes,
            node_removals,
            autoscaler,
            unreachable_nodes,
            exclusive_claim,
        }
    }

    /// Returns whether node removal can start a handover: the Deployment uses that trigger, and one of its pods is on a
    /// node that is being removed or may be removed soon.
    fn node_removal_can_start_handover(
        &self,
        deployment: &DeploymentView,
        default: &DefaultPolicy,
    ) -> bool {
        // This runs for almost every change in the cluster, so check the rarest condition first.
        let starts_on_node_removal =
            |protection: Protection| protection.settings.trigger == Trigger::OnNodeRemoval;
        !self.node_removals.is_empty()
            && self
                .protection(deployment, default)
                .is_some_and(starts_on_node_removal)
            && !self.workload(deployment).node_removals.is_empty()
    }

    pub(super) fn deployment_of<'a>(&'a self, pod: &PodView) -> Option<&'a DeploymentView> {
        let uid = self.set_owner.get(pod.replica_set.as_deref()?)?;
        let key = self.deployment_names.get(uid)?;
        get(&self.deployments, &key.namespace, &key.name)
    }

    pub(super) fn handover_hold(&self, pod: &PodView) -> Option<&HoldView> {
        get(
            &self.holds,
            &pod.namespace,
            &hold_name(HoldReason::Handover, &pod.name, &pod.uid),
        )
        .filter(|hold| hold.spec.victim_uid == *pod.uid)
    }

    fn pod_of_uid(&self, namespace: &str, name: &str, uid: &str) -> Option<&PodView> {
        get(&self.pods, namespace, name)
            .map(|pod| &**pod)
            .filter(|pod| &*pod.uid == uid)
    }
}

impl Index {
    /// Calls `query` with the facts about a pod that is being evicted. `synced` is copied into the facts.
    pub fn with_eviction_facts<R>(
        &self,
        namespace: &str,
        name: &str,
        default: &DefaultPolicy,
        synced: bool,
        query: impl FnOnce(&Facts<'_>) -> R,
    ) -> R {
        let state = self.state.read();
        let Some(victim) = get(&state.pods, namespace, name) else {
            return query(&Facts {
                synced,
                ..Facts::default()
            });
        };
        let deployment = state.deployment_of(victim);
        let protection = deployment.and_then(|deployment| state.protection(deployment, default));
        let workload = deployment
            .filter(|_| protection.is_some())
            .map(|deployment| state.workload(deployment));
        let hold = state.handover_hold(victim);
        let opt_in_error = if protection.is_none() {
            state.annotation_error_for(victim)
        } else {
            None
        };
        let controller = self
            .controller
            .as_deref()
            .and_then(|key| get(&state.deployments, &key.namespace, &key.name));
        query(&Facts {
            opt_in_error: opt_in_error.as_deref(),
            controller_is_stopped: controller.is_some_and(|controller| controller.replicas == 0),
            synced,
            victim: Some(victim),
            workload: workload.as_ref(),
            protection: protection.as_ref(),
            hold,
        })
    }

    /// Calls `query` with a workload whose handover is in progress or can start because of node removal. Returns `None`
    /// if the workload has no holds, no surge, and no pod whose node's removal can start a handover.
    pub fn with_workload<R>(
        &self,
        key: &WorkloadKey,
        default: &DefaultPolicy,
        query: impl FnOnce(
            Option<&Workload<'_>>,
            Option<&Protection>,
            Vec<(&HoldView, Option<&PodView>)>,
        ) -> R,
    ) -> Option<R> {
        let state = self.state.read();
        let holds: Vec<_> = state
            .holds_of(key)
            .map(|hold| {
                (
                    hold,
                    state.pod_of_uid(
                        &hold.namespace,
                        &hold.spec.victim_name,
                        &hold.spec.victim_uid,
                    ),
                )
            })
            .collect();
        let deployment = get(&state.deployments, &key.namespace, &key.name);
        if holds.is_empty()
            && !state.surged.contains(key)
            && !deployment.is_some_and(|deployment| {
                state.node_removal_can_start_handover(deployment, default)
            })
        {
            return None;
        }
        let protection = deployment.and_then(|deployment| state.protection(deployment, default));
        let workload = deployment.map(|deployment| state.workload(deployment));
        // A Deployment recreated with the same name is a different workload. The old one's holds treat it as deleted.
        Some(query(workload.as_ref(), protection.as_ref(), holds))
    }

    /// Calls `query` with a Deployment, whether or not it has a handover. Returns `None` if it is not cached.
    pub fn with_deployment<R>(
        &self,
        key: &WorkloadKey,
        default: &DefaultPolicy,
        query: impl FnOnce(&SelectedWorkload<'_>, &Workload<'_>, Vec<&HoldView>) -> R,
    ) -> Option<R> {
        let state = self.state.read();
        let deployment = get(&state.deployments, &key.namespace, &key.name)?;
        let holds = state.holds_of(key).collect();
        Some(query(
            &state.selected(deployment, default, &self.rules),
            &state.workload(deployment),
            holds,
        ))
    }

    /// Calls `query` for each protected workload in a namespace.
    pub fn map_protected<R>(
        &self,
        namespace: &str,
        default: &DefaultPolicy,
        mut query: impl FnMut(&Workload<'_>, Protection) -> R,
    ) -> Vec<R> {
        let state = self.state.read();
        let deployments = state
            .deployments
            .get(namespace)
            .into_iter()
            .flat_map(HashMap::values);
        let protected = deployments
            .filter_map(|deployment| Some((deployment, state.protection(deployment, default)?)));
        protected
            .map(|(deployment, protection)| query(&state.workload(deployment), protection))
            .collect()
    }

    /// Returns a copy of the pod's Deployment or Rollout, whether or not it is protected.
    pub fn workload_of_pod(&self, namespace: &str, name: &str) -> Option<DeploymentView> {
        let state = self.state.read();
        state
            .deployment_of(get(&state.pods, namespace, name)?)
            .cloned()
    }

    /// Returns the name of the pod that stands for the workload's replacement pod in a quota check.
    pub fn quota_sample(&self, key: &WorkloadKey) -> Option<Arc<str>> {
        let state = self.state.read();
        let workload = state.workload(get(&state.deployments, &key.namespace, &key.name)?);
        policy_status::quota_sample(&workload).map(|pod| Arc::clone(&pod.name))
    }

    /// Calls `query` with the holds of a new pod's workload (see [`derive_workload_name`]). Returns `None` if no
    /// handover is in progress.
    pub fn with_new_pod_holds<R>(
        &self,
        namespace: &str,
        workload: &str,
        query: impl FnOnce(&HandoverState<'_>) -> R,
    ) -> Option<R> {
        let state = self.state.read();
        let holds: Vec<_> = state
            .holds_of(&WorkloadKey::new(namespace, workload))
            .collect();
        let is_in_progress = holds
            .iter()
            .any(|hold| hold.status.phase != Phase::Completed);
        is_in_progress.then(|| {
            query(&HandoverState {
                holds: &holds,
                leaving_nodes: &state.nodes_being_removed(),
            })
        })
    }

    /// Returns whether a new pod's workload is protected. Returns false if the workload is not cached yet.
    pub fn protects_new_pod(
        &self,
        namespace: &str,
        workload: &str,
        default: &DefaultPolicy,
    ) -> bool {
        let state = self.state.read();
        get(&state.deployments, namespace, workload)
            .is_some_and(|deployment| state.protection(deployment, default).is_some())
    }

    /// Returns the strategy of a new pod's workload, if Belay would hold this eviction client's evictions of its pods.
    pub fn strategy_if_held(
        &self,
        namespace: &str,
        workload: &str,
        default: &DefaultPolicy,
        evictor: &str,
    ) -> Option<Strategy> {
        let state = self.state.read();
        let deployment = get(&state.deployments, namespace, workload)?;
        let selected = state.selected(deployment, default, &self.rules);
        let settings = selected.protection?.settings;
        supported(
            deployment,
            &settings,
            selected.autoscaler,
            selected.exclusive_claim,
        )
        .ok()?;
        (!evictor_matches(&settings.ignore_evictors, evictor)).then_some(deployment.strategy)
    }

    /// Calls `query` for each policy in a namespace, sorted by name.
    pub fn map_policies<R>(
        &self,
        namespace: &str,
        default: &DefaultPolicy,
        mut query: impl FnMut(&PolicyState<'_>) -> R,
    ) -> Vec<R> {
        let state = self.state.read();
        let Some(policies) = state.policies.get(namespace) else {
            return Vec::new();
        };
        let mut policies: Vec<_> = policies.values().collect();
        policies.sort_by(|a, b| a.view.name.cmp(&b.view.name));
        let mut results = Vec::with_capacity(policies.len());
        for policy in policies {
            let in_namespace = state.deployments.get(namespace);
            let mut deployments: Vec<_> = in_namespace
                .into_iter()
                .flat_map(|deployments| deployments.values())
                .filter(|deployment| policy.target.selects(deployment))
                .map(|deployment| state.selected(deployment, default, &self.rules))
                .collect();
            deployments.sort_by(|one, other| one.deployment.name.cmp(&other.deployment.name));
            let last_released = deployments
                .iter()
                .flat_map(|selected| {
                    state.holds_of(&WorkloadKey::for_workload(selected.deployment))
                })
                .filter(|hold| hold.status.released_at.is_some())
                .max_by_key(|hold| (hold.status.released_at, &hold.name));
            results.push(query(&PolicyState {
                policy,
                deployments,
                last_released,
            }));
        }
        results
    }

    /// Enqueues every workload whose handover is in progress or can start because of node removal.
    pub fn enqueue_workloads_with_holds(&self) {
        self.change(|state, touched| {
            touched.all_with_holds(state, None);
            state.enqueue_marked_pods(touched);
            state.enqueue_on_leaving_nodes(touched);
        });
    }

    /// Enqueues every policy and every opt-in annotation.
    pub fn enqueue_policies(&self) {
        let Some(dirty) = &self.dirty else { return };
        let namespaces: BTreeSet<_> = {
            let state = self.state.read();
            state
                .policies
                .keys()
                .chain(state.deployments.keys())
                .chain(state.stateful_sets.keys())
                .cloned()
                .collect()
        };
        for namespace in namespaces {
            dirty.mark_policies(&namespace);
        }
    }

    /// Counts the policies that report `Protected: False`, by reason.
    pub fn unprotected_policies(&self) -> BTreeMap<String, i64> {
        let state = self.state.read();
        let statuses = state
            .policies
            .values()
            .flat_map(|policies| policies.values())
            .filter_map(|it| it.status.as_ref());
        let mut counts = BTreeMap::new();
        for condition in statuses.flat_map(|status| &status.conditions) {
            if condition.type_ == "Protected" && condition.status == "False" {
                *counts.entry(condition.reason.clone()).or_default() += 1;
            }
        }
        counts
    }

    /// Returns the number of holds in each phase, and the earliest deadline of an unreleased hold.
    pub fn hold_phases(&self) -> ([(&'static str, i64); 4], Option<Timestamp>) {
        let state = self.state.read();
        let mut counts = [
            Phase::Pending,
            Phase::Active,
            Phase::Released,
            Phase::Completed,
        ]
        .map(|phase| (phase.as_str(), 0));
        let mut deadline: Option<Timestamp> = None;
        for hold in state.holds.values().flat_map(HashMap::values) {
            let phase = hold.status.phase;
            for (name, count) in &mut counts {
                *count += i64::from(*name == phase.as_str());
            }
            if !phase.is_released() {
                deadline = Some(deadline.map_or(hold.spec.deadline, |earliest| {
                    earliest.min(hold.spec.deadline)
                }));
            }
        }
        (counts, deadline)
    }
}
