//! Decompresses and decodes byte streams, within the compression ratio limit.

use std::cell::Cell;
use std::io::{self, BufReader, Cursor, Read};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::bufread::MultiGzDecoder;

use super::error::Cause;
use super::limits;
use super::text::Text;

/// The gzip magic number (RFC 1952).
pub(super) const GZIP: [u8; 2] = [0x1f, 0x8b];

/// Size of the read buffer for compressed input.
const GZIP_BUFFER_BYTES: usize = 64 << 10;

/// The number of input bytes that have been read. Clones share the count, so another thread can display it.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<AtomicU64>);

impl Progress {
    /// Adds to the count.
    pub fn add(&self, bytes: u64) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns the count.
    pub fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Enforces the compression ratio of one input file. All members of an archive share one limit, so that compressed
/// files inside a compressed archive cannot multiply the ratio.
#[derive(Clone, Default)]
pub(super) struct RatioLimit(Rc<Sizes>);

#[derive(Default)]
struct Sizes {
    input: Cell<u64>,
    decompressed: Cell<u64>,
}

impl RatioLimit {
    /// Creates the limit for a file whose size is known.
    pub(super) fn for_size(bytes: u64) -> Self {
        Self(Rc::new(Sizes {
            input: Cell::new(bytes),
            ..Sizes::default()
        }))
    }

    /// Returns a reader that counts the bytes of the input file.
    pub(super) fn count_input<R: Read>(&self, input: R, progress: &Progress) -> impl Read + use<R> {
        let sizes = Rc::clone(&self.0);
        let progress = progress.clone();
        map_reads(input, move |result| {
            let count = result?;
            sizes.input.set(sizes.input.get() + count as u64);
            progress.add(count as u64);
            Ok(count)
        })
    }

    /// Returns a reader that fails when the decoder's output exceeds the limit.
    pub(super) fn limit_output<R: Read>(&self, decoder: R) -> impl Read + use<R> {
        let sizes = Rc::clone(&self.0);
        map_reads(decoder, move |result| {
            let count = result?;
            let total = sizes.decompressed.get() + count as u64;
            sizes.decompressed.set(total);

            let exceeds_limit = total > limits::RATIO_CHECK_MIN_BYTES
                && total / limits::MAX_COMPRESSION_RATIO > sizes.input.get();
            if exceeds_limit {
                return Err(io::ErrorKind::FileTooLarge.into());
            }
            Ok(count)
        })
    }

    /// Decompresses the input if it is gzip.
    pub(super) fn decompress<'a>(
        &self,
        input: impl Read + 'a,
    ) -> Result<Box<dyn Read + 'a>, Cause> {
        let (prefix, input) = peek(input, GZIP.len())?;
        if prefix != GZIP {
            return Ok(Box::new(input));
        }

        let decoder = MultiGzDecoder::new(BufReader::with_capacity(GZIP_BUFFER_BYTES, input));
        Ok(Box::new(self.limit_output(decoder)))
    }
}

/// Returns a reader that passes the result of each read through `map`.
pub(super) fn map_reads<R, F>(input: R, map: F) -> MapReads<R, F>
where
    F: FnMut(io::Result<usize>) -> io::Result<usize>,
{
    MapReads { input, map }
}

/// See [`map_reads`].
pub(super) struct MapReads<R, F> {
    input: R,
    map: F,
}

impl<R: Read, F: FnMut(io::Result<usize>) -> io::Result<usize>> Read for MapReads<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            Ok(0)
        } else {
            (self.map)(self.input.read(buffer))
        }
    }
}

/// Returns a reader that ends where compressed data is truncated, and sets `is_truncated` instead of failing.
pub(super) fn until_truncation(input: impl Read, is_truncated: &Cell<bool>) -> impl Read {
    map_reads(input, move |result| match result {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            is_truncated.set(true);
            Ok(0)
        }
        result => result,
    })
}

/// Opens the input as text, decompressing it if it is gzip.
pub(super) fn open_text<'a>(input: impl Read + 'a) -> Result<Text<'a>, Cause> {
    let limit = RatioLimit::default();
    let input = limit.count_input(input, &Progress::default());
    let decompressed = limit.decompress(input)?;
    Ok(decode(decompressed))
}

/// Converts UTF-16 with a byte order mark to UTF-8. Other input is unchanged.
pub(super) fn decode<'a>(input: impl Read + 'a) -> Text<'a> {
    Text::new(
        DecodeReaderBytesBuilder::new()
            .utf8_passthru(true)
            .build(input),
    )
}

/// Returns up to `length` leading bytes, and a reader for the entire input.
pub(super) fn peek<R: Read>(
    mut input: R,
    length: usize,
) -> Result<(Vec<u8>, impl Read + use<R>), Cause> {
    let mut prefix = Vec::with_capacity(length);
    input
        .by_ref()
        .take(length as u64)
        .read_to_end(&mut prefix)
        .map_err(Cause::from_read_error)?;
    Ok((prefix.clone(), Cursor::new(prefix).chain(input)))
}
