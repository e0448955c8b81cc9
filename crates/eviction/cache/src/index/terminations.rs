//! The announced termination times of nodes.

use std::collections::BTreeMap;

use jiff::Timestamp;

use super::Index;
use crate::project::termination::Termination;
use belay_client::watch::Sink;

/// The kind of object that announces a termination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TerminationSource {
    SpotEvent,
    NodeClaim,
}

/// The terminations, by the object that announces each. Few nodes terminate at any time.
#[derive(Default)]
pub(super) struct Terminations(BTreeMap<(TerminationSource, Box<str>), Termination>);

impl Terminations {
    /// Returns the times at which a node terminates, according to one source.
    pub(super) fn of(
        &self,
        node: &str,
        source: TerminationSource,
    ) -> impl Iterator<Item = Timestamp> {
        self.0
            .iter()
            .filter(move |((from, _), termination)| *from == source && *termination.node == *node)
            .map(|(_, termination)| termination.at)
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// A sink that feeds the terminations from one source into the cache. It skips objects that announce none.
#[derive(Clone)]
pub struct TerminationSink {
    pub index: Index,
    pub source: TerminationSource,
}

impl TerminationSink {
    /// Removes this source's terminations whose names match `is_removed`, stores `added`, and updates the deadlines of
    /// their nodes.
    fn update(&self, is_removed: impl Fn(&str) -> bool, added: Vec<Termination>) {
        self.index.change(|state, affected| {
            let Terminations(terminations) = &mut state.terminations;
            let mut changed_nodes: Vec<Box<str>> = added
                .iter()
                .map(|termination| termination.node.clone())
                .collect();

            terminations.retain(|(source, name), termination| {
                let is_removed = *source == self.source && is_removed(name);
                if is_removed {
                    changed_nodes.push(termination.node.clone());
                }
                !is_removed
            });
            for termination in added {
                terminations.insert((self.source, termination.name.clone()), termination);
            }

            for node in changed_nodes {
                state.update_removal(&node, affected);
            }
        });
    }

    /// Sets what the object with this name announces. A NodeClaim withdraws the deadline of a reboot that has ended.
    pub(super) fn set(&self, object: &str, termination: Option<Termination>) {
        self.update(|name| name == object, Vec::from_iter(termination));
    }
}

impl Sink<Option<Termination>> for TerminationSink {
    fn replace(&mut self, objects: Vec<Option<Termination>>) {
        self.update(|_| true, objects.into_iter().flatten().collect());
    }

    fn apply(&mut self, object: Option<Termination>) {
        if let Some(termination) = object {
            self.update(|_| false, vec![termination]);
        }
    }

    fn delete(&mut self, object: Option<Termination>) {
        if let Some(termination) = object {
            self.update(|name| *name == *termination.name, Vec::new());
        }
    }
}
