//! Finds the workloads that probably fail while another one is down, because they refer to its Service.

use belay_objects::ServiceRef;

use crate::facts::Facts;
use crate::report::{Finding, FindingReason};

/// Sets the dependents of each finding in which a workload stops serving.
pub(crate) fn add(facts: &Facts, findings: &mut [Finding]) {
    use FindingReason::{NoReplicaLeft, QuorumLost, WebhookLosesBackends};

    if facts.service_clients.is_empty() {
        return;
    }
    let indexes: std::collections::HashMap<_, usize> = facts
        .workloads
        .iter()
        .map(crate::Workload::id)
        .zip(0..)
        .collect();
    for finding in findings.iter_mut().filter(|one| {
        matches!(
            one.reason,
            NoReplicaLeft | QuorumLost | WebhookLosesBackends
        )
    }) {
        let dependents = indexes
            .get(&finding.workload)
            .into_iter()
            .flat_map(|down| search(facts, *down));
        finding.dependents = dependents
            .map(|index| facts.workloads[index].id())
            .collect();
    }
}

/// Returns the workload's clients, then their clients, and so on.
fn search(facts: &Facts, down: usize) -> Vec<usize> {
    let (mut found, mut next) = (vec![down], 0);
    while let Some(workload) = found.get(next).map(|index| &facts.workloads[*index]) {
        let services = workload.services.iter().map(|name| ServiceRef {
            namespace: workload.namespace.clone(),
            name: name.clone(),
        });
        for client in services
            .filter_map(|service| facts.service_clients.get(&service))
            .flatten()
        {
            if found.len() > Finding::MAX_DEPENDENTS {
                return found.split_off(1);
            }
            if !found.contains(client) {
                found.push(*client);
            }
        }
        next += 1;
    }
    found.split_off(1)
}
