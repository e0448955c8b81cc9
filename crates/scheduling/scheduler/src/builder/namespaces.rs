//! The Namespaces of the input.

use std::collections::{BTreeSet, HashMap};

use belay_kube_rules::labels::is_ignored;
use belay_objects::Meta;

use crate::model::expression::{Labels, labels};
use crate::names::{Name, Names};

/// What pod affinity, admission and plans read of the Namespaces.
#[derive(Clone, Debug, Default)]
pub(super) struct Namespaces {
    /// The labels of each namespace.
    pub(super) labels: HashMap<Name, Labels>,
    /// The namespaces with the label `belay.dev/ignore=true`.
    pub(super) ignored: BTreeSet<Name>,
}

impl Namespaces {
    pub(super) fn add(&mut self, names: &mut Names, meta: &Meta) {
        let labels = labels(names, &meta.labels);
        let name = names.intern(&meta.name);
        self.labels.insert(name, labels);

        if is_ignored(&meta.labels) {
            self.ignored.insert(name);
        } else {
            self.ignored.remove(&name);
        }
    }

    /// Returns the labels of a namespace, or `None` if it is not in the input.
    pub(super) fn labels_of(&self, names: &Names, namespace: &str) -> Option<&Labels> {
        self.labels.get(&names.find(namespace)?)
    }
}
