//! Quotes the words that a user is told to paste. Whoever can create a pod chooses the name of its owner, which can be
//! any text.

/// Returns the text as one word of a POSIX shell. A control character is replaced, because a terminal would act on it.
pub fn word(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:@".contains(letter);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }

    let escaped = text.replace(char::is_control, "?").replace('\'', r"'\''");
    format!("'{escaped}'")
}

/// Returns the arguments as a part of a command line.
pub fn words(arguments: &[String]) -> String {
    let words: Vec<String> = arguments.iter().map(|text| word(text)).collect();
    words.join(" ")
}
