//! The list `related`, which can have thousands of objects and is shared by all pods of a namespace.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use cel::Context;
use cel::common::types::CelList;
use cel::common::value::Val;
use serde_json::Value as Json;

use super::{ENVIRONMENT, fits, longest_collection, to_cel_value};

/// Maximum number of objects.
const MAX_OBJECTS: usize = 10_000;

/// Maximum total number of values, which bounds the memory of the interpreter's copy.
const MAX_VALUES: usize = 16 * MAX_OBJECTS;

/// The objects of one kind in one namespace, reduced to the fields that rules read.
#[derive(Default)]
pub struct Related {
    by_name: BTreeMap<Box<str>, Json>,
    /// Built by the first evaluation after a change. `None` if the objects exceed the limits.
    converted: OnceLock<Option<Converted>>,
}

/// The objects in the interpreter's format.
pub(super) struct Converted {
    /// Defines the variable `related`. Evaluations borrow it as their outer scope.
    pub(super) scope: Context<'static>,
    /// Number of entries in the longest list or map of any object.
    pub(super) longest_collection: usize,
}

impl Related {
    pub const fn new() -> Self {
        Self {
            by_name: BTreeMap::new(),
            converted: OnceLock::new(),
        }
    }

    /// Adds or updates an object, and returns whether the list changed.
    pub fn insert(&mut self, name: Box<str>, object: Json) -> bool {
        let is_changed = self.by_name.get(&name) != Some(&object);
        if is_changed {
            self.by_name.insert(name, object);
            self.converted.take();
        }
        is_changed
    }

    pub fn remove(&mut self, name: &str) {
        self.by_name.remove(name);
        self.converted.take();
    }

    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub(super) fn converted(&self) -> Option<&Converted> {
        self.converted.get_or_init(|| self.convert()).as_ref()
    }

    fn convert(&self) -> Option<Converted> {
        let objects = || self.by_name.values();
        let mut remaining_values = MAX_VALUES;
        if self.len() > MAX_OBJECTS || !objects().all(|object| fits(object, &mut remaining_values))
        {
            return None;
        }

        let list: Vec<Box<dyn Val>> = objects()
            .map(|object| to_cel_value(object).try_into().ok())
            .collect::<Option<_>>()?;
        let mut scope = Context::with_env(Arc::clone(&ENVIRONMENT));
        scope.add_variable_as_val("related", Box::new(CelList::from(list)));

        Some(Converted {
            scope,
            longest_collection: objects().map(longest_collection).max().unwrap_or_default(),
        })
    }
}

impl fmt::Debug for Related {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} related objects", self.len())
    }
}
