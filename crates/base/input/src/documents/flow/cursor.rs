//! Moves over the tokens of JSON or flow-style YAML, without consuming them.

use memchr::memmem;

use super::scan::Scan;
use crate::error::{Cause, LineError};
use crate::text::Text;

/// Maximum number of bytes to search for the end of an object by its indentation.
const MAX_INDENT_SEARCH: usize = 4 << 20;

const TRUNCATED: Cause = Cause::Truncated("an object");

/// A position in a text. What the cursor has passed remains in the buffer until it is [consumed](Self::consume).
pub(super) struct Cursor<'t, 'a> {
    text: &'t mut Text<'a>,
    /// The number of bytes passed.
    offset: usize,
}

impl<'t, 'a> Cursor<'t, 'a> {
    pub(super) fn new(text: &'t mut Text<'a>) -> Self {
        Self { text, offset: 0 }
    }

    pub(super) fn passed(&self) -> &[u8] {
        &self.text.rest()[..self.offset]
    }

    /// Returns the line on which the passed text starts.
    pub(super) fn first_line(&self) -> u64 {
        self.text.line()
    }

    pub(super) fn consume(&mut self) {
        self.text.advance(std::mem::take(&mut self.offset));
    }

    pub(super) fn peek(&mut self) -> Result<Option<u8>, Cause> {
        self.text.byte(self.offset)
    }

    /// Returns whether `prefix` follows, and the text continues after it.
    pub(super) fn is_at(&mut self, prefix: &[u8]) -> Result<bool, Cause> {
        let continues = self.text.byte(self.offset + prefix.len())?.is_some();
        Ok(continues && self.text.rest()[self.offset..].starts_with(prefix))
    }

    /// Passes the next byte if it is `byte`, and returns whether it was.
    pub(super) fn skip(&mut self, byte: u8) -> Result<bool, Cause> {
        let is_next = self.peek()? == Some(byte);
        self.offset += usize::from(is_next);
        Ok(is_next)
    }

    /// Like [`Self::skip`], for a prefix that the cursor [is at](Self::is_at).
    pub(super) fn skip_prefix(&mut self, prefix: &[u8]) -> Result<bool, Cause> {
        let is_next = self.is_at(prefix)?;
        if is_next {
            self.offset += prefix.len();
        }
        Ok(is_next)
    }

    pub(super) fn skip_whitespace(&mut self) -> Result<(), Cause> {
        self.skip_while(|byte| byte.is_ascii_whitespace())
    }

    /// Passes the whitespace and the commas between entries or items.
    pub(super) fn skip_separators(&mut self) -> Result<(), Cause> {
        self.skip_while(|byte| byte.is_ascii_whitespace() || byte == b',')
    }

    fn skip_while(&mut self, is_skipped: impl Fn(u8) -> bool) -> Result<(), Cause> {
        while self.peek()?.is_some_and(&is_skipped) {
            self.offset += 1;
        }
        Ok(())
    }

    /// Fails if the text ends here.
    pub(super) fn expect_more(&mut self) -> Result<(), LineError> {
        match self.peek()? {
            Some(_) => Ok(()),
            None => Err(self.error(TRUNCATED)),
        }
    }

    /// Passes one value with everything in it, and returns its text.
    pub(super) fn skip_value(&mut self) -> Result<&[u8], LineError> {
        let start = self.offset;
        let mut scan = Scan::new(start);
        let mut is_complete = scan.run(self.text.rest());
        while !is_complete && self.text.read_more().map_err(|cause| self.error(cause))? {
            is_complete = scan.run(self.text.rest());
        }

        self.offset = scan.offset;
        // The end of the text also ends a word.
        if !is_complete && !scan.is_in_word() {
            return Err(self.error(TRUNCATED));
        }
        Ok(&self.passed()[start..])
    }

    /// Passes a pretty-printed object, and returns whether there was one. It ends at the first closing brace with the
    /// indentation of its first line.
    ///
    /// This is much faster than counting braces, and most large inputs are pretty-printed. If the indentation is
    /// misleading, the result is not a valid object and the parser rejects it.
    pub(super) fn skip_indented_object(&mut self, indent: usize) -> Result<bool, Cause> {
        let opening = [b"{\n".as_slice(), &vec![b' '; indent + 1]].concat();
        if !self.is_at(&opening)? {
            return Ok(false);
        }

        let closing = [b"\n".as_slice(), &vec![b' '; indent], b"}"].concat();
        let finder = memmem::Finder::new(&closing);
        let mut searched = 0;
        while searched < MAX_INDENT_SEARCH {
            let ahead = &self.text.rest()[self.offset..];
            if let Some(position) = finder.find(&ahead[searched..]) {
                self.offset += searched + position + closing.len();
                return Ok(true);
            }

            // The closing line can continue in the next chunk.
            searched = ahead.len().saturating_sub(closing.len());
            if !self.text.read_more()? {
                break;
            }
        }
        Ok(false)
    }

    pub(super) fn error(&self, cause: Cause) -> LineError {
        LineError::at(self.text.line_at(self.offset), cause)
    }
}

/// Returns the end offset of the value that starts at `offset`.
pub(in crate::documents) fn value_end(
    text: &mut Text<'_>,
    offset: usize,
) -> Result<usize, LineError> {
    let mut cursor = Cursor { text, offset };
    cursor.skip_value()?;
    Ok(cursor.offset)
}
