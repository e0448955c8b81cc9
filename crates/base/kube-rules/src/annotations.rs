//! Well-known annotations. For `karpenter.sh/do-not-disrupt`, see [`crate::do_not_disrupt`].

use std::collections::BTreeMap;

/// Pod annotation read by Cluster Autoscaler (`simulator/drainability/rules/safetoevict`, `utils/drain`).
pub const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

/// Cluster Autoscaler adds no node for a pod that is younger than this duration (`core/static_autoscaler.go`,
/// `filterOutYoungPods`).
pub const POD_SCALE_UP_DELAY: &str = "cluster-autoscaler.kubernetes.io/pod-scale-up-delay";

/// Node annotation that excludes the node from Cluster Autoscaler scale-down (`core/scaledown/eligibility`).
pub const SCALE_DOWN_DISABLED: &str = "cluster-autoscaler.kubernetes.io/scale-down-disabled";

/// Pod annotation that marks the mirror of a static pod.
pub const MIRROR: &str = "kubernetes.io/config.mirror";

/// Pod annotation that orders a ReplicaSet's scale-down. Karpenter also reads it.
pub const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";

/// Pod annotation read by the descheduler (`pkg/framework/plugins/defaultevictor`), which ignores the value.
pub const PREFER_NO_EVICTION: &str = "descheduler.alpha.kubernetes.io/prefer-no-eviction";

/// Node annotation that marks a finished command, if the provider does not let Belay remove
/// [`crate::labels::REPLACEMENT`].
pub const REPLACEMENT_FINISHED: &str = "belay.dev/replacement-finished";

/// Cluster Autoscaler ignores pods below this priority, regardless of their annotations
/// (`--expendable-pods-priority-cutoff`, `core/utils/expendable.go`).
pub const EXPENDABLE_BELOW: i32 = -10;

/// A value of the [`SAFE_TO_EVICT`] annotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SafeToEvict {
    /// The pod can be evicted, regardless of its owner.
    True,
    /// The pod blocks removal of its node.
    False,
    /// The pod blocks removal of its node until it terminates. Requires Cluster Autoscaler 1.36.
    OnCompletion,
}

impl SafeToEvict {
    /// Parses the annotation's value. Returns `None` unless it matches exactly.
    pub fn parse(value: &str) -> Option<Self> {
        [Self::True, Self::False, Self::OnCompletion]
            .into_iter()
            .find(|known| known.as_str() == value)
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::True => "true",
            Self::False => "false",
            Self::OnCompletion => "on-completion",
        }
    }
}

/// The comma-separated reasons of a workload's findings that `belay forecast` accepts.
pub const ACCEPT_FINDINGS: &str = "belay.dev/accept-findings";

/// Opts a workload in to handovers, or a workload or pod out of them.
pub const HANDOVER: &str = "belay.dev/handover";

/// The seconds of the `preStop` sleep that Belay added to a pod, and to its grace period.
pub const PRE_STOP_SECONDS: &str = "belay.dev/pre-stop-seconds";

/// Pod template annotation with which a handover restarts a Deployment.
pub const RESTART: &str = "belay.dev/restart";

/// The number of a revision, on a Deployment and its ReplicaSets.
pub const DEPLOYMENT_REVISION: &str = "deployment.kubernetes.io/revision";

/// The equivalent annotation of Argo Rollouts (`utils/annotations/annotations.go`).
pub const ROLLOUT_REVISION: &str = "rollout.argoproj.io/revision";

/// Pauses a ScaledObject. Any value that does not parse as false is treated as true (`scaledobject_types.go`,
/// `getBoolAnnotation`).
pub const KEDA_PAUSED: &str = "autoscaling.keda.sh/paused";

/// Pauses a ScaledObject at a fixed replica count. Its presence is enough, whatever its value
/// (`scaledobject_types.go`, `NeedToBePausedByAnnotation`).
pub const KEDA_PAUSED_REPLICAS: &str = "autoscaling.keda.sh/paused-replicas";

/// Pod annotation that Karpenter prefers to [`DELETION_COST`].
pub const DISRUPTION_COST: &str = "karpenter.sh/disruption-cost";

/// Marks a PersistentVolumeClaim whose binding is complete.
pub const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";

/// The node for which the volume of a PersistentVolumeClaim is being provisioned.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

/// Marks the default StorageClass.
pub const IS_DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

/// The deprecated annotation that overrides `storageClassName`, on both claims and volumes.
pub const BETA_STORAGE_CLASS: &str = "volume.beta.kubernetes.io/storage-class";

/// The pod annotations with which the Vertical Pod Autoscaler records that it set a pod's resources, at admission and in
/// place.
pub const VPA_MARKS: [&str; 2] = ["vpaUpdates", "vpaInPlaceUpdated"];

/// Cluster API's node annotation with the name of the node's Machine (`MachineAnnotation` in `common_types.go`).
pub const CLUSTER_API_MACHINE: &str = "cluster.x-k8s.io/machine";

/// The API server rejects an object whose annotations exceed 256 KiB in total (`TotalAnnotationSizeLimitB` in
/// `apimachinery/pkg/api/validation`). Belay's annotations need less than 4 KiB.
const MAX_EXISTING_BYTES: usize = 252 << 10;

/// Returns whether Belay can add its annotations to these without exceeding the API server's size limit.
pub fn has_capacity(existing: Option<&BTreeMap<String, String>>) -> bool {
    let entries = existing.into_iter().flatten();
    let bytes: usize = entries.map(|(key, value)| key.len() + value.len()).sum();
    bytes <= MAX_EXISTING_BYTES
}
