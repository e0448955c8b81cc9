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
        let alternatives = move || {
            catalog
                .get(spec)
                .requests
                .iter()
                .flat_map(|request| &request.alternatives)
        };
        self.devices().filter(move |id| {
            alternatives().any(|one| {
                catalog.selectors.verdict(one.filter, self.get(*id).kind) == Verdict::Fails
            })
        })
    }
}
