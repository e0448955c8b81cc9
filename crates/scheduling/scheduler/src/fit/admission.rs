//! Finds the pods that are not scheduled, because the API server rejects them or their manifest may be misread.

use std::collections::HashMap;

use belay_messages::{Reason, ReasonDetail};

use super::{PodResult, Verdict};
use crate::builder::Targets;
use crate::ids::PodId;
use crate::model::Cluster;

/// Returns the results of the pods in `queue` that admission rejects, or whose manifests make the verdict unknown. New
/// pods use up quotas in the order of the input, except that the DaemonSet pods of a rollout are last.
pub(super) fn exclude_pods(
    cluster: &Cluster,
    queue: &[PodId],
    targets: &mut Targets,
) -> HashMap<PodId, PodResult> {
    let mut pods: Vec<(usize, PodId)> = queue
        .iter()
        .filter_map(|pod| {
            let target = cluster.pods[*pod].target?;
            Some((target as usize, *pod))
        })
        .collect();
    pods.sort_by_key(|(index, _)| (targets.details[*index].workload, *index));

    let mut excluded = HashMap::new();
    for (index, pod) in pods {
        let target = &targets.details[index];
        if let Some(creation) = &target.creation
            && let Err(rejection) = targets.quotas.create(creation)
        {
            excluded.insert(pod, PodResult::refused(Verdict::Rejected, rejection));
        } else if let Some(message) = &target.unknown_because {
            let doubt = ReasonDetail {
                reason: Reason::UncertainManifest,
                message: message.clone(),
            };
            excluded.insert(pod, PodResult::refused(Verdict::Unknown, doubt));
        }
    }
    excluded
}
