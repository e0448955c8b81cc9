//! The free variables and functions of an expression, and their positions in its text.

use std::collections::BTreeSet;

use cel::common::ast::{ComprehensionExpr, Expr, IdedExpr};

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

    /// Adds the names in `expression`. `bound` has the variables of the enclosing comprehensions.
    fn collect<'e>(&mut self, expression: &'e IdedExpr, bound: &mut Vec<&'e str>) {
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
                self.collect_comprehension(comprehension, bound);
                return;
            }
            _ => {}
        }

        for part in parts(expression) {
            self.collect(part, bound);
        }
    }

    fn collect_comprehension<'e>(
        &mut self,
        comprehension: &'e ComprehensionExpr,
        bound: &mut Vec<&'e str>,
    ) {
        self.collect(&comprehension.iter_range, bound);
        self.collect(&comprehension.accu_init, bound);

        let outer_len = bound.len();
        bound.push(&comprehension.iter_var);
        bound.push(&comprehension.accu_var);
        bound.extend(comprehension.iter_var2.as_deref());
        self.collect(&comprehension.loop_cond, bound);
        self.collect(&comprehension.loop_step, bound);
        self.collect(&comprehension.result, bound);
        bound.truncate(outer_len);
    }
}

/// How an expression uses a name.
#[derive(Clone, Copy)]
pub(super) enum NameKind {
    Variable,
    Function,
}

/// Returns the name that is used first in the text, with its 1-based line and column.
pub(super) fn first_in_text<'n>(
    text: &str,
    names: impl Iterator<Item = &'n String>,
    kind: NameKind,
) -> Option<((usize, usize), &'n String)> {
    names.map(|name| (position(text, name, kind), name)).min()
}

/// Returns the 1-based line and column of the first use of `name`.
fn position(text: &str, name: &str, kind: NameKind) -> (usize, usize) {
    let offset = identifiers(text)
        .into_iter()
        .find(|identifier| identifier.text == name && identifier.is_used_as(kind))
        .map(|identifier| identifier.offset)
        .or_else(|| text.find(name))
        .unwrap_or_default();

    let before = text.get(..offset).unwrap_or_default();
    let line = before.rsplit('\n').next().unwrap_or_default();
    (before.matches('\n').count() + 1, line.chars().count() + 1)
}

/// One occurrence of an identifier in an expression's text.
struct Identifier<'a> {
    /// In bytes.
    offset: usize,
    text: &'a str,
    follows_dot: bool,
    is_called: bool,
}

impl Identifier<'_> {
    fn is_used_as(&self, kind: NameKind) -> bool {
        match kind {
            NameKind::Variable => !self.is_called && !self.follows_dot,
            NameKind::Function => self.is_called,
        }
    }
}

/// Returns the identifiers in the text. Skips literals and comments.
fn identifiers(text: &str) -> Vec<Identifier<'_>> {
    let mut identifiers = Vec::new();
    let mut rest = text;
    let mut previous = ' ';
    while let Some(first) = rest.chars().next() {
        let length = token_length(rest, first, previous);
        let (token, after) = rest.split_at_checked(length).unwrap_or((rest, ""));
        if is_identifier_char(first) && !first.is_ascii_digit() {
            identifiers.push(Identifier {
                offset: text.len() - rest.len(),
                text: token,
                follows_dot: previous == '.',
                is_called: after.trim_start().starts_with('('),
            });
        }

        if !first.is_whitespace() {
            previous = token.chars().next_back().unwrap_or(previous);
        }
        rest = after;
    }
    identifiers
}

/// Returns the length of the comment, string literal, word or single character at the start of `text`. `first` is its
/// first character, and `previous` is the last character of the token before it.
fn token_length(text: &str, first: char, previous: char) -> usize {
    if text.starts_with("//") {
        text.find('\n').unwrap_or(text.len())
    } else if matches!(first, '\'' | '"') {
        let is_raw = matches!(previous, 'r' | 'R');
        literal_length(text, first, is_raw)
    } else if is_identifier_char(first) {
        text.find(|next: char| !is_identifier_char(next))
            .unwrap_or(text.len())
    } else {
        first.len_utf8()
    }
}

/// Returns the length of the string literal at the start of `text`.
fn literal_length(text: &str, quote: char, is_raw: bool) -> usize {
    let triple = [quote; 3].iter().collect::<String>();
    let delimiter = if text.starts_with(&triple) {
        triple
    } else {
        quote.to_string()
    };

    let mut offset = delimiter.len();
    while let Some(rest) = text.get(offset..)
        && !rest.is_empty()
    {
        if rest.starts_with(&delimiter) {
            return offset + delimiter.len();
        }
        let is_escape = !is_raw && rest.starts_with('\\');
        let characters = if is_escape { 2 } else { 1 };
        offset += rest
            .chars()
            .take(characters)
            .map(char::len_utf8)
            .sum::<usize>();
    }
    text.len()
}

fn is_identifier_char(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}
