//! Terminal output: headings, lines and tables, with optional color.
//!
//! On a terminal, long lines are wrapped, and a table's last column moves to separate lines if it does not fit.
//! Otherwise each row is one line, for grep. Widths are counted in characters, which equals columns for Kubernetes names.

use std::borrow::Cow;

use anstyle::{AnsiColor, Style};

/// The width at which titles, paragraphs and bullets are wrapped, unless the terminal is narrower.
pub const TEXT_WIDTH: usize = 100;

/// A result that can be written as text.
pub trait HumanReadable {
    fn write(&self, page: &mut Page);
}

/// The meaning of a text, which determines its color.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// A heading.
    Head,
    /// A positive result, such as an allowed removal.
    Good,
    /// A pending or inconclusive result.
    Waiting,
    /// A problem.
    Bad,
}

impl Tone {
    fn style(self) -> Style {
        match self {
            Self::Head => Style::new().bold(),
            Self::Good => AnsiColor::Green.on_default(),
            Self::Waiting => AnsiColor::Yellow.on_default(),
            Self::Bad => AnsiColor::Red.on_default(),
        }
    }
}

/// A row of a table.
#[derive(Debug, Default)]
pub struct Row {
    cells: Vec<String>,
    tone: Option<(usize, Tone)>,
    note: String,
}

impl Row {
    pub fn new(cells: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            cells: cells
                .into_iter()
                .map(|cell| escape_invisible(&cell.into()))
                .collect(),
            ..Self::default()
        }
    }

    /// Sets the last column, which can be long.
    #[must_use]
    pub fn note(self, note: impl Into<String>) -> Self {
        Self {
            note: escape_invisible(&note.into()),
            ..self
        }
    }

    /// Colors the cell at index `column`.
    #[must_use]
    pub fn with_tone(self, column: usize, tone: Tone) -> Self {
        Self {
            tone: Some((column, tone)),
            ..self
        }
    }

    fn cell_width(&self, column: usize) -> usize {
        self.cells.get(column).map_or(0, |cell| columns(cell))
    }

    fn cell_tone(&self, column: usize) -> Option<Tone> {
        let (colored_column, tone) = self.tone?;
        (colored_column == column).then_some(tone)
    }
}

/// A buffer of formatted output.
#[derive(Debug)]
pub struct Page {
    /// The terminal width, or `None` if the output is not a terminal.
    width: Option<usize>,
    is_coloured: bool,
    text: String,
}

impl Page {
    /// Creates an empty page. Without a width, only titles, paragraphs and bullets are wrapped.
    pub fn new(width: Option<usize>, is_coloured: bool) -> Self {
        Self {
            width,
            is_coloured,
            text: String::new(),
        }
    }

    /// Returns everything written so far.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Writes an empty line.
    pub fn gap(&mut self) {
        self.text.push('\n');
    }

    /// Writes a bold title, followed by `rest`.
    pub fn heading(&mut self, title: &str, rest: &str) {
        let title = self.painted(&escape_invisible(title), Some(Tone::Head));
        self.push(&format!("{title}{}", escape_invisible(rest)));
    }

    /// Writes a bold title and a colored verdict, followed by `rest`.
    pub fn verdict(&mut self, title: &str, verdict: &str, tone: Tone, rest: &str) {
        let title = self.painted(&escape_invisible(title), Some(Tone::Head));
        let verdict = self.painted(&escape_invisible(verdict), Some(tone));
        self.push(&format!("{title} {verdict}{}", escape_invisible(rest)));
    }

    /// Like [`Self::verdict`], but wrapped like a paragraph.
    pub fn verdict_paragraph(&mut self, title: &str, verdict: &str, tone: Tone, rest: &str) {
        let start = format!("{title} {verdict}");
        let text = format!("{start}{}", escape_invisible(rest));

        for (index, line) in wrap(&text, Some(self.prose_width())).iter().enumerate() {
            if index == 0
                && let Some(rest) = line.strip_prefix(&start)
            {
                self.verdict(title, verdict, tone, rest);
            } else {
                self.push(line);
            }
        }
    }

    /// Writes an indented line.
    pub fn line(&mut self, indent: usize, text: &str) {
        self.wrapped(indent, text, None);
    }

    /// Writes an indented line that is never wrapped, such as a command to paste.
    pub fn verbatim(&mut self, indent: usize, text: &str) {
        self.push(&format!("{:indent$}{}", "", escape_invisible(text)));
    }

    /// Writes a bold title, wrapped like a paragraph.
    pub fn title(&mut self, text: &str) {
        self.prose("", text, Some(Tone::Head));
    }

    /// Writes indented text. Unlike a line, it is also wrapped if the output is not a terminal.
    pub fn paragraph(&mut self, indent: usize, text: &str) {
        self.prose(&" ".repeat(indent), text, None);
    }

    /// Writes a list item, wrapped like a paragraph.
    pub fn bullet(&mut self, text: &str) {
        self.prose("  - ", text, None);
    }

    /// Writes a line in the error color.
    pub fn problem(&mut self, text: &str) {
        self.wrapped(0, text, Some(Tone::Bad));
    }

    /// Writes a table, indented by two spaces. `note` is the header of the last column.
    pub fn table(&mut self, head: &[&str], note: &str, rows: &[Row]) {
        const INDENT: usize = 2;
        if rows.is_empty() {
            return;
        }

        let head = Row::new(head.iter().copied()).note(note);
        let all = || std::iter::once(&head).chain(rows);
        let widths: Vec<usize> = (0..head.cells.len())
            .map(|column| all().map(|row| row.cell_width(column)).max().unwrap_or(0))
            .collect();
        let cells_width =
            INDENT + widths.iter().sum::<usize>() + 2 * widths.len().saturating_sub(1);
        let notes_width = all().map(|row| columns(&row.note)).max().unwrap_or(0);

        if self.fits(cells_width + 2 + notes_width) {
            for row in all() {
                let cells = self.cells(row, &widths);
                self.push(&format!("{:INDENT$}{cells}  {}", "", row.note));
            }
            return;
        }

        // Each note moves below its row. If the cells do not fit either, they are stacked, and the header is omitted.
        let cells_fit = self.fits(cells_width);
        if cells_fit {
            self.aligned(INDENT, &head, &widths);
        }
        for row in rows {
            if cells_fit {
                self.aligned(INDENT, row, &widths);
            } else {
                self.stacked(INDENT, row);
            }
            if !row.note.is_empty() {
                self.line(2 * INDENT, &row.note);
            }
        }
    }

    fn fits(&self, width: usize) -> bool {
        self.width.is_none_or(|terminal| width <= terminal)
    }

    /// Writes the cells on one line.
    fn aligned(&mut self, indent: usize, row: &Row, widths: &[usize]) {
        let cells = self.cells(row, widths);
        self.push(&format!("{:indent$}{cells}", ""));
    }

    /// Writes the first cell on one line and the other cells below it.
    fn stacked(&mut self, indent: usize, row: &Row) {
        let Some((first, rest)) = row.cells.split_first() else {
            return;
        };
        self.line(indent, first);
        let tone = row.tone.map(|(_, tone)| tone);
        self.wrapped(2 * indent, &rest.join("  "), tone);
    }

    /// Returns the row's cells, each padded to the width of its column.
    fn cells(&self, row: &Row, widths: &[usize]) -> String {
        let mut padded = Vec::new();
        for (column, (cell, width)) in row.cells.iter().zip(widths).enumerate() {
            let filler = " ".repeat(width.saturating_sub(columns(cell)));
            padded.push(self.painted(cell, row.cell_tone(column)) + &filler);
        }
        padded.join("  ")
    }

    fn wrapped(&mut self, indent: usize, text: &str, tone: Option<Tone>) {
        let max_width = self.width.map(|width| width.saturating_sub(indent));
        for line in wrap(&escape_invisible(text), max_width) {
            let line = self.painted(&line, tone);
            self.push(&format!("{:indent$}{line}", ""));
        }
    }

    fn prose(&mut self, prefix: &str, text: &str, tone: Option<Tone>) {
        self.hanging(prefix, text, tone, Some(self.prose_width()));
    }

    fn prose_width(&self) -> usize {
        self.width.map_or(TEXT_WIDTH, |width| width.min(TEXT_WIDTH))
    }

    /// Writes text after `prefix`, and indents its other lines by the width of the prefix.
    fn hanging(&mut self, prefix: &str, text: &str, tone: Option<Tone>, width: Option<usize>) {
        let indent = columns(prefix);
        let max_width = width.map(|width| width.saturating_sub(indent));
        for (index, line) in wrap(&escape_invisible(text), max_width).iter().enumerate() {
            let prefix = if index == 0 { prefix } else { "" };
            let line = self.painted(line, tone);
            self.push(&format!("{prefix:indent$}{line}"));
        }
    }

    fn painted(&self, text: &str, tone: Option<Tone>) -> String {
        match tone {
            Some(tone) if self.is_coloured && !text.is_empty() => {
                format!("{style}{text}{style:#}", style = tone.style())
            }
            _ => text.to_owned(),
        }
    }

    fn push(&mut self, line: &str) {
        self.text.push_str(line.trim_end());
        self.text.push('\n');
    }
}

/// Escapes control and invisible characters. Values such as annotations are untrusted, and the terminal belongs to an
/// administrator (see kubectl's CVE-2021-25743).
pub fn escape_invisible(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        if is_invisible(letter) {
            escaped.extend(letter.escape_default());
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

/// Returns whether this is a control character, a line separator, or a Unicode format character that reorders text or
/// has no width. Based on `Default_Ignorable_Code_Point` in `DerivedCoreProperties.txt`, without the usual variation
/// selectors.
pub fn is_invisible(letter: char) -> bool {
    letter.is_control()
        || matches!(letter,
            '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}' | '\u{180e}'
            | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{3164}' | '\u{feff}'
            | '\u{ffa0}' | '\u{fff0}'..='\u{fffb}' | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}')
}

/// Returns the number of characters, which approximates the display width.
fn columns(text: &str) -> usize {
    text.chars().count()
}

/// Wraps text between words into lines of at most `max_width` columns. A longer word gets its own line.
fn wrap(text: &str, max_width: Option<usize>) -> Vec<Cow<'_, str>> {
    let Some(width) = max_width else {
        return vec![text.into()];
    };
    let options = textwrap::Options::new(width)
        .break_words(false)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    textwrap::wrap(text, options)
}

#[cfg(test)]
mod tests;
