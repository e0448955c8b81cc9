//! Compresses the JSON of ResourceSlices. A slice repeats the same attributes, capacities and counters for each device,
//! so 5,000 nodes with dynamic MIG would otherwise need 1 GiB.

use std::io::Read as _;

use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder};

/// Shorter text is not compressed, because it would save too little memory for the time that it takes.
const MIN_BYTES: usize = 2048;

/// Text in DEFLATE format.
#[derive(Clone, Debug)]
pub(super) struct Compressed(Box<[u8]>);

impl Compressed {
    /// Compresses text. Returns `None` if the text is short.
    pub(super) fn new(text: &str) -> Option<Self> {
        if text.len() < MIN_BYTES {
            return None;
        }

        let mut bytes = Vec::new();
        DeflateEncoder::new(text.as_bytes(), Compression::fast())
            .read_to_end(&mut bytes)
            .ok()?;
        // Copy the bytes, because shrinking the allocation may not free its spare capacity.
        Some(Self(Box::from(bytes.as_slice())))
    }

    /// Returns the compressed size in bytes.
    pub(super) fn size(&self) -> usize {
        self.0.len()
    }

    /// Returns the original text.
    pub(super) fn decompress(&self) -> String {
        let mut text = String::new();
        // This cannot fail, because the bytes were compressed from a string and are in memory.
        let _ = DeflateDecoder::new(&*self.0).read_to_string(&mut text);
        text
    }
}
