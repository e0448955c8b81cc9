//! Compile and evaluation errors of expressions.

use thiserror::Error;

use super::{MAX_DEPTH, MAX_ENTRIES, MAX_LENGTH, MAX_VALUES};

/// The reason why an expression is rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CompileError {
    #[error("expression is {0} bytes long; the limit is {MAX_LENGTH}")]
    TooLong(usize),
    /// The text is not valid CEL.
    #[error("line {line}, column {column}: {problem}")]
    Syntax {
        /// 1-based.
        line: isize,
        /// 1-based.
        column: isize,
        /// The parser's message.
        problem: String,
    },
    #[error("expression is nested deeper than {MAX_DEPTH} levels; simplify it")]
    TooDeep,
    /// The estimated cost exceeds the limit.
    #[error(
        "expression is too expensive for lists of {MAX_ENTRIES} entries; avoid map or filter inside a loop, matches \
         inside two loops, and more than two nested exists, exists_one or all"
    )]
    TooMuchWork,
    #[error("line {line}, column {column}: unknown variable {name}; available variables: {known}")]
    UnknownName {
        /// 1-based.
        line: usize,
        /// 1-based.
        column: usize,
        name: String,
        /// The variables that this rule can read.
        known: String,
    },
    #[error("line {line}, column {column}: unknown function {name}")]
    UnknownFunction {
        /// 1-based.
        line: usize,
        /// 1-based.
        column: usize,
        name: String,
    },
    /// The expression is a literal other than `true` or `false`.
    #[error("expression is a constant that is not a boolean")]
    Constant,
    /// The parser failed unexpectedly.
    #[error("internal error in the CEL parser; please report it as a bug")]
    ParserFailed,
}

/// The reason why an evaluation produced no result.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum EvaluationError {
    #[error(
        "input is too large; the limits are {MAX_ENTRIES} entries per list or map and {MAX_VALUES} values in total"
    )]
    TooLarge,
    #[error(
        "{0} related objects are too many for this expression; avoid map and filter, and read fewer fields"
    )]
    TooManyRelated(usize),
    /// A runtime error, such as a missing field.
    #[error("{0}")]
    Failed(String),
    #[error("expression returned {0} instead of a boolean")]
    NotABoolean(String),
    #[error("internal error in the CEL interpreter; please report it as a bug")]
    InterpreterPanicked,
}
