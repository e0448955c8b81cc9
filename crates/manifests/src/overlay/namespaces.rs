//! Detects manifests that were probably meant for another namespace. `helm template` often omits the namespace.

use std::collections::{BTreeMap, BTreeSet};

use belay_core::wording::list_at_most;
use belay_objects::{Kind, RelatedKind};
use belay_plan_types::{Warning, WarningReason};
use belay_snapshot::{Cause, Cluster};

use crate::limits::MAX_LISTED;
use crate::manifest_object::ManifestId;

/// Returns a warning if an object that is `missing` in `default` or in the `assumed` namespace exists in another one.
pub(super) fn misplaced<'a>(
    missing: impl Iterator<Item = &'a ManifestId>,
    assumed: Option<&str>,
    cluster: &Cluster,
) -> Result<Option<Warning>, Cause> {
    let missing = missing.filter(|id| id.namespace == "default" || assumed == Some(&id.namespace));
    let missing: BTreeMap<(&str, &str), &ManifestId> =
        missing.map(|id| ((&*id.kind, &*id.name), id)).collect();
    if missing.is_empty() {
        return Ok(None);
    }
    let mut found = BTreeSet::new();
    let mut observe = |kind: &str, namespace: &str, name: &str| {
        let id = missing
            .get(&(kind, name))
            .filter(|id| id.namespace != namespace);
        found.extend(id.map(|id| (id.to_string(), namespace.to_owned())));
    };
    for kind in [
        RelatedKind::Deployment,
        RelatedKind::StatefulSet,
        RelatedKind::Rollout,
    ] {
        for workload in cluster.related.workloads(kind) {
            observe(
                kind.name(),
                &workload.metadata.namespace,
                &workload.metadata.name,
            );
        }
    }
    for object in
        cluster.select(|kind, _, _| matches!(kind, Kind::DaemonSet | Kind::PodDisruptionBudget))?
    {
        let metadata = object.metadata();
        observe(object.kind().name(), &metadata.namespace, &metadata.name);
        // A custom resource is not in the input, but its budget is.
        metadata
            .owner_references
            .iter()
            .for_each(|owner| observe(&owner.kind, &metadata.namespace, &owner.name));
    }
    Ok((!found.is_empty()).then(|| {
        let objects = found.iter().map(|(id, namespace)| format!("{id} (exists in {namespace})"));
        let message = format!(
            "Not in the cluster: {}. To check a change to the existing object, pass its namespace to -n.",
            list_at_most(objects, MAX_LISTED)
        );
        Warning::new(WarningReason::UnusedSetting, message).with_objects(found.into_iter().map(|(id, _)| id))
    }))
}
