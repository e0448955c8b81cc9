//! Cached objects that cannot be parsed. A plan skips them with a warning, but all except Events stop `Execute` mode.

#[cfg(test)]
mod tests;

use crate::objects::Entry;
use belay_messages::{Warning, WarningReason};
use belay_objects::{Kind, Object};

/// A parse error can quote a value of any length.
const MAX_ERROR_BYTES: usize = 200;

/// The objects that were skipped, in the order of the cache.
#[derive(Debug, Default)]
pub(super) struct UnreadableObjects(Vec<Unreadable>);

#[derive(Debug)]
struct Unreadable {
    kind: Kind,
    /// The kind and the name, such as `Pod shop/web-1`.
    object: String,
    error: String,
}

impl UnreadableObjects {
    /// Returns the entry's object, or records that it cannot be parsed.
    pub(super) fn parse(&mut self, entry: &Entry) -> Option<Object> {
        let mut error = match entry.object() {
            Ok(object) => return Some(object),
            Err(error) => error.to_string(),
        };

        error.truncate(error.floor_char_boundary(MAX_ERROR_BYTES));
        self.0.push(Unreadable {
            kind: entry.kind(),
            object: format!("{} {}", entry.kind().name(), entry.name()),
            error,
        });
        None
    }

    /// Returns the plan's warning, if any object was skipped.
    pub(super) fn warning(&self) -> Option<Warning> {
        let Unreadable { object, error, .. } = self.0.first()?;
        let message = match self.0.len() {
            1 => format!("{object} cannot be parsed and was skipped: {error}."),
            count => format!(
                "{count} objects cannot be parsed and were skipped. The first is {object}: {error}."
            ),
        };
        let objects = self.0.iter().map(|unreadable| &unreadable.object);
        Some(Warning::new(WarningReason::UnreadableObject, message).with_objects(objects))
    }

    /// Returns why no node can be removed safely, if a skipped object could forbid it or change where pods fit.
    pub(super) fn refusal(&self) -> Option<String> {
        let Unreadable { object, error, .. } = self.0.iter().find(|one| one.kind != Kind::Event)?;
        Some(format!(
            "Belay will not remove nodes while it cannot parse {object} ({error}); correct or delete the object, or \
             upgrade Belay"
        ))
    }
}
