//! Input errors. Each gives the file, the line if there is one, the problem and the fix.

use std::fmt;
use std::io;

use belay_messages::wording::without_value;
use thiserror::Error;

use super::limits::{self, EXPANSION_TOO_LARGE, FORMAT};

/// The error for a line that is indented with a tab.
pub(super) const TAB: &str = "found a tab, but YAML must be indented with spaces";

/// Input that cannot be read.
#[derive(Debug, Error)]
#[error("cannot read {}{}: {cause}", one_line(file), LineSuffix(*line))]
pub struct ReadError {
    /// The name of the file or source.
    pub file: String,
    /// The 1-based line number, or `None` if the error does not belong to a line.
    pub line: Option<u64>,
    pub cause: Cause,
}

/// Escapes the line feeds in text from the input, such as the name of an archive member.
fn one_line(text: &str) -> String {
    text.replace('\n', "\\n")
}

struct LineSuffix(Option<u64>);

impl fmt::Display for LineSuffix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(line) => write!(f, ", line {line}"),
            None => Ok(()),
        }
    }
}

/// The cause of a [`ReadError`].
#[derive(Debug, Error)]
pub enum Cause {
    /// The input cannot be opened or read.
    Io(#[from] io::Error),
    /// A directory has no file with a supported extension.
    NoFile,
    /// The input is empty or only whitespace.
    Empty,
    /// Standard input was specified more than once.
    StdinRepeated,
    /// The input contains NUL bytes.
    Nul,
    /// The input uses unsupported compression, or is an archive where only text is supported.
    UnsupportedArchive,
    /// An archive or one of its members cannot be read.
    Archive(String),
    /// An archive has no file with a supported extension.
    NoMember,
    /// A ZIP archive is not a regular file.
    ZipInPipe,
    /// Decompression failed.
    Gzip(io::Error),
    /// The input is probably a decompression bomb.
    CompressionRatio,
    /// The input has an unsupported encoding.
    Encoding,
    /// The input ends in the middle of the given construct.
    Truncated(&'static str),
    /// One document has two `items` keys.
    SecondList,
    /// The input has a terminal's escape sequences.
    ColorCodes,
    /// A price file is a spreadsheet.
    Workbook,
    /// A manifest is a template of a Helm chart.
    HelmTemplate,
    /// A YAML alias is in a part of a document that was parsed separately.
    Alias,
    /// A YAML document has aliases, and is too large to be parsed as a whole.
    DocumentTooLarge,
    /// A line of shell or log output is mixed with the objects. It is not quoted, because it can be part of a secret.
    StrayLine,
    /// The input contains an error from the API server.
    Failure(String),
    /// The input is well-formed but has no Kubernetes objects.
    NoKind,
    /// The input has a syntax error or an invalid value.
    Malformed(String),
    /// YAML aliases expand to more than the size limit.
    ExpansionTooLarge,
    /// A well-formed manifest lacks a field or has an invalid value.
    InvalidManifest(String),
    /// An object of a manifest exceeds the size limit.
    ManifestTooLarge,
    /// A file exceeds the size limit.
    FileTooLarge,
    /// A single object exceeds the size limit.
    ObjectTooLarge,
    /// The stored objects exceed the total size limit.
    StoreFull,
    /// The ResourceSlices have too many devices.
    TooManyDevices,
    /// The manifests have too many objects.
    TooManyManifests,
    /// A large list has untyped items, and its `kind` follows them.
    KindLast,
    /// Lists are nested too deeply.
    Nested,
    /// The snapshot has a newer format than this version supports.
    UnsupportedFormat(u32),
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (problem, advice) = self.problem_and_advice();
        write!(f, "{}; {advice}", one_line(&problem))
    }
}

impl Cause {
    /// Returns what is wrong with the input, and what to do about it.
    pub(super) fn problem_and_advice(&self) -> (String, &'static str) {
        match self {
            Self::Io(error) => (error.to_string(), "check the path"),
            Self::NoFile => (
                "directory contains no .yaml, .yml or .json files (optionally .gz)".to_owned(),
                "pass an archive, a .txt dump or a linked directory directly",
            ),
            Self::Empty => ("input is empty".to_owned(), "check whether the command that produced it failed"),
            Self::StdinRepeated => {
                ("standard input or a pipe can be read only once".to_owned(), "specify `-` only once")
            }
            Self::Nul => ("input contains NUL bytes, so it is binary or corrupt".to_owned(), "export or copy it again; save UTF-16 with a byte order mark"),
            Self::UnsupportedArchive => {
                ("unsupported archive or compression format".to_owned(), "extract the files first")
            }
            Self::Archive(error) => (
                format!("archive is corrupt, truncated or unsupported ({error})"),
                "copy it again, or extract the files first",
            ),
            Self::NoMember => (
                "archive contains no .yaml, .yml or .json files (optionally .gz)".to_owned(),
                "extract it, and specify the dump's file",
            ),
            Self::ZipInPipe => (
                "a ZIP archive cannot be read from standard input or a pipe".to_owned(),
                "specify the path of the file",
            ),
            Self::Gzip(error) => {
                (format!("compressed data is corrupt or truncated ({error})"), "export or copy it again")
            }
            Self::CompressionRatio => (
                format!("compression ratio exceeds the limit of {}:1", limits::MAX_COMPRESSION_RATIO),
                "check that the file is a dump of Kubernetes objects",
            ),
            Self::Encoding => ("input is not valid UTF-8".to_owned(), "save it as UTF-8"),
            Self::Truncated(construct) => {
                (format!("unexpected end of input in {construct}"), "export or copy it again")
            }
            Self::SecondList => {
                ("found a second `items` key in one document".to_owned(), "add a `---` line between the lists")
            }
            Self::ColorCodes => ("input contains terminal color codes".to_owned(), "export it again without color"),
            Self::Workbook => ("input is an Excel workbook or a ZIP archive".to_owned(), "save the prices as CSV"),
            Self::HelmTemplate => {
                ("input is a Helm chart".to_owned(), "pipe `helm template CHART` into this command, and use `-f -`")
            }
            Self::Alias => (Flaw::Alias.to_string(), "fix the input, or export it again"),
            Self::DocumentTooLarge => (
                format!("YAML document with aliases exceeds the limit of {} MiB", limits::MAX_DOCUMENT_BYTES >> 20),
                "convert it to JSON, or export it again",
            ),
            Self::StrayLine => (
                "this line is not part of an object".to_owned(),
                "indent or delete it, or export the objects again with `-o yaml` and without `2>&1`",
            ),
            Self::Failure(message) => (
                format!("input contains an error message instead of objects: {message:?}"),
                "fix that error and export it again",
            ),
            Self::NoKind => (
                "no Kubernetes objects found (no document has a `kind`)".to_owned(),
                "export them with `kubectl get … -o yaml`",
            ),
            Self::Malformed(problem) => (problem.clone(), "fix the input, or export it again"),
            Self::ExpansionTooLarge => (EXPANSION_TOO_LARGE.to_owned(), "fix the input, or export it again"),
            Self::InvalidManifest(problem) => (problem.clone(), "fix the manifest"),
            Self::ManifestTooLarge => (
                format!("object exceeds the limit of {} MiB for manifests", limits::MAX_MANIFEST_BYTES >> 20),
                "the API server would also reject it, so reduce its size",
            ),
            Self::FileTooLarge => (
                format!("input exceeds the limit of {} GiB per file", limits::MAX_FILE_BYTES >> 30),
                "export each kind to a separate file, or use `belay snapshot`",
            ),
            Self::ObjectTooLarge => (
                format!("object exceeds the limit of {} MiB", limits::MAX_OBJECT_BYTES >> 20),
                "check that the file is a dump of Kubernetes objects",
            ),
            Self::StoreFull => (
                format!("objects exceed the total limit of {} MiB", limits::MAX_STORE_BYTES >> 20),
                "create the input with `belay snapshot`, which keeps only the fields that Belay reads",
            ),
            Self::TooManyDevices => (
                format!("ResourceSlices exceed the limit of {} devices in total", limits::MAX_DEVICES),
                "export only the ResourceSlices of the drivers or nodes that you need, and pass each file once",
            ),
            Self::TooManyManifests => (
                format!("manifests exceed the limit of {} objects", limits::MAX_MANIFEST_OBJECTS),
                "if this is a cluster dump, pass it to --from",
            ),
            Self::KindLast => (
                "list is too large to buffer: its items have no `kind`, and the list's `kind` does not precede them"
                    .to_owned(),
                "export it with `kubectl get … -o yaml`",
            ),
            Self::Nested => (
                format!("lists are nested more than {} levels deep", limits::MAX_LIST_DEPTH),
                "put each list in a separate file",
            ),
            Self::UnsupportedFormat(format) => (
                format!(
                    "snapshot format {format} is not supported (this version of belay reads up to format {FORMAT})"
                ),
                "upgrade belay",
            ),
        }
    }

    /// Returns whether the text after this error can still be read.
    pub(super) fn is_recoverable(&self) -> bool {
        matches!(
            self,
            Self::Malformed(_)
                | Self::Alias
                | Self::Nul
                | Self::Encoding
                | Self::Truncated(_)
                | Self::SecondList
                | Self::StrayLine
                | Self::Failure(_)
        )
    }

    /// Returns whether this error in one file of a directory or an archive also stops reading the other files.
    pub(super) fn rejects_all_input(&self) -> bool {
        matches!(
            self,
            Self::CompressionRatio
                | Self::StoreFull
                | Self::TooManyDevices
                | Self::UnsupportedFormat(_)
        )
    }

    /// Classifies an error from a reader that may be decompressing, by the error kinds that decompression returns.
    pub(super) fn from_read_error(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidInput
            | io::ErrorKind::InvalidData
            | io::ErrorKind::UnexpectedEof => Self::Gzip(error),
            io::ErrorKind::FileTooLarge => Self::CompressionRatio,
            _ => Self::Io(error),
        }
    }
}

/// An error with an optional line number, but no file name yet.
#[derive(Debug)]
pub struct LineError {
    pub line: Option<u64>,
    pub cause: Cause,
}

impl LineError {
    pub fn at(line: u64, cause: Cause) -> Self {
        Self {
            line: Some(line),
            cause,
        }
    }

    pub fn in_file(self, file: &str) -> ReadError {
        ReadError {
            file: file.to_owned(),
            line: self.line,
            cause: self.cause,
        }
    }
}

impl From<Cause> for LineError {
    fn from(cause: Cause) -> Self {
        Self { line: None, cause }
    }
}

/// A parse error, with a line number relative to the parsed text.
#[derive(Debug)]
pub struct Malformed {
    /// Starts at 1.
    pub line: u64,
    pub flaw: Flaw,
}

impl Malformed {
    pub fn new(line: u64, message: &str) -> Self {
        Self {
            line,
            flaw: Flaw::Other(without_rust_terms(&without_value(message))),
        }
    }

    /// Converts the error to one with a line of the file, in which the parsed text starts at `first_line`.
    pub(super) fn into_line_error(self, first_line: u64) -> LineError {
        LineError::at(first_line + self.line - 1, self.flaw.into())
    }
}

impl From<&serde_json::Error> for Malformed {
    fn from(error: &serde_json::Error) -> Self {
        let line = error.line().max(1) as u64;
        Self::new(line, without_location(&error.to_string()))
    }
}

/// Removes ` at line 3, column 5` from the end of a parser's message.
pub(crate) fn without_location(message: &str) -> &str {
    message
        .rsplit_once(" at line ")
        .map_or(message, |(before, _)| before)
}

/// Replaces the Rust type at the end of a serde error, such as `expected u32`.
pub(crate) fn without_rust_terms(message: &str) -> String {
    let Some((found, expected)) = message.rsplit_once(", expected ") else {
        return message.to_owned();
    };

    let found = found.replace("invalid type: sequence", "invalid type: list");
    let expected = match expected {
        "u16" | "u32" | "u64" => "a whole number, 0 or greater",
        "i32" | "i64" => "a whole number",
        "a sequence" => "a list",
        _ if expected.starts_with("struct ") => "a map",
        _ => expected,
    };
    format!("{found}, expected {expected}")
}

/// What is wrong with malformed text.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum Flaw {
    #[error("{EXPANSION_TOO_LARGE}")]
    ExpansionTooLarge,
    #[error("cannot resolve a YAML alias (a value that starts with `*`)")]
    Alias,
    #[error("{0}")]
    Other(String),
}

impl From<Flaw> for Cause {
    fn from(flaw: Flaw) -> Self {
        match flaw {
            Flaw::ExpansionTooLarge => Self::ExpansionTooLarge,
            Flaw::Alias => Self::Alias,
            Flaw::Other(_) => Self::Malformed(flaw.to_string()),
        }
    }
}
