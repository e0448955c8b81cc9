//! Expressions about labels, as numbers.

use crate::names::{Name, Names};
use crate::objects;

/// How a label's value is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Operator {
    In,
    NotIn,
    Exists,
    DoesNotExist,
    /// Larger than the number.
    Gt,
    /// Smaller than the number.
    Lt,
    /// As large as the number, or larger: only NodePools have it.
    Gte,
    /// As small as the number, or smaller: only NodePools have it.
    Lte,
    /// Nothing that anybody knows: it never matches.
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
pub(crate) struct Expression {
    pub(crate) key: Name,
    pub(crate) operator: Operator,
    /// In ascending order.
    pub(crate) values: Box<[Name]>,
    /// The first value as a number, for those operators that compare numbers.
    pub(crate) number: Option<i64>,
}

impl Expression {
    pub(crate) fn new(names: &mut Names, key: &str, operator: &str, values: &[String]) -> Self {
        let number = values.first().and_then(|value| value.parse().ok());
        let mut values: Vec<Name> = values.iter().map(|value| names.intern(value)).collect();
        values.sort_unstable();
        values.dedup();
        Self { key: names.intern(key), operator: Operator::parse(operator), values: values.into(), number }
    }

    /// The label has exactly this value.
    pub(crate) fn is(names: &mut Names, key: &str, value: &str) -> Self {
        Self::new(names, key, "In", &[value.to_owned()])
    }

    /// The same of a label and a value that are known.
    pub(crate) fn one_of(key: Name, value: Name) -> Self {
        Self { key, operator: Operator::In, values: [value].into(), number: None }
    }

    pub(crate) fn of(names: &mut Names, expression: &objects::Expression) -> Self {
        Self::new(names, &expression.key, &expression.operator, &expression.values)
    }

    /// It is so for a label of this value, or for none.
    pub(crate) fn matches(&self, names: &Names, value: Option<Name>) -> bool {
        let number = || names.text(value?).parse::<i64>().ok().zip(self.number);
        match self.operator {
            Operator::In => value.is_some_and(|value| self.values.binary_search(&value).is_ok()),
            Operator::NotIn => value.is_none_or(|value| self.values.binary_search(&value).is_err()),
            Operator::Exists => value.is_some(),
            Operator::DoesNotExist => value.is_none(),
            Operator::Gt => number().is_some_and(|(value, bound)| value > bound),
            Operator::Lt => number().is_some_and(|(value, bound)| value < bound),
            Operator::Gte => number().is_some_and(|(value, bound)| value >= bound),
            Operator::Lte => number().is_some_and(|(value, bound)| value <= bound),
            Operator::Unknown => false,
        }
    }
}

/// Labels in ascending order of their keys' numbers.
pub(crate) type Labels = Box<[(Name, Name)]>;

/// The value of a label.
pub(crate) fn value_of(labels: &[(Name, Name)], key: Name) -> Option<Name> {
    let place = labels.binary_search_by_key(&key, |(key, _)| *key).ok()?;
    Some(labels[place].1)
}

/// Labels as numbers.
pub(crate) fn labels<'a>(names: &mut Names, labels: impl IntoIterator<Item = (&'a String, &'a String)>) -> Labels {
    let mut labels: Vec<_> = labels.into_iter().map(|(key, value)| (names.intern(key), names.intern(value))).collect();
    labels.sort_unstable();
    labels.into()
}

/// A selector of labels: all expressions have to match.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LabelSelector(pub(crate) Box<[Expression]>);

impl LabelSelector {
    pub(crate) fn of(names: &mut Names, selector: &objects::LabelSelector) -> Self {
        let mut all: Vec<_> =
            selector.match_labels.iter().map(|(key, value)| Expression::is(names, key, value)).collect();
        all.extend(selector.match_expressions.iter().map(|expression| Expression::of(names, expression)));
        Self::all_of(all)
    }

    /// In an order of its own, so that selectors that say the same are the same.
    pub(crate) fn all_of(mut expressions: Vec<Expression>) -> Self {
        expressions.sort_unstable();
        expressions.dedup();
        Self(expressions.into())
    }

    pub(crate) fn matches(&self, names: &Names, labels: &[(Name, Name)]) -> bool {
        self.0.iter().all(|expression| expression.matches(names, value_of(labels, expression.key)))
    }
}
