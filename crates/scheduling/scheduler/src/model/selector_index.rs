//! Finds the label selectors that can match a pod, without trying every selector of its namespace.

use std::collections::HashMap;
use std::sync::Arc;

use super::expression::{Expression, LabelSelector, Operator};
use super::shape::Shape;
use crate::names::Name;

/// A label's key and value.
type Label = (Name, Name);

/// Items with a selector. Each is stored under the rarest label that its selector requires.
pub(crate) struct SelectorIndex<T> {
    /// The number of shapes with each label.
    frequencies: HashMap<Label, usize>,
    /// By namespace and label. `None` means any.
    items: HashMap<(Option<Name>, Option<Label>), Vec<T>>,
}

impl<T: Copy + Ord> SelectorIndex<T> {
    pub(crate) fn new(shapes: &[Arc<Shape>]) -> Self {
        let mut frequencies = HashMap::new();
        for label in shapes.iter().flat_map(|shape| &shape.labels) {
            *frequencies.entry(*label).or_default() += 1;
        }
        Self {
            frequencies,
            items: HashMap::new(),
        }
    }

    /// Adds an item that selects pods in one namespace, or in any.
    pub(crate) fn insert(&mut self, namespace: Option<Name>, selector: &LabelSelector, item: T) {
        let rarest = selector
            .0
            .iter()
            .filter(|expression| expression.operator == Operator::In)
            .min_by_key(|expression| self.frequency(expression));
        let Some(rarest) = rarest else {
            self.items.entry((namespace, None)).or_default().push(item);
            return;
        };

        for value in &rarest.values {
            let label = Some((rarest.key, *value));
            self.items.entry((namespace, label)).or_default().push(item);
        }
    }

    /// Returns the number of shapes that match an `In` expression.
    fn frequency(&self, expression: &Expression) -> usize {
        expression
            .values
            .iter()
            .filter_map(|value| self.frequencies.get(&(expression.key, *value)))
            .sum()
    }

    /// Returns the sorted items that can select the shape. The caller must still evaluate their selectors.
    pub(crate) fn candidates(&self, shape: &Shape) -> Vec<T> {
        let labels = shape.labels.iter().copied().map(Some).chain([None]);
        let keys = labels.flat_map(|label| [(Some(shape.namespace), label), (None, label)]);
        let mut found: Vec<T> = keys
            .filter_map(|key| self.items.get(&key))
            .flatten()
            .copied()
            .collect();

        found.sort_unstable();
        found.dedup();
        found
    }
}

#[cfg(test)]
mod tests;
