//! List functions from Kubernetes and CEL's `lists` and `sets` extensions, including those that also accept strings.

use std::cmp::Ordering;

use super::Value::{self, Bool, Int, List, Text};
use super::budget::Budget;
use super::value::Outcome;
use super::{Failure, operators, texts};

pub(super) const NAMES: [&str; 19] = [
    "distinct",
    "first",
    "flatten",
    "includes",
    "indexOf",
    "isSorted",
    "last",
    "lastIndexOf",
    "lists.range",
    "max",
    "min",
    "reverse",
    "sets.contains",
    "sets.equivalent",
    "sets.intersects",
    "size",
    "slice",
    "sort",
    "sum",
];

pub(super) fn apply(name: &'static str, values: &[Value], budget: &mut Budget) -> Outcome {
    let index_or_minus_one = |index: Option<usize>| index.map_or(Int(-1), Value::count);

    Ok(match (name, values) {
        ("size", [Text(text)]) => Value::count(text.chars().count()),
        ("size", [List(items)]) => Value::count(items.len()),
        ("size", [Value::Map(entries)]) => Value::count(entries.len()),
        ("includes", [List(items), needle]) => {
            Bool(needle.position(items.iter(), budget)?.is_some())
        }
        // Lets one selector work for both a single value and a list, whichever the driver publishes.
        ("includes", [only, wanted]) => Bool(only.equals(wanted, budget)?),
        ("indexOf" | "lastIndexOf", [Text(text), Text(part), rest @ ..]) => {
            texts::index_of(name, text, part, rest)?
        }
        ("indexOf", [List(items), needle]) => {
            index_or_minus_one(needle.position(items.iter(), budget)?)
        }
        ("lastIndexOf", [List(items), needle]) => {
            let from_end = needle.position(items.iter().rev(), budget)?;
            index_or_minus_one(from_end.map(|from_end| items.len() - 1 - from_end))
        }
        ("first", [List(items)]) => Value::optional(items.first().cloned()),
        ("last", [List(items)]) => Value::optional(items.last().cloned()),
        ("reverse", [List(items)]) => List(items.iter().rev().cloned().collect()),
        ("slice", [List(items), Int(from), Int(to)]) => slice(items, *from, *to)?,
        ("lists.range", [Int(end)]) => range(*end, budget)?,
        ("flatten", [List(items)]) => List(flatten(items, 1, budget)?.into()),
        ("flatten", [List(items), Int(depth @ 0..)]) => {
            List(flatten(items, *depth, budget)?.into())
        }
        ("distinct", [List(items)]) => distinct(items, budget)?,
        ("sum", [List(items)]) => sum(items, budget)?,
        ("isSorted" | "max" | "min" | "sort", [List(items)]) => ordered(name, items)?,
        ("sets.contains", [List(all), List(some)]) => {
            Bool(count_common(all, some, budget)? == some.len())
        }
        ("sets.intersects", [List(one), List(other)]) => {
            Bool(count_common(one, other, budget)? > 0)
        }
        ("sets.equivalent", [List(one), List(other)]) => Bool(
            count_common(one, other, budget)? == other.len()
                && count_common(other, one, budget)? == one.len(),
        ),
        _ => return Err(Failure::TypeMismatch(name)),
    })
}

fn slice(items: &[Value], from: i64, to: i64) -> Outcome {
    if let Ok(from) = usize::try_from(from)
        && let Ok(to) = usize::try_from(to)
        && let Some(part) = items.get(from..to)
    {
        Ok(List(part.into()))
    } else {
        Err(Failure::Other("slice bounds out of range"))
    }
}

fn range(end: i64, budget: &mut Budget) -> Outcome {
    let size = usize::try_from(end).map_err(|_| Failure::Other("lists.range size is negative"))?;
    budget.spend(size)?;
    Ok(List((0..end).map(Int).collect()))
}

fn distinct(items: &[Value], budget: &mut Budget) -> Outcome {
    let mut distinct = Vec::new();
    for item in items {
        if item.position(&distinct, budget)?.is_none() {
            distinct.push(item.clone());
        }
    }
    Ok(List(distinct.into()))
}

fn sum(items: &[Value], budget: &mut Budget) -> Outcome {
    let Some((first, rest)) = items.split_first() else {
        return Ok(Int(0));
    };
    if !matches!(first, Int(_) | Value::Uint(_) | Value::Double(_)) {
        return Err(Failure::TypeMismatch("sum"));
    }

    rest.iter().try_fold(first.clone(), |sum, item| {
        operators::arithmetic("+", &[sum, item.clone()], budget)
    })
}

/// Counts the items of `some` that are in `all`.
fn count_common(all: &[Value], some: &[Value], budget: &mut Budget) -> Result<usize, Failure> {
    let mut count = 0;
    for item in some {
        if item.position(all, budget)?.is_some() {
            count += 1;
        }
    }
    Ok(count)
}

fn flatten(items: &[Value], depth: i64, budget: &mut Budget) -> Result<Vec<Value>, Failure> {
    budget.spend(items.len())?;

    let mut flat = Vec::new();
    for item in items {
        match item {
            List(inner) if depth > 0 => flat.append(&mut flatten(inner, depth - 1, budget)?),
            _ => flat.push(item.clone()),
        }
    }
    Ok(flat)
}

/// Implements `isSorted`, `max`, `min` and `sort`.
fn ordered(name: &'static str, items: &[Value]) -> Outcome {
    // Sorting needs a total order, so all items must have the same type and none can be NaN.
    let is_totally_ordered = items
        .iter()
        .all(|item| item.type_name() == items[0].type_name() && item.order(item).is_some());
    if !is_totally_ordered {
        return Err(Failure::TypeMismatch(name));
    }

    let order = |one: &Value, other: &Value| one.order(other).unwrap_or(Ordering::Equal);
    let value = match name {
        "isSorted" => {
            let is_sorted = items.is_sorted_by(|one, other| order(one, other).is_le());
            Some(Bool(is_sorted))
        }
        "max" => items.iter().cloned().max_by(order),
        "min" => items.iter().cloned().min_by(order),
        _ => {
            let mut sorted = items.to_vec();
            sorted.sort_by(order);
            Some(List(sorted.into()))
        }
    };
    value.ok_or(Failure::Other("min() or max() called on an empty list"))
}
