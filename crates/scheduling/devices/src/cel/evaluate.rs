//! Evaluates a selector for one device.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::budget::Budget;
use super::call::Function;
use super::kinds::Kind;
use super::tree::{Access, Fold, Node, PairsMacro};
use super::value::{Outcome, Table};
use super::{Failure, FieldRead, Reads, Value};

/// The state of one selector's evaluation for one device.
pub(super) struct Evaluation<'a> {
    device: &'a Kind,
    /// The bound variables. An error propagates only when its variable is read.
    variables: Vec<Outcome>,
    pub(super) budget: Budget,
    pub(super) reads: Reads,
}

impl<'a> Evaluation<'a> {
    pub(super) fn new(device: &'a Kind) -> Self {
        Self {
            device,
            variables: Vec::new(),
            budget: Budget::default(),
            reads: Reads::default(),
        }
    }

    pub(super) fn eval(&mut self, node: &Node) -> Outcome {
        self.budget.spend(1)?;

        match node {
            Node::Constant(value) => Ok(value.clone()),
            Node::Variable(index) => self.variables[*index].clone(),
            Node::Index(access, parts) => {
                let [container, key] = &**parts;
                let container = self.eval(container)?;
                let key = self.eval(key)?;
                self.index(*access, &container, key)
            }
            Node::Logical { decisive, operands } => self.logical(*decisive, operands),
            Node::Conditional(parts) => self.conditional(parts),
            Node::NotFalse(condition) => {
                let is_false = matches!(self.eval(condition), Ok(Value::Bool(false)));
                Ok(Value::Bool(!is_false))
            }
            Node::Call(function, arguments) => self.call(*function, arguments),
            Node::List(items) => self.list(items),
            Node::Map(entries) => self.map(entries),
            Node::Bind(parts) => {
                let [value, body] = &**parts;
                let value = self.eval(value);
                self.eval_with([value], body)
            }
            Node::MapOptional { is_flat, parts } => self.map_optional(*is_flat, parts),
            Node::Otherwise { unwraps, parts } => self.otherwise(*unwraps, parts),
            Node::Fold(fold) => self.fold(fold),
            Node::Pairs(pairs_macro, parts) => self.pairs(*pairs_macro, parts),
        }
    }

    /// Evaluates `body` with these additional variables in scope.
    fn eval_with<const N: usize>(&mut self, variables: [Outcome; N], body: &Node) -> Outcome {
        self.variables.extend(variables);
        let outcome = self.eval(body);
        self.variables.truncate(self.variables.len() - N);
        outcome
    }

    fn logical(&mut self, decisive: bool, [left, right]: &[Node; 2]) -> Outcome {
        let left = self.eval(left);
        if matches!(left, Ok(Value::Bool(value)) if value == decisive) {
            return left;
        }
        logical_op(decisive, left, self.eval(right))
    }

    fn conditional(&mut self, [condition, then, otherwise]: &[Node; 3]) -> Outcome {
        match self.eval(condition)? {
            Value::Bool(true) => self.eval(then),
            Value::Bool(false) => self.eval(otherwise),
            _ => Err(Failure::TypeMismatch("?:")),
        }
    }

    fn map_optional(&mut self, is_flat: bool, [receiver, body]: &[Node; 2]) -> Outcome {
        let receiver = self.eval(receiver)?;
        let Some(value) = into_optional(receiver)? else {
            return Ok(Value::Optional(None));
        };

        let mapped = self.eval_with([Ok(value)], body)?;
        if is_flat {
            Ok(mapped)
        } else {
            Ok(Value::optional(Some(mapped)))
        }
    }

    fn otherwise(&mut self, unwraps: bool, [receiver, fallback]: &[Node; 2]) -> Outcome {
        let receiver = self.eval(receiver)?;
        match into_optional(receiver)? {
            Some(value) if unwraps => Ok(value),
            Some(value) => Ok(Value::optional(Some(value))),
            None => self.eval(fallback),
        }
    }

    fn call(&mut self, function: Function, arguments: &[Node]) -> Outcome {
        match arguments {
            [only] => {
                let operand = self.eval(only)?;
                self.apply(function, &mut [operand])
            }
            [left, right] => {
                let left = self.eval(left)?;
                let right = self.eval(right)?;
                if function.name == "in" && matches!(right, Value::Domain(..)) {
                    // Look up only this key, so that the result does not depend on the other fields.
                    return self.index(Access::Test, &right, left);
                }
                self.apply(function, &mut [left, right])
            }
            _ => {
                let mut values = arguments
                    .iter()
                    .map(|argument| self.eval(argument))
                    .collect::<Result<Vec<_>, _>>()?;
                self.apply(function, &mut values)
            }
        }
    }

    /// Calls a function, after charging for one pass over its arguments.
    fn apply(&mut self, function: Function, values: &mut [Value]) -> Outcome {
        for value in &mut *values {
            self.materialize(value)?;
            self.budget.spend(value.weight())?;
        }
        (function.apply)(function.name, values, &mut self.budget)
    }

    /// Converts a lazy `Domains` or `Domain` into a regular map. Leaves other values unchanged, including `Device`.
    fn materialize(&mut self, value: &mut Value) -> Result<(), Failure> {
        let device = self.device;
        let keys: BTreeSet<_> = match &*value {
            Value::Domains(table) => device.fields(*table).map(|(domain, _)| domain).collect(),
            Value::Domain(table, domain) => device
                .fields(*table)
                .filter(|(field_domain, _)| *field_domain == domain)
                .map(|(_, field)| &field.id)
                .collect(),
            _ => return Ok(()),
        };
        self.reads.depends_on_all = true;
        self.budget.spend(keys.len())?;

        let mut entries = Vec::with_capacity(keys.len());
        for key in keys {
            let key = Value::Text(Arc::clone(key));
            let mut entry = self.index(Access::Required, value, key.clone())?;
            self.materialize(&mut entry)?;
            entries.push((key, entry));
        }

        *value = Value::Map(entries.into());
        Ok(())
    }

    /// Looks up a field, map entry or list item. Returns its value, an optional, or whether it exists, depending on
    /// `access`.
    fn index(&mut self, access: Access, container: &Value, key: Value) -> Outcome {
        // Optional chaining: a plain access on an optional value is also optional.
        let access = match (access, container) {
            (Access::Required, Value::Optional(_)) => Access::Optional,
            _ => access,
        };

        let found = match container {
            Value::Optional(Some(inner)) => self.find(inner, &key)?,
            Value::Device
            | Value::Domains(_)
            | Value::Domain(..)
            | Value::Map(_)
            | Value::List(_) => self.find(container, &key)?,
            _ if access == Access::Required => {
                return Err(Failure::TypeMismatch("field or index access"));
            }
            _ => None,
        };

        match access {
            Access::Required if matches!(container, Value::List(_)) => {
                found.ok_or(Failure::Other("list index out of range"))
            }
            Access::Required => found.ok_or(Failure::NoSuchKey(key)),
            Access::Optional => Ok(Value::optional(found)),
            Access::Test => Ok(Value::Bool(found.is_some())),
        }
    }

    fn find(&mut self, container: &Value, key: &Value) -> Result<Option<Value>, Failure> {
        Ok(match (container, key) {
            (Value::Device, Value::Text(field)) => match &**field {
                "driver" => Some(Value::Text(Arc::clone(&self.device.driver))),
                "attributes" => Some(Value::Domains(Table::Attributes)),
                "capacity" => Some(Value::Domains(Table::Capacity)),
                "allowMultipleAllocations" => {
                    Some(Value::Bool(self.device.allow_multiple_allocations))
                }
                _ => None,
            },
            // Every domain exists. It is empty if the device has no fields in it.
            (Value::Domains(table), Value::Text(domain)) => {
                Some(Value::Domain(*table, Arc::clone(domain)))
            }
            (Value::Domain(table, domain), Value::Text(id)) => {
                self.read_field(*table, domain, id)?
            }
            (Value::Map(entries), key) => {
                let keys = entries.iter().map(|(key, _)| key);
                let position = key.position(keys, &mut self.budget)?;
                position.map(|index| entries[index].1.clone())
            }
            (Value::List(items), Value::Int(index)) => usize::try_from(*index)
                .ok()
                .and_then(|index| items.get(index))
                .cloned(),
            (Value::List(items), Value::Uint(index)) => items.get(*index as usize).cloned(),
            _ => return Err(Failure::TypeMismatch("field or index access")),
        })
    }

    /// Returns an attribute or capacity of the device, and records that the result depends on it.
    fn read_field(
        &mut self,
        table: Table,
        domain: &Arc<str>,
        id: &Arc<str>,
    ) -> Result<Option<Value>, Failure> {
        if !self.reads.depends_on_all {
            let read = FieldRead {
                table,
                domain: Arc::clone(domain),
                id: Arc::clone(id),
            };
            self.budget.spend(self.reads.fields.len())?;
            if !self.reads.fields.contains(&read) {
                self.reads.fields.push(read);
            }
        }

        let Some(field) = self.device.field(table, domain, id) else {
            return Ok(None);
        };
        match &field.value {
            Some(value) => Ok(Some(value.clone())),
            None => Err(Failure::Other("attribute has no valid value")),
        }
    }

    /// Evaluates an entry of a list or map literal. Returns `None` for an optional entry without a value.
    fn entry(&mut self, node: &Node, is_optional: bool) -> Result<Option<Value>, Failure> {
        let value = self.eval(node)?;
        if is_optional {
            into_optional(value)
        } else {
            Ok(Some(value))
        }
    }

    fn list(&mut self, items: &[(Node, bool)]) -> Outcome {
        let mut list = Vec::new();
        for (item, is_optional) in items {
            if let Some(value) = self.entry(item, *is_optional)? {
                list.push(value);
            }
        }
        Ok(Value::List(list.into()))
    }

    fn map(&mut self, entries: &[(Node, Node, bool)]) -> Outcome {
        let mut map = Vec::new();
        for (key, value, is_optional) in entries {
            let key = self.eval(key)?;
            if let Some(value) = self.entry(value, *is_optional)? {
                map.push((key, value));
            }
        }
        Ok(Value::Map(map.into()))
    }

    /// Returns the index-item pairs of a list or the entries of a map, and whether the value is a list.
    fn range(&mut self, node: &Node) -> Result<(Vec<(Value, Value)>, bool), Failure> {
        let mut range = self.eval(node)?;
        self.materialize(&mut range)?;
        self.budget.spend(range.weight())?;

        match range {
            Value::List(items) => {
                let indexed = (0..).map(Value::Int).zip(items.iter().cloned());
                Ok((indexed.collect(), true))
            }
            Value::Map(entries) => Ok((entries.to_vec(), false)),
            _ => Err(Failure::TypeMismatch("iteration")),
        }
    }

    fn fold(&mut self, fold: &Fold) -> Outcome {
        let (entries, is_list) = self.range(&fold.range)?;

        let mut accumulator = self.eval(&fold.initial);
        for (key, value) in entries {
            let item = if is_list { value } else { key };
            let variables = [accumulator.clone(), Ok(item)];
            if let Value::Bool(false) = self.eval_with(variables.clone(), &fold.condition)? {
                break;
            }
            accumulator = self.eval_with(variables, &fold.step);
        }

        self.eval_with([accumulator], &fold.result)
    }

    fn pairs(&mut self, pairs_macro: PairsMacro, [range, body]: &[Node; 2]) -> Outcome {
        let (entries, _) = self.range(range)?;
        let outcomes = entries
            .into_iter()
            .map(|(key, value)| self.eval_with([Ok(key), Ok(value)], body));

        match pairs_macro {
            PairsMacro::TransformList => outcomes.collect::<Result<_, _>>().map(Value::List),
            PairsMacro::ExistsOne => exists_one(outcomes),
            PairsMacro::All => logical_chain(false, outcomes),
            PairsMacro::Exists => logical_chain(true, outcomes),
        }
    }
}

fn exists_one(outcomes: impl Iterator<Item = Outcome>) -> Outcome {
    let mut true_count = 0;
    for outcome in outcomes {
        let Value::Bool(is_true) = outcome? else {
            return Err(Failure::TypeMismatch("existsOne"));
        };
        true_count += usize::from(is_true);
    }
    Ok(Value::Bool(true_count == 1))
}

/// Joins outcomes with `||` if `decisive` is true, otherwise with `&&`. Stops at the first that equals `decisive`.
fn logical_chain(decisive: bool, outcomes: impl Iterator<Item = Outcome>) -> Outcome {
    let mut result = Ok(Value::Bool(!decisive));
    for outcome in outcomes {
        result = logical_op(decisive, result, outcome);
        if matches!(result, Ok(Value::Bool(value)) if value == decisive) {
            break;
        }
    }
    result
}

/// Completes a `&&` or `||` that did not short-circuit. If the right side decides it, an error on the left is ignored.
fn logical_op(decisive: bool, left: Outcome, right: Outcome) -> Outcome {
    match (left, right) {
        (_, Ok(Value::Bool(right))) if right == decisive => Ok(Value::Bool(right)),
        (Ok(Value::Bool(_)), Ok(Value::Bool(right))) => Ok(Value::Bool(right)),
        (Err(failure), _) | (_, Err(failure)) => Err(failure),
        _ => Err(Failure::TypeMismatch(if decisive { "||" } else { "&&" })),
    }
}

fn into_optional(value: Value) -> Result<Option<Value>, Failure> {
    match value {
        Value::Optional(inner) => Ok(inner.map(Arc::unwrap_or_clone)),
        _ => Err(Failure::Other("expected an optional value")),
    }
}
