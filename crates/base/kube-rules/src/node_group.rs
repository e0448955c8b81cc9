//! Determines a node's group for `plan`, `fit` and `template`, and recognizes nodes that are not workers.
//!
//! Deletion costs only use the shorter list in [`node_pool`], so that a new entry here does not change which pods get
//! a cost.

use crate::labels::{CONTROL_PLANE, EKS_COMPUTE_TYPE};
use crate::node_pool;

/// Cluster API's node annotation with the name of the Machine's owner, such as a MachineSet. Rancher's RKE2 and K3s
/// clusters have it too.
pub const CLUSTER_API_OWNER: &str = "cluster.x-k8s.io/owner-name";

/// OKE's node annotation (kubernetes/autoscaler, `cloudprovider/oci`).
pub const OKE_POOL: &str = "oci.oraclecloud.com/node-pool-id";

/// OpenShift's node annotation `NAMESPACE/MACHINE`. A Machine is named after its MachineSet, plus a random suffix.
pub const OPENSHIFT_MACHINE: &str = "machine.openshift.io/machine";

/// The label of AKS nodes from before `kubernetes.azure.com/agentpool`.
pub const OLD_AKS_POOL: &str = "agentpool";

/// Keys of labels or annotations whose value is the name of the node's group, in order of precedence.
pub const KEYS: [&str; 11] = [
    OLD_AKS_POOL,
    "doks.digitalocean.com/node-pool",
    "hcloud/node-group",
    "k8s.scaleway.com/pool-name",
    "lke.linode.com/pool-id",
    "worker.gardener.cloud/pool",
    "rke.cattle.io/rke-machine-pool-name",
    "hypershift.openshift.io/nodePool",
    "machine.openshift.io/cluster-api-machineset",
    OKE_POOL,
    CLUSTER_API_OWNER,
];

/// Returns the name of a node's group. `value` looks up a label or an annotation. Empty values are ignored.
pub fn name<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Option<&'a str> {
    let named = node_pool::GROUPS
        .into_iter()
        .chain(KEYS)
        .find_map(|key| value(key).filter(|name| !name.is_empty()));
    named.or_else(|| machine_set(value(OPENSHIFT_MACHINE)?))
}

/// Returns the MachineSet in a value of [`OPENSHIFT_MACHINE`].
pub fn machine_set(machine: &str) -> Option<&str> {
    let name = machine.rsplit('/').next()?;
    let (set, _suffix) = name.rsplit_once('-')?;
    (!set.is_empty()).then_some(set)
}

/// A kind of node that cannot be removed to save money.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NonWorker {
    ControlPlane,
    /// An EKS Fargate node, which runs one pod and is deleted with it.
    Fargate,
    /// A virtual-kubelet node, such as one for Azure Container Instances, or an OKE virtual node.
    Virtual,
}

impl NonWorker {
    /// Classifies a node by its labels and the keys of its taints. Returns `None` for a worker node.
    pub fn classify<'a>(
        label: impl Fn(&str) -> Option<&'a str>,
        has_taint: impl Fn(&str) -> bool,
    ) -> Option<Self> {
        let is_karpenter_node = label(node_pool::KARPENTER).is_some_and(|pool| !pool.is_empty());
        if is_karpenter_node {
            return None;
        }
        if label(EKS_COMPUTE_TYPE) == Some("fargate") {
            return Some(Self::Fargate);
        }

        let is_virtual = label("type") == Some("virtual-kubelet")
            || label("node-role.kubernetes.io/virtual-node").is_some()
            || has_taint("virtual-kubelet.io/provider");
        if is_virtual {
            return Some(Self::Virtual);
        }

        let is_control_plane = CONTROL_PLANE.into_iter().any(|key| label(key).is_some())
            || label("kubernetes.io/role") == Some("master");
        is_control_plane.then_some(Self::ControlPlane)
    }

    /// Returns a clause that states why plans ignore the node.
    pub fn description(self) -> &'static str {
        match self {
            Self::ControlPlane => "the node is a control plane node",
            Self::Fargate => {
                "the node is a Fargate node, which runs one pod and is deleted with it"
            }
            Self::Virtual => "the node is a virtual node, which is billed by pod",
        }
    }
}
