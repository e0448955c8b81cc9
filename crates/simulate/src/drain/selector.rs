//! Parses a label selector in kubectl's syntax (`k8s.io/apimachinery/pkg/labels`, `Parse`).

use belay_objects::{Expression, LabelSelector};

/// The operators that take one value. An operator that contains another one comes first.
const COMPARISONS: [(&str, &str); 5] = [
    ("!=", "NotIn"),
    ("==", "In"),
    ("=", "In"),
    (">", "Gt"),
    ("<", "Lt"),
];

/// Returns `None` if the selector is invalid or empty.
pub(super) fn parse(text: &str) -> Option<LabelSelector> {
    let mut depth = 0;
    let is_separator = |letter: char| {
        depth += i32::from(letter == '(') - i32::from(letter == ')');
        letter == ',' && depth == 0
    };
    let match_expressions = text
        .split(is_separator)
        .map(requirement)
        .collect::<Option<Vec<Expression>>>()?;
    Some(LabelSelector {
        match_expressions,
        ..LabelSelector::default()
    })
}

fn requirement(text: &str) -> Option<Expression> {
    let text = text.trim();
    if let Some(key) = text.strip_prefix('!') {
        return expression(key, "DoesNotExist", &[]);
    }
    if let Some((head, list)) = text.strip_suffix(')').and_then(|rest| rest.split_once('(')) {
        let (key, word) = head.trim_end().rsplit_once(char::is_whitespace)?;
        let operator = match word {
            "in" => "In",
            "notin" => "NotIn",
            _ => return None,
        };
        return expression(key, operator, &list.split(',').collect::<Vec<&str>>());
    }
    match COMPARISONS
        .into_iter()
        .find_map(|(symbol, operator)| Some((text.split_once(symbol)?, operator)))
    {
        Some(((_, value), "Gt" | "Lt")) if value.trim().parse::<i64>().is_err() => None,
        Some(((key, value), operator)) => expression(key, operator, &[value]),
        None => expression(text, "Exists", &[]),
    }
}

fn expression(key: &str, operator: &str, values: &[&str]) -> Option<Expression> {
    let is_valid = |text: &str, symbols: &str| {
        text.chars()
            .all(|c| c.is_ascii_alphanumeric() || symbols.contains(c))
    };
    let key = key.trim();
    let values: Vec<String> = values.iter().map(|value| value.trim().to_owned()).collect();
    if key.is_empty()
        || !is_valid(key, "-_./")
        || !values.iter().all(|value| is_valid(value.as_str(), "-_."))
    {
        return None;
    }
    Some(Expression {
        key: key.to_owned(),
        operator: operator.to_owned(),
        values,
    })
}
