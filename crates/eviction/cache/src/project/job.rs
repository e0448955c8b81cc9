//! Projects the job of a pod whose `restartPolicy` lets it end.

use belay_holds::view::{Job, JobKind, PackedLabels, PodPhase, RunningJob};
use belay_kube_rules::annotations::SAFE_TO_EVICT;
use belay_kube_rules::duration::saturating_seconds;
use jiff::Timestamp;

use super::startup::finished_at;
use super::{annotation, busy, creation_time, deletion_start, node_name};
use crate::subset::PodSubset;

pub(super) fn view(pod: &PodSubset) -> Option<Job> {
    let can_end = matches!(
        pod.spec.restart_policy.as_deref(),
        Some("Never" | "OnFailure")
    );
    if !can_end || node_name(pod).is_none() {
        return None;
    }

    if PodPhase::parse(pod.status.phase.as_deref()).is_finished() {
        let second = saturating_seconds(ended_at(pod)?.as_second());
        Some(Job::Ended { second })
    } else {
        Some(Job::Running(Box::new(running(pod))))
    }
}

/// Returns when the last container exited, unless the pod's deletion stopped it.
fn ended_at(pod: &PodSubset) -> Option<Timestamp> {
    let exits = pod.status.container_statuses.iter().filter_map(finished_at);
    let ended_at = exits.max().unwrap_or(creation_time(&pod.metadata));

    let was_stopped = deletion_start(&pod.metadata).is_some_and(|at| ended_at >= at);
    (!was_stopped).then_some(ended_at)
}

fn running(pod: &PodSubset) -> RunningJob {
    let meta = &pod.metadata;
    let controller = busy::controller(meta);
    let owner = controller
        .as_ref()
        .map(|it| (&*it.kind.group, &*it.kind.kind));
    let label = |key: &str| meta.labels.as_ref()?.get(key).map(String::as_str);

    RunningJob {
        kind: JobKind::of(owner, label),
        started_at: pod
            .status
            .start_time
            .as_ref()
            .map_or(creation_time(meta), |time| time.0),
        is_safe_to_evict: annotation(meta, SAFE_TO_EVICT) == Some("true"),
        labels: PackedLabels::new(meta.labels.iter().flatten()),
    }
}
