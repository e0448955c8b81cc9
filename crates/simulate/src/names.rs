//! String interning. Each name, label and value is stored once and compared as an integer.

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

/// The interned strings of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Names {
    by_text: HashMap<Arc<str>, Name, foldhash::fast::RandomState>,
    texts: Vec<Arc<str>>,
}

impl Names {
    pub(crate) fn intern(&mut self, text: &str) -> Name {
        if let Some(known) = self.by_text.get(text) {
            return *known;
        }
        let name = Name(self.texts.len() as u32);
        let text: Arc<str> = text.into();
        self.texts.push(Arc::clone(&text));
        self.by_text.insert(text, name);
        name
    }

    /// Interns a string, or returns [`Name::NONE`] if it is empty.
    pub(crate) fn intern_nonempty(&mut self, text: &str) -> Name {
        if text.is_empty() { Name::NONE } else { self.intern(text) }
    }

    /// Looks up a string without interning it.
    pub fn find(&self, text: &str) -> Option<Name> {
        self.by_text.get(text).copied()
    }

    /// Returns all interned strings.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        self.texts.iter().map(|text| &**text)
    }

    /// Returns the string, which is empty for [`Name::NONE`].
    pub fn text(&self, name: Name) -> &str {
        self.texts.get(name.0 as usize).map_or("", |text| text)
    }
}
