//! The subexpressions, nesting depth and estimated cost of an expression.

use cel::common::ast::{ComprehensionExpr, EntryExpr, Expr, IdedExpr, operators};

use super::{MAX_ENTRIES, ORDERED};

/// Maximum cost of an evaluation, in node visits and value copies. A million steps
/// take about 0.1 seconds. The limit allows two nested `exists`, or one `map`, over input lists. A `map` inside a
/// comprehension copies its result for every entry, and was measured at 45 seconds.
const MAX_STEPS: u64 = 2_000_000;

/// Assumed number of values in an input that is copied. The total input size has a separate limit.
const READ_SIZE: u64 = 8;

/// Cost of `matches`, which compiles its regular expression on every call.
const MATCH_STEPS: u64 = 50;

/// Returns the nesting depth of an expression.
pub(super) fn depth(expression: &IdedExpr) -> usize {
    let deepest_part = parts(expression).into_iter().map(depth).max();
    deepest_part.unwrap_or_default() + 1
}

/// The numbers of entries that an estimate assumes.
#[derive(Clone, Copy)]
pub(super) struct Lengths {
    pub(super) related: usize,
    /// For any other list or map in the input.
    pub(super) other: usize,
}

/// Returns whether the worst-case cost exceeds [`MAX_STEPS`].
pub(super) fn is_too_expensive(expression: &IdedExpr, lengths: Lengths) -> bool {
    Cost::estimate(expression, lengths).steps > MAX_STEPS
}

/// The worst-case cost of an evaluation, and the size of its result.
#[derive(Clone, Copy)]
struct Cost {
    steps: u64,
    /// Number of values in the result.
    size: u64,
    /// Number of entries in the result, if it is a list or map.
    length: u64,
}

impl Cost {
    /// Estimates the cost. Visits each subexpression only once, because repeated visits would multiply with depth.
    fn estimate(expression: &IdedExpr, lengths: Lengths) -> Self {
        let parts: Vec<Self> = parts(expression)
            .into_iter()
            .map(|part| Self::estimate(part, lengths))
            .collect();
        let steps = parts
            .iter()
            .map(|part| part.steps)
            .fold(1, u64::saturating_add);

        let has_related = lengths.related > MAX_ENTRIES
            && parts
                .iter()
                .any(|part| part.length >= lengths.related as u64);

        match &expression.expr {
            // The estimate cannot follow a long list into another list or a map, so it assumes the maximum cost.
            Expr::List(_) | Expr::Map(_) if has_related => Self::scalar(u64::MAX),
            Expr::Call(call) if has_related && compares_entries(&call.func_name) => {
                Self::scalar(steps.saturating_add(lengths.related as u64))
            }
            Expr::Unspecified | Expr::Literal(_) => Self::scalar(steps),
            // An accumulator, whose cost is counted with its comprehension.
            Expr::Ident(name) if name.starts_with('@') => Self::scalar(steps),
            Expr::Ident(name) if name == "related" => Self::read(steps, lengths.related),
            Expr::Ident(_) | Expr::Select(_) => Self::read(steps, lengths.other),
            Expr::Call(call) => Self::estimate_call(&call.func_name, &parts, steps, lengths),
            Expr::List(_) | Expr::Map(_) | Expr::Struct(_) => {
                let size = parts
                    .iter()
                    .map(|part| part.size)
                    .fold(1, u64::saturating_add);
                Self {
                    steps,
                    size,
                    length: parts.len() as u64,
                }
            }
            Expr::Comprehension(comprehension) => Self::estimate_loop(comprehension, &parts),
        }
    }

    /// Returns the cost of a scalar result.
    fn scalar(steps: u64) -> Self {
        Self {
            steps,
            size: 1,
            length: 0,
        }
    }

    /// Returns the cost of a value read from an input object.
    fn read(steps: u64, length: usize) -> Self {
        Self {
            steps,
            size: READ_SIZE,
            length: length as u64,
        }
    }

    fn estimate_call(name: &str, parts: &[Self], steps: u64, lengths: Lengths) -> Self {
        match (name, parts) {
            (operators::ADD, [left, right]) => Self {
                steps,
                size: left.size.saturating_add(right.size),
                length: left.length.saturating_add(right.length),
            },
            (operators::CONDITIONAL, [_, if_true, if_false]) => Self {
                steps,
                size: if_true.size.max(if_false.size),
                length: if_true.length.max(if_false.length),
            },
            (operators::INDEX, _) => Self::read(steps, lengths.other),
            (ORDERED, [range]) => *range,
            ("matches", _) => Self::scalar(steps.saturating_add(MATCH_STEPS)),
            _ => Self::scalar(steps),
        }
    }

    fn estimate_loop(comprehension: &ComprehensionExpr, parts: &[Self]) -> Self {
        let [range, _, condition, step, _] = parts else {
            return Self::scalar(u64::MAX);
        };

        let steps_per_entry = step.steps.saturating_add(condition.steps);
        let visits = range
            .steps
            .saturating_add(range.length.saturating_mul(steps_per_entry));
        if !matches!(comprehension.accu_init.expr, Expr::List(_)) {
            return Self::scalar(visits);
        }

        // `map` and `filter` copy the entire accumulator for each entry.
        let size = range.length.saturating_mul(step.size);
        Self {
            steps: visits.saturating_add(range.length.saturating_mul(size)),
            size,
            length: range.length,
        }
    }
}

/// Returns whether the operator compares its operands, which visits each entry of a list.
fn compares_entries(operator: &str) -> bool {
    matches!(
        operator,
        operators::IN | operators::EQUALS | operators::NOT_EQUALS
    )
}

/// Returns the direct subexpressions.
pub(super) fn parts(expression: &IdedExpr) -> Vec<&IdedExpr> {
    match &expression.expr {
        Expr::Unspecified | Expr::Ident(_) | Expr::Literal(_) => Vec::new(),
        Expr::Select(select) => vec![&select.operand],
        Expr::Call(call) => call
            .target
            .as_deref()
            .into_iter()
            .chain(&call.args)
            .collect(),
        Expr::List(list) => list.elements.iter().collect(),
        Expr::Map(map) => map
            .entries
            .iter()
            .flat_map(|entry| entry_parts(&entry.expr))
            .collect(),
        Expr::Struct(object) => object
            .entries
            .iter()
            .flat_map(|entry| entry_parts(&entry.expr))
            .collect(),
        Expr::Comprehension(comprehension) => {
            vec![
                &comprehension.iter_range,
                &comprehension.accu_init,
                &comprehension.loop_cond,
                &comprehension.loop_step,
                &comprehension.result,
            ]
        }
    }
}

fn entry_parts(entry: &EntryExpr) -> Vec<&IdedExpr> {
    match entry {
        EntryExpr::StructField(field) => vec![&field.value],
        EntryExpr::MapEntry(entry) => vec![&entry.key, &entry.value],
    }
}

/// Returns mutable references to the direct subexpressions.
pub(super) fn parts_mut(expression: &mut IdedExpr) -> Vec<&mut IdedExpr> {
    match &mut expression.expr {
        Expr::Unspecified | Expr::Ident(_) | Expr::Literal(_) => Vec::new(),
        Expr::Select(select) => vec![&mut select.operand],
        Expr::Call(call) => call
            .target
            .as_deref_mut()
            .into_iter()
            .chain(&mut call.args)
            .collect(),
        Expr::List(list) => list.elements.iter_mut().collect(),
        Expr::Map(map) => map
            .entries
            .iter_mut()
            .flat_map(|entry| entry_parts_mut(&mut entry.expr))
            .collect(),
        Expr::Struct(object) => object
            .entries
            .iter_mut()
            .flat_map(|entry| entry_parts_mut(&mut entry.expr))
            .collect(),
        Expr::Comprehension(boxed) => {
            let comprehension = &mut **boxed;
            vec![
                &mut comprehension.iter_range,
                &mut comprehension.accu_init,
                &mut comprehension.loop_cond,
                &mut comprehension.loop_step,
                &mut comprehension.result,
            ]
        }
    }
}

fn entry_parts_mut(entry: &mut EntryExpr) -> Vec<&mut IdedExpr> {
    match entry {
        EntryExpr::StructField(field) => vec![&mut field.value],
        EntryExpr::MapEntry(entry) => vec![&mut entry.key, &mut entry.value],
    }
}
