//! Formats counts, lists and parser errors for messages.

#[cfg(test)]
mod tests;

use std::fmt::Display;

/// The maximum number of sentences of one kind, and of names in one list.
pub const MAX_SHOWN: usize = 3;

/// Formats a count, such as `1 node` or `2 nodes`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", plural(count, "", "s"))
}

/// Returns the form of a word that agrees with `count`.
pub fn plural<'a>(count: usize, one: &'a str, several: &'a str) -> &'a str {
    if count == 1 { one } else { several }
}

/// Formats the end of an incomplete list, such as `and 2 more`.
pub fn and_more(omitted: impl Display) -> String {
    format!("and {omitted} more")
}

/// Appends the number of omitted items to a list, if there are any.
pub fn with_omitted(listed: &str, omitted: usize) -> String {
    if omitted == 0 {
        listed.to_owned()
    } else {
        format!("{listed} {}", and_more(omitted))
    }
}

/// Lists the first `max` items and counts the rest.
pub fn list_at_most(items: impl IntoIterator<Item = impl Display>, max: usize) -> String {
    let mut items = items.into_iter();
    let listed: Vec<String> = items
        .by_ref()
        .take(max)
        .map(|item| item.to_string())
        .collect();
    with_omitted(&listed.join(", "), items.count())
}

/// Formats a list, such as `a, b, c and 2 more`.
pub fn abbreviated_list(names: &[impl AsRef<str>]) -> String {
    list_at_most(names.iter().map(AsRef::as_ref), MAX_SHOWN)
}

/// Formats the sentences about manifests that were not checked for the same reason.
pub fn not_checked(entries: impl IntoIterator<Item = impl Display>, why: &str) -> String {
    const MAX_LISTED: usize = 5;
    format!("Not checked: {}. {why}", list_at_most(entries, MAX_LISTED))
}

/// Removes the value that a serde error quotes, because a value from the input can be a secret.
pub fn without_value(message: &str) -> String {
    let phrases = ["invalid type: ", "invalid value: ", "unknown variant "];
    let Some(start) = phrases
        .iter()
        .filter_map(|phrase| message.find(phrase))
        .min()
    else {
        return message.to_owned();
    };

    let (context, rest) = message.split_at(start);
    let (found, expected) = rest.split_at(rest.rfind(", expected ").unwrap_or(rest.len()));

    let before_quote = found
        .split(['"', '`'])
        .next()
        .unwrap_or_default()
        .trim_end();
    let problem = if before_quote.starts_with("invalid type") {
        before_quote
    } else {
        "invalid value"
    };
    format!("{context}{problem}{expected}")
}
