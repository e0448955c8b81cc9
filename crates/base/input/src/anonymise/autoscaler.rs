//! Anonymizes Cluster Autoscaler's node groups.
//!
//! A node is matched to its group by their names, which no longer resemble each other afterwards. So each node gets an
//! annotation with its group.

use belay_objects::{Annotations, AutoscalerGroup, Kind, Meta};
use serde::Deserialize as _;
use serde_json::Value;

use super::Names;

/// The groups in the status ConfigMap and in the autoscaler's flags.
pub(super) struct NodeGroups(Vec<AutoscalerGroup>);

impl NodeGroups {
    pub(super) fn new(status: Option<&str>) -> Self {
        Self(status.map(AutoscalerGroup::from_status).unwrap_or_default())
    }

    /// Records the groups in a pod's `--nodes` flags.
    pub(super) fn record(&mut self, object: &Value) {
        let Some(containers) = object["spec"]["containers"].as_array() else {
            return;
        };

        let groups = containers
            .iter()
            .filter_map(|container| container["args"].as_array())
            .flatten()
            .filter_map(Value::as_str)
            .filter_map(AutoscalerGroup::from_flag);
        self.0.extend(groups);
    }

    /// Annotates a node with its group. Call this before the node is renamed.
    pub(super) fn annotate(&self, kind: Kind, object: &mut Value) {
        if kind == Kind::Node
            && let Ok(meta) = Meta::deserialize(&object["metadata"])
            && let Some(index) = AutoscalerGroup::position(&self.0, &meta, meta.pool_name())
        {
            object["metadata"]["annotations"][Annotations::AUTOSCALER_GROUP] =
                self.0[index].name.as_str().into();
        }
    }
}

/// Returns the status with only the replaced names, the sizes and the health of its groups. Errors are omitted.
pub(super) fn renamed_status(status: &str, names: &mut Names) -> String {
    let mut groups = AutoscalerGroup::from_status(status);
    for group in &mut groups {
        group.name = names.name(&group.name);
    }
    AutoscalerGroup::to_status(&groups)
}

/// Replaces the name in `--nodes`. The other retained flags have only numbers, durations and keywords.
pub(super) fn renamed_flag(flag: &str, names: &mut Names) -> String {
    let Some(mut group) = AutoscalerGroup::from_flag(flag) else {
        return flag.to_owned();
    };
    group.name = names.name(&group.name);
    group.to_flag()
}
