//! Finds the fields of a variable that an expression reads.

use cel::common::ast::{CallExpr, ComprehensionExpr, Expr, IdedExpr, LiteralValue, operators};

use super::ORDERED;
use super::shape::parts;
use crate::fields::{Fields, PathSegment};

/// Adds the fields of `variable` that `expression` reads to `fields`.
pub(super) fn collect(expression: &IdedExpr, variable: &str, fields: &mut Fields) {
    let mut collector = FieldCollector {
        scope: vec![(variable, Some(Vec::new()))],
        fields,
    };
    collector.select_value(expression);
}

/// The path of a value below the variable.
type FieldPath<'e> = Vec<PathSegment<'e>>;

/// Walks an expression, and selects the fields that it reads from one variable.
struct FieldCollector<'e, 'f> {
    /// The names in scope, each with its path. A comprehension variable has no path if it iterates over something else.
    scope: Vec<(&'e str, Option<FieldPath<'e>>)>,
    fields: &'f mut Fields,
}

impl<'e> FieldCollector<'e, '_> {
    /// Selects the entire value of `expression`.
    fn select_value(&mut self, expression: &'e IdedExpr) {
        if let Some(path) = self.path_of(expression) {
            self.fields.add(&path, Fields::All);
        }
    }

    /// Returns the path that `expression` refers to, if any. Selects any other fields that it reads.
    fn path_of(&mut self, expression: &'e IdedExpr) -> Option<FieldPath<'e>> {
        match &expression.expr {
            Expr::Ident(name) => {
                let (_, path) = self.scope.iter().rev().find(|(known, _)| known == name)?;
                path.clone()
            }
            Expr::Select(select) => {
                let mut path = self.path_of(&select.operand)?;
                path.push(PathSegment::Field(&select.field));
                // `has()` reads only the field's presence.
                if select.test {
                    self.fields.add(&path, Fields::default());
                    return None;
                }
                Some(path)
            }
            Expr::Call(call) if call.func_name == ORDERED => self.path_of(call.args.first()?),
            Expr::Call(call) if let Some((operand, segment)) = constant_index(call) => {
                let mut path = self.path_of(operand)?;
                path.push(segment);
                Some(path)
            }
            Expr::Call(call)
                if call.func_name == "size"
                    && let [counted] = parts(expression)[..] =>
            {
                self.select_elements(counted);
                None
            }
            Expr::Comprehension(comprehension) => {
                self.select_in_comprehension(comprehension);
                None
            }
            _ => {
                for part in parts(expression) {
                    self.select_value(part);
                }
                None
            }
        }
    }

    fn select_in_comprehension(&mut self, comprehension: &'e ComprehensionExpr) {
        let element = self.select_elements(&comprehension.iter_range);
        self.select_value(&comprehension.accu_init);

        let outer_scope_len = self.scope.len();
        self.scope.push((&comprehension.iter_var, element.clone()));
        if let Some(name) = &comprehension.iter_var2 {
            self.scope.push((name, element));
        }
        self.select_value(&comprehension.loop_cond);
        self.select_value(&comprehension.loop_step);
        self.select_value(&comprehension.result);
        self.scope.truncate(outer_scope_len);
    }

    /// Selects the elements of `list`, which matter even if none of their fields is read, and returns their path.
    fn select_elements(&mut self, list: &'e IdedExpr) -> Option<FieldPath<'e>> {
        let mut path = self.path_of(list)?;
        path.push(PathSegment::Element);
        self.fields.add(&path, Fields::default());
        Some(path)
    }
}

/// Returns the operand and the path segment of `operand[index]`, if the index is a string or integer literal.
fn constant_index(call: &CallExpr) -> Option<(&IdedExpr, PathSegment<'_>)> {
    let (operators::INDEX, [operand, index]) = (call.func_name.as_str(), call.args.as_slice())
    else {
        return None;
    };
    match &index.expr {
        Expr::Literal(LiteralValue::String(key)) => {
            Some((operand, PathSegment::Field(key.inner())))
        }
        Expr::Literal(LiteralValue::Int(_)) => Some((operand, PathSegment::Element)),
        _ => None,
    }
}
