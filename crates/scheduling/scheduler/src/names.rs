//! String interning. Each name, label and value is stored once and compared as an integer.

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;

/// An interned string.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Name(pub u32);

impl Name {
    /// The absence of a string.
    pub const NONE: Self = Self(u32::MAX);

    /// Returns whether this is not [`Self::NONE`].
    pub fn is_some(self) -> bool {
        self != Self::NONE
    }
}

/// The interned strings of a cluster. Cheap to clone, because a plan keeps several models with almost the same strings.
#[derive(Clone, Debug, Default)]
pub struct Names {
    /// The strings from before the first clone.
    shared: Arc<Table>,
    /// The later strings, whose names follow those of `shared`.
    own: Table,
}

#[derive(Clone, Debug, Default)]
struct Table {
    by_text: HashMap<Arc<str>, Name, foldhash::fast::RandomState>,
    texts: Vec<Arc<str>>,
}

impl Names {
    pub(crate) fn intern(&mut self, text: &str) -> Name {
        if let Some(known) = self.find(text) {
            return known;
        }

        let name = Name((self.shared.texts.len() + self.own.texts.len()) as u32);
        // The names of `own` follow those of `shared`, so `shared` can only grow while `own` is empty.
        let table = match Arc::get_mut(&mut self.shared) {
            Some(unshared) if self.own.texts.is_empty() => unshared,
            _ => &mut self.own,
        };

        let text: Arc<str> = text.into();
        table.texts.push(Arc::clone(&text));
        table.by_text.insert(text, name);
        name
    }

    /// Interns a string, or returns [`Name::NONE`] if it is empty.
    pub(crate) fn intern_nonempty(&mut self, text: &str) -> Name {
        if text.is_empty() {
            Name::NONE
        } else {
            self.intern(text)
        }
    }

    /// Looks up a string without interning it.
    pub fn find(&self, text: &str) -> Option<Name> {
        self.shared
            .by_text
            .get(text)
            .or_else(|| self.own.by_text.get(text))
            .copied()
    }

    /// Returns all interned strings.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        self.shared
            .texts
            .iter()
            .chain(&self.own.texts)
            .map(|text| &**text)
    }

    /// Returns the string, which is empty for [`Name::NONE`].
    pub fn text(&self, name: Name) -> &str {
        let index = name.0 as usize;
        let shared = &self.shared.texts;
        shared
            .get(index)
            .or_else(|| self.own.texts.get(index - shared.len()))
            .map_or("", |text| text)
    }
}
