//! Validates names like the API server does (Kubernetes `apimachinery/pkg/util/validation`).

/// The name of the only ConsolidationPlan.
pub const CONSOLIDATION_PLAN: &str = "cluster";

/// Maximum length of a DNS label and of a label value.
const MAX_LABEL_LEN: usize = 63;

/// Maximum length of a DNS subdomain.
const MAX_SUBDOMAIN_LEN: usize = 253;

/// Returns whether `text` is a valid DNS label, such as a namespace name.
pub fn is_dns_label(text: &str) -> bool {
    text.len() <= MAX_LABEL_LEN && is_valid_segment(text, is_lowercase_alphanumeric, b"-")
}

/// Returns whether `text` is a valid DNS subdomain, such as an API group.
pub fn is_dns_subdomain(text: &str) -> bool {
    text.len() <= MAX_SUBDOMAIN_LEN
        && text
            .split('.')
            .all(|part| is_valid_segment(part, is_lowercase_alphanumeric, b"-"))
}

pub fn is_label_key(text: &str) -> bool {
    let (prefix, name) = match text.split_once('/') {
        Some((prefix, name)) => (Some(prefix), name),
        None => (None, text),
    };
    !name.is_empty() && is_label_value(name) && prefix.is_none_or(is_dns_subdomain)
}

pub fn is_label_value(text: &str) -> bool {
    text.is_empty()
        || (text.len() <= MAX_LABEL_LEN
            && is_valid_segment(text, |byte| byte.is_ascii_alphanumeric(), b"-_."))
}

fn is_lowercase_alphanumeric(byte: u8) -> bool {
    byte.is_ascii_lowercase() || byte.is_ascii_digit()
}

fn is_valid_segment(text: &str, is_alphanumeric: fn(u8) -> bool, inner_symbols: &[u8]) -> bool {
    let is_allowed = |byte| is_alphanumeric(byte) || inner_symbols.contains(&byte);
    text.bytes().next().is_some_and(is_alphanumeric)
        && text.bytes().next_back().is_some_and(is_alphanumeric)
        && text.bytes().all(is_allowed)
}
