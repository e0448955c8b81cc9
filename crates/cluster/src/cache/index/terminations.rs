//! The announced termination times of nodes.

use std::collections::BTreeMap;

use jiff::Timestamp;

use super::Index;
use crate::project::termination::Termination;
use crate::watch::Sink;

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
    fn update(&self, is_removed: impl Fn(&str) -> bool, added: Vec<Termination>) {
        self.index.change(|state, touched| {
            let mut nodes: Vec<Box<str>> = added
                .iter()
                .map(|termination| termination.node.clone())
                .collect();
            state.terminations.0.retain(|(source, name), termination| {
                let is_removed = *source == self.source && is_removed(name);
                nodes.extend(is_removed.then(|| termination.node.clone()));
                !is_removed
            });
            state.terminations.0.extend(
                added
                    .into_iter()
                    .map(|it| ((self.source, it.name.clone()), it)),
            );
            for node in nodes {
                state.update_removal(&node, touched);
            }
        });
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
