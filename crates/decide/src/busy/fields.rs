//! The fields of an object that a rule's expressions read.
//!
//! A pod is tens of kilobytes, of which an expression reads a few values. Only those fields are cached, and only
//! changes to them trigger a reconcile.

use std::collections::BTreeMap;

use cel::common::ast::{Expr, IdedExpr, LiteralValue, operators};
use serde_json::{Map, Value as Json};

use super::expression::{ORDERED, parts};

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
enum PathSegment<'a> {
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

    fn add(&mut self, path: &[PathSegment<'_>], leaf: Self) {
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
        match (self, json) {
            (
                Self::Some(Selection {
                    fields,
                    elements: None,
                }),
                Json::Object(object),
            ) => {
                let kept = fields.iter().filter_map(|(key, child)| {
                    Some((key.clone(), child.project(object.get(key)?)))
                });
                Json::Object(kept.collect::<Map<_, _>>())
            }
            (Self::Some(selection), Json::Array(items)) => {
                let each = selection
                    .elements
                    .as_deref()
                    .map(|each| items.iter().map(|item| each.project(item)).collect());
                Json::Array(each.unwrap_or_default())
            }
            _ => json.clone(),
        }
    }
}

/// Adds the fields of `variable` that `expression` reads to `fields`.
pub(super) fn collect(expression: &IdedExpr, variable: &str, fields: &mut Fields) {
    let mut scope = vec![(variable, Some(Vec::new()))];
    select_value(expression, &mut scope, fields);
}

/// The names in scope, each with its path below the variable. A comprehension variable has no path if it iterates over
/// something else.
type Scope<'e> = Vec<(&'e str, Option<Vec<PathSegment<'e>>>)>;

/// Selects the entire value of `expression`.
fn select_value<'e>(expression: &'e IdedExpr, scope: &mut Scope<'e>, fields: &mut Fields) {
    if let Some(path) = path_of(expression, scope, fields) {
        fields.add(&path, Fields::All);
    }
}

/// Returns the path that `expression` refers to, if any. Adds any other fields that it reads to `fields`.
fn path_of<'e>(
    expression: &'e IdedExpr,
    scope: &mut Scope<'e>,
    fields: &mut Fields,
) -> Option<Vec<PathSegment<'e>>> {
    match &expression.expr {
        Expr::Ident(name) => scope
            .iter()
            .rev()
            .find(|(known, _)| known == name)?
            .1
            .clone(),
        Expr::Select(select) => {
            let mut path = path_of(&select.operand, scope, fields)?;
            path.push(PathSegment::Field(&select.field));
            if select.test {
                fields.add(&path, Fields::default());
                return None;
            }
            Some(path)
        }
        Expr::Call(call) if call.func_name == ORDERED => path_of(call.args.first()?, scope, fields),
        Expr::Call(call) if call.func_name == operators::INDEX => {
            let [operand, index] = call.args.as_slice() else {
                return select_parts(expression, scope, fields);
            };
            let segment = match &index.expr {
                Expr::Literal(LiteralValue::String(key)) => PathSegment::Field(key.inner()),
                Expr::Literal(LiteralValue::Int(_)) => PathSegment::Element,
                _ => return select_parts(expression, scope, fields),
            };
            let mut path = path_of(operand, scope, fields)?;
            path.push(segment);
            Some(path)
        }
        Expr::Call(call) if call.func_name == "size" => {
            let [counted] = parts(expression)[..] else {
                return select_parts(expression, scope, fields);
            };
            select_elements(counted, scope, fields);
            None
        }
        Expr::Comprehension(comprehension) => {
            let element = select_elements(&comprehension.iter_range, scope, fields);
            select_value(&comprehension.accu_init, scope, fields);
            let outer_scope_len = scope.len();
            let names = [
                Some(&comprehension.iter_var),
                comprehension.iter_var2.as_ref(),
            ];
            scope.extend(
                names
                    .into_iter()
                    .flatten()
                    .map(|name| (name.as_str(), element.clone())),
            );
            for part in [
                &comprehension.loop_cond,
                &comprehension.loop_step,
                &comprehension.result,
            ] {
                select_value(part, scope, fields);
            }
            scope.truncate(outer_scope_len);
            None
        }
        _ => select_parts(expression, scope, fields),
    }
}

/// Selects the elements of `list`, which matter even if none of their fields is read, and returns their path.
fn select_elements<'e>(
    list: &'e IdedExpr,
    scope: &mut Scope<'e>,
    fields: &mut Fields,
) -> Option<Vec<PathSegment<'e>>> {
    let mut path = path_of(list, scope, fields)?;
    path.push(PathSegment::Element);
    fields.add(&path, Fields::default());
    Some(path)
}

fn select_parts<'e>(
    expression: &'e IdedExpr,
    scope: &mut Scope<'e>,
    fields: &mut Fields,
) -> Option<Vec<PathSegment<'e>>> {
    for part in parts(expression) {
        select_value(part, scope, fields);
    }
    None
}
