//! Names the groups for the workers of a cluster that has no NodePool and no recognized node group.

use belay_kube_rules::labels::{INSTANCE_TYPE, LEGACY_INSTANCE_TYPE};
use belay_objects as objects;

/// Returns the instance type, or a size such as `4cpu-16gi`, or `workers` if the node reports neither.
pub(super) fn group_name(node: &objects::Node) -> String {
    let instance_type = [INSTANCE_TYPE, LEGACY_INSTANCE_TYPE]
        .into_iter()
        .filter_map(|key| node.metadata.label(key))
        // K3s and RKE2 use their own name as the type of every node.
        .find(|name| !matches!(*name, "" | "k3s" | "rke2"));
    if let Some(name) = instance_type {
        return name.to_owned();
    }

    let (Some(cpu), Some(memory)) = (milli_capacity(node, "cpu"), milli_capacity(node, "memory"))
    else {
        return "workers".to_owned();
    };
    // The kernel reserves some memory, so equal machines report slightly different amounts.
    let gibibytes = memory.div_ceil(1000 << 30);
    format!("{}cpu-{gibibytes}gi", cpu.div_ceil(1000))
}

/// Returns a node's capacity in thousandths, or its allocatable amount if it reports no capacity.
fn milli_capacity(node: &objects::Node, resource: &str) -> Option<u64> {
    let status = &node.status;
    let amount = status
        .capacity
        .get(resource)
        .or_else(|| status.allocatable.get(resource))?;
    u64::try_from(amount.milli()).ok()
}
