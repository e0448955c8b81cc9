//! The CEL of device selectors (`k8s.io/dynamic-resource-allocation/cel`).
//!
//! The `cel` crate parses. Its interpreter knows no budget and does not tell what it has read, and selectors come from any
//! user of a cluster: so the tree is evaluated here, step by counted step. Types are not checked beforehand, as the API
//! server does it: what that would refuse fails here when it is evaluated.

mod evaluate;
mod functions;
mod lists;
mod operators;
mod texts;
mod tree;
mod value;

use std::fmt;
use std::sync::Arc;

use cel::parser::Parser;

use self::evaluate::{Evaluation, MAX_COST};
use self::tree::{MAX_DEPTH, Node};
pub(super) use self::value::Value;
use super::kinds::{Kind, Table};

/// Longest expression, in bytes (`CELSelectorExpressionMaxLength` of the API).
const MAX_LENGTH: usize = 10 * 1024;

/// What the parser may take for each byte: up to 100 KiB for a level of nesting, which takes two bytes at least. Only pages
/// that it touches are real.
const PARSER_STACK_PER_BYTE: usize = 64 << 10;

/// And for the shortest expression.
const PARSER_STACK: usize = 8 << 20;

/// A compiled selector.
#[derive(Debug)]
pub(super) struct Program(Node);

/// An attribute or a capacity that was asked for.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) table: Table,
    pub(super) domain: Arc<str>,
    pub(super) id: Arc<str>,
}

/// What of a device's attributes and capacities an answer hangs on.
#[derive(Debug, Default)]
pub(super) struct Reads {
    pub(super) fields: Vec<Read>,
    /// It has asked which there are.
    pub(super) is_everything: bool,
}

/// Why an evaluation has no answer.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    NoSuchKey(Value),
    /// A function or an operator got values that it is not for.
    Types(&'static str),
    TooCostly,
    Other(&'static str),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSuchKey(Value::Text(key)) => {
                write!(f, "no such key: {key:.64}; where not all devices have it, ask with has() first")
            }
            Self::NoSuchKey(_) => f.write_str("no such key"),
            Self::Types(function) => write!(f, "{function} does not take values of these types"),
            Self::TooCostly => write!(f, "it takes more than the limit of {MAX_COST} steps"),
            Self::Other(what) => f.write_str(what),
        }
    }
}

impl Program {
    /// Parses on a stack that no text of that length can exhaust, and frees the parser's tree there as well.
    pub(super) fn compile(text: &str) -> Result<Self, String> {
        if text.len() > MAX_LENGTH {
            return Err(format!("it is {} bytes long, and the limit is {MAX_LENGTH}", text.len()));
        }
        let parse = || {
            let parser = Parser::new().enable_optional_syntax(true).max_recursion_depth(MAX_DEPTH);
            let root = parser.parse(text).map_err(|errors| {
                if errors.errors.iter().any(|error| error.msg.contains("Recursion limit")) {
                    return tree::too_deep();
                }
                let first = errors.errors.iter().min_by_key(|error| error.pos);
                first.map_or_else(unreadable, |error| {
                    // It goes on to list every token that it would have liked.
                    let (problem, _) = error.msg.split_once(" expecting {").unwrap_or((&error.msg, ""));
                    let problem = problem.trim_start_matches("Syntax error: ");
                    format!("line {}, column {}: {problem:.120}", error.pos.0, error.pos.1)
                })
            })?;
            Node::of(&root).map(Self)
        };
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().stack_size(PARSER_STACK + PARSER_STACK_PER_BYTE * text.len());
            let parsed = thread.spawn_scoped(scope, parse).ok().and_then(|thread| thread.join().ok());
            parsed.unwrap_or_else(|| Err(unreadable()))
        })
    }

    /// Whether it holds for a device, and what of the device that hangs on.
    pub(super) fn evaluate(&self, device: &Kind) -> (Result<bool, Failure>, Reads) {
        let mut evaluation = Evaluation::new(device);
        let answer = match evaluation.of(&self.0) {
            _ if evaluation.budget.is_spent() => Err(Failure::TooCostly),
            Ok(Value::Bool(holds)) => Ok(holds),
            Ok(_) => Err(Failure::Other("its value is neither true nor false")),
            Err(failure) => Err(failure),
        };
        (answer, evaluation.reads)
    }
}

fn unreadable() -> String {
    "it cannot be parsed".to_owned()
}
