//! What a call of a function or an operator is resolved to.

use super::Value;
use super::budget::Budget;
use super::value::Outcome;

/// A function implementation, called with its name and arguments. One pass over the arguments is already charged.
pub(super) type Apply = fn(&'static str, &[Value], &mut Budget) -> Outcome;

#[derive(Clone, Copy, Debug)]
pub(super) struct Function {
    pub(super) name: &'static str,
    pub(super) apply: Apply,
}
