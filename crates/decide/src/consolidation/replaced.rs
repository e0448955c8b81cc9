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
        let remaining: BTreeSet<usize> = self
            .remaining(pods)
            .filter(|(_, pod)| !pod.is_terminating)
            .map(|(index, _)| index)
            .collect();
        let mut counts: BTreeMap<(&str, &str), usize> = BTreeMap::new();
        for (index, one) in self.moves.iter().enumerate() {
            if !remaining.contains(&index) && !one.workload.is_empty() {
                *counts
                    .entry((one.namespace_and_name().0, &one.workload))
                    .or_default() += 1;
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
        let new = pods
            .iter()
            .chain(succeeded)
            .filter(|pod| self.is_replacement_pod(pod));
        (new.count() < evicted.count).then(|| Shortfall {
            pods: pods.iter().filter(|pod| !pod.is_terminating).count(),
        })
    }
}
