//! The pods and workloads that the watches have reported.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use belay_cluster::cache::index::{Index, IndexSink, WorkloadKey};
use belay_cluster::watch::Sink;
use belay_core::quorum;
use belay_decide::handover::Workload;
use belay_forecast::WorkloadId;
use jiff::Timestamp;

use super::outages::Outages;
use crate::pod::Pod;
use crate::protocol::Change;
use crate::scale::Scale;

/// Pods by `NAMESPACE/NAME`.
type Pods = BTreeMap<String, Rc<Pod>>;

#[derive(Default)]
pub(super) struct Cache {
    index: Index,
    stateful_sets: BTreeMap<WorkloadId, Scale>,
    /// Each pod, and since when it has been on its node in its current phase.
    pods: BTreeMap<String, (Rc<Pod>, Timestamp)>,
    by_node: BTreeMap<String, Pods>,
    by_workload: BTreeMap<WorkloadId, Pods>,
    unready: Pods,
    /// The pre-pull pods, which the other fields omit.
    pub(super) pre_pulls: Pods,
    /// When a pod of each workload last changed in a way that can end a finding.
    changed_at: BTreeMap<WorkloadId, Timestamp>,
    /// The workloads that the run has moved.
    pub(super) outages: BTreeMap<WorkloadId, Outages>,
    /// The starts of an earlier attempt's outages, until the first list shows which of them continue.
    pub(super) earlier_outages: BTreeMap<WorkloadId, Timestamp>,
}

impl Cache {
    /// Applies a change of ReplicaSets or Deployments.
    pub(super) fn update_index<V>(&mut self, change: Change<V>)
    where
        IndexSink: Sink<V>,
    {
        let mut sink = IndexSink(self.index.clone());
        match change {
            Change::Listed(objects) => sink.replace(objects),
            Change::Applied(object) => sink.apply(*object),
            Change::Deleted(object) => sink.delete(*object),
        }
    }

    pub(super) fn update_stateful_sets(&mut self, change: Change<(WorkloadId, Scale)>) {
        match change {
            Change::Listed(sets) => self.stateful_sets = sets.into_iter().collect(),
            Change::Applied(set) => self.stateful_sets.extend([*set]),
            Change::Deleted(set) => {
                self.stateful_sets.remove(&set.0);
            }
        }
    }

    pub(super) fn update_pods(&mut self, change: Change<Pod>, now: Timestamp) {
        match change {
            Change::Listed(pods) => self.replace_pods(pods, now),
            Change::Applied(pod) if pod.pull.is_some() => {
                self.pre_pulls.insert(pod.name(), pod.into());
            }
            Change::Deleted(pod) if pod.pull.is_some() => {
                self.pre_pulls.remove(&pod.name());
            }
            Change::Applied(pod) => {
                let workload = pod.workload.clone();
                self.update_index(Change::Applied(Box::new(pod.view.clone())));
                self.insert(*pod, now);
                self.measure(&workload, now);
            }
            Change::Deleted(pod) => {
                self.update_index(Change::Deleted(Box::new(pod.view.clone())));
                self.delete(&pod.name(), now);
                self.measure(&pod.workload, now);
            }
        }
    }

    fn replace_pods(&mut self, mut pods: Vec<Pod>, now: Timestamp) {
        let pre_pulls = pods.extract_if(.., |pod| pod.pull.is_some());
        self.pre_pulls = pre_pulls.map(|pod| (pod.name(), Rc::new(pod))).collect();

        self.update_index(Change::Listed(
            pods.iter().map(|pod| pod.view.clone()).collect(),
        ));

        let mut deleted: BTreeSet<String> = self.pods.keys().cloned().collect();
        for pod in pods {
            deleted.remove(&pod.name());
            self.insert(pod, now);
        }
        for name in deleted {
            self.delete(&name, now);
        }

        for (workload, since) in std::mem::take(&mut self.earlier_outages) {
            if self.ready_pods(&workload) == 0 {
                let outages = self.outages.entry(workload).or_default();
                outages.without_pod.since = Some(since.min(now));
                outages.began_earlier = true;
            }
        }
        for workload in self.outages.keys().cloned().collect::<Vec<_>>() {
            self.measure(&workload, now);
        }
    }

    fn insert(&mut self, pod: Pod, now: Timestamp) {
        let name = pod.name();
        let previous = self.remove(&name).filter(|(old, _)| {
            old.uid() == pod.uid()
                && old.view.node == pod.view.node
                && old.view.phase == pod.view.phase
        });
        let is_unchanged = previous
            .as_ref()
            .is_some_and(|(old, _)| old.is_ready() == pod.is_ready() && old.labels == pod.labels);
        if !is_unchanged {
            self.changed_at.insert(pod.workload.clone(), now);
        }

        let pod = Rc::new(pod);
        if let Some(node) = &pod.view.node {
            self.by_node
                .entry(node.to_string())
                .or_default()
                .insert(name.clone(), Rc::clone(&pod));
        }
        if pod.view.is_active() && pod.view.unready_since.is_some() {
            self.unready.insert(name.clone(), Rc::clone(&pod));
        }
        self.by_workload
            .entry(pod.workload.clone())
            .or_default()
            .insert(name.clone(), Rc::clone(&pod));
        self.pods
            .insert(name, (pod, previous.map_or(now, |(_, since)| since)));
    }

    fn delete(&mut self, name: &str, now: Timestamp) {
        if let Some((pod, _)) = self.remove(name) {
            self.changed_at.insert(pod.workload.clone(), now);
        }
    }

    fn remove(&mut self, name: &str) -> Option<(Rc<Pod>, Timestamp)> {
        let (pod, since) = self.pods.remove(name)?;
        let neighbors = pod
            .view
            .node
            .as_deref()
            .and_then(|node| self.by_node.get_mut(node));
        let siblings = self.by_workload.get_mut(&pod.workload);
        for pods in [neighbors, siblings, Some(&mut self.unready)]
            .into_iter()
            .flatten()
        {
            pods.remove(name);
        }
        Some((pod, since))
    }

    fn measure(&mut self, workload: &WorkloadId, now: Timestamp) {
        if let Some(mut outages) = self.outages.get(workload).copied() {
            outages.measure(self.ready_pods(workload), now);
            self.outages.insert(workload.clone(), outages);
        }
    }

    /// Starts to measure a workload's outages.
    pub(super) fn track_outages(&mut self, workload: &WorkloadId) {
        let majority = self
            .scale(workload)
            .and_then(|scale| quorum::majority(scale.members as usize));
        self.outages.entry(workload.clone()).or_default().majority = majority.unwrap_or(0);
    }

    pub(super) fn pod(&self, name: &str) -> Option<&Rc<Pod>> {
        self.pods.get(name).map(|(pod, _)| pod)
    }

    /// Returns whether the pod has been on its node, in its current phase, since this time.
    pub(super) fn was_present_at(&self, pod: &Pod, time: Timestamp) -> bool {
        self.pods
            .get(&pod.name())
            .is_some_and(|(_, since)| *since <= time)
    }

    pub(super) fn has_changed_since(&self, workload: &WorkloadId, time: Timestamp) -> bool {
        self.changed_at.get(workload).is_some_and(|at| *at > time)
    }

    pub(super) fn pods_on<'a>(
        &'a self,
        node: &str,
    ) -> impl Iterator<Item = &'a Rc<Pod>> + Clone + use<'a> {
        self.by_node.get(node).into_iter().flat_map(Pods::values)
    }

    pub(super) fn pods_of<'a>(
        &'a self,
        workload: &WorkloadId,
    ) -> impl Iterator<Item = &'a Rc<Pod>> + use<'a> {
        self.by_workload
            .get(workload)
            .into_iter()
            .flat_map(Pods::values)
    }

    pub(super) fn active_pods<'a>(
        &'a self,
        workload: &WorkloadId,
    ) -> impl Iterator<Item = &'a Rc<Pod>> + use<'a> {
        self.pods_of(workload).filter(|pod| pod.view.is_active())
    }

    pub(super) fn ready_pods(&self, workload: &WorkloadId) -> usize {
        self.active_pods(workload)
            .filter(|pod| pod.is_ready())
            .count()
    }

    /// Returns ` (POD: PROBLEM)` if a pod of the workload reports a problem, and otherwise nothing.
    pub(super) fn describe_problem(&self, workload: &WorkloadId) -> String {
        let problem = self.active_pods(workload).find_map(|pod| {
            let problem = pod.view.problem.as_ref()?;
            Some(format!(" ({}: {problem})", pod.view.name))
        });
        problem.unwrap_or_default()
    }

    /// Returns how many pods of each workload have become unready since this time.
    pub(super) fn unready_since(&self, time: Timestamp) -> BTreeMap<WorkloadId, u32> {
        let mut counts = BTreeMap::new();
        for pod in self
            .unready
            .values()
            .filter(|pod| pod.view.unready_since >= Some(time))
        {
            *counts.entry(pod.workload.clone()).or_default() += 1;
        }
        counts
    }

    /// Calls `query` with a workload, if it is an existing Deployment.
    pub(super) fn with_deployment<R>(
        &self,
        workload: &WorkloadId,
        query: impl FnOnce(&Workload<'_>) -> R,
    ) -> Option<R> {
        let (namespace, name) = workload.as_deployment()?;
        self.index.with_deployment(
            &WorkloadKey::new(namespace, name),
            &<_>::default(),
            |_, workload, _| query(workload),
        )
    }

    pub(super) fn scale(&self, workload: &WorkloadId) -> Option<Scale> {
        self.with_deployment(workload, |workload| {
            Scale::of_deployment(workload.deployment)
        })
        .or_else(|| self.stateful_sets.get(workload).copied())
    }
}
