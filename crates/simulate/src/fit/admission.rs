//! Finds the pods that are not scheduled, because the API server rejects them or their manifest may be misread.

use std::collections::HashMap;

use belay_plan_types::Reason;

use super::{PodResult, Verdict};
use crate::builder::Targets;
use crate::ids::PodId;
use crate::model::Cluster;
use belay_plan_types::ReasonDetail;

/// Returns the results of the pods in `queue` that are not scheduled. New pods use up quotas in the order of the input.
pub(super) fn exclude_pods(
    cluster: &Cluster,
    queue: &[PodId],
    targets: &mut Targets,
) -> HashMap<PodId, PodResult> {
    let Targets {
        details, quotas, ..
    } = targets;
    let mut pods: Vec<(usize, PodId)> = queue
        .iter()
        .filter_map(|pod| Some((cluster.pods[*pod].target? as usize, *pod)))
        .collect();
    pods.sort_by_key(|(index, _)| (details[*index].workload, *index));
    let mut results = HashMap::new();
    for (index, pod) in pods {
        let target = &details[index];
        let rejection = target
            .creation
            .as_ref()
            .and_then(|creation| quotas.create(creation).err());
        let result = match (rejection, target.unknown_because.clone()) {
            (Some(why), _) => PodResult::refused(Verdict::Rejected, why),
            (None, Some(message)) => PodResult::refused(
                Verdict::Unknown,
                ReasonDetail {
                    reason: Reason::UncertainManifest,
                    message,
                },
            ),
            (None, None) => continue,
        };
        results.insert(pod, result);
    }
    results
}
