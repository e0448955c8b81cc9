//! Replacement pods that the API server rejects. Their controllers retry when a pod of the namespace is gone, or a
//! webhook has a backend again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use belay_scheduler::Recreation;
use belay_scheduler::drain::{PodIndex, RejectedBy, Rejection};

use super::Run;
use super::health::Stage;
use crate::findings::Description;
use crate::report::{FindingReason, PodOutcome};
use crate::{advice, messages};

/// The rejected pods of one template. If the first is rejected again, so are the others.
struct RejectedGroup {
    pods: VecDeque<PodIndex>,
    latest: Rejection,
}

/// The replacements that do not exist, because the API server rejected them.
#[derive(Default)]
pub(super) struct RejectedPods<'a> {
    /// By namespace, then by template.
    groups: BTreeMap<&'a str, BTreeMap<Option<usize>, RejectedGroup>>,
    /// The namespaces in which quota was freed, or a webhook recovered, since the last retry.
    freed: BTreeSet<&'a str>,
}

impl<'a> Run<'a> {
    /// Sends the request that creates a replacement.
    pub(super) fn admit(&mut self, pod: PodIndex) {
        if self.inherits_quota(pod) {
            self.await_placement(pod);
            return;
        }
        match self.create_pod(pod) {
            Ok(()) => self.await_placement(pod),
            Err(rejection) => self.await_retry(pod, rejection),
        }
    }

    /// Adds a rejected replacement to the end of its template's group.
    fn await_retry(&mut self, pod: PodIndex, latest: Rejection) {
        self.replica_mut(pod).stage = Stage::Rejected;

        let groups = self
            .replacements
            .rejected
            .groups
            .entry(self.namespace(pod))
            .or_default();
        let template = self.inventory.model.template_of(pod);
        let mut pods = groups
            .remove(&template)
            .map(|group| group.pods)
            .unwrap_or_default();
        pods.push_back(pod);
        groups.insert(template, RejectedGroup { pods, latest });
    }

    /// Runs all admission steps for a pod's replacement, and counts it against the quotas.
    pub(super) fn create_pod(&mut self, pod: PodIndex) -> Result<(), Rejection> {
        if let Some(rejection) = self.rejection_before_quota(pod) {
            return Err(rejection);
        }
        self.admission.create(pod)
    }

    /// Checks Pod Security and the webhooks, which `Admission` does not. A webhook's rejection is not certain, because
    /// a terminating backend can still respond.
    fn rejection_before_quota(&self, pod: PodIndex) -> Option<Rejection> {
        let inventory = self.inventory;
        if let Recreation::Rejected(rejection) = inventory.model.recreation(pod)
            && matches!(rejection.reason, RejectedBy::PodSecurity)
        {
            return Some(rejection.clone());
        }

        let failed = inventory
            .workload_of(pod)
            .creation_webhooks
            .iter()
            .map(|index| &inventory.webhooks[*index])
            .find(|webhook| self.has_failed(webhook))?;
        Some(Rejection {
            reason: RejectedBy::Webhook,
            message: format!(
                "admission webhook {} fails closed and has no ready pod",
                failed.name
            ),
            is_certain: false,
        })
    }

    /// Lets all rejected pods try again.
    pub(super) fn restore_webhook(&mut self) {
        self.replacements
            .rejected
            .freed
            .extend(self.replacements.rejected.groups.keys());
    }

    /// Frees the quota of a pod that is gone, unless its replacement [inherits it](Self::inherits_quota).
    pub(super) fn release_quota(&mut self, pod: PodIndex) {
        if !self.inherits_quota(pod) {
            self.admission.delete(pod);
            self.replacements.rejected.freed.insert(self.namespace(pod));
        }
    }

    /// Frees the quota of a handover's replacement.
    pub(super) fn release_surge_quota(&mut self, pod: PodIndex) {
        self.admission.cancel(pod);
        self.replacements.rejected.freed.insert(self.namespace(pod));
    }

    /// Retries the rejected replacements of each namespace in which quota was freed, or a webhook has recovered.
    pub(super) fn retry_rejected(&mut self) {
        for namespace in std::mem::take(&mut self.replacements.rejected.freed) {
            let Some(mut groups) = self.replacements.rejected.groups.remove(namespace) else {
                continue;
            };
            groups.retain(|_, group| self.retry_group(group));
            self.replacements.rejected.groups.insert(namespace, groups);
        }
    }

    /// Creates the group's pods until one is rejected. Returns whether rejected pods remain.
    fn retry_group(&mut self, group: &mut RejectedGroup) -> bool {
        while let Some(&pod) = group.pods.front() {
            if let Err(rejection) = self.create_pod(pod) {
                group.latest = rejection;
                return true;
            }
            group.pods.pop_front();
            self.await_placement(pod);
        }
        false
    }

    /// Returns why a pod's replacement does not exist, if it was rejected.
    pub(super) fn rejection(&self, pod: PodIndex) -> Option<Rejection> {
        if self.replica(pod).stage != Stage::Rejected {
            return None;
        }
        let groups = self.replacements.rejected.groups.get(self.namespace(pod))?;
        let group = groups.get(&self.inventory.model.template_of(pod))?;
        Some(group.latest.clone())
    }

    /// Reports the replacements that are still rejected after the last event, if a drain or outage removed their pods.
    /// Returns whether it reported one.
    pub(super) fn report_rejected(&mut self) -> bool {
        let reason = FindingReason::ReplacementRejected;
        let groups = std::mem::take(&mut self.replacements.rejected)
            .groups
            .into_values()
            .flat_map(BTreeMap::into_values);

        let mut has_rejected = false;
        for RejectedGroup { pods, latest } in groups {
            for pod in pods {
                let Some(removal) = self.replica(pod).removal else {
                    continue;
                };
                has_rejected = true;
                self.set_outcome_unless_blocked(removal.row, PodOutcome::Pending);

                self.describe(pod, reason, || Description {
                    message: messages::rejected(&latest),
                    fix: advice::rejected(&latest),
                });
                self.report(
                    pod,
                    reason,
                    removal.node,
                    latest.is_certain && removal.is_certain,
                );
            }
        }
        has_rejected
    }

    /// A blocked pod passes its quota to its replacement, so that the assumed deletion hides no rejection.
    fn inherits_quota(&self, pod: PodIndex) -> bool {
        self.replica(pod).is_assumed_deleted()
    }

    /// Records a replacement that now exists, and needs a node.
    fn await_placement(&mut self, pod: PodIndex) {
        let now = self.now;
        let replica = self.replica_mut(pod);
        replica.stage = Stage::Unplaced;
        replica.created = now;
        self.replacements.unplaced.push(pod);
    }

    fn namespace(&self, pod: PodIndex) -> &'a str {
        &self.inventory.workload_of(pod).namespace
    }
}
