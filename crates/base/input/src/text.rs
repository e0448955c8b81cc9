//! A buffered reader for streaming input of any length.

use std::io::{self, Read};

use memchr::{memchr, memchr_iter, memmem};

use super::error::Cause;
use super::limits;

/// Bytes per read: large enough to amortize system calls, and small compared with the object size limit.
const CHUNK: u64 = 256 << 10;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A sliding window over the input. Offsets are relative to the current position.
pub(super) struct Text<'a> {
    input: Box<dyn Read + 'a>,
    buffer: Vec<u8>,
    position: usize,
    line: u64,
    checkpoint: Option<Checkpoint>,
    ended: bool,
    remaining_bytes: u64,
}

/// A position to return to, and its line number.
#[derive(Clone, Copy)]
struct Checkpoint {
    position: usize,
    line: u64,
}

impl<'a> Text<'a> {
    pub(super) fn new(input: impl Read + 'a) -> Self {
        Self {
            input: Box::new(input),
            buffer: Vec::new(),
            position: 0,
            line: 1,
            checkpoint: None,
            ended: false,
            remaining_bytes: limits::MAX_FILE_BYTES,
        }
    }

    /// Sets the number of the first line.
    pub(super) fn with_first_line(self, line: u64) -> Self {
        Self { line, ..self }
    }

    /// Returns the 1-based number of the current line.
    pub(super) fn line(&self) -> u64 {
        self.line
    }

    /// Returns the line number of the byte at `offset`.
    pub(super) fn line_at(&self, offset: usize) -> u64 {
        self.line + count_line_feeds(&self.rest()[..offset.min(self.rest().len())])
    }

    /// Returns the buffered bytes from the current position.
    #[inline]
    pub(super) fn rest(&self) -> &[u8] {
        &self.buffer[self.position..]
    }

    /// Returns the number of bytes before the current position, plus those of all removed byte order marks.
    pub(super) fn consumed(&self) -> u64 {
        (limits::MAX_FILE_BYTES - self.remaining_bytes).saturating_sub(self.rest().len() as u64)
    }

    /// Reads another chunk into the buffer. Returns `false` at the end of the input.
    pub(super) fn read_more(&mut self) -> Result<bool, Cause> {
        if self.ended {
            return Ok(false);
        }

        let is_document_too_large = self.checkpoint.is_some_and(|checkpoint| {
            self.buffer.len() - checkpoint.position > limits::MAX_DOCUMENT_BYTES
        });
        if is_document_too_large {
            self.checkpoint = None;
        }
        if self.rest().len() > limits::MAX_OBJECT_BYTES {
            return Err(Cause::ObjectTooLarge);
        }

        self.discard_consumed();
        if is_document_too_large {
            self.buffer.shrink_to(0);
        }

        let count = self.read_chunk().map_err(Cause::from_read_error)?;
        self.ended = count == 0;
        self.remaining_bytes = self
            .remaining_bytes
            .checked_sub(count as u64)
            .filter(|remaining| *remaining > 0)
            .ok_or(Cause::FileTooLarge)?;
        Ok(!self.ended)
    }

    /// Removes the bytes before the checkpoint, or before the current position if there is none, once they are more
    /// than half of the buffer.
    fn discard_consumed(&mut self) {
        let consumed = self
            .checkpoint
            .map_or(self.position, |checkpoint| checkpoint.position);
        if consumed <= self.buffer.len() / 2 {
            return;
        }

        self.buffer.drain(..consumed);
        self.position -= consumed;
        if let Some(checkpoint) = &mut self.checkpoint {
            checkpoint.position = 0;
        }
    }

    /// Appends a chunk without its byte order marks, and returns the number of bytes that were read. Files that were
    /// joined with `cat` have a mark before each document.
    fn read_chunk(&mut self) -> io::Result<usize> {
        let start = self.buffer.len();
        let mut count = self
            .input
            .by_ref()
            .take(CHUNK)
            .read_to_end(&mut self.buffer)?;

        // If the chunk ends within a mark, read the rest of the mark.
        for length in 1..BYTE_ORDER_MARK.len() {
            if self.buffer[start..].ends_with(&BYTE_ORDER_MARK[..length]) {
                count += self.input.by_ref().take(1).read_to_end(&mut self.buffer)?;
            }
        }

        self.remove_byte_order_marks(start);
        Ok(count)
    }

    /// Removes the byte order marks from the buffer, from index `start`.
    fn remove_byte_order_marks(&mut self, start: usize) {
        let Some(first) = memmem::find(&self.buffer[start..], BYTE_ORDER_MARK) else {
            return;
        };

        let rest = self.buffer.split_off(start + first);
        let mut part_start = 0;
        for part_end in memmem::find_iter(&rest, BYTE_ORDER_MARK).chain([rest.len()]) {
            self.buffer.extend_from_slice(&rest[part_start..part_end]);
            part_start = part_end + BYTE_ORDER_MARK.len();
        }
    }

    /// Returns the byte at `offset`, or `None` past the end of the input.
    #[inline]
    pub(super) fn byte(&mut self, offset: usize) -> Result<Option<u8>, Cause> {
        match self.buffer.get(self.position + offset) {
            Some(byte) => Ok(Some(*byte)),
            None => self.unread_byte(offset),
        }
    }

    #[cold]
    fn unread_byte(&mut self, offset: usize) -> Result<Option<u8>, Cause> {
        while self.rest().len() <= offset {
            if !self.read_more()? {
                return Ok(None);
            }
        }
        Ok(self.rest().get(offset).copied())
    }

    /// Returns the offset after the next line feed from `offset`, or the end of the input.
    pub(super) fn line_end(&mut self, offset: usize) -> Result<usize, Cause> {
        let mut searched = offset;
        loop {
            if let Some(unsearched) = self.rest().get(searched..)
                && let Some(position) = memchr(b'\n', unsearched)
            {
                return Ok(searched + position + 1);
            }

            searched = self.rest().len();
            if !self.read_more()? {
                return Ok(searched);
            }
        }
    }

    /// Advances the current position by `bytes`.
    pub(super) fn advance(&mut self, bytes: usize) {
        let bytes = bytes.min(self.rest().len());
        self.line += count_line_feeds(&self.rest()[..bytes]);
        self.position += bytes;
    }

    /// Saves the current position for [`Text::rewind`].
    pub(super) fn set_checkpoint(&mut self) {
        self.checkpoint = Some(Checkpoint {
            position: self.position,
            line: self.line,
        });
    }

    /// Returns to the checkpoint. Returns `false` if it was discarded because the document is too large.
    pub(super) fn rewind(&mut self) -> bool {
        let Some(checkpoint) = self.checkpoint.take() else {
            return false;
        };
        self.position = checkpoint.position;
        self.line = checkpoint.line;
        true
    }
}

fn count_line_feeds(text: &[u8]) -> u64 {
    memchr_iter(b'\n', text).count() as u64
}
