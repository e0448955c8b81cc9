//! Label selectors and expressions with interned names.

use belay_objects as objects;

use crate::names::{Name, Names};

/// How a label's value is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Operator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
    Gt,
    Lt,
    /// Only valid in NodePools.
    Gte,
    /// Only valid in NodePools.
    Lte,
    /// An unrecognized operator, which never matches.
    Unknown,
}

impl Operator {
    fn parse(text: &str) -> Self {
        match text {
            "In" => Self::In,
            "NotIn" => Self::NotIn,
            "Exists" => Self::Exists,
            "DoesNotExist" => Self::DoesNotExist,
            "Gt" => Self::Gt,
            "Lt" => Self::Lt,
            "Gte" => Self::Gte,
            "Lte" => Self::Lte,
            _ => Self::Unknown,
        }
    }
}

/// An expression about the value of a label.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Expression {
    pub(crate) key: Name,
    pub(crate) operator: Operator,
    /// In ascending order.
    pub(crate) values: Box<[Name]>,
    /// The first value as an integer, for the numeric operators.
    pub(crate) number: Option<i64>,
}

impl Expression {
    pub(crate) fn new(names: &mut Names, key: &str, operator: &str, values: &[String]) -> Self {
        let number = values.first().and_then(|value| value.parse().ok());
        let mut values: Vec<Name> = values.iter().map(|value| names.intern(value)).collect();
        values.sort_unstable();
        values.dedup();

        Self {
            key: names.intern(key),
            operator: Operator::parse(operator),
            values: values.into(),
            number,
        }
    }

    /// Creates an expression that matches exactly this value.
    pub(crate) fn equals(names: &mut Names, key: &str, value: &str) -> Self {
        Self::new(names, key, "In", &[value.to_owned()])
    }

    /// Like [`Self::equals`], for a key and value that are already interned.
    pub(crate) fn equals_interned(key: Name, value: Name) -> Self {
        Self {
            key,
            operator: Operator::In,
            values: [value].into(),
            number: None,
        }
    }

    pub(crate) fn from_object(names: &mut Names, expression: &objects::Expression) -> Self {
        Self::new(
            names,
            &expression.key,
            &expression.operator,
            &expression.values,
        )
    }

    /// Formats the expression for a message, such as `disk=ssd` or `zone In [a, b]`.
    pub(crate) fn describe(&self, names: &Names) -> String {
        let key = names.text(self.key);
        let mut values: Vec<&str> = self.values.iter().map(|value| names.text(*value)).collect();
        values.sort_unstable();

        match (self.operator, values.as_slice()) {
            (Operator::In, [value]) => format!("{key}={value}"),
            (operator, []) => format!("{key} {operator:?}"),
            (operator, _) => format!("{key} {operator:?} [{}]", values.join(", ")),
        }
    }

    /// Returns whether the expression matches a label's value. `None` means that the label is absent.
    pub(crate) fn matches(&self, names: &Names, value: Option<Name>) -> bool {
        let value_and_bound = || names.text(value?).parse::<i64>().ok().zip(self.number);
        match self.operator {
            Operator::In => value.is_some_and(|value| self.values.binary_search(&value).is_ok()),
            Operator::NotIn => value.is_none_or(|value| self.values.binary_search(&value).is_err()),
            Operator::Exists => value.is_some(),
            Operator::DoesNotExist => value.is_none(),
            Operator::Gt => value_and_bound().is_some_and(|(value, bound)| value > bound),
            Operator::Lt => value_and_bound().is_some_and(|(value, bound)| value < bound),
            Operator::Gte => value_and_bound().is_some_and(|(value, bound)| value >= bound),
            Operator::Lte => value_and_bound().is_some_and(|(value, bound)| value <= bound),
            Operator::Unknown => false,
        }
    }
}

/// Interned labels, sorted by key.
pub(crate) type Labels = Box<[(Name, Name)]>;

/// Returns the value of a label.
pub(crate) fn value_of(labels: &[(Name, Name)], key: Name) -> Option<Name> {
    let index = labels.binary_search_by_key(&key, |(key, _)| *key).ok()?;
    Some(labels[index].1)
}

/// Interns and sorts labels.
pub(crate) fn labels<'a>(
    names: &mut Names,
    labels: impl IntoIterator<Item = (&'a String, &'a String)>,
) -> Labels {
    let mut labels: Vec<_> = labels
        .into_iter()
        .map(|(key, value)| (names.intern(key), names.intern(value)))
        .collect();
    labels.sort_unstable();
    labels.into()
}

/// A label selector. All expressions must match.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LabelSelector(pub(crate) Box<[Expression]>);

impl LabelSelector {
    pub(crate) fn from_object(names: &mut Names, selector: &objects::LabelSelector) -> Self {
        let mut expressions: Vec<_> = selector
            .match_labels
            .iter()
            .map(|(key, value)| Expression::equals(names, key, value))
            .collect();
        for expression in &selector.match_expressions {
            expressions.push(Expression::from_object(names, expression));
        }
        Self::all_of(expressions)
    }

    /// Creates a selector in canonical order, so that selectors with the same expressions compare equal.
    pub(crate) fn all_of(mut expressions: Vec<Expression>) -> Self {
        expressions.sort_unstable();
        expressions.dedup();
        Self(expressions.into())
    }

    pub(crate) fn matches(&self, names: &Names, labels: &[(Name, Name)]) -> bool {
        self.0
            .iter()
            .all(|expression| expression.matches(names, value_of(labels, expression.key)))
    }
}
