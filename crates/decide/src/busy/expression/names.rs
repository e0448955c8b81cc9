//! The free variables and functions of an expression, and their positions in its text.

use std::collections::BTreeSet;

use cel::common::ast::{Expr, IdedExpr};

use super::shape::parts;

/// The free variables and functions of an expression. The parser's own list also includes comprehension variables.
#[derive(Default)]
pub(super) struct Names {
    pub(super) variables: BTreeSet<String>,
    pub(super) functions: BTreeSet<String>,
}

impl Names {
    pub(super) fn from_expression(expression: &IdedExpr) -> Self {
        let mut names = Self::default();
        names.collect(expression, &mut Vec::new());
        names
    }

    fn collect<'e>(&mut self, expression: &'e IdedExpr, bound: &mut Vec<&'e str>) {
        let outer_len = bound.len();
        match &expression.expr {
            Expr::Ident(name) if !bound.contains(&name.as_str()) => {
                self.variables.insert(name.clone());
            }
            // Operators are calls too, but their names are not identifiers.
            Expr::Call(call) if call.func_name.chars().all(is_identifier_char) => {
                self.functions.insert(call.func_name.clone());
            }
            Expr::Struct(object) => {
                self.variables.insert(object.type_name.clone());
            }
            Expr::Comprehension(comprehension) => {
                self.collect(&comprehension.iter_range, bound);
                self.collect(&comprehension.accu_init, bound);
                bound.extend(
                    [&*comprehension.iter_var, &*comprehension.accu_var]
                        .into_iter()
                        .chain(comprehension.iter_var2.as_deref()),
                );
                for part in [
                    &comprehension.loop_cond,
                    &comprehension.loop_step,
                    &comprehension.result,
                ] {
                    self.collect(part, bound);
                }
                bound.truncate(outer_len);
                return;
            }
            _ => {}
        }
        for part in parts(expression) {
            self.collect(part, bound);
        }
    }
}

/// Returns the 1-based line and column of the first use of `name`: as a function if `called`, otherwise as a variable.
pub(super) fn position(text: &str, name: &str, called: bool) -> (usize, usize) {
    let is_matching_use = |(_, word, is_field, is_called): &(usize, &str, bool, bool)| {
        *word == name && *is_called == called && (called || !is_field)
    };
    let found = identifiers(text)
        .into_iter()
        .find(is_matching_use)
        .map(|(at, ..)| at);
    let offset = found.or_else(|| text.find(name)).unwrap_or_default();
    let before = text.get(..offset).unwrap_or_default();
    let line = before.rsplit('\n').next().unwrap_or_default();
    (before.matches('\n').count() + 1, line.chars().count() + 1)
}

/// Returns each identifier as (offset, text, follows a dot, is called). Skips literals and comments.
fn identifiers(text: &str) -> Vec<(usize, &str, bool, bool)> {
    let mut words = Vec::new();
    let mut rest = text;
    let mut last = ' ';
    while let Some(first) = rest.chars().next() {
        let offset = text.len() - rest.len();
        let length = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if matches!(first, '\'' | '"') {
            literal_length(rest, first, matches!(last, 'r' | 'R'))
        } else if is_identifier_char(first) {
            rest.find(|next: char| !is_identifier_char(next))
                .unwrap_or(rest.len())
        } else {
            first.len_utf8()
        };
        let (word, after) = rest.split_at_checked(length).unwrap_or((rest, ""));
        if is_identifier_char(first) && !first.is_ascii_digit() {
            words.push((
                offset,
                word,
                last == '.',
                after.trim_start().starts_with('('),
            ));
        }
        if !first.is_whitespace() {
            last = word.chars().next_back().unwrap_or(last);
        }
        rest = after;
    }
    words
}

/// Returns the length of the string literal at the start of `text`.
fn literal_length(text: &str, quote: char, raw: bool) -> usize {
    let triple = [quote; 3].iter().collect::<String>();
    let end = if text.starts_with(&triple) {
        triple
    } else {
        quote.to_string()
    };
    let mut offset = end.len();
    while let Some(rest) = text.get(offset..).filter(|rest| !rest.is_empty()) {
        if rest.starts_with(&end) {
            return offset + end.len();
        }
        let escaped = !raw && rest.starts_with('\\');
        offset += rest
            .chars()
            .take(1 + usize::from(escaped))
            .map(char::len_utf8)
            .sum::<usize>();
    }
    text.len()
}

fn is_identifier_char(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}
