//! Reports the admission webhooks of other tools that can deny evictions.

use std::collections::{BTreeMap, BTreeSet};

use belay_simulate::drain::{NodeIndex, PodIndex};

use super::Run;
use super::drain::ActiveDrain;
use crate::facts::Webhook;
use crate::report::{Finding, FindingReason, Severity, WorkloadId};
use crate::{fixes, messages};

impl Run<'_> {
    /// Returns whether the API server rejects the requests for a webhook, because no backend is ready.
    pub(super) fn has_failed(&self, webhook: &Webhook) -> bool {
        let is_down = |backend: &usize| {
            self.health.ready_pods(*backend) == 0 || self.lost_workloads.contains(backend)
        };
        webhook.fails_closed && !webhook.backends.is_empty() && webhook.backends.iter().all(is_down)
    }

    /// Fails the drain if the pod's eviction is sent to a webhook that has failed.
    pub(super) fn check_eviction_webhooks(&mut self, pod: PodIndex, node: NodeIndex) {
        let inventory = self.inventory;
        for webhook in &inventory.workload_of(pod).eviction_webhooks {
            if self.has_failed(&inventory.webhooks[*webhook]) {
                let name = self.node_name(node);
                self.failed_webhooks
                    .entry(*webhook)
                    .or_default()
                    .insert(name);
                self.drains.entry(node).and_modify(ActiveDrain::fail);
            }
        }
    }

    /// Reports each webhook that has failed an eviction, or that names evictions and receives one.
    pub(super) fn report_eviction_webhooks(&mut self) {
        let inventory = self.inventory;
        let targets: BTreeSet<NodeIndex> = inventory.model.targets().iter().copied().collect();
        let mut called: BTreeMap<usize, BTreeSet<NodeIndex>> = BTreeMap::new();
        for pod in inventory.pods().filter(|pod| inventory.is_evictable(*pod)) {
            let Some(node) = inventory
                .model
                .initial_node(pod)
                .filter(|node| targets.contains(node))
            else {
                continue;
            };
            for webhook in &inventory.workload_of(pod).eviction_webhooks {
                called.entry(*webhook).or_default().insert(node);
            }
        }
        for (
            index,
            Webhook {
                name,
                names_evictions,
                ..
            },
        ) in inventory.webhooks.iter().enumerate()
        {
            let (severity, nodes, message, fix) =
                match (self.failed_webhooks.remove(&index), called.get(&index)) {
                    (Some(nodes), _) => (
                        Severity::Blocked,
                        nodes,
                        messages::failed_eviction_webhook(name),
                        fixes::FAILED_EVICTION_WEBHOOK,
                    ),
                    (None, Some(nodes)) if *names_evictions => {
                        let nodes = nodes.iter().map(|node| self.node_name(*node)).collect();
                        (
                            Severity::Warning,
                            nodes,
                            messages::eviction_webhook(name),
                            fixes::EVICTION_WEBHOOK,
                        )
                    }
                    (None, _) => continue,
                };
            let finding = Finding::new(
                FindingReason::EvictionWebhook,
                WorkloadId::cluster_scoped("Webhook", name),
                Vec::from_iter(nodes),
                message,
                fix.to_owned(),
            );
            self.findings.others.push(Finding {
                severity,
                certain: false,
                ..finding
            });
        }
    }
}
