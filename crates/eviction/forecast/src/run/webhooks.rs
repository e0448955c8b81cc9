//! Reports the admission webhooks of other tools that can deny evictions.

use std::collections::{BTreeMap, BTreeSet};

use belay_scheduler::drain::{NodeIndex, PodIndex};

use super::Run;
use crate::facts::Webhook;
use crate::report::{Finding, FindingReason, Severity, WorkloadId};
use crate::{advice, messages};

impl Run<'_> {
    /// Returns whether the API server rejects the requests for a webhook, because no backend is ready.
    pub(super) fn has_failed(&self, webhook: &Webhook) -> bool {
        let is_down = |backend: &usize| {
            self.health.ready_pods(*backend) == 0 || self.outage.lost_workloads.contains(backend)
        };
        webhook.fails_closed && !webhook.backends.is_empty() && webhook.backends.iter().all(is_down)
    }

    /// Fails the drain if the pod's eviction is sent to a webhook that has failed.
    pub(super) fn check_eviction_webhooks(&mut self, pod: PodIndex, node: NodeIndex) {
        let inventory = self.inventory;
        for webhook in &inventory.workload_of(pod).eviction_webhooks {
            if self.has_failed(&inventory.webhooks[*webhook]) {
                let name = self.node_name(node);
                self.drains
                    .failed_webhooks
                    .entry(*webhook)
                    .or_default()
                    .insert(name);
                self.fail_drain(node);
            }
        }
    }

    /// Reports each webhook that has failed an eviction, or that names evictions and receives one.
    pub(super) fn report_eviction_webhooks(&mut self) {
        let called = self.called_webhooks();
        for (index, webhook) in self.inventory.webhooks.iter().enumerate() {
            let name = &webhook.name;
            let finding = if let Some(nodes) = self.drains.failed_webhooks.remove(&index) {
                let message = messages::failed_eviction_webhook(name);
                let fix = advice::FAILED_EVICTION_WEBHOOK;
                webhook_finding(name, Severity::Blocked, nodes, message, fix)
            } else if webhook.names_evictions
                && let Some(nodes) = called.get(&index)
            {
                let nodes = nodes.iter().map(|node| self.node_name(*node)).collect();
                let message = messages::eviction_webhook(name);
                let fix = advice::EVICTION_WEBHOOK;
                webhook_finding(name, Severity::Warning, nodes, message, fix)
            } else {
                continue;
            };
            self.findings.others.push(finding);
        }
    }

    /// Returns, for each webhook that receives the eviction of a pod of the input, the targets with such a pod.
    fn called_webhooks(&self) -> BTreeMap<usize, BTreeSet<NodeIndex>> {
        let inventory = self.inventory;
        let targets: BTreeSet<NodeIndex> = inventory.model.targets().iter().copied().collect();

        let mut called: BTreeMap<usize, BTreeSet<NodeIndex>> = BTreeMap::new();
        for pod in inventory.pods().filter(|pod| inventory.is_evictable(*pod)) {
            if let Some(node) = inventory.model.initial_node(pod)
                && targets.contains(&node)
            {
                for webhook in &inventory.workload_of(pod).eviction_webhooks {
                    called.entry(*webhook).or_default().insert(node);
                }
            }
        }
        called
    }
}

fn webhook_finding(
    name: &str,
    severity: Severity,
    nodes: BTreeSet<String>,
    message: String,
    fix: &str,
) -> Finding {
    let finding = Finding::new(
        FindingReason::EvictionWebhook,
        WorkloadId::cluster_scoped("Webhook", name),
        Vec::from_iter(nodes),
        message,
        fix.to_owned(),
    );
    Finding {
        severity,
        certain: false,
        ..finding
    }
}
