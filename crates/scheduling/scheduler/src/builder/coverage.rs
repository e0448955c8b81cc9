//! Tracks how complete the input is.

use std::collections::BTreeSet;

use belay_objects::{InputSource, Kind};

/// The kinds that the input covers, and how its objects were obtained.
#[derive(Clone, Debug, Default)]
pub(super) struct Coverage {
    /// Kinds that were read, including those with no objects.
    pub(super) read_kinds: BTreeSet<Kind>,
    pub(super) source: InputSource,
}

impl Coverage {
    pub(super) fn has_read(&self, kind: Kind) -> bool {
        self.read_kinds.contains(&kind)
    }

    pub(super) fn has_failed_to_list(&self, kind: Kind) -> bool {
        self.source.list_error(kind).is_some()
    }
}
