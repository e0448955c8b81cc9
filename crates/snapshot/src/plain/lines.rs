//! Lines of block-style YAML, those that say nothing left out.

use memchr::memchr;

use super::NeedsFullParser;

/// A line without its indentation and what is blank at its end.
#[derive(Clone, Copy, Debug)]
pub(super) struct Line<'de> {
    pub(super) indent: usize,
    pub(super) text: &'de str,
}

/// Lines of which one is at hand.
pub(super) struct Lines<'de> {
    /// The line at hand; absent behind the end.
    pub(super) line: Option<Line<'de>>,
    /// The text behind it.
    rest: &'de str,
}

impl<'de> Lines<'de> {
    pub(super) fn new(text: &'de str) -> Self {
        Self { line: None, rest: text }
    }

    /// Takes the next line that says something.
    pub(super) fn next(&mut self) -> Result<(), NeedsFullParser> {
        self.line = None;
        while !self.rest.is_empty() {
            let (line, indent) = self.raw();
            let text = line.get(indent..).unwrap_or_default().trim_ascii_end();
            match text.as_bytes().first() {
                None | Some(b'#') => {}
                Some(_) if memchr(b'\t', text.as_bytes()).is_some() => return Err(NeedsFullParser),
                Some(_) => {
                    self.line = Some(Line { indent, text });
                    break;
                }
            }
        }
        Ok(())
    }

    /// The next line as it stands there, and how far it is indented.
    fn raw(&mut self) -> (&'de str, usize) {
        let end = memchr(b'\n', self.rest.as_bytes()).map_or(self.rest.len(), |end| end + 1);
        let (line, rest) = self.rest.split_at(end);
        self.rest = rest;
        (line, line.bytes().take_while(|byte| *byte == b' ').count())
    }

    /// Passes over the lines that are indented by `floor` or more, and over a list one column before, where one may stand
    /// there. Gives the last of them that says something.
    pub(super) fn skip(&mut self, floor: usize, is_list: bool) -> &'de str {
        let mut last = "";
        while let Some(says) = belongs(self.rest.as_bytes(), floor, is_list) {
            let (line, _) = self.raw();
            if says {
                last = line;
            }
        }
        last.trim_ascii_end()
    }

    /// The text of a literal block scalar that is indented by `floor` or more, with all line feeds at its end.
    pub(super) fn literal(&mut self, floor: usize) -> String {
        let mut text = String::new();
        let mut column = None;
        while !self.rest.is_empty() {
            let before = self.rest;
            let (line, spaces) = self.raw();
            let content = line.trim_end_matches(['\n', '\r']);
            if spaces < content.len() {
                if spaces < column.unwrap_or(floor) {
                    self.rest = before;
                    break;
                }
                column.get_or_insert(spaces);
            }
            text.push_str(content.get(column.unwrap_or(spaces)..).unwrap_or_default());
            text.push('\n');
        }
        text
    }
}

/// Whether the first line says something, if it belongs to what is indented by `floor` or more.
pub(crate) fn belongs(text: &[u8], floor: usize, is_list: bool) -> Option<bool> {
    for (column, byte) in text.iter().enumerate() {
        match byte {
            _ if column == floor => return Some(true),
            b' ' => {}
            b'\n' | b'\r' | b'#' => return Some(false),
            b'-' if is_list && column + 1 == floor => {
                return matches!(text.get(floor), None | Some(b' ' | b'\n' | b'\r')).then_some(true);
            }
            _ => return None,
        }
    }
    (!text.is_empty()).then_some(false)
}
