//! Converts the parser's syntax tree for evaluation. Resolves names and the macros of the Kubernetes libraries.

use std::sync::Arc;

use cel::common::ast::{
    CallExpr, ComprehensionExpr, EntryExpr, Expr, IdedExpr, LiteralValue, operators as parsed,
};

use super::functions::{self, Function};
use super::{Value, operators, texts};

/// The maximum nesting depth, which bounds stack use during evaluation. The parser balances chains of `&&` and `||`, so
/// they add little depth.
pub(super) const MAX_DEPTH: u16 = 64;

/// The maximum number of precompiled regular expressions per selector. Each can use [`texts::MAX_PATTERN`] bytes.
const MAX_PATTERNS: usize = 64;

const TYPES: [&str; 10] = [
    "bool",
    "double",
    "int",
    "list",
    "map",
    "null_type",
    "optional_type",
    "string",
    "type",
    "uint",
];

const DEVICE_FIELDS: [&str; 4] = [
    "driver",
    "attributes",
    "capacity",
    "allowMultipleAllocations",
];

#[derive(Debug)]
pub(super) enum Node {
    Constant(Value),
    /// An index into the bound variables, outermost first.
    Variable(usize),
    /// `a.b` and `a[b]`.
    Index(Access, Box<[Node; 2]>),
    /// `||` if the flag is true, otherwise `&&`. The flag is the value that short-circuits.
    Logical(bool, Box<[Node; 2]>),
    Conditional(Box<[Node; 3]>),
    /// A loop condition. The loop continues unless it is false.
    NotFalse(Box<Node>),
    /// The target of a method is its first argument.
    Call(Function, Vec<Node>),
    /// Items, each with a flag that marks it as optional.
    List(Vec<(Node, bool)>),
    Map(Vec<(Node, Node, bool)>),
    /// `cel.bind`: the value and the body.
    Bind(Box<[Node; 2]>),
    /// `optFlatMap` if the flag is true, otherwise `optMap`.
    MapOptional(bool, Box<[Node; 2]>),
    /// `orValue` if the flag is true, otherwise `or`.
    Otherwise(bool, Box<[Node; 2]>),
    /// A one-variable comprehension: range, initial value, condition, step and result.
    Fold(Box<[Node; 5]>),
    /// A two-variable comprehension: range and body.
    Pairs(Pairs, Box<[Node; 2]>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Required,
    /// `a.?b`, `a[?b]`.
    Optional,
    /// `has(a.b)`.
    Test,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pairs {
    All,
    Exists,
    ExistsOne,
    TransformList,
}

pub(super) fn too_deep() -> String {
    format!("expression nesting exceeds the limit of {MAX_DEPTH} levels")
}

impl Node {
    pub(super) fn from_ast(root: &IdedExpr) -> Result<Self, String> {
        TreeBuilder::default().node(root)
    }
}

#[derive(Default)]
struct TreeBuilder<'a> {
    variables: Vec<&'a str>,
    depth: u16,
    patterns: usize,
}

impl<'a> TreeBuilder<'a> {
    fn node(&mut self, expression: &'a IdedExpr) -> Result<Node, String> {
        if self.depth == MAX_DEPTH {
            return Err(too_deep());
        }
        self.depth += 1;
        let node = match &expression.expr {
            Expr::Literal(literal) => Node::Constant(constant(literal)?),
            Expr::Ident(name) => self.name(name)?,
            Expr::Select(select) => {
                let operand = self.node(&select.operand)?;
                if matches!(operand, Node::Constant(Value::Device))
                    && !DEVICE_FIELDS.contains(&&*select.field)
                {
                    return Err(format!(
                        "unknown field device.{:.64}; expected one of {}",
                        select.field,
                        DEVICE_FIELDS.join(", ")
                    ));
                }
                let access = if select.test {
                    Access::Test
                } else {
                    Access::Required
                };
                Node::Index(
                    access,
                    Box::new([operand, Node::Constant(Value::text(&select.field))]),
                )
            }
            Expr::Call(call) => self.call(call)?,
            Expr::Comprehension(fold) => self.fold(fold)?,
            Expr::List(list) => {
                let items = list.elements.iter().enumerate();
                let items = items.map(|(index, item)| {
                    Ok((self.node(item)?, list.optional_indices.contains(&index)))
                });
                Node::List(items.collect::<Result<_, String>>()?)
            }
            Expr::Map(map) => {
                let entries = map.entries.iter().map(|entry| match &entry.expr {
                    EntryExpr::MapEntry(entry) => Ok((
                        self.node(&entry.key)?,
                        self.node(&entry.value)?,
                        entry.optional,
                    )),
                    EntryExpr::StructField(_) => Err(unsupported("message literals")),
                });
                Node::Map(entries.collect::<Result<_, String>>()?)
            }
            Expr::Struct(_) | Expr::Unspecified => return Err(unsupported("message literals")),
        };
        self.depth -= 1;
        Ok(node)
    }

    fn name(&self, name: &str) -> Result<Node, String> {
        if let Some(index) = self.variables.iter().rposition(|bound| *bound == name) {
            return Ok(Node::Variable(index));
        }
        match TYPES.iter().find(|known| **known == name) {
            Some(known) => Ok(Node::Constant(Value::Type(known))),
            None if name == "device" => Ok(Node::Constant(Value::Device)),
            None => Err(format!("unknown variable {name:.64}; expected device")),
        }
    }

    /// Converts a subexpression with these additional variables in scope.
    fn within(&mut self, variables: &[&'a str], expression: &'a IdedExpr) -> Result<Node, String> {
        self.variables.extend(variables);
        let node = self.node(expression);
        self.variables
            .truncate(self.variables.len() - variables.len());
        node
    }

    /// Converts a value, and a body that has `names` in scope.
    fn binding(
        &mut self,
        value: &'a IdedExpr,
        names: &[&'a IdedExpr],
        body: &'a IdedExpr,
    ) -> Result<Box<[Node; 2]>, String> {
        let names: Option<Vec<_>> = names.iter().map(|name| identifier(name)).collect();
        let names = names.ok_or("variable name must be a simple identifier")?;
        Ok(Box::new([self.node(value)?, self.within(&names, body)?]))
    }

    fn pair(&mut self, one: &'a IdedExpr, other: &'a IdedExpr) -> Result<Box<[Node; 2]>, String> {
        Ok(Box::new([self.node(one)?, self.node(other)?]))
    }

    fn fold(&mut self, fold: &'a ComprehensionExpr) -> Result<Node, String> {
        let variables = [&*fold.accu_var, &*fold.iter_var];
        Ok(Node::Fold(Box::new([
            self.node(&fold.iter_range)?,
            self.node(&fold.accu_init)?,
            self.within(&variables, &fold.loop_cond)?,
            self.within(&variables, &fold.loop_step)?,
            self.within(&variables[..1], &fold.result)?,
        ])))
    }

    fn call(&mut self, call: &'a CallExpr) -> Result<Node, String> {
        let target = call.target.as_deref();
        let library = target.and_then(identifier).filter(|name| {
            ["cel", "lists", "optional", "sets", "strings"].contains(name)
                && !self.variables.contains(name)
        });
        if let Some(library) = library {
            return match (library, &*call.func_name, &*call.args) {
                ("cel", "bind", [name, value, body]) => {
                    Ok(Node::Bind(self.binding(value, &[name], body)?))
                }
                (_, name, arguments) => {
                    self.function(&format!("{library}.{name}"), None, arguments)
                }
            };
        }
        Ok(match (&*call.func_name, target, &*call.args) {
            (parsed::LOGICAL_AND, _, [one, other]) => Node::Logical(false, self.pair(one, other)?),
            (parsed::LOGICAL_OR, _, [one, other]) => Node::Logical(true, self.pair(one, other)?),
            (parsed::CONDITIONAL, _, [condition, then, otherwise]) => {
                Node::Conditional(Box::new([
                    self.node(condition)?,
                    self.node(then)?,
                    self.node(otherwise)?,
                ]))
            }
            (parsed::NOT_STRICTLY_FALSE, _, [one]) => Node::NotFalse(Box::new(self.node(one)?)),
            (parsed::INDEX, _, [container, key]) => {
                Node::Index(Access::Required, self.pair(container, key)?)
            }
            (parsed::OPT_INDEX | parsed::OPT_SELECT, _, [optional_container, key]) => {
                Node::Index(Access::Optional, self.pair(optional_container, key)?)
            }
            (name @ ("or" | "orValue"), Some(optional), [other]) => {
                Node::Otherwise(name == "orValue", self.pair(optional, other)?)
            }
            (name @ ("optMap" | "optFlatMap"), Some(receiver), [variable, body]) => {
                Node::MapOptional(
                    name == "optFlatMap",
                    self.binding(receiver, &[variable], body)?,
                )
            }
            (name, Some(range), [key, value, body]) if let Some(pairs) = pairs(name) => {
                Node::Pairs(pairs, self.binding(range, &[key, value], body)?)
            }
            (name, target, arguments) => self.function(name, target, arguments)?,
        })
    }

    fn function(
        &mut self,
        name: &str,
        target: Option<&'a IdedExpr>,
        arguments: &'a [IdedExpr],
    ) -> Result<Node, String> {
        let function = operators::find(name).or_else(|| functions::find(name));
        let function = function.ok_or_else(|| unsupported(&format!("the function {name:.64}")))?;
        let arguments = target
            .into_iter()
            .chain(arguments)
            .map(|argument| self.node(argument));
        let mut arguments = arguments.collect::<Result<Vec<_>, _>>()?;
        if let ("matches" | "find" | "findAll", Some(Node::Constant(pattern))) =
            (name, arguments.get_mut(1))
            && let Value::Text(text) = pattern
        {
            self.patterns += 1;
            if self.patterns > MAX_PATTERNS {
                return Err(format!(
                    "expression exceeds the limit of {MAX_PATTERNS} regular expressions"
                ));
            }
            *pattern = Value::Pattern(Arc::new(
                texts::pattern(text).map_err(|failure| failure.to_string())?,
            ));
        }
        Ok(Node::Call(function, arguments))
    }
}

fn pairs(name: &str) -> Option<Pairs> {
    match name {
        "all" => Some(Pairs::All),
        "exists" => Some(Pairs::Exists),
        "existsOne" | "exists_one" => Some(Pairs::ExistsOne),
        "transformList" => Some(Pairs::TransformList),
        _ => None,
    }
}

fn identifier(expression: &IdedExpr) -> Option<&str> {
    if let Expr::Ident(name) = &expression.expr {
        Some(name)
    } else {
        None
    }
}

fn unsupported(what: &str) -> String {
    format!("Belay does not support {what}")
}

fn constant(literal: &LiteralValue) -> Result<Value, String> {
    Ok(match literal {
        LiteralValue::Null => Value::Null,
        LiteralValue::Boolean(truth) => Value::Bool(*truth.inner()),
        LiteralValue::Int(number) => Value::Int(*number.inner()),
        LiteralValue::UInt(number) => Value::Uint(*number.inner()),
        LiteralValue::Double(number) => Value::Double(*number.inner()),
        LiteralValue::String(text) => Value::text(text.inner()),
        LiteralValue::Bytes(_) => return Err(unsupported("bytes literals")),
    })
}
