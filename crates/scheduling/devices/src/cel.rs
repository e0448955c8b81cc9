//! CEL for device selectors (`k8s.io/dynamic-resource-allocation/cel`).
//!
//! The `cel` crate only parses. Its interpreter has no cost limit and does not report which fields it read, and any
//! cluster user can write a selector. This module therefore evaluates the syntax tree itself and counts the steps.
//! Unlike the API server, it does not check types in advance, so a type error occurs during evaluation.

mod budget;
mod call;
mod evaluate;
mod functions;
pub(super) mod kinds;
mod lists;
mod operators;
mod texts;
mod tree;
mod value;

use std::fmt;
use std::sync::Arc;

use cel::ParseErrors;
use cel::parser::Parser;

use self::budget::MAX_COST;
use self::evaluate::Evaluation;
use self::kinds::Kind;
use self::tree::{MAX_DEPTH, Node};
pub(super) use self::value::{Table, Value};

/// The maximum expression length in bytes (`CELSelectorExpressionMaxLength` in the API).
const MAX_LENGTH: usize = 10 * 1024;

/// The parser's stack size per input byte. A nesting level needs up to 100 KiB of stack and at least two bytes of
/// input. Only the pages that the parser touches use physical memory.
const PARSER_STACK_PER_BYTE: usize = 64 << 10;

/// The parser's base stack size.
const PARSER_STACK: usize = 8 << 20;

/// A compiled selector.
#[derive(Debug)]
pub(super) struct Program(Node);

/// An attribute or capacity that an evaluation read.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FieldRead {
    pub(super) table: Table,
    pub(super) domain: Arc<str>,
    pub(super) id: Arc<str>,
}

/// The attributes and capacities that an evaluation's result depends on.
#[derive(Debug, Default)]
pub(super) struct Reads {
    pub(super) fields: Vec<FieldRead>,
    /// Whether the expression enumerated the fields, so that its result depends on all of them.
    pub(super) depends_on_all: bool,
}

/// An evaluation error.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    NoSuchKey(Value),
    /// A function or operator received arguments of the wrong types.
    TypeMismatch(&'static str),
    TooCostly,
    Other(&'static str),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSuchKey(Value::Text(key)) => {
                write!(
                    f,
                    "no such key: {key:.64}; if only some devices have this key, check it with has() first"
                )
            }
            Self::NoSuchKey(_) => f.write_str("no such key"),
            Self::TypeMismatch(function) => write!(f, "invalid argument types for {function}"),
            Self::TooCostly => write!(f, "evaluation exceeds the limit of {MAX_COST} steps"),
            Self::Other(what) => f.write_str(what),
        }
    }
}

impl Program {
    /// Compiles an expression. The syntax tree is built and dropped on a thread whose stack is sized for the input.
    pub(super) fn compile(text: &str) -> Result<Self, String> {
        if text.len() > MAX_LENGTH {
            return Err(format!(
                "expression length of {} bytes exceeds the limit of {MAX_LENGTH}",
                text.len()
            ));
        }

        let stack_size = PARSER_STACK + PARSER_STACK_PER_BYTE * text.len();
        std::thread::scope(|scope| {
            let parser_thread = std::thread::Builder::new()
                .stack_size(stack_size)
                .spawn_scoped(scope, || Self::parse(text))
                .map_err(|_| parse_failed())?;
            parser_thread.join().unwrap_or_else(|_| Err(parse_failed()))
        })
    }

    /// Parses an expression on the current thread, which needs the stack that [`Self::compile`] provides.
    fn parse(text: &str) -> Result<Self, String> {
        let root = Parser::new()
            .enable_optional_syntax(true)
            .max_recursion_depth(MAX_DEPTH)
            .parse(text)
            .map_err(|errors| describe_parse_errors(&errors))?;
        Node::from_ast(&root).map(Self)
    }

    /// Returns whether the selector matches a device, and which fields the result depends on.
    pub(super) fn evaluate(&self, device: &Kind) -> (Result<bool, Failure>, Reads) {
        let mut evaluation = Evaluation::new(device);
        let result = match evaluation.eval(&self.0) {
            _ if evaluation.budget.is_spent() => Err(Failure::TooCostly),
            Ok(Value::Bool(is_match)) => Ok(is_match),
            Ok(_) => Err(Failure::Other("expression does not evaluate to a bool")),
            Err(failure) => Err(failure),
        };
        (result, evaluation.reads)
    }
}

/// Describes the earliest syntax error, or the nesting limit if the parser reached it.
fn describe_parse_errors(ParseErrors { errors }: &ParseErrors) -> String {
    let is_too_deep = errors
        .iter()
        .any(|error| error.msg.contains("Recursion limit"));
    if is_too_deep {
        return tree::too_deep();
    }
    let Some(first) = errors.iter().min_by_key(|error| error.pos) else {
        return parse_failed();
    };

    // Drop the long list of expected tokens.
    let (problem, _) = first
        .msg
        .split_once(" expecting {")
        .unwrap_or((&first.msg, ""));
    let problem = problem.trim_start_matches("Syntax error: ");
    let (line, column) = first.pos;
    format!("line {line}, column {column}: {problem:.120}")
}

fn parse_failed() -> String {
    "failed to parse the expression".to_owned()
}
