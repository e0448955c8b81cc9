//! Arguments in the commands that Belay suggests.

/// Returns whether every shell reads the text as one word, without quotes.
pub fn is_plain(text: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:@".contains(letter);
    !text.is_empty() && text.chars().all(is_plain)
}

/// Returns the user's own text as one word of a POSIX shell. A control character is replaced, because a terminal would act
/// on it. Other shells quote differently, so a name from the cluster must be [plain](is_plain) instead.
pub fn word(text: &str) -> String {
    if is_plain(text) {
        return text.to_owned();
    }

    let escaped = text.replace(char::is_control, "?").replace('\'', r"'\''");
    format!("'{escaped}'")
}
