//! Finds what the directives of a Go or Jinja template can add to the objects that its text spells out.

/// The first words of the directives that write no text.
const SILENT_KEYWORDS: [&str; 15] = [
    "elif",
    "else",
    "end",
    "endfilter",
    "endfor",
    "endif",
    "endraw",
    "endset",
    "filter",
    "for",
    "if",
    "range",
    "raw",
    "set",
    "with",
];

/// The functions and filters whose result usually has several lines.
const MULTILINE_FUNCTIONS: [&str; 7] = [
    "include",
    "template",
    "toPrettyJson",
    "toYaml",
    "to_nice_yaml",
    "to_yaml",
    "tpl",
];

/// The text between `{{` and `}}`, or between `{%` and `%}`.
#[derive(Clone, Copy)]
struct Directive<'a>(&'a str);

impl<'a> Directive<'a> {
    /// Returns the text before the first directive, that directive, and the text after it.
    fn split(text: &'a str) -> Option<(&'a str, Self, &'a str)> {
        let start = text
            .as_bytes()
            .windows(2)
            .position(|pair| pair == b"{{" || pair == b"{%")?;
        let (before, rest) = text.split_at(start);
        let (opening, rest) = rest.split_at(2);

        let closing = if opening == "{{" { "}}" } else { "%}" };
        let (inner, after) = rest.split_once(closing).unwrap_or((rest, ""));
        let directive = Self(inner.trim_start_matches(['-', '+']).trim());
        Some((before, directive, after))
    }

    fn words(self) -> impl Iterator<Item = &'a str> {
        self.0
            .split(|letter: char| !letter.is_alphanumeric() && !"_.$".contains(letter))
    }

    fn writes_text(self) -> bool {
        let is_comment = self.0.starts_with("/*");
        let is_assignment =
            self.0.starts_with('$') && matches!(self.0.split_whitespace().nth(1), Some(":=" | "="));
        let keyword = self.words().next().unwrap_or_default();
        !is_comment && !is_assignment && !SILENT_KEYWORDS.contains(&keyword)
    }

    /// Returns the arguments of the last `indent` or `nindent` in a pipeline.
    fn indent_arguments(self) -> Option<&'a str> {
        self.0.rsplit('|').find_map(|stage| {
            let stage = stage.trim_start();
            stage
                .strip_prefix("indent")
                .or_else(|| stage.strip_prefix("nindent"))
        })
    }

    /// Returns whether the directive's output can be an object if it follows `rendered`.
    fn may_write_object(self, rendered: &str) -> bool {
        let (earlier_lines, line) = rendered.rsplit_once('\n').unwrap_or(("", rendered));
        if line.trim_end() == "---" {
            return true;
        }
        if !line.trim().is_empty() {
            return false;
        }

        let mut lines_upwards = earlier_lines
            .lines()
            .rev()
            .filter(|line| has_content(line))
            .peekable();
        let starts_document = lines_upwards
            .peek()
            .is_none_or(|previous| previous.starts_with("---"));
        if starts_document {
            return true;
        }

        if let Some(arguments) = self.indent_arguments() {
            return arguments.trim_matches([' ', '(', ')', '-']) == "0";
        }
        if line.is_empty() {
            return true;
        }

        // Without `indent` or `nindent`, only the result's first line is indented, so a later line can start an object.
        let has_several_lines = self.words().any(|word| MULTILINE_FUNCTIONS.contains(&word));
        has_several_lines && !is_in_block_scalar(line.len(), lines_upwards)
    }
}

fn has_content(line: &str) -> bool {
    let text = line.trim();
    !text.is_empty() && !text.starts_with('#')
}

/// Returns whether a line with this indentation is in a string that starts with `|` or `>`, such as a ConfigMap's file.
fn is_in_block_scalar<'a>(mut indent: usize, lines_upwards: impl Iterator<Item = &'a str>) -> bool {
    for line in lines_upwards {
        let line_indent = line.len() - line.trim_start().len();
        if line_indent >= indent {
            continue;
        }

        let starts_block_scalar = line
            .trim_end()
            .trim_end_matches(['-', '+'])
            .ends_with(['|', '>']);
        if starts_block_scalar {
            return true;
        }
        if line_indent == 0 {
            break;
        }
        indent = line_indent;
    }
    false
}

/// Returns whether a directive can write an object, rather than a part of one.
pub(super) fn may_insert_objects(text: &str) -> bool {
    let mut rendered = String::new();
    let mut rest = text;
    while let Some((before, directive, after)) = Directive::split(rest) {
        rendered.push_str(before);
        if directive.writes_text() {
            if directive.may_write_object(&rendered) {
                return true;
            }
            rendered.push_str("text");
        }
        rest = after;
    }
    false
}

/// Returns whether a directive can write the key of one of an object's labels.
pub(super) fn may_insert_labels(object: &str) -> bool {
    let Some((_, labels)) = object.split_once("labels:") else {
        return false;
    };
    labels
        .lines()
        .take_while(|line| !line.trim_start().starts_with("annotations:"))
        .any(starts_with_written_text)
}

fn starts_with_written_text(line: &str) -> bool {
    let mut rest = line;
    while let Some((before, directive, after)) = Directive::split(rest) {
        if !before.trim().is_empty() {
            return false;
        }
        if directive.writes_text() {
            return true;
        }
        rest = after;
    }
    false
}

#[cfg(test)]
mod tests;
