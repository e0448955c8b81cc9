//! The fields of an object that a rule's expressions read.
//!
//! A pod is tens of kilobytes, of which an expression reads a few values. Only those fields are cached, and only
//! changes to them trigger a reconcile.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};

/// A selection of the fields of an object, or of a list or map of objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fields {
    /// The entire value.
    All,
    /// Part of the value.
    Some(Selection),
}

/// The selected children of a value. If empty, only the value's presence is retained.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// The selected fields of an object.
    fields: BTreeMap<String, Fields>,
    /// The selection for each element of a list. A map is retained entirely, because its keys matter.
    elements: Option<Box<Fields>>,
}

/// One segment of a field path.
#[derive(Clone, Copy)]
pub(super) enum PathSegment<'a> {
    Field(&'a str),
    Element,
}

impl Default for Fields {
    fn default() -> Self {
        Self::Some(Selection::default())
    }
}

impl Fields {
    /// Selects the entire value at `path`.
    pub fn keep(&mut self, path: &[&str]) {
        let path: Vec<_> = path.iter().map(|field| PathSegment::Field(field)).collect();
        self.add(&path, Self::All);
    }

    /// Returns a selection of every field that any of `all` selects.
    pub fn union<'a>(all: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut union = Self::default();
        for fields in all {
            union.merge(fields);
        }
        union
    }

    /// Converts the selection for a list into the selection for one element.
    pub(super) fn into_element(self) -> Self {
        match self {
            Self::All => Self::All,
            Self::Some(selection) => selection.elements.map(|each| *each).unwrap_or_default(),
        }
    }

    fn merge(&mut self, other: &Self) {
        match (&mut *self, other) {
            (Self::Some(target), Self::Some(source)) => {
                for (key, child) in &source.fields {
                    target.fields.entry(key.clone()).or_default().merge(child);
                }
                if let Some(each) = &source.elements {
                    target.elements.get_or_insert_default().merge(each);
                }
            }
            _ => *self = Self::All,
        }
    }

    /// Selects the value at `path`: entirely if `leaf` is `All`, and otherwise only its presence.
    pub(super) fn add(&mut self, path: &[PathSegment<'_>], leaf: Self) {
        let Self::Some(selection) = self else { return };

        match path.split_first() {
            Some((PathSegment::Field(first), rest)) => {
                selection
                    .fields
                    .entry((*first).to_owned())
                    .or_default()
                    .add(rest, leaf);
            }
            Some((PathSegment::Element, rest)) => {
                selection.elements.get_or_insert_default().add(rest, leaf);
            }
            None if leaf == Self::All => *self = Self::All,
            None => {}
        }
    }

    /// Returns a copy of `json` with only the selected fields.
    pub fn project(&self, json: &Json) -> Json {
        let Self::Some(selection) = self else {
            return json.clone();
        };

        match (json, &selection.elements) {
            (Json::Object(object), None) => {
                let mut kept = Map::new();
                for (key, child) in &selection.fields {
                    if let Some(value) = object.get(key) {
                        kept.insert(key.clone(), child.project(value));
                    }
                }
                Json::Object(kept)
            }
            (Json::Array(items), Some(each)) => {
                Json::Array(items.iter().map(|item| each.project(item)).collect())
            }
            (Json::Array(_), None) => Json::Array(Vec::new()),
            _ => json.clone(),
        }
    }
}
