//! Opens files, directories and standard input, and handles gzip and the encodings that editors and shells use.

use std::fs::{self, File};
use std::io::{self, BufReader, Cursor, Read};
use std::path::{Path, PathBuf};

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::bufread::MultiGzDecoder;

use super::error::{Cause, LineError, ReadError};
use super::limits;
use super::text::Text;

/// Extensions of the files that are read from a directory.
const EXTENSIONS: [&str; 3] = [".yaml", ".yml", ".json"];

/// The gzip magic number (RFC 1952).
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// Size of the read buffer for compressed input.
const GZIP_BUFFER_BYTES: usize = 64 << 10;

/// The name of `-` in messages.
const STDIN: &str = "standard input";

/// A source of objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A file or directory.
    Path(PathBuf),
    Stdin,
}

impl From<PathBuf> for Source {
    /// Treats `-` as standard input, as kubectl does.
    fn from(path: PathBuf) -> Self {
        if path.as_os_str() == "-" { Self::Stdin } else { Self::Path(path) }
    }
}

/// A file of a source.
#[derive(Debug)]
pub(super) struct InputFile {
    /// `None` for standard input.
    path: Option<PathBuf>,
    /// Whether the file was found in a directory, which can also contain unrelated files.
    pub(super) in_directory: bool,
}

impl Source {
    /// Fails if standard input is specified more than once.
    pub(super) fn ensure_stdin_once(sources: &[Self]) -> Result<(), ReadError> {
        let is_repeated = sources.iter().filter(|source| **source == Self::Stdin).count() > 1;
        if is_repeated { Err(LineError::from(Cause::StdinRepeated).in_file(STDIN)) } else { Ok(()) }
    }

    /// Returns whether `path` is an existing file with a supported extension.
    pub fn is_supported_file(path: &Path) -> bool {
        has_supported_extension(&path.to_string_lossy().to_lowercase()) && path.is_file()
    }

    /// Returns the name to use in messages.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Path(path) => path.display().to_string(),
            Self::Stdin => STDIN.to_owned(),
        }
    }

    /// Opens a source that is not a directory.
    pub(super) fn open(self) -> Result<Text<'static>, Cause> {
        match self {
            Self::Path(path) => InputFile { path: Some(path), in_directory: false }.open(),
            Self::Stdin => InputFile { path: None, in_directory: false }.open(),
        }
    }

    /// Lists the source's files. Files in a directory are sorted by name.
    pub(super) fn files(&self) -> Result<Vec<InputFile>, ReadError> {
        let Self::Path(path) = self else { return Ok(vec![InputFile { path: None, in_directory: false }]) };
        if !path.is_dir() {
            return Ok(vec![InputFile { path: Some(path.clone()), in_directory: false }]);
        }
        let mut files = Vec::new();
        walk(path, &mut files)?;
        if files.is_empty() {
            return Err(LineError::from(Cause::NoFile).in_file(&path.display().to_string()));
        }
        Ok(files)
    }
}

/// Recursively collects the supported files in a directory. Skips hidden entries, and symlinks to directories because
/// they can form cycles.
fn walk(directory: &Path, files: &mut Vec<InputFile>) -> Result<(), ReadError> {
    let read_error = |error: io::Error| LineError::from(Cause::Io(error)).in_file(&directory.display().to_string());
    let entries = fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let mut entries = entries.map_err(read_error)?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let name = entry.file_name().to_string_lossy().to_lowercase();
        let path = entry.path();
        if name.starts_with('.') {
            continue;
        }
        if entry.file_type().map_err(read_error)?.is_dir() {
            walk(&path, files)?;
        } else if has_supported_extension(&name) && path.is_file() {
            files.push(InputFile { path: Some(path), in_directory: true });
        }
    }
    Ok(())
}

fn has_supported_extension(name: &str) -> bool {
    let name = name.strip_suffix(".gz").unwrap_or(name);
    EXTENSIONS.iter().any(|extension| name.ends_with(extension))
}

impl InputFile {
    /// Returns the name to use in messages.
    pub(super) fn name(&self) -> String {
        self.path.as_ref().map_or_else(|| STDIN.to_owned(), |path| path.display().to_string())
    }

    pub(super) fn open(&self) -> Result<Text<'static>, Cause> {
        let Some(path) = &self.path else { return open_text(io::stdin().lock()) };
        let file = File::open(path)?;
        if file.metadata()?.len() >= limits::MAX_FILE_BYTES {
            return Err(Cause::FileTooLarge);
        }
        open_text(file)
    }
}

/// Opens the input as text, decompressing it if it is gzip.
pub(super) fn open_text<'a>(input: impl Read + 'a) -> Result<Text<'a>, Cause> {
    let (prefix, input) = peek_prefix(input)?;
    if prefix.starts_with(&GZIP) {
        let compressed = CountingReader { input, bytes: 0 };
        decoded(LimitedGzReader {
            decoder: MultiGzDecoder::new(BufReader::with_capacity(GZIP_BUFFER_BYTES, compressed)),
            bytes: 0,
        })
    } else {
        decoded(input)
    }
}

/// A reader that counts bytes.
struct CountingReader<R> {
    input: R,
    bytes: u64,
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        self.bytes += count as u64;
        Ok(count)
    }
}

/// A gzip reader that fails if the compression ratio exceeds the limit.
struct LimitedGzReader<R> {
    decoder: MultiGzDecoder<BufReader<CountingReader<R>>>,
    bytes: u64,
}

impl<R: Read> Read for LimitedGzReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.decoder.read(buffer)?;
        self.bytes += count as u64;
        let compressed_bytes = self.decoder.get_ref().get_ref().bytes;
        if self.bytes > limits::RATIO_CHECK_MIN_BYTES && self.bytes / limits::MAX_COMPRESSION_RATIO > compressed_bytes {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok(count)
    }
}

/// Converts the input to UTF-8 without a byte order mark.
fn decoded<'a>(input: impl Read + 'a) -> Result<Text<'a>, Cause> {
    let (prefix, mut input) = peek_prefix(input)?;
    match encoding(&prefix) {
        Some(encoding) => Ok(Text::new(DecodeReaderBytesBuilder::new().encoding(Some(encoding)).build(input))),
        None => {
            if prefix.starts_with(b"\xef\xbb\xbf") {
                io::copy(&mut input.by_ref().take(3), &mut io::sink())?;
            }
            Ok(Text::new(input))
        }
    }
}

/// Detects UTF-16 from its byte order mark or from the NUL byte in each ASCII character. Returns `None` for UTF-8.
fn encoding(prefix: &[u8]) -> Option<&'static Encoding> {
    match *prefix {
        [0xff, 0xfe, ..] => Some(UTF_16LE),
        [0xfe, 0xff, ..] => Some(UTF_16BE),
        [first, 0, second, 0] if first != 0 && second != 0 => Some(UTF_16LE),
        [0, first, 0, second] if first != 0 && second != 0 => Some(UTF_16BE),
        _ => None,
    }
}

/// Returns the first four bytes, and a reader for the entire input.
fn peek_prefix<'a>(mut input: impl Read + 'a) -> Result<(Vec<u8>, impl Read + 'a), Cause> {
    let mut prefix = Vec::with_capacity(4);
    input.by_ref().take(4).read_to_end(&mut prefix).map_err(Cause::from_read_error)?;
    Ok((prefix.clone(), Cursor::new(prefix).chain(input)))
}
