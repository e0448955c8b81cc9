//! The message for a reference to an object that the input lacks.

use std::collections::BTreeSet;

use belay_objects::Kind;

/// Reports that an object does not exist, or only that it is missing from the input if its kind was not read.
pub(super) fn missing_message(read_kinds: &BTreeSet<Kind>, kind: Kind, name: &str) -> String {
    let problem = if read_kinds.contains(&kind) {
        "does not exist"
    } else {
        "is missing from the input"
    };
    format!("{} {name} {problem}", kind.name())
}
