//! Splits a value into the words that can be addresses. The value can be a list, a connection string, a script or a
//! configuration file.

use super::hosts::{host, resolve, service_links, without_user};
use super::{HOST_WORDS, Role, ServiceDigest, is_named_like_host};

/// Adds the Services that a value can refer to. `name` is that of the value's variable, flag or key.
pub(super) fn scan(name: &str, value: &str, found: &mut Vec<ServiceDigest>) {
    let can_have_keys = value.contains([' ', '\t', '<']);
    if !can_have_keys && !can_have_host(name, value) {
        return;
    }

    let name = shortened(name);
    let value = value.to_ascii_lowercase();
    let mut scanner = Scanner {
        name,
        key: name,
        expects_value: false,
        found,
    };
    for line in value.lines() {
        scanner.scan_line(without_comment(line.trim_ascii_start()));
    }
}

/// Returns the end of a name. A name is checked for each word of its value, so a long one would take quadratic time.
fn shortened(name: &str) -> &str {
    name.get(name.len().saturating_sub(100)..)
        .unwrap_or_default()
}

/// Rules out most words quickly.
fn can_have_host(name: &str, word: &str) -> bool {
    let has_sign = word
        .bytes()
        .any(|byte| matches!(byte, b':' | b'.' | b'=' | b'$' | b'+'));
    has_sign || is_named_like_host(name)
}

/// Returns whether the next word is this word's value.
pub(super) fn is_flag(word: &str) -> bool {
    word.starts_with('-') && !word.contains(['=', ' '])
}

struct Scanner<'a> {
    /// The name that applies to a word that follows no key.
    name: &'a str,
    /// The latest key or flag in the text.
    key: &'a str,
    /// Whether the next word is a value of that key.
    expects_value: bool,
    found: &'a mut Vec<ServiceDigest>,
}

impl<'a> Scanner<'a> {
    fn scan_line(&mut self, line: &'a str) {
        // The items of a YAML list belong to the key above them.
        let item = line.strip_prefix("- ");
        if item.is_some() {
            self.expects_value = true;
        }

        let mut words = words(item.unwrap_or(line)).peekable();
        let mut is_first = true;
        while let Some(word) = words.next() {
            let next = words.peek().copied().unwrap_or_default();
            if let Some(key) = key(word, next) {
                self.set_key(key);
            } else if !matches!(word, ":" | "=") {
                self.scan_word(word);

                let list_continues = word.ends_with(',') || next == ",";
                if !list_continues {
                    self.expects_value = false;
                }

                // nginx, Fluent Bit and XML put no sign between a key and its value.
                let is_directive = is_first && !next.is_empty() && HOST_WORDS.contains(&word);
                if is_directive || is_flag(word) {
                    self.set_key(word);
                }
            }
            is_first = false;
        }
    }

    fn set_key(&mut self, key: &'a str) {
        self.key = shortened(key);
        self.expects_value = true;
    }

    /// Searches a word, which can be a list of addresses or of `KEY=VALUE` pairs.
    fn scan_word(&mut self, word: &str) {
        let name = if self.expects_value {
            self.key
        } else {
            self.name
        };
        if !can_have_host(name, word) {
            return;
        }

        let mut role = Role::of(name);
        for mut item in without_user(word).split(',') {
            while let Some((key, value)) = item.split_once('=')
                && !key.contains([':', '/'])
            {
                role = Role::of(key);
                item = value;
            }
            if role == Role::NotCalled {
                continue;
            }

            self.found.extend(service_links(item));
            if let Some(host) = host(item.trim_end_matches('}'), role) {
                resolve(host, self.found);
            }
        }
    }
}

fn without_comment(line: &str) -> &str {
    if line.starts_with(['#', ';']) || line.starts_with("//") {
        return "";
    }
    match line.split_once('#') {
        Some((code, comment)) if code.ends_with(' ') && comment.starts_with(' ') => code,
        _ => line,
    }
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    let is_markup = line.starts_with('<');
    let is_separator = move |letter: char| match letter {
        ';' | '"' | '\'' | '[' | ']' | '|' => true,
        '<' | '>' => is_markup,
        _ => letter.is_ascii_whitespace(),
    };
    line.split(is_separator).filter(|word| !word.is_empty())
}

/// Returns the key if the word is one, as in `host: db`, `host = db` or `"host":"db"`.
fn key<'a>(word: &'a str, next: &str) -> Option<&'a str> {
    let word = word.trim_start_matches(['{', ',']);
    let key = if next.starts_with(':') || next == "=" {
        word
    } else {
        word.strip_suffix([':', '='])?
    };

    let is_name = key
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.'));
    (is_name && !key.is_empty()).then_some(key)
}
