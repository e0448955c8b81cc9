//! Restrictions on placement that a caller adds to the rules of the scheduler.

use crate::scheduler::{Destinations, Isolation, Search};
use belay_plan::PlanOptions;

/// Restricts where a simulation places the pods of removed nodes.
#[derive(Clone, Copy, Debug)]
pub struct PlacementLimits {
    pub(crate) destinations: Destinations,
    pub(crate) isolation: Isolation,
    pub(crate) search: Search,
    /// See [`PlanOptions::is_executed`].
    pub(crate) is_executed: bool,
    /// See [`PlanOptions::splits_shared_disks`].
    pub(crate) splits_shared_disks: bool,
    /// No replacement node is launched.
    pub only_deletes: bool,
}

impl From<&PlanOptions> for PlacementLimits {
    fn from(options: &PlanOptions) -> Self {
        Self {
            destinations: options.destinations,
            isolation: options.isolation,
            search: options.search,
            is_executed: options.is_executed,
            splits_shared_disks: options.splits_shared_disks,
            only_deletes: options.only_deletes,
        }
    }
}
