//! Projects an Argo Rollout to the Deployment that it resembles between rollouts (argoproj/argo-rollouts
//! `pkg/apis/rollouts/v1alpha1/types.go`).

use belay_holds::node_affinity::ROLLOUT_HASH_LABEL;
use belay_holds::view::{DeploymentView, GroupKind, WorkloadKind};
use belay_kube_rules::annotations::DEPLOYMENT_REVISION;
use belay_objects::{IntOrText, RollingUpdate, Strategy, Workload, WorkloadSpec};
use kube::api::DynamicObject;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::project;
use crate::subset::DeploymentSubset;

/// Returns the group and kind of an Argo Rollout.
pub fn kind() -> GroupKind {
    GroupKind::new("argoproj.io", "Rollout")
}

/// A Rollout. It has its own type so that a re-list of this kind does not replace the Deployments.
#[derive(Clone, Debug)]
pub struct Rollout(pub DeploymentView);

/// Parses a field, or returns its default if it is absent or malformed.
fn field<'a, T: Deserialize<'a> + Default>(value: &'a Value) -> T {
    T::deserialize(value).unwrap_or_default()
}

/// Projects a Rollout from the API server.
pub fn rollout(object: &DynamicObject) -> Rollout {
    // The CRD does not validate all of the template, so a malformed one must not hide the other fields.
    let spec: WorkloadSpec<IgnoredAny> = field(&object.data["spec"]);
    from_subset(DeploymentSubset {
        metadata: object.metadata.clone(),
        spec: spec.map_template(|_| field(&object.data["spec"]["template"])),
        status: field(&object.data["status"]),
    })
}

/// Projects a Rollout from a snapshot.
pub fn from_workload(rollout: &Workload) -> Rollout {
    from_subset(rollout.into())
}

/// While a Rollout's current revision is not the stable one, it is treated as paused. Without a canary strategy, it is
/// treated as blue-green, which makes no pod unavailable.
fn from_subset(mut subset: DeploymentSubset) -> Rollout {
    let annotations = subset.metadata.annotations.get_or_insert_default();
    annotations.remove(DEPLOYMENT_REVISION);
    subset.status.conditions.clear();

    let blue_green = RollingUpdate {
        max_unavailable: Some(IntOrText::Int(0)),
        ..RollingUpdate::default()
    };
    let spec = &mut subset.spec;
    spec.paused = Some(subset.status.stable_hash != subset.status.current_pod_hash);
    spec.strategy = Strategy {
        rolling_update: spec.strategy.canary.take().or(Some(blue_green)),
        ..Strategy::default()
    };

    let view = project::deployment(&subset);
    // With `workloadRef`, the selector can be on the referenced Deployment instead.
    let query = if view.query.is_empty() {
        ROLLOUT_HASH_LABEL.to_owned()
    } else {
        view.query
    };
    Rollout(DeploymentView {
        kind: WorkloadKind::Rollout,
        query,
        ..view
    })
}
