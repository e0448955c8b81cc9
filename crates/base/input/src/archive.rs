//! Streams the members of tar and ZIP archives. Nothing is written to disk.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::{self, BufReader, Read};

use super::error::Cause;
use super::limits;
use super::source::{is_supported_member, unsupported};
use super::stream::{Progress, RatioLimit, map_reads};
use super::warnings::Finding;

/// Number of leading bytes that identify an archive: one tar header.
pub(super) const SIGNATURE_BYTES: usize = 512;

/// An archive format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Tar,
    Zip,
}

impl Format {
    /// Detects an archive from its leading bytes: a local file header (ZIP specification 4.3.7), or the `magic` field
    /// of a POSIX or GNU header (tar(5)). A V7 header has only a checksum.
    pub(super) fn detect(prefix: &[u8]) -> Option<Self> {
        let tar_magic = prefix.get(257..).unwrap_or_default();
        let has_tar_magic =
            tar_magic.starts_with(b"ustar\0") || tar_magic.starts_with(b"ustar  \0");

        if has_tar_magic || has_tar_checksum(prefix) {
            Some(Self::Tar)
        } else if prefix.starts_with(b"PK\x03\x04") {
            Some(Self::Zip)
        } else {
            None
        }
    }
}

fn has_tar_checksum(prefix: &[u8]) -> bool {
    let Some(bytes) = prefix.get(..SIGNATURE_BYTES) else {
        return false;
    };
    if !bytes.contains(&0) {
        return false;
    }

    let mut header = tar::Header::from_byte_slice(bytes).clone();
    let stated = header.cksum().ok();
    header.set_cksum();
    stated == header.cksum().ok()
}

/// A member of an archive.
pub(super) enum Member<'a> {
    /// The content of a supported file, or the reason why it cannot be opened.
    File(Result<&'a mut dyn Read, Cause>),
    /// An entry that is reported instead of being read.
    Skipped(Finding),
}

/// Receives a member and its path. An error stops the archive.
pub(super) type OnMember<'a> = dyn FnMut(&str, Member<'_>) -> Result<(), Cause> + 'a;

/// Observes the reads of a tar archive's input, which the tar reader owns.
struct TarInputState {
    /// The number of bytes that can be read before the next member starts. The tar reader keeps long names and extended
    /// headers in memory, so the bytes between members are limited.
    allowance: Cell<u64>,
    has_ended: Cell<bool>,
    /// The first failure. It belongs to the archive, even if it occurs while a member is read.
    failure: RefCell<Option<Cause>>,
}

impl TarInputState {
    fn new() -> Self {
        Self {
            allowance: Cell::new(limits::MAX_TAR_HEADER_BYTES),
            has_ended: Cell::new(false),
            failure: RefCell::new(None),
        }
    }

    /// Counts the result of a read against the allowance.
    fn record_read(&self, result: io::Result<usize>) -> io::Result<usize> {
        let count = result.map_err(|error| self.fail(Cause::from_read_error(error)))?;
        let Some(remaining) = self.allowance.get().checked_sub(count as u64) else {
            return Err(self.fail(Cause::Archive("a tar header is too large".to_owned())));
        };

        self.allowance.set(remaining);
        self.has_ended.set(count == 0);
        Ok(count)
    }

    /// Stores the cause, and returns an error for the tar reader.
    fn fail(&self, cause: Cause) -> io::Error {
        self.failure.borrow_mut().get_or_insert(cause);
        io::ErrorKind::Other.into()
    }
}

/// Calls `on_member` for each member of a tar archive that is read or reported. Returns `false` if the archive is
/// truncated.
pub(super) fn read_tar(input: impl Read, on_member: &mut OnMember<'_>) -> Result<bool, Cause> {
    let state = TarInputState::new();
    let mut archive = tar::Archive::new(map_reads(input, |result| state.record_read(result)));

    let mut format_error = None;
    for entry in archive.entries()? {
        let entry = match entry {
            Ok(entry) => entry,
            Err(error) => {
                format_error = Some(error);
                break;
            }
        };
        let allowance = stored_bytes(&entry).saturating_add(limits::MAX_TAR_HEADER_BYTES);
        state.allowance.set(allowance);
        read_tar_entry(entry, on_member)?;
    }

    // A complete archive has an end marker, at which the tar reader stops.
    let is_complete = !state.has_ended.get();
    if format_error.is_none() {
        // Read to the end, so that a gzip decoder verifies its checksum. An error is recorded in `state.failure`.
        state.allowance.set(u64::MAX);
        let _ = io::copy(&mut archive.into_inner(), &mut io::sink());
    }

    match (state.failure.take(), format_error) {
        (Some(cause), _) => Err(cause),
        (None, Some(error)) if is_complete => Err(Cause::Archive(first_words(&error.to_string()))),
        (None, _) => Ok(is_complete),
    }
}

/// Returns the size of an entry's content in the archive.
fn stored_bytes(entry: &tar::Entry<'_, impl Read>) -> u64 {
    // The size of a sparse entry includes holes that are not stored.
    if entry.header().entry_type().is_file() {
        entry.size()
    } else {
        entry.header().entry_size().unwrap_or_default()
    }
}

/// Calls `on_member` if the entry is read or reported.
fn read_tar_entry(
    mut entry: tar::Entry<'_, impl Read>,
    on_member: &mut OnMember<'_>,
) -> Result<(), Cause> {
    let entry_type = entry.header().entry_type();
    if entry_type.is_dir() || entry_type.is_pax_global_extensions() {
        return Ok(());
    }

    let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
    if entry_type.is_file() && is_supported_member(&path) {
        return on_member(&path, Member::File(Ok(&mut entry)));
    }

    let finding = if entry_type.is_file() {
        unsupported::file(&path, || Some(entry))
    } else {
        unsupported::link(&path)
    };
    if let Some(finding) = finding {
        on_member(&path, Member::Skipped(finding))?;
    }
    Ok(())
}

/// Shortens an error of the tar reader, which can quote binary data.
fn first_words(message: &str) -> String {
    message
        .chars()
        .take_while(|character| *character == ' ' || character.is_ascii_alphanumeric())
        .collect()
}

/// Calls `on_member` for each member of a ZIP archive that is read or reported. `limit` must come from
/// [`RatioLimit::for_size`], because the reads of `file` are not counted.
pub(super) fn read_zip(
    file: File,
    limit: &RatioLimit,
    progress: &Progress,
    on_member: &mut OnMember<'_>,
) -> Result<(), Cause> {
    let to_cause = |error: zip::result::ZipError| Cause::Archive(error.to_string());
    let mut archive = zip::ZipArchive::new(BufReader::new(file)).map_err(to_cause)?;
    // Some Windows tools separate directories with a backslash.
    let paths: Vec<_> = archive
        .file_names_raw()
        .map(|path| String::from_utf8_lossy(path).replace('\\', "/"))
        .collect();

    for (index, path) in paths.iter().enumerate() {
        if !unsupported::is_relevant(path) {
            continue;
        }

        let finding = match archive.by_index(index) {
            Ok(member) if member.is_dir() => None,
            Ok(member) if member.is_symlink() => unsupported::link(path),
            member if !is_supported_member(path) => unsupported::file(path, || member.ok()),
            Ok(member) => {
                progress.add(member.compressed_size());
                on_member(path, Member::File(Ok(&mut limit.limit_output(member))))?;
                None
            }
            Err(error) => {
                on_member(path, Member::File(Err(to_cause(error))))?;
                None
            }
        };
        if let Some(finding) = finding {
            on_member(path, Member::Skipped(finding))?;
        }
    }

    Ok(())
}
