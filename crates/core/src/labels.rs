//! Well-known labels of nodes and pods.

pub const HOSTNAME: &str = "kubernetes.io/hostname";

pub const ZONE: &str = "topology.kubernetes.io/zone";

/// The deprecated name of [`ZONE`].
pub const LEGACY_ZONE: &str = "failure-domain.beta.kubernetes.io/zone";

pub const INSTANCE_TYPE: &str = "node.kubernetes.io/instance-type";

/// Purchase option of a Karpenter node: `on-demand`, `spot` or `reserved`.
pub const CAPACITY_TYPE: &str = "karpenter.sh/capacity-type";

/// Labels of control plane nodes. kubeadm used the second one before 1.24.
pub const CONTROL_PLANE: [&str; 2] = ["node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"];

/// Removes a node from the targets of external load balancers.
pub const EXCLUDE_FROM_LOAD_BALANCERS: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// The value of [`EXCLUDE_FROM_LOAD_BALANCERS`] that shows that Belay set the label.
pub const EXCLUDED_BY_BELAY: &str = "belay";

/// Set on a NodeClaim that Belay created, and on its node, until the command finishes.
pub const REPLACEMENT: &str = "belay.dev/replacement";

/// Pod label that changes how Cluster API drains the pod.
pub const CLUSTER_API_DRAIN: &str = "cluster.x-k8s.io/drain";

/// Label that a Deployment's ReplicaSets put on their pods.
pub const TEMPLATE_HASH_LABEL: &str = "pod-template-hash";

/// The equivalent label for a Rollout (argoproj/argo-rollouts `pkg/apis/rollouts/v1alpha1/types.go`,
/// `DefaultRolloutUniqueLabelKey`).
pub const ROLLOUT_HASH_LABEL: &str = "rollouts-pod-template-hash";
