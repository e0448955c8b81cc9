//! Tracks a group's pod counts in domains of several nodes, such as zones, from step to step.

use crate::memberships::Membership;
use crate::problem::{Group, Problem, Rule};

/// What one step changes in one domain.
#[derive(Clone, Copy, Debug)]
struct Change {
    step: usize,
    domain: usize,
    count: i32,
    /// The arriving pods that obey the group's rule: how many the group does not count, and how many it counts.
    arrivals: [i32; 2],
}

#[derive(Clone, Debug)]
pub(crate) struct ZoneCounts {
    rule: Rule,
    initial: Vec<i32>,
    /// Sorted by step and domain.
    changes: Vec<Change>,
}

impl ZoneCounts {
    /// A group without a topology has no domains here, because each bin has its own counts.
    pub(crate) fn new(problem: &Problem, group: &Group) -> Self {
        let domain_count = group
            .topology
            .map_or(0, |topology| problem.topologies[topology].domain_count);
        let mut initial = vec![0; domain_count];
        for &(domain, count) in &group.counts {
            if domain < domain_count {
                initial[domain] += count;
            }
        }

        Self {
            rule: group.rule,
            initial,
            changes: Vec::new(),
        }
    }

    pub(crate) fn add_count(&mut self, step: usize, domain: usize, delta: i32) {
        self.update(step, domain, |change| change.count += delta);
    }

    pub(crate) fn add_arrival(
        &mut self,
        step: usize,
        domain: usize,
        member: &Membership,
        delta: i32,
    ) {
        self.update(step, domain, |change| {
            change.count += i32::from(member.is_counted) * delta;
            change.arrivals[usize::from(member.is_counted)] += i32::from(member.obeys) * delta;
        });
    }

    fn update(&mut self, step: usize, domain: usize, apply: impl FnOnce(&mut Change)) {
        let found = self
            .changes
            .binary_search_by_key(&(step, domain), |change| (change.step, change.domain));
        let index = match found {
            Ok(index) => index,
            Err(index) => {
                let empty = Change {
                    step,
                    domain,
                    count: 0,
                    arrivals: [0; 2],
                };
                self.changes.insert(index, empty);
                index
            }
        };

        let change = &mut self.changes[index];
        apply(change);
        if change.count == 0 && change.arrivals == [0; 2] {
            self.changes.remove(index);
        }
    }

    /// Returns whether the rule allows one more pod in a domain during a step. `counts` is scratch space.
    pub(crate) fn allows(
        &self,
        step: usize,
        domain: usize,
        counts_itself: bool,
        counts: &mut Vec<i32>,
    ) -> bool {
        counts.clone_from(&self.initial);
        for change in self.changes.iter().take_while(|change| change.step <= step) {
            counts[change.domain] += change.count;
        }

        let lowest = counts.iter().copied().min().unwrap_or_default();
        counts[domain] <= self.rule.max_others(lowest, counts_itself)
    }

    /// Returns whether the rule holds after each step in every domain that received a pod. The pods of a step can then
    /// be placed one at a time, starting with the domains that have the lowest count.
    pub(crate) fn is_valid(&self, counts: &mut Vec<i32>) -> bool {
        counts.clone_from(&self.initial);
        for changes in self.changes.chunk_by(|one, other| one.step == other.step) {
            for change in changes {
                counts[change.domain] += change.count;
            }

            let lowest = counts.iter().copied().min().unwrap_or_default();
            if !changes
                .iter()
                .all(|change| self.allows_arrivals(change, counts[change.domain], lowest))
            {
                return false;
            }
        }
        true
    }

    /// Returns whether the rule holds for the pods that arrive in a change. `count` is that of the domain afterwards.
    fn allows_arrivals(&self, change: &Change, count: i32, lowest: i32) -> bool {
        let holds = |counts_itself: bool| {
            let has_arrivals = change.arrivals[usize::from(counts_itself)] != 0;
            !has_arrivals
                || count - i32::from(counts_itself) <= self.rule.max_others(lowest, counts_itself)
        };
        holds(false) && holds(true)
    }
}

impl Rule {
    /// Returns how many other counted pods a pod's domain can have.
    pub(crate) fn max_others(self, lowest: i32, counts_itself: bool) -> i32 {
        match self {
            Self::Exclusive => 0,
            Self::MaxSkew(skew) => lowest.saturating_add(skew) - i32::from(counts_itself),
        }
    }
}
