//! What can be wrong with an expression, before it runs and when it does.

use thiserror::Error;

use super::{MAX_DEPTH, MAX_ENTRIES, MAX_LENGTH, MAX_VALUES};

/// Why an expression is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CompileError {
    /// It is too long to be looked at.
    #[error("it has {0} bytes; at most {MAX_LENGTH} are allowed")]
    TooLong(usize),
    /// It is not CEL.
    #[error("line {line}, column {column}: {problem}")]
    Syntax {
        /// From 1.
        line: isize,
        /// From 1.
        column: isize,
        /// The parser's words.
        problem: String,
    },
    /// It nests too deeply.
    #[error("it nests deeper than {MAX_DEPTH} levels")]
    TooDeep,
    /// It could take too long.
    #[error(
        "it is too much work on lists of {MAX_ENTRIES} entries: put no map or filter into a loop, no matches into two, and no more than one exists, exists_one or all into another"
    )]
    TooMuchWork,
    /// A name that means nothing here.
    #[error("line {line}, column {column}: {name} is not known; an expression reads {known}")]
    UnknownName {
        /// From 1.
        line: usize,
        /// From 1.
        column: usize,
        /// The name.
        name: String,
        /// What may be read in this rule.
        known: String,
    },
    /// A function that does not exist.
    #[error("line {line}, column {column}: there is no function {name}")]
    UnknownFunction {
        /// From 1.
        line: usize,
        /// From 1.
        column: usize,
        /// Its name.
        name: String,
    },
    /// It can never be true or false.
    #[error("it is a constant and not a condition")]
    Constant,
    /// The parser failed in an unforeseen way.
    #[error("the parser cannot read it")]
    Unreadable,
}

/// Why an expression gave no answer.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum EvaluationError {
    /// What it reads is too large.
    #[error(
        "what it reads is too large: {MAX_ENTRIES} entries of a list or map and {MAX_VALUES} values in all are allowed"
    )]
    TooLarge,
    /// It failed, such as for a field that is absent.
    #[error("{0}")]
    Failed(String),
    /// It is neither true nor false.
    #[error("it gave {0} instead of true or false")]
    NotABoolean(String),
    /// The interpreter failed in an unforeseen way.
    #[error("the interpreter failed on it")]
    Broken,
}
