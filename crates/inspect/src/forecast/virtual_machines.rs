//! Joins the workloads of KubeVirt's pods to their `VirtualMachineInstance`.

use std::collections::HashMap;

use belay_forecast::Facts;
use belay_snapshot::Related;

pub(super) fn apply(related: &Related, facts: &mut Facts) {
    let mut machines: HashMap<_, _> = facts
        .workloads
        .iter_mut()
        .filter(|workload| workload.is_virtual_machine())
        .map(|workload| {
            (
                (workload.namespace.clone(), workload.name.clone()),
                workload,
            )
        })
        .collect();
    if machines.is_empty() {
        return;
    }

    for instance in related.virtual_machines() {
        let eviction = instance.eviction();
        let key = (instance.metadata.namespace, instance.metadata.name);
        if let Some(workload) = machines.get_mut(&key) {
            workload.vm_eviction = Some(eviction);
        }
    }
}
