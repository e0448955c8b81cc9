//! Converts the parser's syntax tree for evaluation. Resolves names and the macros of the Kubernetes libraries.

use std::sync::Arc;

use cel::common::ast::{
    CallExpr, ComprehensionExpr, EntryExpr, Expr, IdedExpr, ListExpr, LiteralValue, MapExpr,
    SelectExpr, operators as parsed,
};

use super::call::Function;
use super::functions;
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

/// The prefixes of qualified function names, such as `sets.contains`.
const NAMESPACES: [&str; 5] = ["cel", "lists", "optional", "sets", "strings"];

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
    /// `||` and `&&`.
    Logical {
        /// The value that short-circuits: true for `||`, false for `&&`.
        decisive: bool,
        operands: Box<[Node; 2]>,
    },
    /// `a ? b : c`.
    Conditional(Box<[Node; 3]>),
    /// A loop condition. The loop continues unless it is false.
    NotFalse(Box<Node>),
    /// The target of a method is its first argument.
    Call(Function, Vec<Node>),
    /// Items, each with a flag that marks it as optional.
    List(Vec<(Node, bool)>),
    /// Keys and values, each pair with a flag that marks it as optional.
    Map(Vec<(Node, Node, bool)>),
    /// `cel.bind`: the value and the body.
    Bind(Box<[Node; 2]>),
    /// `optFlatMap` if `is_flat`, otherwise `optMap`. The parts are the receiver and the body.
    MapOptional {
        is_flat: bool,
        parts: Box<[Node; 2]>,
    },
    /// `orValue` if `unwraps`, otherwise `or`. The parts are the receiver and the fallback.
    Otherwise {
        unwraps: bool,
        parts: Box<[Node; 2]>,
    },
    Fold(Box<Fold>),
    /// A two-variable comprehension: range and body.
    Pairs(PairsMacro, Box<[Node; 2]>),
}

/// A one-variable comprehension.
#[derive(Debug)]
pub(super) struct Fold {
    pub(super) range: Node,
    /// The accumulator's initial value.
    pub(super) initial: Node,
    pub(super) condition: Node,
    /// The accumulator's next value.
    pub(super) step: Node,
    pub(super) result: Node,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Required,
    /// `a.?b`, `a[?b]`.
    Optional,
    /// `has(a.b)`.
    Test,
}

/// A macro that binds two variables: an index and an item, or a key and a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PairsMacro {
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
            Expr::Select(select) => self.select(select)?,
            Expr::Call(call) => self.call(call)?,
            Expr::Comprehension(fold) => self.fold(fold)?,
            Expr::List(list) => self.list(list)?,
            Expr::Map(map) => self.map(map)?,
            Expr::Struct(_) | Expr::Unspecified => return Err(unsupported("message literals")),
        };
        self.depth -= 1;
        Ok(node)
    }

    fn select(&mut self, select: &'a SelectExpr) -> Result<Node, String> {
        let operand = self.node(&select.operand)?;
        let is_device = matches!(operand, Node::Constant(Value::Device));
        if is_device && !DEVICE_FIELDS.contains(&select.field.as_str()) {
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
        let key = Node::Constant(Value::text(&select.field));
        Ok(Node::Index(access, Box::new([operand, key])))
    }

    fn list(&mut self, list: &'a ListExpr) -> Result<Node, String> {
        let mut items = Vec::new();
        for (index, element) in list.elements.iter().enumerate() {
            let is_optional = list.optional_indices.contains(&index);
            items.push((self.node(element)?, is_optional));
        }
        Ok(Node::List(items))
    }

    fn map(&mut self, map: &'a MapExpr) -> Result<Node, String> {
        let mut entries = Vec::new();
        for entry in &map.entries {
            let EntryExpr::MapEntry(entry) = &entry.expr else {
                return Err(unsupported("message literals"));
            };
            let key = self.node(&entry.key)?;
            let value = self.node(&entry.value)?;
            entries.push((key, value, entry.optional));
        }
        Ok(Node::Map(entries))
    }

    /// Resolves an identifier. The innermost variable with this name hides other variables, types and `device`.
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
        Ok(Node::Fold(Box::new(Fold {
            range: self.node(&fold.iter_range)?,
            initial: self.node(&fold.accu_init)?,
            condition: self.within(&variables, &fold.loop_cond)?,
            step: self.within(&variables, &fold.loop_step)?,
            result: self.within(&[&fold.accu_var], &fold.result)?,
        })))
    }

    fn call(&mut self, call: &'a CallExpr) -> Result<Node, String> {
        let target = call.target.as_deref();

        // The parser treats `sets.contains(a, b)` as a method call on the identifier `sets`.
        if let Some(namespace) = target.and_then(identifier)
            && NAMESPACES.contains(&namespace)
            && !self.variables.contains(&namespace)
        {
            return match (namespace, &*call.func_name, &*call.args) {
                ("cel", "bind", [name, value, body]) => {
                    self.binding(value, &[name], body).map(Node::Bind)
                }
                (_, name, arguments) => {
                    self.function(&format!("{namespace}.{name}"), None, arguments)
                }
            };
        }

        Ok(match (&*call.func_name, target, &*call.args) {
            (name @ (parsed::LOGICAL_AND | parsed::LOGICAL_OR), _, [left, right]) => {
                Node::Logical {
                    decisive: name == parsed::LOGICAL_OR,
                    operands: self.pair(left, right)?,
                }
            }
            (parsed::CONDITIONAL, _, [condition, then, otherwise]) => {
                Node::Conditional(Box::new([
                    self.node(condition)?,
                    self.node(then)?,
                    self.node(otherwise)?,
                ]))
            }
            (parsed::NOT_STRICTLY_FALSE, _, [condition]) => {
                Node::NotFalse(Box::new(self.node(condition)?))
            }
            (parsed::INDEX, _, [container, key]) => {
                Node::Index(Access::Required, self.pair(container, key)?)
            }
            (parsed::OPT_INDEX | parsed::OPT_SELECT, _, [container, key]) => {
                Node::Index(Access::Optional, self.pair(container, key)?)
            }
            (name @ ("or" | "orValue"), Some(receiver), [fallback]) => Node::Otherwise {
                unwraps: name == "orValue",
                parts: self.pair(receiver, fallback)?,
            },
            (name @ ("optMap" | "optFlatMap"), Some(receiver), [variable, body]) => {
                Node::MapOptional {
                    is_flat: name == "optFlatMap",
                    parts: self.binding(receiver, &[variable], body)?,
                }
            }
            (name, Some(range), [key, value, body]) if let Some(found) = pairs_macro(name) => {
                Node::Pairs(found, self.binding(range, &[key, value], body)?)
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
        let function = operators::find(name)
            .or_else(|| functions::find(name))
            .ok_or_else(|| unsupported(&format!("the function {name:.64}")))?;

        let mut nodes = Vec::new();
        for argument in target.into_iter().chain(arguments) {
            nodes.push(self.node(argument)?);
        }

        if matches!(name, "matches" | "find" | "findAll")
            && let Some(Node::Constant(pattern)) = nodes.get_mut(1)
            && let Value::Text(source) = pattern
        {
            *pattern = self.precompile_pattern(source)?;
        }
        Ok(Node::Call(function, nodes))
    }

    fn precompile_pattern(&mut self, source: &str) -> Result<Value, String> {
        self.patterns += 1;
        if self.patterns > MAX_PATTERNS {
            return Err(format!(
                "expression exceeds the limit of {MAX_PATTERNS} regular expressions"
            ));
        }

        let regex = texts::pattern(source).map_err(|failure| failure.to_string())?;
        Ok(Value::Pattern(Arc::new(regex)))
    }
}

fn pairs_macro(name: &str) -> Option<PairsMacro> {
    match name {
        "all" => Some(PairsMacro::All),
        "exists" => Some(PairsMacro::Exists),
        "existsOne" | "exists_one" => Some(PairsMacro::ExistsOne),
        "transformList" => Some(PairsMacro::TransformList),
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
