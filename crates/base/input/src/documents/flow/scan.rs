//! Finds the end of a value in JSON or flow-style YAML, by counting the brackets outside of quotes.

#[cfg(test)]
mod tests;

/// The lowest bit of each byte of a word.
const ONES: u64 = u64::from_ne_bytes([1; 8]);

/// The state of a resumable scan for the end of a value.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Scan {
    pub(super) offset: usize,
    depth: usize,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Begin,
    /// In a number, a word, or a key without quotes.
    Word,
    /// Between the parts of a list or an object.
    Between,
    /// In quotes.
    Text,
    /// After a backslash in quotes.
    Escape,
}

impl Scan {
    /// Starts a scan at the first byte of a value.
    pub(super) fn new(offset: usize) -> Self {
        Self {
            offset,
            depth: 0,
            state: State::Begin,
        }
    }

    /// Returns whether the value is one that the end of the input can terminate.
    pub(super) fn is_in_word(&self) -> bool {
        self.state == State::Word
    }

    /// Continues the scan. Returns `true` at the end of the value.
    pub(super) fn run(&mut self, bytes: &[u8]) -> bool {
        while self.offset < bytes.len() {
            self.skip_chunks(bytes);
            if self.run_by_byte(bytes.get(..self.offset + 8).unwrap_or(bytes)) {
                return true;
            }
        }
        false
    }

    /// Inside brackets, advances by eight bytes at a time until a chunk has a backslash or could end the value. This
    /// avoids a mispredicted branch at every quote.
    fn skip_chunks(&mut self, bytes: &[u8]) {
        if self.depth == 0 || self.state == State::Escape {
            return;
        }

        let mut offset = self.offset;
        let mut depth = self.depth;
        let mut in_text = u64::from(self.state == State::Text);
        for chunk in bytes[offset..].as_chunks().0 {
            let chunk = u64::from_le_bytes(*chunk);
            // The multiplication adds up the quotes up to each byte. An odd sum means that the byte is in quotes.
            let quoted = (matches(chunk, b'"') + in_text).wrapping_mul(ONES) & ONES;
            // Square brackets differ from braces only in this bit.
            let folded = chunk | (ONES * 0x20);
            let opened = count(matches(folded, b'{') & !quoted);
            let closed = count(matches(folded, b'}') & !quoted);
            if closed >= depth || matches(chunk, b'\\') != 0 {
                break;
            }

            offset += 8;
            depth = depth + opened - closed;
            // The highest byte of the word is the last one of the chunk.
            in_text = quoted >> 56;
        }

        self.offset = offset;
        self.depth = depth;
        self.state = if in_text == 0 {
            State::Between
        } else {
            State::Text
        };
    }

    /// Continues the scan one byte at a time. Returns `true` at the end of the value.
    fn run_by_byte(&mut self, bytes: &[u8]) -> bool {
        while let Some(byte) = bytes.get(self.offset) {
            match (self.state, byte) {
                (State::Escape, _) | (State::Begin | State::Between, b'"') => {
                    self.state = State::Text;
                }
                (State::Text, b'\\') => self.state = State::Escape,
                (State::Text, b'"') if self.depth == 0 => {
                    self.offset += 1;
                    return true;
                }
                (State::Text, b'"') => self.state = State::Between,
                (State::Word, b',' | b']' | b'}' | b':' | b' ' | b'\t' | b'\r' | b'\n') => {
                    return true;
                }
                (State::Begin | State::Between, b'{' | b'[') => {
                    self.depth += 1;
                    self.state = State::Between;
                }
                (State::Begin, _) => self.state = State::Word,
                (State::Between, b'}' | b']') => {
                    self.depth -= 1;
                    if self.depth == 0 {
                        self.offset += 1;
                        return true;
                    }
                }
                (State::Text | State::Word | State::Between, _) => {}
            }
            self.offset += 1;
        }
        false
    }
}

/// Returns a chunk with 1 in each byte that equals `byte`, and 0 in the others.
fn matches(chunk: u64, byte: u8) -> u64 {
    const LOW_BITS: u64 = ONES * 0x7f;
    let difference = chunk ^ (ONES * u64::from(byte));
    // The sum carries into a byte's highest bit unless its other bits are all 0.
    (!(((difference & LOW_BITS) + LOW_BITS) | difference) >> 7) & ONES
}

/// Adds up the bytes of a result of [`matches()`].
fn count(matches: u64) -> usize {
    (matches.wrapping_mul(ONES) >> 56) as usize
}
