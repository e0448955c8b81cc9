//! One pod on one node: first what can be told by counting, without any memory of its own, then the search.

use super::claim::{Alternative, MAX_RESULTS};
use super::search::Search;
use super::selectors::Verdict;
use super::usage::{lack, wide};
use super::{Allocation, Catalog, DeviceId, Inventory, Spec, Usage};

/// Why a pod gets no devices on a node. [`Inventory::explain`] has words for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub(super) claim: u32,
    /// Its place in the claim.
    pub(super) request: u32,
    pub(super) cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// There are too few devices for the request, even if it were alone.
    TooFew,
    /// There is no way to serve it together with the pod's other requests and the constraints.
    NoCombination,
    Fault,
    SelectorFails {
        filter: u32,
        device: DeviceId,
    },
    /// It is for `All`, and a pool of the node cannot be used.
    AllOfUnusablePool,
    /// It is for `All`, and with this device these would break a constraint.
    AllBreakConstraint(DeviceId),
    /// With `All` that the node has, the claim has too many.
    TooManyResults,
    TooManySteps,
    TooManyDevices,
}

impl Refusal {
    /// The place of the claim that is refused, among those that were asked for.
    pub fn claim(self) -> usize {
        self.claim as usize
    }

    /// The claim has a fault, or a selector fails: kube-scheduler then puts the pod on no node.
    pub fn is_for_all_nodes(self) -> bool {
        matches!(self.cause, Cause::Fault | Cause::SelectorFails { .. })
    }

    /// kube-scheduler breaks off its attempt with an error when it comes to this node. That is so for all that
    /// [`Self::is_for_all_nodes`], and where `All` meets an unusable pool, a constraint or more devices than a claim can have.
    pub fn is_error(self) -> bool {
        self.is_for_all_nodes()
            || matches!(self.cause, Cause::AllOfUnusablePool | Cause::AllBreakConstraint(_) | Cause::TooManyResults)
    }

    /// The search came to one of its limits: there may be a way that was not found.
    pub fn is_given_up(self) -> bool {
        matches!(self.cause, Cause::TooManySteps | Cause::TooManyDevices)
    }

    pub(super) fn new(claim: usize, request: usize, cause: Cause) -> Self {
        Self { claim: claim as u32, request: request as u32, cause }
    }
}

/// What is asked, and of what.
#[derive(Clone, Copy)]
pub(super) struct AllocationQuery<'a> {
    pub(super) inventory: &'a Inventory,
    pub(super) catalog: &'a Catalog,
    pub(super) usage: &'a Usage,
    pub(super) node: u32,
    pub(super) claims: &'a [Spec],
}

impl Inventory {
    /// Devices for all claims of a pod on a node, an allocation for each. Nothing is taken by it.
    pub fn allocate(
        &self,
        catalog: &Catalog,
        usage: &Usage,
        node: u32,
        claims: &[Spec],
    ) -> Result<Vec<Allocation>, Refusal> {
        let question = AllocationQuery { inventory: self, catalog, usage, node, claims };
        question.check()?;
        question.count()?;
        Search::new(question, None).run()
    }
}

impl AllocationQuery<'_> {
    /// What kube-scheduler checks before it tries any device.
    #[inline]
    fn check(&self) -> Result<(), Refusal> {
        if let Some(claim) = self.claims.iter().position(|spec| self.catalog.fault(*spec).is_some()) {
            return Err(Refusal::new(claim, 0, Cause::Fault));
        }
        let claims = self.claims.iter().map(|spec| self.catalog.get(*spec)).enumerate();
        for (place, claim) in claims.filter(|(_, claim)| claim.asks_for_all) {
            let mut results = 0;
            for (request, asked) in claim.requests.iter().enumerate() {
                let refusal = |cause| Refusal::new(place, request, cause);
                let mut least = usize::MAX;
                for alternative in &asked.alternatives {
                    least =
                        least.min(alternative.count.map_or_else(|| self.count_all(alternative), Ok).map_err(refusal)?);
                }
                results = least.saturating_add(results);
                if results > MAX_RESULTS {
                    return Err(refusal(Cause::TooManyResults));
                }
            }
        }
        Ok(())
    }

    fn count_all(&self, asked: &Alternative) -> Result<usize, Cause> {
        if self.inventory.nodes[self.node as usize].unusable.is_some() {
            return Err(Cause::AllOfUnusablePool);
        }
        self.inventory.seen_from(self.node).try_fold(0, |count, device| match self.verdict(asked, device) {
            Verdict::Fails => Err(Cause::SelectorFails { filter: asked.filter, device }),
            verdict => Ok(count + usize::from(verdict == Verdict::Matches && self.is_large_enough(asked, device))),
        })
    }

    /// What `All` means: those that are selected and would have the capacity if nobody used them, free or not.
    pub(super) fn all(&self, asked: &Alternative) -> impl Iterator<Item = DeviceId> {
        let seen = self.inventory.seen_from(self.node);
        seen.filter(move |id| self.verdict(asked, *id) == Verdict::Matches && self.is_large_enough(asked, *id))
    }

    fn is_large_enough(&self, asked: &Alternative, id: DeviceId) -> bool {
        let device = self.inventory.get(id);
        lack(self.catalog, asked, device, |place| wide(device.capacity[place].1.value)).is_none()
    }

    #[inline]
    pub(super) fn verdict(&self, asked: &Alternative, device: DeviceId) -> Verdict {
        self.inventory.verdict(self.catalog, asked, device, self.node)
    }

    #[inline]
    fn is_available(&self, asked: &Alternative, device: DeviceId) -> bool {
        self.usage.obstacle(self.inventory, self.catalog, asked, device).is_none()
    }

    /// Shows each device that a request could have if it were alone, and each on which its selectors fail.
    #[inline]
    pub(super) fn candidates(&self, asked: &Alternative, mut show: impl FnMut(DeviceId, Verdict)) {
        for run in &self.inventory.nodes[self.node as usize].runs {
            let next = |from: u32| {
                if asked.admin_access {
                    (from < run.end).then_some(from)
                } else {
                    self.usage.first_untaken(from..run.end)
                }
            };
            for device in std::iter::successors(next(run.start), |device| next(device + 1)).map(DeviceId) {
                match self.verdict(asked, device) {
                    Verdict::Differs => {}
                    Verdict::Matches if !self.is_available(asked, device) => {}
                    verdict => show(device, verdict),
                }
            }
        }
    }

    /// Refuses the first request that has too few devices even alone, unless the search may meet an error before it.
    #[inline]
    fn count(&self) -> Result<(), Refusal> {
        for (claim, spec) in self.claims.iter().enumerate() {
            for (request, asked) in self.catalog.get(*spec).requests.iter().enumerate() {
                let mut has_enough = false;
                for alternative in &asked.alternatives {
                    let (mut available, mut may_fail) = (0, false);
                    self.candidates(alternative, |_, verdict| {
                        available += 1;
                        may_fail |= verdict == Verdict::Fails;
                    });
                    if may_fail || (alternative.is_for_all_under_constraint() && self.all(alternative).next().is_some())
                    {
                        return Ok(());
                    }
                    has_enough |= available > 0
                        && available >= alternative.count.unwrap_or_else(|| self.all(alternative).count());
                }
                if !has_enough {
                    return Err(Refusal::new(claim, request, Cause::TooFew));
                }
            }
        }
        Ok(())
    }
}
