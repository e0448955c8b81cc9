//! Finds errors in an expression that compiles, but that could never be true or would always fail.
//!
//! The `cel` crate does not check types. This module infers them from schemas and literals, and reports nothing if a
//! type is unknown.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use cel::Context;
use cel::common::ast::{
    CallExpr, ComprehensionExpr, Expr, IdedExpr, LiteralValue, SelectExpr, operators as op,
};

use super::schema::Scalar::{Bool, Duration, Number, Text, Time};
use super::schema::{Schema, Type};
use super::shape::parts;
use super::{ENVIRONMENT, ORDERED};

/// Maximum edit distance between an unknown field name and a suggested one.
const MAX_SUGGESTION_DISTANCE: usize = 2;

/// Maximum number of fields to list if none is similar enough to suggest.
const MAX_LISTED_FIELDS: usize = 12;

/// Returns the distinct errors in the expression, in the order in which they were found.
pub(super) fn mistakes(
    root: &IdedExpr,
    pod: Schema<'_>,
    owner: Schema<'_>,
    related: Schema<'_>,
) -> Vec<String> {
    let scope = vec![
        ("pod", pod.type_of()),
        ("owner", owner.type_of()),
        ("linked", Type::List(Box::new(pod.type_of()))),
        ("related", Type::List(Box::new(related.type_of()))),
        ("now", Type::Scalar(Time)),
        ("maxBusy", Type::Scalar(Duration)),
    ];
    let mut checker = TypeChecker {
        scope,
        mistakes: Vec::new(),
        owner_field_reads: 0,
    };
    checker.check_condition(root);

    let mut messages: Vec<String> = Vec::new();
    for mistake in checker.mistakes {
        if !messages.contains(&mistake.text) {
            messages.push(mistake.text);
        }
    }
    messages
}

struct Mistake {
    text: String,
    /// An unknown owner field that resembles no field in the schema, and may exist in another version of the CRD.
    may_be_of_another_version: bool,
}

struct TypeChecker<'a> {
    scope: Vec<(&'a str, Type<'a>)>,
    mistakes: Vec<Mistake>,
    /// Number of reads of nested owner fields, such as those in `spec` and `status`.
    owner_field_reads: usize,
}

impl<'a> TypeChecker<'a> {
    fn report(&mut self, text: String) {
        self.mistakes.push(Mistake {
            text,
            may_be_of_another_version: false,
        });
    }

    /// Checks an expression that must be a boolean.
    fn check_condition(&mut self, expression: &'a IdedExpr) {
        if let Some([test, if_true, if_false]) = arguments(expression, op::CONDITIONAL) {
            self.check_branches(test, if_true, if_false);
            return;
        }

        let actual_type = self.type_of(expression);
        if !matches!(actual_type, Type::Any | Type::Scalar(Bool)) {
            let subject = path(expression).unwrap_or_else(|| "a condition".to_owned());
            self.report(format!(
                "{subject} is {}, but must be a boolean; add a comparison",
                actual_type.as_str()
            ));
        }
    }

    /// Checks `test ? if_true : if_false` as a condition. The branches can be meant for different versions of the
    /// owner's CRD.
    fn check_branches(
        &mut self,
        test: &'a IdedExpr,
        if_true: &'a IdedExpr,
        if_false: &'a IdedExpr,
    ) {
        let earlier_mistakes = self.mistakes.len();
        self.check_condition(test);

        // The first branch applies to this version only if the test has no errors either.
        let is_true_branch_sound =
            self.check_alternative(if_true) && self.mistakes.len() == earlier_mistakes;
        let is_false_branch_sound = self.check_alternative(if_false);
        if is_true_branch_sound || is_false_branch_sound {
            self.drop_version_mistakes(earlier_mistakes);
        }
    }

    /// Returns the type of an expression, and reports the errors in it.
    fn type_of(&mut self, expression: &'a IdedExpr) -> Type<'a> {
        match &expression.expr {
            Expr::Literal(LiteralValue::Boolean(_)) => Type::Scalar(Bool),
            Expr::Literal(LiteralValue::String(_)) => Type::Scalar(Text),
            Expr::Literal(
                LiteralValue::Int(_) | LiteralValue::UInt(_) | LiteralValue::Double(_),
            ) => Type::Scalar(Number),
            Expr::Ident(name) => self
                .scope
                .iter()
                .rev()
                .find(|(known, _)| known == name)
                .map_or(Type::Any, |(_, variable_type)| variable_type.clone()),
            Expr::Select(select) => {
                let field = self.type_of_field(select);
                if select.test {
                    Type::Scalar(Bool)
                } else {
                    field
                }
            }
            Expr::Call(call) => self.type_of_call(call, expression),
            Expr::Comprehension(comprehension) => self.type_of_comprehension(comprehension),
            Expr::List(_) => match self.types_of_parts(expression).as_slice() {
                [only] => Type::List(Box::new(only.clone())),
                [first @ Type::Scalar(_), rest @ ..]
                    if rest.iter().all(|other| other.as_str() == first.as_str()) =>
                {
                    Type::List(Box::new(first.clone()))
                }
                _ => Type::List(Box::new(Type::Any)),
            },
            _ => {
                self.types_of_parts(expression);
                Type::Any
            }
        }
    }

    fn types_of_parts(&mut self, expression: &'a IdedExpr) -> Vec<Type<'a>> {
        parts(expression)
            .into_iter()
            .map(|part| self.type_of(part))
            .collect()
    }

    fn type_of_field(&mut self, select: &'a SelectExpr) -> Type<'a> {
        let parent = path(&select.operand).unwrap_or_else(|| "the operand".to_owned());
        let name = &select.field;
        if parent.starts_with("owner.") {
            self.owner_field_reads += 1;
        }

        match self.type_of(&select.operand) {
            Type::Any => {}
            Type::Object(schema) => match schema.field(name) {
                Ok(field) => return field,
                Err(fields) => {
                    let valid_names: Vec<_> = fields.keys().map(String::as_str).collect();
                    self.report_unknown_field(&parent, name, &valid_names);
                }
            },
            other => self.report(format!(
                "{parent} is {} and has no field {name}",
                other.as_str()
            )),
        }
        Type::Any
    }

    fn report_unknown_field(&mut self, parent: &str, name: &str, fields: &[&str]) {
        let suggestion = most_similar(name, fields);
        let help = match suggestion {
            Some(field) => format!("did you mean {field}?"),
            None if fields.len() <= MAX_LISTED_FIELDS => {
                format!("valid fields: {}", fields.join(", "))
            }
            None => {
                format!(
                    "if it exists in another API version, test '{name}' in {parent} and read {parent}['{name}']"
                )
            }
        };

        let may_be_of_another_version = suggestion.is_none() && parent.starts_with("owner");
        self.mistakes.push(Mistake {
            text: format!("{parent} has no field {name}; {help}"),
            may_be_of_another_version,
        });
    }

    fn type_of_comprehension(&mut self, comprehension: &'a ComprehensionExpr) -> Type<'a> {
        let element = match self.type_of(&comprehension.iter_range) {
            Type::List(element) if comprehension.iter_var2.is_none() => *element,
            Type::Object(_) => Type::Scalar(Text),
            _ => Type::Any,
        };
        let accumulator_type = self.type_of(&comprehension.accu_init);

        let outer_scope_len = self.scope.len();
        self.scope.extend([
            (comprehension.iter_var.as_str(), element),
            (comprehension.accu_var.as_str(), accumulator_type),
        ]);
        if let Some(name) = &comprehension.iter_var2 {
            self.scope.push((name, Type::Any));
        }

        // For `map` and `filter`, the step's type gives the element type of the result.
        let step = self.type_of(&comprehension.loop_step);
        let result = if matches!(step, Type::List(_)) {
            step
        } else {
            self.type_of(&comprehension.result)
        };

        self.scope.truncate(outer_scope_len);
        result
    }

    fn type_of_call(&mut self, call: &'a CallExpr, expression: &'a IdedExpr) -> Type<'a> {
        match (call.func_name.as_str(), call.args.as_slice()) {
            (op::LOGICAL_OR, alternatives) => {
                self.check_alternatives(alternatives);
                Type::Scalar(Bool)
            }
            (op::LOGICAL_AND | op::LOGICAL_NOT, operands) => {
                for operand in operands {
                    self.check_condition(operand);
                }
                Type::Scalar(Bool)
            }
            (op::CONDITIONAL, [test, if_true, if_false]) => {
                self.check_condition(test);
                match (self.type_of(if_true), self.type_of(if_false)) {
                    (Type::Scalar(one), Type::Scalar(other)) if one == other => Type::Scalar(one),
                    (list @ Type::List(_), _) if is_accumulator(if_false) => list,
                    _ => Type::Any,
                }
            }
            _ => self.type_of_function(call, expression),
        }
    }

    /// Checks the operands of `||`. A rule can support several versions of the owner's CRD, so if one operand is sound,
    /// the others may read owner fields that this version lacks.
    fn check_alternatives(&mut self, alternatives: &'a [IdedExpr]) {
        let earlier_mistakes = self.mistakes.len();
        let mut has_sound_alternative = false;
        for alternative in alternatives {
            if self.check_alternative(alternative) {
                has_sound_alternative = true;
            }
        }

        if has_sound_alternative {
            self.drop_version_mistakes(earlier_mistakes);
        }
    }

    /// Checks a condition, and returns whether it is *sound*: it has no errors and reads a nested field of the owner.
    fn check_alternative(&mut self, alternative: &'a IdedExpr) -> bool {
        let earlier_mistakes = self.mistakes.len();
        let earlier_reads = self.owner_field_reads;
        self.check_condition(alternative);
        self.mistakes.len() == earlier_mistakes && self.owner_field_reads > earlier_reads
    }

    /// Drops the mistakes from the index `from` on that another version of the owner's CRD could explain.
    fn drop_version_mistakes(&mut self, from: usize) {
        let mut new_mistakes = self.mistakes.split_off(from);
        new_mistakes.retain(|mistake| !mistake.may_be_of_another_version);
        self.mistakes.extend(new_mistakes);
    }

    fn type_of_function(&mut self, call: &'a CallExpr, expression: &'a IdedExpr) -> Type<'a> {
        if let Some(text) = literal_argument(call)
            && let Some(problem) = invalid_literal_error(call, text)
        {
            self.report(problem);
        }

        let types = self.types_of_parts(expression);
        if let Some(problem) = argument_type_error(&call.func_name, &types) {
            self.report(problem);
            return Type::Any;
        }

        self.result_type(call, &types)
    }

    /// Returns the type of a call whose operands have these types. Reports mismatched types in a comparison, in `in`
    /// with a list, and in `+` or `-` on scalars.
    fn result_type(&mut self, call: &CallExpr, types: &[Type<'a>]) -> Type<'a> {
        match (call.func_name.as_str(), types) {
            (op::ADD, [_, list @ Type::List(_)])
                if call.args.first().is_some_and(is_accumulator) =>
            {
                list.clone()
            }
            (op::IN, [needle, Type::List(element)]) => {
                self.check_same_type(call, needle, element);
                Type::Scalar(Bool)
            }
            (ORDERED, [range]) => range.clone(),
            (op::INDEX, [Type::List(element), _]) => (**element).clone(),
            // Index syntax accepts unknown fields, so that a rule can read a field that is newer than the schema.
            (op::INDEX, [Type::Object(schema), _]) => literal_argument(call)
                .and_then(|name| schema.field(name).ok())
                .unwrap_or(Type::Any),
            (
                op::EQUALS
                | op::NOT_EQUALS
                | op::LESS
                | op::LESS_EQUALS
                | op::GREATER
                | op::GREATER_EQUALS,
                [left, right],
            ) => {
                self.check_same_type(call, left, right);
                Type::Scalar(Bool)
            }
            (op::SUBSTRACT, [Type::Scalar(Time), Type::Scalar(Time)]) | ("duration", _) => {
                Type::Scalar(Duration)
            }
            (
                op::ADD | op::SUBSTRACT,
                [Type::Scalar(Time), Type::Scalar(Duration)]
                | [Type::Scalar(Duration), Type::Scalar(Time)],
            )
            | ("timestamp", _) => Type::Scalar(Time),
            (op::ADD | op::SUBSTRACT, [left @ Type::Scalar(_), right @ Type::Scalar(_)]) => {
                if self.check_same_type(call, left, right) {
                    left.clone()
                } else {
                    Type::Any
                }
            }
            (op::IN | "contains" | "startsWith" | "endsWith" | "matches", _) => Type::Scalar(Bool),
            ("string", _) => Type::Scalar(Text),
            ("size" | "int" | "uint" | "double" | op::MULTIPLY | op::DIVIDE | op::MODULO, _) => {
                Type::Scalar(Number)
            }
            (name, _) if name.starts_with("get") => Type::Scalar(Number),
            _ => Type::Any,
        }
    }

    /// Returns whether the operands can have the same type, and reports an error if they cannot.
    fn check_same_type(&mut self, call: &CallExpr, one: &Type<'_>, other: &Type<'_>) -> bool {
        let is_unknown = matches!(one, Type::Any) || matches!(other, Type::Any);
        if is_unknown || one.as_str() == other.as_str() {
            return true;
        }

        let help = match (one, other) {
            (Type::Scalar(Text), Type::Scalar(other_scalar))
            | (Type::Scalar(other_scalar), Type::Scalar(Text)) => match other_scalar {
                Time | Duration => "; convert the string with timestamp() or duration()",
                Number => "; convert the string with int(), or check the quotes",
                _ => "; check the quotes",
            },
            _ => "",
        };
        let operator = call.func_name.trim_matches(['_', '@']);
        let one = one.as_str();
        let other = other.as_str();
        let location = call
            .args
            .iter()
            .rev()
            .find_map(path)
            .map(|path| format!(" at {path}"))
            .unwrap_or_default();

        self.report(format!(
            "mismatched types for {operator}{location}: {one} and {other}{help}"
        ));
        false
    }
}

/// Returns the field that is most similar to `name`, ignoring case, if it is similar enough to suggest.
fn most_similar<'f>(name: &str, fields: &[&'f str]) -> Option<&'f str> {
    let distance_to =
        |field: &str| strsim::osa_distance(&field.to_lowercase(), &name.to_lowercase());
    let (distance, field) = fields
        .iter()
        .map(|&field| (distance_to(field), field))
        .min()?;
    (distance <= MAX_SUGGESTION_DISTANCE).then_some(field)
}

/// Returns an error message if the function does not accept these types. The receiver's type comes first.
fn argument_type_error(name: &str, types: &[Type<'_>]) -> Option<String> {
    let problem = match (name, types) {
        (op::INDEX, [Type::List(_), Type::Scalar(Text)]) => {
            "a list cannot be indexed by a string; search it with exists()".to_owned()
        }
        (op::IN, [_, Type::Scalar(_)]) => {
            "the right side of 'in' must be a list or map; add [ ] around it".to_owned()
        }
        ("duration", [Type::Scalar(Number)]) => {
            "duration requires a string such as '30s', '10m' or '1h30m'".to_owned()
        }
        (_, [Type::Scalar(Text), ..]) if name.starts_with("get") => {
            format!("{name} requires a timestamp; convert the string with timestamp()")
        }
        (_, [_, _]) if name.starts_with("get") => {
            format!("{name} does not support a time zone; now is in UTC")
        }
        _ => return None,
    };
    Some(problem)
}

/// Returns the arguments if the expression is a call of `function`.
fn arguments<'e>(expression: &'e IdedExpr, function: &str) -> Option<&'e [IdedExpr]> {
    match &expression.expr {
        Expr::Call(call) if call.func_name == function => Some(&call.args),
        _ => None,
    }
}

/// Returns whether the expression is a comprehension's accumulator.
fn is_accumulator(expression: &IdedExpr) -> bool {
    matches!(&expression.expr, Expr::Ident(name) if name.starts_with('@'))
}

/// Returns an error message if the function cannot parse its string literal argument.
fn invalid_literal_error(call: &CallExpr, text: &str) -> Option<String> {
    let expected = match call.func_name.as_str() {
        // The interpreter ignores trailing text: it would parse `1h 30m` as one hour.
        "duration"
            if belay_kube_rules::duration::parse(text).is_none()
                || fails_with_last_argument(call, None) =>
        {
            "a valid duration, such as 30s, 10m or 1h30m"
        }
        "timestamp" if fails_with_last_argument(call, None) => {
            "a valid timestamp, such as 2026-01-31T08:00:00Z"
        }
        "matches" if fails_with_last_argument(call, call.args.last()) => {
            "a valid regular expression"
        }
        _ => return None,
    };
    Some(format!("{text:?} is not {expected}"))
}

/// Calls the function on `target` with only its last argument, and returns whether the interpreter fails or panics.
fn fails_with_last_argument(call: &CallExpr, target: Option<&IdedExpr>) -> bool {
    let trial = IdedExpr {
        id: 0,
        expr: Expr::Call(CallExpr {
            func_name: call.func_name.clone(),
            target: target.cloned().map(Box::new),
            args: call.args.last().cloned().into_iter().collect(),
        }),
    };
    let fails = || {
        Context::with_env(Arc::clone(&ENVIRONMENT))
            .resolve(&trial)
            .is_err()
    };
    catch_unwind(AssertUnwindSafe(fails)).unwrap_or(true)
}

/// Returns the call's last argument if it is a string literal.
fn literal_argument(call: &CallExpr) -> Option<&str> {
    match &call.args.last()?.expr {
        Expr::Literal(LiteralValue::String(text)) => Some(text.inner()),
        _ => None,
    }
}

/// Formats the expression as a field path, if it is one.
fn path(expression: &IdedExpr) -> Option<String> {
    match &expression.expr {
        Expr::Ident(name) => Some(name.clone()),
        Expr::Select(select) if !select.test => {
            let parent = path(&select.operand)?;
            Some(format!("{parent}.{}", select.field))
        }
        Expr::Call(call) if call.func_name == op::INDEX => {
            let parent = path(call.args.first()?)?;
            match literal_argument(call) {
                Some(key) => Some(format!("{parent}[{key:?}]")),
                None => Some(format!("{parent}[…]")),
            }
        }
        _ => None,
    }
}
