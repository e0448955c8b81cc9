//! One attempt to allocate devices: its inputs, the checks that need no search, and its errors.

use std::ops::Range;

use super::claim::{Alternative, Claim, MAX_RESULTS};
use super::selectors::Verdict;
use super::usage::{Obstacle, capacity_obstacle, to_milli_i128};
use super::{Catalog, ClaimSpecId, DeviceId, Inventory, Usage};

/// The reason why devices cannot be allocated for a pod on a node. [`Inventory::explain`] formats it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AllocationError {
    pub(super) claim: u32,
    /// The request's index in the claim.
    pub(super) request: u32,
    pub(super) cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The request has too few devices, even without the pod's other requests.
    TooFew,
    /// The request cannot be satisfied together with the pod's other requests and the constraints.
    NoCombination,
    InvalidClaim,
    SelectorFails {
        filter: u32,
        device: DeviceId,
    },
    /// The request has `allocationMode: All`, and one of the node's pools is unusable.
    AllOfUnusablePool,
    /// The request has `allocationMode: All`, and this device violates a constraint.
    AllBreakConstraint(DeviceId),
    /// `allocationMode: All` matches more devices on the node than a claim can have.
    TooManyResults,
    TooManySteps,
    TooManyDevices,
}

impl AllocationError {
    /// Returns the index of the failed claim in the list passed to [`Inventory::allocate`].
    pub fn claim(self) -> usize {
        self.claim as usize
    }

    /// Returns whether the claim is invalid or a selector fails. kube-scheduler then schedules the pod on no node.
    pub fn is_for_all_nodes(self) -> bool {
        matches!(
            self.cause,
            Cause::InvalidClaim | Cause::SelectorFails { .. }
        )
    }

    /// Returns whether kube-scheduler aborts with an error when it reaches this node. This includes
    /// [`Self::is_for_all_nodes`], and `All` requests that hit an unusable pool, a constraint or the device limit.
    pub fn is_error(self) -> bool {
        self.is_for_all_nodes()
            || matches!(
                self.cause,
                Cause::AllOfUnusablePool | Cause::AllBreakConstraint(_) | Cause::TooManyResults
            )
    }

    /// Returns whether the search reached a limit, so a valid allocation may still exist.
    pub fn is_limit_reached(self) -> bool {
        matches!(self.cause, Cause::TooManySteps | Cause::TooManyDevices)
    }

    pub(super) fn new(claim: usize, request: usize, cause: Cause) -> Self {
        Self {
            claim: claim as u32,
            request: request as u32,
            cause,
        }
    }
}

/// The inputs of one allocation attempt.
#[derive(Clone, Copy)]
pub(super) struct AllocationQuery<'a> {
    pub(super) inventory: &'a Inventory,
    pub(super) catalog: &'a Catalog,
    pub(super) usage: &'a Usage,
    pub(super) node: u32,
    pub(super) claims: &'a [ClaimSpecId],
}

impl AllocationQuery<'_> {
    /// Runs the checks that kube-scheduler runs before it tries any device.
    #[inline]
    pub(super) fn check(&self) -> Result<(), AllocationError> {
        let invalid_claim = self
            .claims
            .iter()
            .position(|spec| self.catalog.fault(*spec).is_some());
        if let Some(claim_index) = invalid_claim {
            return Err(AllocationError::new(claim_index, 0, Cause::InvalidClaim));
        }

        for (claim_index, spec) in self.claims.iter().enumerate() {
            let claim = self.catalog.get(*spec);
            if claim.has_all_request {
                self.check_claim_with_all(claim_index, claim)?;
            }
        }
        Ok(())
    }

    /// Checks that a claim's `All` requests can be evaluated on the node, and that the claim meets the device limit if
    /// each request uses its smallest alternative.
    fn check_claim_with_all(
        &self,
        claim_index: usize,
        claim: &Claim,
    ) -> Result<(), AllocationError> {
        let mut min_devices = 0;
        for (request_index, request) in claim.requests.iter().enumerate() {
            let error = |cause| AllocationError::new(claim_index, request_index, cause);

            let mut min_count = usize::MAX;
            for alternative in &request.alternatives {
                let count = match alternative.count {
                    Some(count) => count,
                    None => self.count_all(alternative).map_err(error)?,
                };
                min_count = min_count.min(count);
            }

            min_devices = min_count.saturating_add(min_devices);
            if min_devices > MAX_RESULTS {
                return Err(error(Cause::TooManyResults));
            }
        }
        Ok(())
    }

    /// Counts the devices that `All` selects. Fails if one of the node's pools is unusable or a selector fails.
    fn count_all(&self, alternative: &Alternative) -> Result<usize, Cause> {
        if self.inventory.nodes[self.node as usize].unusable.is_some() {
            return Err(Cause::AllOfUnusablePool);
        }

        let mut count = 0;
        for device in self.inventory.visible_devices(self.node) {
            match self.verdict(alternative, device) {
                Verdict::Fails => {
                    return Err(Cause::SelectorFails {
                        filter: alternative.filter,
                        device,
                    });
                }
                Verdict::Matches if self.is_large_enough(alternative, device) => count += 1,
                Verdict::Matches | Verdict::NoMatch => {}
            }
        }
        Ok(count)
    }

    /// Returns the devices that `All` selects: those that match and have enough total capacity, whether free or not.
    pub(super) fn all_matching(&self, alternative: &Alternative) -> impl Iterator<Item = DeviceId> {
        self.inventory.visible_devices(self.node).filter(move |id| {
            self.verdict(alternative, *id) == Verdict::Matches
                && self.is_large_enough(alternative, *id)
        })
    }

    /// Returns the number of devices that a request needs on this node.
    #[inline]
    pub(super) fn required_count(&self, alternative: &Alternative) -> usize {
        alternative
            .count
            .unwrap_or_else(|| self.all_matching(alternative).count())
    }

    fn is_large_enough(&self, alternative: &Alternative, id: DeviceId) -> bool {
        let device = self.inventory.get(id);
        let total_capacity = |index: usize| to_milli_i128(device.capacity[index].1.value);
        capacity_obstacle(self.catalog, alternative, device, total_capacity).is_none()
    }

    #[inline]
    pub(super) fn verdict(&self, alternative: &Alternative, device: DeviceId) -> Verdict {
        self.inventory
            .verdict(self.catalog, alternative, device, self.node)
    }

    #[inline]
    pub(super) fn obstacle(&self, alternative: &Alternative, device: DeviceId) -> Option<Obstacle> {
        self.usage
            .obstacle(self.inventory, self.catalog, alternative, device)
    }

    /// Visits the node's devices that are available to this request in isolation, and those on which its selectors
    /// fail. Except for admin access, an exclusively allocated device is skipped before its selectors are evaluated.
    #[inline]
    pub(super) fn candidates(
        &self,
        alternative: &Alternative,
        mut visit: impl FnMut(DeviceId, Verdict),
    ) {
        for run in &self.inventory.nodes[self.node as usize].runs {
            let mut from = run.start;
            while let Some(device) = self.next_device(alternative, from..run.end) {
                from = device.0 + 1;
                match self.verdict(alternative, device) {
                    Verdict::NoMatch => {}
                    Verdict::Matches if self.obstacle(alternative, device).is_some() => {}
                    verdict => visit(device, verdict),
                }
            }
        }
    }

    /// Returns the first device in a range that is not allocated exclusively. Admin access can use any device.
    #[inline]
    fn next_device(&self, alternative: &Alternative, range: Range<u32>) -> Option<DeviceId> {
        if alternative.admin_access {
            (range.start < range.end).then_some(DeviceId(range.start))
        } else {
            self.usage.first_untaken(range).map(DeviceId)
        }
    }

    /// Rejects the first request that has too few devices in isolation, unless the search could hit an error first.
    #[inline]
    pub(super) fn check_device_counts(&self) -> Result<(), AllocationError> {
        for (claim_index, spec) in self.claims.iter().enumerate() {
            let claim = self.catalog.get(*spec);
            for (request_index, request) in claim.requests.iter().enumerate() {
                let mut has_enough = false;
                for alternative in &request.alternatives {
                    let Some(available) = self.count_available(alternative) else {
                        return Ok(());
                    };
                    if available > 0 && available >= self.required_count(alternative) {
                        has_enough = true;
                    }
                }

                if !has_enough {
                    return Err(AllocationError::new(
                        claim_index,
                        request_index,
                        Cause::TooFew,
                    ));
                }
            }
        }
        Ok(())
    }

    /// Counts the devices that are available to a request in isolation. Returns `None` if the search could hit an error
    /// in this request.
    #[inline]
    fn count_available(&self, alternative: &Alternative) -> Option<usize> {
        let mut available = 0;
        let mut has_failing_selector = false;
        self.candidates(alternative, |_, verdict| {
            available += 1;
            if verdict == Verdict::Fails {
                has_failing_selector = true;
            }
        });
        if has_failing_selector {
            return None;
        }

        let may_break_constraint = alternative.is_for_all_under_constraint()
            && self.all_matching(alternative).next().is_some();
        if may_break_constraint {
            return None;
        }

        Some(available)
    }
}
