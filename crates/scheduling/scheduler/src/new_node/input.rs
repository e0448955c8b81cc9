//! The instance types and DRA objects that are needed to predict new nodes. The `Cluster` does not store them.

use std::collections::BTreeMap;

use belay_messages::ReasonDetail;
use belay_objects::{
    DeviceClass, DeviceTaintRule, InstanceType, ResourceClaim, ResourceClaimTemplate, ResourceSlice,
};

use crate::model::overhead::DaemonOverhead;
use crate::model::saved_nodes::SavedRows;
use crate::model::shape::Shape;
use crate::names::{Name, Names};

/// The input of a `Predictor`, in addition to the `Cluster`. The builder uses it to predict each pool's next node, then
/// returns it so that `belay template` can predict a node from any reference node.
pub(crate) struct PredictorInput {
    pub(crate) devices: DeviceObjects,
    pub(crate) types: Vec<InstanceType>,
    pub(crate) saved: SavedRows,
    /// The files of the saved nodes have ResourceSlices.
    pub(crate) knows_saved_devices: bool,
    /// Runs the scheduler's filters. The scheduler depends on this module, so they cannot be called directly.
    pub(crate) daemon_refusal: fn(&DaemonPod<'_>) -> Option<ReasonDetail>,
}

/// A DaemonSet or static pod that is about to be placed on a new node.
pub(crate) struct DaemonPod<'a> {
    pub(crate) names: &'a Names,
    pub(crate) resources: &'a [Name],
    pub(crate) shape: &'a Shape,
    pub(crate) allocatable: &'a [i64],
    /// What the earlier DaemonSet and static pods use.
    pub(crate) earlier: &'a DaemonOverhead,
}

/// The DRA (`resource.k8s.io`) objects. ResourceClaims and ResourceClaimTemplates are keyed by namespace and name, and
/// the cluster-scoped kinds by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeviceObjects {
    pub(crate) slices: BTreeMap<String, ResourceSlice>,
    pub(crate) claims: BTreeMap<(String, String), ResourceClaim>,
    pub(crate) templates: BTreeMap<(String, String), ResourceClaimTemplate>,
    pub(crate) classes: BTreeMap<String, DeviceClass>,
    pub(crate) taint_rules: BTreeMap<String, DeviceTaintRule>,
}
