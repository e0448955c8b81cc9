//! A CEL expression of a busy rule, compiled and evaluated within resource limits.
//!
//! The `cel` crate has no cost budget, and its parser recurses deeply. An expression is therefore checked before
//! parsing (length), after parsing (depth, cost, names) and on each evaluation (input size). An evaluation then takes a
//! fraction of a second at most, and usually microseconds. Expressions come from the platform's configuration, not from
//! cluster users. The limits prevent an accidental mistake from causing an outage.
//!
//! The `cel` crate also iterates over maps in random order, so an expression that fails for one key would fail
//! intermittently. This module makes comprehensions iterate in key order.

mod check;
mod errors;
mod names;
mod reads;
mod related;
mod schema;
mod shape;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, LazyLock};

use cel::common::ast::{CallExpr, Expr, IdedExpr, LiteralValue};
use cel::common::types::{self, CelList, CelMap, CelType};
use cel::common::value::Val;
use cel::parser::{ParseErrors, Parser};
use cel::{Context, Env, ExecutionError, Value};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value as Json;

pub use self::errors::{CompileError, EvaluationError};
use self::names::{NameKind, Names, first_in_text};
pub use self::related::Related;
pub use self::schema::Schema;
use self::shape::Lengths;
use super::fields::Fields;

/// Maximum length of an expression, in bytes. The longest preset has about 400.
pub const MAX_LENGTH: usize = 2048;

/// Maximum nesting depth. Measured with little optimization, an evaluation of depth 25 uses less than 128 KiB of a
/// thread's 2 MiB stack. The parser balances chains of `&&` and `||`, so they add little depth.
const MAX_DEPTH: usize = 32;

/// Maximum number of entries in an input list or map, also used to estimate the cost of comprehensions. No realistic
/// pod or status has more.
const MAX_ENTRIES: usize = 256;

/// Maximum total number of input values: 256 pods with 64 fields each. A complete pod has a few hundred.
const MAX_VALUES: usize = 16_384;

/// Maximum length of an error message, which appears in eviction denials and in the status of holds.
const MAX_ERROR_LENGTH: usize = 200;

/// Stack size of the parser thread. The parser uses up to 100 KiB per nesting level. Only the pages that it touches are
/// allocated, and they are freed immediately afterwards.
const PARSER_STACK: usize = 256 << 20;

/// The interpreter's functions, none of which has side effects. An unknown function would only fail when evaluated.
const FUNCTIONS: &[&str] = &[
    "size",
    "contains",
    "startsWith",
    "endsWith",
    "matches",
    "string",
    "bytes",
    "double",
    "int",
    "uint",
    "type",
    "duration",
    "timestamp",
    "getFullYear",
    "getMonth",
    "getDayOfYear",
    "getDayOfMonth",
    "getDate",
    "getDayOfWeek",
    "getHours",
    "getMinutes",
    "getSeconds",
    "getMilliseconds",
];

/// The variables that an expression can read.
pub(super) const VARIABLES: [&str; 6] = ["pod", "owner", "linked", "related", "now", "maxBusy"];

/// The internal function that sorts a comprehension's range. Its name is not valid CEL, so expressions cannot call it.
const ORDERED: &str = "@ordered";

/// The shared CEL environment. Creating it would dominate the cost of a small evaluation.
static ENVIRONMENT: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut environment = Env::stdlib();
    // This fails only if the name is already registered, which is impossible for this name.
    let _ = environment.add_overload(ORDERED, "ordered", vec![types::DYN_TYPE], ordered);
    Arc::new(environment)
});

/// The variable values for one evaluation.
#[derive(Clone, Copy, Debug)]
pub struct Inputs<'a> {
    pub pod: &'a Json,
    /// The pod's owner, or `None` if the rule specifies no owner.
    pub owner: Option<&'a Json>,
    /// The linked pods.
    pub linked: &'a [&'a Json],
    pub now: Timestamp,
}

impl Inputs<'_> {
    fn objects(&self) -> impl Iterator<Item = &Json> {
        self.linked
            .iter()
            .copied()
            .chain([self.pod])
            .chain(self.owner)
    }

    fn are_within_limits(&self) -> bool {
        let mut remaining_values = MAX_VALUES;
        self.linked.len() <= MAX_ENTRIES
            && self.objects().all(|json| fits(json, &mut remaining_values))
    }
}

/// The variable values that many pods of a rule share.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SharedInputs<'a> {
    pub(super) related: Option<&'a Related>,
    pub(super) max_busy: SignedDuration,
}

/// A compiled expression.
#[derive(Debug)]
pub struct Expression {
    text: String,
    /// The syntax tree, with the range of each comprehension wrapped in [`ORDERED`].
    root: IdedExpr,
    reads: BTreeSet<&'static str>,
}

impl Expression {
    /// Compiles an expression that can read the variables in `known`.
    pub fn compile(text: &str, known: &[&'static str]) -> Result<Self, CompileError> {
        if text.len() > MAX_LENGTH {
            return Err(CompileError::TooLong(text.len()));
        }

        let mut root = parse(text)?;
        let names = Names::from_expression(&root);
        check_names(text, &names, known)?;
        if is_non_boolean_constant(&root) {
            return Err(CompileError::Constant);
        }

        let reads = known
            .iter()
            .copied()
            .filter(|name| names.variables.contains(*name))
            .collect();
        order_comprehensions(&mut root);
        Ok(Self {
            text: text.to_owned(),
            root,
            reads,
        })
    }

    /// Returns the source text.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns whether the expression reads `variable`.
    pub fn reads(&self, variable: &str) -> bool {
        self.reads.contains(variable)
    }

    /// Adds the fields of `variable` that the expression reads to `fields`.
    pub(super) fn add_fields(&self, variable: &str, fields: &mut Fields) {
        reads::collect(&self.root, variable, fields);
    }

    /// Type-checks the expression against the schemas of its variables, and returns the errors.
    pub fn mistakes(&self, pod: Schema<'_>, owner: Schema<'_>, related: Schema<'_>) -> Vec<String> {
        check::mistakes(&self.root, pod, owner, related)
    }

    /// Evaluates the expression. Fails if the inputs exceed the size limits or the result is not a boolean.
    pub fn evaluate(&self, inputs: &Inputs<'_>) -> Result<bool, EvaluationError> {
        self.evaluate_with(inputs, SharedInputs::default())
    }

    /// Like [`Self::evaluate`], for an expression that can also read `related` and `maxBusy`.
    pub(super) fn evaluate_with(
        &self,
        inputs: &Inputs<'_>,
        shared: SharedInputs<'_>,
    ) -> Result<bool, EvaluationError> {
        if !inputs.are_within_limits() {
            return Err(EvaluationError::TooLarge);
        }

        catch_unwind(AssertUnwindSafe(|| self.run(inputs, shared)))
            .unwrap_or(Err(EvaluationError::InterpreterPanicked))
    }

    /// Returns a scope with `related`, or `None` if the list is too large or the evaluation too expensive. The list can
    /// be much longer than the estimate at compile time assumes, so the cost is estimated again with the actual
    /// lengths.
    fn scope_with<'a>(&self, related: &'a Related, inputs: &Inputs<'_>) -> Option<Context<'a>> {
        let converted = related.converted()?;
        let longest = inputs
            .objects()
            .map(longest_collection)
            .fold(converted.longest_collection, usize::max);
        let lengths = Lengths {
            related: related.len(),
            other: longest.max(inputs.linked.len()),
        };
        if shape::is_too_expensive(&self.root, lengths) {
            return None;
        }

        Some(converted.scope.new_inner_scope())
    }

    fn run(&self, inputs: &Inputs<'_>, shared: SharedInputs<'_>) -> Result<bool, EvaluationError> {
        let mut context = match shared.related {
            Some(related) if self.reads("related") => self
                .scope_with(related, inputs)
                .ok_or(EvaluationError::TooManyRelated(related.len()))?,
            _ => Context::with_env(Arc::clone(&ENVIRONMENT)),
        };

        if self.reads("maxBusy") {
            let max_busy =
                chrono::Duration::try_seconds(shared.max_busy.as_secs()).unwrap_or_default();
            context.add_variable_from_value("maxBusy", Value::Duration(max_busy));
        }
        if self.reads("pod") {
            context.add_variable_from_value("pod", to_cel_value(inputs.pod));
        }
        if let Some(owner) = inputs.owner
            && self.reads("owner")
        {
            context.add_variable_from_value("owner", to_cel_value(owner));
        }
        if self.reads("linked") {
            let linked: Vec<_> = inputs.linked.iter().map(|pod| to_cel_value(pod)).collect();
            context.add_variable_from_value("linked", Value::List(Arc::new(linked)));
        }
        if self.reads("now") {
            let now =
                chrono::DateTime::from_timestamp(inputs.now.as_second(), 0).unwrap_or_default();
            context.add_variable_from_value("now", Value::Timestamp(now.fixed_offset()));
        }

        match context.resolve(&self.root) {
            Ok(Value::Bool(answer)) => Ok(answer),
            Ok(other) => Err(EvaluationError::NotABoolean(other.type_of().to_string())),
            Err(error) => Err(EvaluationError::Failed(describe(error))),
        }
    }
}

/// Rejects unknown variables, and then unknown functions. Reports the name that comes first in the text.
fn check_names(text: &str, names: &Names, known: &[&str]) -> Result<(), CompileError> {
    let unknown_variables = names.variables.iter().filter(|name| !is_known(known, name));
    if let Some(((line, column), name)) = first_in_text(text, unknown_variables, NameKind::Variable)
    {
        return Err(CompileError::UnknownName {
            line,
            column,
            name: name.clone(),
            known: known.join(", "),
        });
    }

    let unknown_functions = names
        .functions
        .iter()
        .filter(|name| !FUNCTIONS.contains(&name.as_str()));
    if let Some(((line, column), name)) = first_in_text(text, unknown_functions, NameKind::Function)
    {
        return Err(CompileError::UnknownFunction {
            line,
            column,
            name: name.clone(),
        });
    }

    Ok(())
}

fn is_non_boolean_constant(expression: &IdedExpr) -> bool {
    match &expression.expr {
        Expr::Literal(literal) => !matches!(literal, LiteralValue::Boolean(_)),
        Expr::List(_) | Expr::Map(_) => true,
        _ => false,
    }
}

/// Returns whether `name` is a known variable or a type name.
fn is_known(known: &[&str], name: &str) -> bool {
    known.contains(&name) || CelType::for_ident(name).is_some()
}

/// Parses on a dedicated thread whose stack no input of the allowed length can overflow. A tree that is too deep is
/// also dropped on that thread, because dropping recurses too.
fn parse(text: &str) -> Result<IdedExpr, CompileError> {
    let text = text.to_owned();
    let thread = std::thread::Builder::new()
        .name("cel".to_owned())
        .stack_size(PARSER_STACK)
        .spawn(move || parse_within_limits(&text))
        .map_err(|_| CompileError::ParserFailed)?;
    thread.join().unwrap_or(Err(CompileError::ParserFailed))
}

/// Parses on the current thread, and rejects an expression that is too deep or too expensive.
fn parse_within_limits(text: &str) -> Result<IdedExpr, CompileError> {
    let root = match catch_unwind(|| Parser::new().parse(text)) {
        Ok(Ok(root)) => root,
        Ok(Err(errors)) => return Err(to_compile_error(errors)),
        Err(_) => return Err(CompileError::ParserFailed),
    };

    if shape::depth(&root) > MAX_DEPTH {
        return Err(CompileError::TooDeep);
    }
    let lengths = Lengths {
        related: MAX_ENTRIES,
        other: MAX_ENTRIES,
    };
    if shape::is_too_expensive(&root, lengths) {
        return Err(CompileError::TooMuchWork);
    }

    Ok(root)
}

/// The parser's error text for an expression that exceeds its own limit, which is higher than [`MAX_DEPTH`].
const TOO_DEEP_FOR_PARSER: &str = "Recursion limit";

/// Returns `TooDeep` if the parser reached its own limit, and otherwise the error that comes first in the text.
fn to_compile_error(parse_errors: ParseErrors) -> CompileError {
    let errors = parse_errors.errors;
    if errors
        .iter()
        .any(|error| error.msg.contains(TOO_DEEP_FOR_PARSER))
    {
        return CompileError::TooDeep;
    }

    match errors.into_iter().min_by_key(|error| error.pos) {
        Some(first) => CompileError::Syntax {
            line: first.pos.0,
            column: first.pos.1,
            problem: shorten_parse_error(&first.msg),
        },
        None => CompileError::ParserFailed,
    }
}

/// Rewrites a parser error for the user: removes its long list of expected tokens, or explains how to use `has()`.
fn shorten_parse_error(message: &str) -> String {
    if message.contains("invalid argument to has()") {
        return format!(
            "{message}: the argument must be a field such as pod.status; to test for a map key, write 'key' in \
             pod.metadata.labels"
        );
    }

    let (brief, _) = message.split_once(" expecting {").unwrap_or((message, ""));
    let problem = brief
        .trim_start_matches("Syntax error: ")
        .replace("token recognition error at:", "invalid CEL at");
    one_line(&problem)
}

/// Describes an evaluation error by its kind. The interpreter's own messages include entire values, which can contain
/// secrets and list map entries in random order. The message of a failed function is kept, except for `duration`.
fn describe(error: ExecutionError) -> String {
    let type_name = |value: Value| value.type_of().to_string();
    let text = match error {
        ExecutionError::NoSuchKey(key) => format!("no such key: {key}"),
        ExecutionError::UndeclaredReference(name) => {
            format!("{name} does not support these argument types")
        }
        ExecutionError::FunctionError { function, .. } if function == "duration" => {
            "duration: invalid value, expected a duration such as 30s, 10m or 1h30m".to_owned()
        }
        ExecutionError::FunctionError { function, message } => format!("{function}: {message}"),
        ExecutionError::DivisionByZero(_) | ExecutionError::RemainderByZero(_) => {
            "division by zero".to_owned()
        }
        ExecutionError::Overflow(operator, ..) => format!("overflow in {operator}"),
        ExecutionError::IndexOutOfBounds(_) => "list index out of range".to_owned(),
        ExecutionError::UnsupportedBinaryOperator(operator, left, right) => {
            format!(
                "operator {operator} does not support {} and {}",
                type_name(left),
                type_name(right)
            )
        }
        ExecutionError::UnexpectedType { want, .. } => format!("unexpected type, expected {want}"),
        _ => "operation not supported for these types".to_owned(),
    };
    one_line(&text)
}

/// Collapses whitespace, and truncates the text after [`MAX_ERROR_LENGTH`] characters.
fn one_line(text: &str) -> String {
    let flat = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if flat.chars().count() <= MAX_ERROR_LENGTH {
        return flat;
    }
    flat.chars().take(MAX_ERROR_LENGTH).chain(['…']).collect()
}

/// Wraps the range of each comprehension in a call to [`ORDERED`].
fn order_comprehensions(expression: &mut IdedExpr) {
    if let Expr::Comprehension(comprehension) = &mut expression.expr {
        let range = std::mem::take(&mut comprehension.iter_range);
        let call = CallExpr {
            func_name: ORDERED.to_owned(),
            target: None,
            args: vec![range],
        };
        comprehension.iter_range = IdedExpr {
            id: 0,
            expr: Expr::Call(call),
        };
    }

    for part in shape::parts_mut(expression) {
        order_comprehensions(part);
    }
}

/// Returns the sorted keys of a map. Any other value is returned unchanged.
fn ordered(args: Vec<Cow<'_, dyn Val>>) -> Result<Cow<'_, dyn Val>, ExecutionError> {
    let range = args
        .into_iter()
        .next()
        .ok_or(ExecutionError::NoSuchOverload)?;
    let Some(map) = range.downcast_ref::<CelMap>() else {
        return Ok(range);
    };

    let mut keys: Vec<_> = map.keys().collect();
    keys.sort();
    let elements: Vec<_> = keys
        .into_iter()
        .map(|key| key.inner().clone_as_boxed())
        .collect();
    Ok(Cow::<dyn Val>::Owned(Box::new(CelList::from(elements))))
}

/// Returns whether `json` is within the size limits, and subtracts its number of values from `remaining_values`.
fn fits(json: &Json, remaining_values: &mut usize) -> bool {
    let Some(after_this) = remaining_values.checked_sub(1) else {
        return false;
    };
    *remaining_values = after_this;

    match json {
        Json::Array(items) => {
            items.len() <= MAX_ENTRIES && items.iter().all(|item| fits(item, remaining_values))
        }
        Json::Object(entries) => {
            entries.len() <= MAX_ENTRIES
                && entries.values().all(|entry| fits(entry, remaining_values))
        }
        _ => true,
    }
}

/// Returns the number of entries in the longest list or map in `json`.
fn longest_collection(json: &Json) -> usize {
    match json {
        Json::Array(items) => items
            .iter()
            .map(longest_collection)
            .fold(items.len(), usize::max),
        Json::Object(entries) => entries
            .values()
            .map(longest_collection)
            .fold(entries.len(), usize::max),
        _ => 0,
    }
}

fn to_cel_value(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(boolean) => Value::Bool(*boolean),
        Json::Number(number) => match (number.as_i64(), number.as_u64()) {
            (Some(integer), _) => Value::Int(integer),
            (None, Some(large)) => Value::UInt(large),
            (None, None) => Value::Float(number.as_f64().unwrap_or(f64::NAN)),
        },
        Json::String(text) => Value::String(Arc::new(text.clone())),
        Json::Array(items) => Value::List(Arc::new(items.iter().map(to_cel_value).collect())),
        Json::Object(entries) => {
            let entries = entries
                .iter()
                .map(|(key, value)| (cel::objects::Key::from(key.as_str()), to_cel_value(value)));
            Value::Map(cel::objects::Map {
                map: Arc::new(entries.collect()),
            })
        }
    }
}
