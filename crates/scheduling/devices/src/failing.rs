//! Finds the devices on which a claim's selectors fail to evaluate.

use super::selectors::Verdict;
use super::{Catalog, ClaimSpecId, DeviceId, Inventory};

impl Inventory {
    /// Returns the devices on which a selector of the claim fails, on any node and whether free or not. If kube-scheduler
    /// reaches such a device, it stops scheduling the pod, even if the pod fits on another node.
    pub fn selector_failures(
        &self,
        catalog: &Catalog,
        spec: ClaimSpecId,
    ) -> impl Iterator<Item = DeviceId> {
        let claim = catalog.get(spec);
        self.devices().filter(move |id| {
            let kind = self.get(*id).kind;
            claim.alternatives().any(|alternative| {
                catalog.selectors.verdict(alternative.filter, kind) == Verdict::Fails
            })
        })
    }
}
