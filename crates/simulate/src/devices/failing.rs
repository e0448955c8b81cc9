//! The devices on which a claim's selectors cannot be evaluated.

use super::selectors::Verdict;
use super::{Catalog, DeviceId, Inventory, Spec};

impl Inventory {
    /// Those of all nodes, free or not. kube-scheduler gives a pod up when it comes to one, whichever nodes would take it.
    pub fn failing(&self, catalog: &Catalog, spec: Spec) -> impl Iterator<Item = DeviceId> {
        let asked = move || catalog.get(spec).requests.iter().flat_map(|request| &request.alternatives);
        self.devices().filter(move |id| {
            asked().any(|one| catalog.selectors.verdict(one.filter, self.get(*id).kind) == Verdict::Fails)
        })
    }
}
