//! Allocates devices for one pod on one node. Counting checks, which need no heap memory, run before the search.

use super::query::{AllocationError, AllocationQuery};
use super::search::Search;
use super::{Allocation, Catalog, ClaimSpecId, Inventory, Usage};

impl Inventory {
    /// Returns one allocation for each of a pod's claims on a node. Does not mark the devices as used.
    pub fn allocate(
        &self,
        catalog: &Catalog,
        usage: &Usage,
        node: u32,
        claims: &[ClaimSpecId],
    ) -> Result<Vec<Allocation>, AllocationError> {
        let query = AllocationQuery {
            inventory: self,
            catalog,
            usage,
            node,
            claims,
        };

        query.check()?;
        query.check_device_counts()?;
        Search::new(query, None).run()
    }
}
