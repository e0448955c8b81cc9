//! CEL's operators.

use cel::common::ast::operators as parsed;

use super::budget::Budget;
use super::call::{Apply, Function};
use super::value::Outcome;
use super::{Failure, Value};

/// Looks up an operator by the name that the parser uses.
pub(super) fn find(name: &str) -> Option<Function> {
    let (name, apply): (_, Apply) = match name {
        parsed::EQUALS => ("==", equality),
        parsed::NOT_EQUALS => ("!=", equality),
        parsed::IN => ("in", membership),
        parsed::LESS => ("<", order),
        parsed::LESS_EQUALS => ("<=", order),
        parsed::GREATER => (">", order),
        parsed::GREATER_EQUALS => (">=", order),
        parsed::LOGICAL_NOT => ("!", arithmetic),
        parsed::ADD => ("+", arithmetic),
        parsed::SUBSTRACT | parsed::NEGATE => ("-", arithmetic),
        parsed::MULTIPLY => ("*", arithmetic),
        parsed::DIVIDE => ("/", arithmetic),
        parsed::MODULO => ("%", arithmetic),
        _ => return None,
    };
    Some(Function { name, apply })
}

fn equality(name: &'static str, values: &[Value], budget: &mut Budget) -> Outcome {
    match (name, values) {
        // `==` fails if a Kubernetes quantity or semver on the left is compared with another type, except null. CEL's
        // own types return false.
        ("==", [one @ (Value::Quantity(_) | Value::Version(_)), other])
            if one.type_name() != other.type_name() && !matches!(other, Value::Null) =>
        {
            Err(Failure::TypeMismatch(name))
        }
        (_, [one, other]) => {
            let is_equal = one.equals(other, budget)?;
            Ok(Value::Bool(if name == "==" { is_equal } else { !is_equal }))
        }
        _ => Err(Failure::TypeMismatch(name)),
    }
}

fn membership(name: &'static str, values: &[Value], budget: &mut Budget) -> Outcome {
    let is_version = |value: &Value| matches!(value, Value::Version(_));
    let position = match values {
        // As in Kubernetes, searching for a semver among values of another type is an error.
        [Value::Version(_), Value::List(items)] if !items.iter().all(is_version) => {
            return Err(Failure::TypeMismatch(name));
        }
        [Value::Version(_), Value::Map(_)] => return Err(Failure::TypeMismatch(name)),
        [needle, Value::List(items)] => needle.position(items.iter(), budget)?,
        [needle, Value::Map(entries)] => {
            needle.position(entries.iter().map(|(key, _)| key), budget)?
        }
        _ => return Err(Failure::TypeMismatch(name)),
    };
    Ok(Value::Bool(position.is_some()))
}

fn order(name: &'static str, values: &[Value], _: &mut Budget) -> Outcome {
    let [one, other] = values else {
        return Err(Failure::TypeMismatch(name));
    };
    let order = one.order(other).ok_or(Failure::TypeMismatch(name))?;

    Ok(Value::Bool(match name {
        "<" => order.is_lt(),
        "<=" => order.is_le(),
        ">" => order.is_gt(),
        _ => order.is_ge(),
    }))
}

pub(super) fn arithmetic(name: &'static str, values: &[Value], _: &mut Budget) -> Outcome {
    let value = match (name, values) {
        ("!", [Value::Bool(flag)]) => Some(Value::Bool(!flag)),
        ("-", [Value::Int(number)]) => number.checked_neg().map(Value::Int),
        ("-", [Value::Double(number)]) => Some(Value::Double(-number)),
        (_, [Value::Int(one), Value::Int(other)]) => integer_op(name, *one, *other).map(Value::Int),
        (_, [Value::Uint(one), Value::Uint(other)]) => {
            integer_op(name, *one, *other).map(Value::Uint)
        }
        ("+", [Value::Double(one), Value::Double(other)]) => Some(Value::Double(one + other)),
        ("-", [Value::Double(one), Value::Double(other)]) => Some(Value::Double(one - other)),
        ("*", [Value::Double(one), Value::Double(other)]) => Some(Value::Double(one * other)),
        ("/", [Value::Double(one), Value::Double(other)]) => Some(Value::Double(one / other)),
        ("+", [Value::Text(one), Value::Text(other)]) => {
            Some(Value::text(&[&**one, other].concat()))
        }
        ("+", [Value::List(one), Value::List(other)]) => {
            let items = one.iter().chain(other.iter()).cloned();
            Some(Value::List(items.collect()))
        }
        _ => return Err(Failure::TypeMismatch(name)),
    };
    value.ok_or(Failure::Other("integer overflow or division by zero"))
}

/// Applies a binary operator to signed or unsigned integers. Returns `None` on overflow or division by zero.
fn integer_op<T: Into<i128> + TryFrom<i128>>(name: &str, one: T, other: T) -> Option<T> {
    let one: i128 = one.into();
    let other: i128 = other.into();
    let result = match name {
        "+" => one.checked_add(other),
        "-" => one.checked_sub(other),
        "*" => one.checked_mul(other),
        "/" => one.checked_div(other),
        _ => one.checked_rem(other),
    };
    T::try_from(result?).ok()
}
