//! Texts as numbers: each name, label and value is kept once, and compared as a number from then on.

use std::collections::HashMap;
use std::sync::Arc;

/// The number of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Name(pub(crate) u32);

impl Name {
    /// Stands for no text.
    pub(crate) const NONE: Self = Self(u32::MAX);

    /// It stands for a text.
    pub(crate) fn is_some(self) -> bool {
        self != Self::NONE
    }
}

/// All texts of a cluster.
#[derive(Debug, Default)]
pub(crate) struct Names {
    numbers: HashMap<Arc<str>, Name>,
    texts: Vec<Arc<str>>,
}

impl Names {
    /// The number of a text, which is kept from now on.
    pub(crate) fn intern(&mut self, text: &str) -> Name {
        if let Some(known) = self.numbers.get(text) {
            return *known;
        }
        let name = Name(self.texts.len() as u32);
        let text: Arc<str> = text.into();
        self.texts.push(Arc::clone(&text));
        self.numbers.insert(text, name);
        name
    }

    /// The same, but none for an empty text.
    pub(crate) fn intern_some(&mut self, text: &str) -> Name {
        if text.is_empty() { Name::NONE } else { self.intern(text) }
    }

    /// The number of a text, if any object has it.
    pub(crate) fn find(&self, text: &str) -> Option<Name> {
        self.numbers.get(text).copied()
    }

    /// All texts so far.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        self.texts.iter().map(|text| &**text)
    }

    /// The text; empty for what is none.
    pub(crate) fn text(&self, name: Name) -> &str {
        self.texts.get(name.0 as usize).map_or("", |text| text)
    }
}
