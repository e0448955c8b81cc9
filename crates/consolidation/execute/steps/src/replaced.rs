//! Counts the replacements of the pods that a command has evicted.

use std::collections::{BTreeMap, BTreeSet};

use super::{Execution, PodView};

/// The pods of one workload that are terminating or have left a command's nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evicted<'a> {
    pub namespace: &'a str,
    /// `KIND/NAME`.
    pub workload: &'a str,
    pub count: usize,
}

/// A workload that has fewer new pods than evicted ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortfall {
    /// The workload's pods that are neither terminating nor finished.
    pub pods: usize,
}

impl Execution {
    /// Returns the workloads of the moved pods that no longer run. `pods` are those on the command's nodes.
    pub fn evicted(&self, pods: &[PodView]) -> Vec<Evicted<'_>> {
        let running: BTreeSet<usize> = self
            .remaining(pods)
            .filter(|(_, pod)| !pod.is_terminating)
            .map(|(index, _)| index)
            .collect();

        let mut counts: BTreeMap<(&str, &str), usize> = BTreeMap::new();
        for (index, pod_move) in self.moves.iter().enumerate() {
            if !running.contains(&index) && !pod_move.workload.is_empty() {
                let workload = (pod_move.namespace(), &*pod_move.workload);
                *counts.entry(workload).or_default() += 1;
            }
        }

        counts
            .into_iter()
            .map(|((namespace, workload), count)| Evicted {
                namespace,
                workload,
                count,
            })
            .collect()
    }

    /// Returns `None` if each evicted pod has a replacement among the workload's unfinished `pods`, or one that has
    /// `succeeded`.
    pub fn shortfall(
        &self,
        evicted: &Evicted<'_>,
        pods: &[PodView],
        succeeded: &[PodView],
    ) -> Option<Shortfall> {
        let replacements = pods
            .iter()
            .chain(succeeded)
            .filter(|pod| self.is_replacement_pod(pod))
            .count();
        if replacements >= evicted.count {
            return None;
        }

        Some(Shortfall {
            pods: pods.iter().filter(|pod| !pod.is_terminating).count(),
        })
    }
}
