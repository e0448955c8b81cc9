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
    // A comma in parentheses separates values, not requirements.
    let mut depth = 0;
    let is_separator = |letter: char| {
        match letter {
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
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

/// Parses one requirement, such as `!spot`, `zone in (a,b)`, `tier=web` or `tier`.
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
        let values: Vec<&str> = list.split(',').collect();
        return expression(key, operator, &values);
    }

    for (symbol, operator) in COMPARISONS {
        let Some((key, value)) = text.split_once(symbol) else {
            continue;
        };
        let needs_number = matches!(operator, "Gt" | "Lt");
        if needs_number && value.trim().parse::<i64>().is_err() {
            return None;
        }
        return expression(key, operator, &[value]);
    }

    expression(text, "Exists", &[])
}

/// Returns `None` if the key or one of the values is invalid.
fn expression(key: &str, operator: &str, values: &[&str]) -> Option<Expression> {
    let key = key.trim();
    let values: Vec<String> = values.iter().map(|value| value.trim().to_owned()).collect();

    let is_key_valid = !key.is_empty() && is_alphanumeric_or(key, "-_./");
    let are_values_valid = values.iter().all(|value| is_alphanumeric_or(value, "-_."));
    if !is_key_valid || !are_values_valid {
        return None;
    }

    Some(Expression {
        key: key.to_owned(),
        operator: operator.to_owned(),
        values,
    })
}

fn is_alphanumeric_or(text: &str, symbols: &str) -> bool {
    text.chars()
        .all(|c| c.is_ascii_alphanumeric() || symbols.contains(c))
}
