//! Projects a pod to the facts that the rules of eviction clients read.

use std::collections::BTreeMap;

use belay_core::taints::DISRUPTED;
use belay_decide::removers::{Budgets, PodFacts, Stage};
use belay_decide::view::PodPhase;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::annotation;
use super::busy::MIRROR_ANNOTATION;
use crate::watch::subset::PodSubset;

/// The default of `terminationGracePeriodSeconds`.
const GRACE_SECONDS: i64 = 30;

static EMPTY_MAP: BTreeMap<String, String> = BTreeMap::new();

/// Projects a Pod. Assumes that it has no volumes, tolerations or PodDisruptionBudgets, that its controller exists, and
/// that its eviction would be allowed.
pub fn pod(pod: &PodSubset, now: Timestamp) -> PodFacts<'_> {
    let meta = &pod.metadata;
    let controller = meta.owner_references.iter().flatten().find(|owner| owner.controller == Some(true));
    let grace = SignedDuration::from_secs(pod.spec.termination_grace_period_seconds.unwrap_or(GRACE_SECONDS));
    let deleted = meta.deletion_timestamp.as_ref();
    PodFacts {
        namespace: meta.namespace.as_deref().unwrap_or_default(),
        labels: meta.labels.as_ref().unwrap_or(&EMPTY_MAP),
        annotations: meta.annotations.as_ref().unwrap_or(&EMPTY_MAP),
        controller_kind: controller.map(|owner| owner.kind.as_str()),
        controller_is_missing: false,
        stage: match PodPhase::parse(pod.status.phase.as_deref()) {
            PodPhase::Succeeded | PodPhase::Failed => Stage::Finished,
            _ if deleted.is_some() => Stage::Terminating,
            _ => Stage::Active,
        },
        is_mirror: annotation(meta, MIRROR_ANNOTATION).is_some(),
        tolerates_disruption: false,
        local_volumes: &[],
        budgets: Budgets::None,
        priority: pod.spec.priority.unwrap_or(0),
        created: meta.creation_timestamp.as_ref().map_or(now, |time| time.0),
        started: pod.status.start_time.as_ref().map(|time| time.0),
        overdue_at: deleted.map(|time| time.0.saturating_add(grace).unwrap_or(Timestamp::MAX)),
        held: false,
    }
}

/// Returns whether any toleration matches `karpenter.sh/disrupted:NoSchedule`, which has no value (`k8s.io/api`
/// `core/v1/toleration.go`, `ToleratesTaint`).
pub fn tolerates_disruption(tolerations: &[Value]) -> bool {
    tolerations.iter().any(|toleration| {
        let [key, effect, operator, value] =
            ["key", "effect", "operator", "value"].map(|field| toleration[field].as_str().unwrap_or_default());
        matches!(key, "" | DISRUPTED)
            && matches!(effect, "" | "NoSchedule")
            && (operator == "Exists" || value.is_empty())
    })
}
