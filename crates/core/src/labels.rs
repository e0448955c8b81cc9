//! Labels that say what and where a node is.

/// Tells a node from all others.
pub const HOSTNAME: &str = "kubernetes.io/hostname";

/// Its zone.
pub const ZONE: &str = "topology.kubernetes.io/zone";

/// Its type of machine.
pub const INSTANCE_TYPE: &str = "node.kubernetes.io/instance-type";

/// How a node of Karpenter's is paid for: `on-demand`, `spot` or `reserved`.
pub const CAPACITY_TYPE: &str = "karpenter.sh/capacity-type";

/// Of nodes that carry the control plane; the second is what kubeadm used before 1.24.
pub const CONTROL_PLANE: [&str; 2] = ["node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"];

/// On a NodeClaim that Belay created, and on its node, until the command has ended.
pub const REPLACEMENT: &str = "belay.dev/replacement";
