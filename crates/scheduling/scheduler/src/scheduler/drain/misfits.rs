//! Checks what one node offers to a set of pods, regardless of where they run now.

use belay_objects::quantity::humanize;

use super::Placer;
use crate::ids::{NodeId, PodId};
use crate::scheduler::filters::Filter;

/// The filters that depend only on a node's labels and taints.
const NODE_FILTERS: [Filter; 3] = [Filter::Taints, Filter::NodeAffinity, Filter::VolumeAffinity];

impl Placer<'_> {
    /// See [`crate::drain::DrainState::misfits`].
    pub(crate) fn misfits(&self, node: NodeId, pods: &[PodId]) -> Vec<Option<String>> {
        let mut free = self.cluster.allocatables[node].to_vec();
        let mut causes = Vec::new();
        for &pod in pods {
            let mismatch = self.mismatch(pod, node);
            causes.push(mismatch.or_else(|| self.reserve(pod, &mut free).err()));
        }
        causes
    }

    fn mismatch(&self, pod: PodId, node: NodeId) -> Option<String> {
        let levels = self.scheduler.state.levels();
        let cycle = self.scheduler.cycle(pod, levels.required(pod));
        let (filter, _) = cycle
            .passing_by_filter()
            .into_iter()
            .find(|(filter, passing)| NODE_FILTERS.contains(filter) && !passing.contains(node))?;
        Some(cycle.refusal_message(filter, &[node]))
    }

    /// Subtracts the pod's requests from `free`, or describes the first one that exceeds it.
    fn reserve(&self, pod: PodId, free: &mut [i64]) -> Result<(), String> {
        let cluster = self.cluster;
        let requests = &cluster.shape(&cluster.pods[pod]).requests;
        for &(resource, amount) in requests {
            let index = usize::from(resource.0);
            if amount > free[index] {
                let name = cluster.text(cluster.resources[index]);
                return Err(format!(
                    "insufficient {name}: {} requested, {} available",
                    humanize(name, amount),
                    humanize(name, free[index])
                ));
            }
        }

        for &(resource, amount) in requests {
            free[usize::from(resource.0)] -= amount;
        }
        Ok(())
    }
}
