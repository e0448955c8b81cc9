//! Detects the UTF-16 that Windows tools write.

/// The byte order of UTF-16 text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Utf16 {
    LittleEndian,
    BigEndian,
}

impl Utf16 {
    /// Detects UTF-16 in the first four bytes of a file, from its byte order mark or from the NUL byte in each ASCII
    /// character. Returns `None` for UTF-8.
    pub fn detect(bytes: &[u8]) -> Option<Self> {
        match *bytes {
            [0xff, 0xfe, ..] | [1..=0xff, 0, 1..=0xff, 0, ..] => Some(Self::LittleEndian),
            [0xfe, 0xff, ..] | [0, 1..=0xff, 0, 1..=0xff, ..] => Some(Self::BigEndian),
            _ => None,
        }
    }
}
