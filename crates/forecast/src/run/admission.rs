//! Replacement pods that the API server rejects. Their controllers retry when a pod of the namespace is gone, or a
//! webhook has a backend again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use belay_simulate::Recreation;
use belay_simulate::drain::{PodIndex, RejectedBy, Rejection};

use super::Run;
use super::health::{Cause, Stage};
use crate::report::{FindingReason, PodOutcome};
use crate::{fixes, messages};

/// The rejected pods of one template. If the first is rejected again, so are the others.
struct Group {
    pods: VecDeque<PodIndex>,
    latest: Rejection,
}

/// The replacements that do not exist, because the API server rejected them.
#[derive(Default)]
pub(super) struct Rejected<'a> {
    /// By namespace, then by template.
    groups: BTreeMap<&'a str, BTreeMap<Option<usize>, Group>>,
    /// The namespaces in which quota was freed, or a webhook recovered, since the last retry.
    freed: BTreeSet<&'a str>,
}

impl<'a> Run<'a> {
    /// Sends the request that creates a replacement.
    pub(super) fn admit(&mut self, pod: PodIndex) {
        if self.is_assumed(pod) {
            return self.enqueue(pod);
        }
        let Err(latest) = self.create_pod(pod) else {
            return self.enqueue(pod);
        };
        self.replica_mut(pod).stage = Stage::Rejected;
        let groups = self.rejected.groups.entry(self.namespace(pod)).or_default();
        let template = self.inventory.model.template_of(pod);
        let mut pods = groups
            .remove(&template)
            .map(|group| group.pods)
            .unwrap_or_default();
        pods.push_back(pod);
        groups.insert(template, Group { pods, latest });
    }

    /// Runs all admission steps for a pod's replacement, and counts it against the quotas.
    pub(super) fn create_pod(&mut self, pod: PodIndex) -> Result<(), Rejection> {
        self.rejection_before_quota(pod)
            .map_or_else(|| self.admission.create(pod), Err)
    }

    /// Runs the steps that `Admission` does not. A terminating backend can still respond, so a webhook is not certain.
    fn rejection_before_quota(&self, pod: PodIndex) -> Option<Rejection> {
        let inventory = self.inventory;
        if let Recreation::Rejected(
            rejection @ Rejection {
                reason: RejectedBy::PodSecurity,
                ..
            },
        ) = inventory.model.recreation(pod)
        {
            return Some(rejection.clone());
        }
        let mut webhooks = inventory
            .workload_of(pod)
            .creation_webhooks
            .iter()
            .map(|index| &inventory.webhooks[*index]);
        let down = webhooks.find(|webhook| self.has_failed(webhook))?;
        let message = format!(
            "admission webhook {} fails closed and has no ready pod",
            down.name
        );
        Some(Rejection {
            reason: RejectedBy::Webhook,
            message,
            is_certain: false,
        })
    }

    /// Lets all rejected pods try again.
    pub(super) fn restore_webhook(&mut self) {
        self.rejected.freed.extend(self.rejected.groups.keys());
    }

    /// Frees the quota of a pod that is gone.
    pub(super) fn release_quota(&mut self, pod: PodIndex) {
        if !self.is_assumed(pod) {
            self.admission.delete(pod);
            self.rejected.freed.insert(self.namespace(pod));
        }
    }

    /// Frees the quota of a handover's replacement.
    pub(super) fn release_surge_quota(&mut self, pod: PodIndex) {
        self.admission.cancel(pod);
        self.rejected.freed.insert(self.namespace(pod));
    }

    pub(super) fn retry_rejected(&mut self) {
        for namespace in std::mem::take(&mut self.rejected.freed) {
            let Some(mut groups) = self.rejected.groups.remove(namespace) else {
                continue;
            };
            groups.retain(|_, group| self.retry_group(group));
            self.rejected.groups.insert(namespace, groups);
        }
    }

    /// Returns whether a pod of the group is still rejected.
    fn retry_group(&mut self, group: &mut Group) -> bool {
        while let Some(&pod) = group.pods.front() {
            if let Err(rejection) = self.create_pod(pod) {
                group.latest = rejection;
                return true;
            }
            group.pods.pop_front();
            self.enqueue(pod);
        }
        false
    }

    /// Returns why a pod's replacement does not exist, if it was rejected.
    pub(super) fn rejection(&self, pod: PodIndex) -> Option<Rejection> {
        let group = self
            .rejected
            .groups
            .get(self.namespace(pod))?
            .get(&self.inventory.model.template_of(pod))?;
        (self.replica(pod).stage == Stage::Rejected).then(|| group.latest.clone())
    }

    /// Reports the replacements that are still rejected after the last event. Returns whether there is one.
    pub(super) fn report_rejected(&mut self) -> bool {
        let mut has_rejected = false;
        let groups = std::mem::take(&mut self.rejected)
            .groups
            .into_values()
            .flat_map(BTreeMap::into_values);
        for Group { pods, latest } in groups {
            for pod in pods {
                let Some(removal) = self.replica(pod).removal else {
                    continue;
                };
                has_rejected = true;
                self.update_row(removal.row, |row, _| {
                    if row.outcome != PodOutcome::Blocked {
                        row.outcome = PodOutcome::Pending;
                    }
                });
                let key = self.key(pod, FindingReason::ReplacementRejected);
                self.findings.describe(key, || {
                    (messages::rejected(&latest), fixes::rejected(&latest))
                });
                self.report(
                    pod,
                    key.1,
                    removal.node,
                    latest.is_certain && removal.is_certain,
                );
            }
        }
        has_rejected
    }

    /// A blocked pod passes its quota to its replacement, so that the assumed deletion hides no rejection.
    fn is_assumed(&self, pod: PodIndex) -> bool {
        self.replica(pod)
            .removal
            .is_some_and(|removal| removal.cause == Cause::Assumed)
    }

    fn enqueue(&mut self, pod: PodIndex) {
        let now = self.now;
        let replica = self.replica_mut(pod);
        (replica.stage, replica.created) = (Stage::Unplaced, now);
        self.unplaced.push(pod);
    }

    fn namespace(&self, pod: PodIndex) -> &'a str {
        &self.inventory.workload_of(pod).namespace
    }
}
