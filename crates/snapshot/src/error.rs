//! Why input is refused: which file, which line, what is wrong there, and what to do about it.

use std::fmt;
use std::io;

use thiserror::Error;

use super::{FORMAT, limits};

/// Input that cannot be read.
#[derive(Debug, Error)]
#[error("cannot read {file}{}: {cause}", LineOf(*line))]
pub struct ReadError {
    /// Its name, as it was given or found.
    pub file: String,
    /// The line, from 1; absent where the cause is not in the text.
    pub line: Option<u64>,
    /// What is wrong.
    pub cause: Cause,
}

struct LineOf(Option<u64>);

impl fmt::Display for LineOf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.map_or(Ok(()), |line| write!(f, ", line {line}"))
    }
}

/// What is wrong with input.
#[derive(Debug, Error)]
pub enum Cause {
    /// The system gives nothing.
    #[error("{0}; name a file, a folder, or - for standard input")]
    Io(#[from] io::Error),
    /// Not one file of a folder counts.
    #[error("the folder has no .yaml, .yml or .json file (also .gz); name another, or the files themselves")]
    NoFile,
    /// There is no text.
    #[error("it is empty; the command that wrote it may have failed: look at what it says")]
    Empty,
    /// It is asked for again.
    #[error("it can be read only once; give `-` once")]
    Twice,
    /// It has NUL bytes.
    #[error("it has NUL bytes: it is no text, or a full disk or a broken copy left it so; write or copy it again")]
    Nul,
    /// It is packed in a way that is not read.
    #[error("it is an archive, or compressed by something else than gzip; unpack it and name the file or the folder")]
    Packed,
    /// The compressed text cannot be had.
    #[error("its compressed text is damaged or breaks off ({0}); write or copy it again")]
    Gzip(io::Error),
    /// Far more text than compressed objects can have.
    #[error("it unpacks to more than {} times its size, as no objects do; is it the right file?", limits::UNPACKED)]
    Bomb,
    /// It is no text of which anything is known.
    #[error("it is no UTF-8 text; save it as UTF-8")]
    Encoding,
    /// It ends too early.
    #[error("it breaks off in the middle of {0}; write or copy it again")]
    BreaksOff(&'static str),
    /// One document has the items of two lists.
    #[error("the items of a second list begin here; put a line `---` before that list")]
    SecondList,
    /// What kubectl prints for people.
    #[error("it is a table for people; write it again with `-o yaml`")]
    Table,
    /// A page of the web.
    #[error("it is a web page, perhaps one that asks to log in; fetch the file itself")]
    Page,
    /// A line that a program or a shell wrote beside the objects.
    #[error("{0:?} is no part of an object; delete this line, or write the file again without `2>&1`")]
    StrayLine(String),
    /// A line that a program wrote instead of the objects.
    #[error("it holds an error instead of objects: {0:?}; write it again when that is solved")]
    Failure(String),
    /// Well-formed, and nothing of Kubernetes.
    #[error("there is no Kubernetes object: what is there has no `kind`; write it with `kubectl get … -o yaml`")]
    NoKind,
    /// Neither YAML nor JSON, or with values that make no sense.
    #[error("{0}; correct it, or write the file again")]
    Malformed(String),
    /// More text than is read.
    #[error(
        "it holds more than {} GiB of text; give each kind a file of its own, or let `belay snapshot` write it",
        limits::TEXT >> 30
    )]
    TooLong,
    /// An object, or what should be one, of more text than is read at once.
    #[error("an object of more than {} MiB begins here, which is none of Kubernetes'; is it the right file?", limits::PIECE >> 20)]
    TooLarge,
    /// More objects than are kept.
    #[error("there is more than {} MiB of objects; leave out kinds that the planner does not read", limits::KEPT >> 20)]
    TooMany,
    /// More objects than manifests may have.
    #[error("the manifests have more than {} objects; if this is a cluster, give it to --from", limits::MANIFESTS)]
    TooManyManifests,
    /// A long list of which the items do not say what they are, nor does it before them.
    #[error(
        "only behind its items this list says what they are, and they are many; write it with `kubectl get … -o yaml`"
    )]
    KindLast,
    /// Lists in lists, and so on.
    #[error("lists stand in lists, more than {} deep; give each a file of its own", limits::LISTS)]
    Nested,
    /// A snapshot of times to come.
    #[error("it is a snapshot of format {0}, and this belay reads up to {FORMAT}; use a newer belay")]
    Newer(u32),
}

impl Cause {
    /// Why text cannot be had from what may be compressed: decompression says so by these kinds.
    pub(super) fn of_reading(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidInput | io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                Self::Gzip(error)
            }
            io::ErrorKind::FileTooLarge => Self::Bomb,
            _ => Self::Io(error),
        }
    }
}

/// What is wrong, and in which line.
#[derive(Debug)]
pub(super) struct LineError {
    pub(super) line: Option<u64>,
    pub(super) cause: Cause,
}

impl LineError {
    pub(super) fn at(line: u64, cause: Cause) -> Self {
        Self { line: Some(line), cause }
    }

    pub(super) fn of(self, file: &str) -> ReadError {
        ReadError { file: file.to_owned(), line: self.line, cause: self.cause }
    }
}

impl From<Cause> for LineError {
    fn from(cause: Cause) -> Self {
        Self { line: None, cause }
    }
}

/// What is wrong with a text, in which of its lines.
#[derive(Debug)]
pub(super) struct Malformed {
    /// From 1.
    pub(super) line: u64,
    pub(super) message: String,
}
