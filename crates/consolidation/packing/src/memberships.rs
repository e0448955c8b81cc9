//! The groups of each class, in one array.
//!
//! The search reads them for every move. With thousands of small workloads, following the [`Problem`]'s lists would
//! miss the CPU cache several times per group.

use crate::problem::{Class, Problem};

/// How the pods of a class take part in a group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Membership {
    pub(crate) group: usize,
    /// `None` if each node is its own domain.
    pub(crate) topology: Option<usize>,
    pub(crate) is_counted: bool,
    pub(crate) obeys: bool,
    /// Without a topology, the number of other counted pods that the pod's node can have.
    pub(crate) max_others_on_node: i32,
}

#[derive(Debug)]
pub(crate) struct Memberships {
    entries: Vec<Membership>,
    /// The index of each class's first entry, followed by the number of entries.
    starts: Vec<usize>,
}

impl Memberships {
    pub(crate) fn new(problem: &Problem) -> Self {
        let mut entries = Vec::new();
        let mut starts = vec![0];
        for class in &problem.classes {
            let only_obeyed = class
                .obeys
                .iter()
                .filter(|group| !class.counted_in.contains(group));
            for &group in class.counted_in.iter().chain(only_obeyed) {
                entries.push(Membership::new(problem, class, group));
            }
            starts.push(entries.len());
        }
        Self { entries, starts }
    }

    pub(crate) fn of(&self, class: usize) -> &[Membership] {
        &self.entries[self.starts[class]..self.starts[class + 1]]
    }
}

impl Membership {
    fn new(problem: &Problem, class: &Class, index: usize) -> Self {
        let group = &problem.groups[index];
        let is_counted = class.counted_in.contains(&index);
        Self {
            group: index,
            topology: group.topology,
            is_counted,
            obeys: class.obeys.contains(&index),
            max_others_on_node: group.rule.max_others(0, is_counted),
        }
    }

    /// Returns a site's domain, if the group has a topology that includes the site.
    pub(crate) fn domain(&self, problem: &Problem, site: usize) -> Option<usize> {
        problem.topologies[self.topology?].domains[site]
    }
}
