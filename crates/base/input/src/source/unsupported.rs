//! Decides which skipped entries of a directory or an archive are reported.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::stream::GZIP;
use crate::warnings::{Finding, Findings};

/// Extensions of exports and archives. They can be followed by others, as in `pods.yaml.txt`.
const EXTENSIONS: [&str; 14] = [
    "yaml", "yml", "kyaml", "json", "jsonl", "ndjson", "tar", "tgz", "zip", "7z", "gz", "xz",
    "zst", "bz2",
];

/// Number of leading bytes that are searched for the first key of an object.
const PREFIX_BYTES: u64 = 512;

/// Returns whether an archive member may be read or reported.
pub(crate) fn is_relevant(path: &str) -> bool {
    super::is_supported_member(path) || reportable_name(path).is_some()
}

/// Returns the finding for a skipped entry of a directory.
pub(crate) fn entry(path: &Path) -> Option<Finding> {
    let name = path.file_name()?.to_string_lossy();
    if path.is_file() {
        file(&name, || File::open(path).ok())
    } else {
        link(&name)
    }
}

/// Adds the findings for the skipped entries of a directory.
pub(crate) fn report(skipped: &[impl AsRef<Path>], findings: &mut Findings) {
    for path in skipped.iter().map(AsRef::as_ref) {
        if let Some(finding) = entry(path) {
            findings.add_file(finding, &path.display().to_string(), None);
        }
    }
}

/// Returns the finding for an entry that is neither a directory nor a regular file.
pub(crate) fn link(path: &str) -> Option<Finding> {
    reportable_name(path).map(|_| Finding::SkippedLink)
}

/// Returns a finding if the name or the first bytes of a file look like an export.
pub(crate) fn file<R: Read>(path: &str, open: impl FnOnce() -> Option<R>) -> Option<Finding> {
    let has_extension = reportable_name(path)?
        .split('.')
        .skip(1)
        .any(|extension| EXTENSIONS.contains(&extension));
    let is_export = has_extension || open().is_some_and(starts_with_object);
    is_export.then_some(Finding::SkippedFile)
}

/// Returns the lowercase file name, unless the entry is hidden or a log. Dumps have many logs and links to logs.
fn reportable_name(path: &str) -> Option<String> {
    let name = path.rsplit('/').next()?.to_lowercase();
    let is_log = name == "logs.txt" || name.split('.').skip(1).any(|extension| extension == "log");
    if is_log || super::is_hidden(path) {
        return None;
    }
    Some(name)
}

/// Returns whether the input is gzip, or its first line after any preamble starts an object or a list.
fn starts_with_object(input: impl Read) -> bool {
    let mut prefix = Vec::new();
    // After an error, the bytes that were read decide.
    let _ = input.take(PREFIX_BYTES).read_to_end(&mut prefix);
    if prefix.starts_with(&GZIP) {
        return true;
    }

    // Without quotes, brackets and spaces, JSON and YAML start alike. This also removes byte order marks, and the NUL
    // bytes of UTF-16.
    prefix.retain(|byte| byte.is_ascii_alphanumeric() || b"\n#:".contains(byte));
    prefix
        .split(|byte| *byte == b'\n')
        .find(|line| is_object_key(line) || !is_preamble(line))
        .is_some_and(is_object_key)
}

/// Returns whether a line can precede an export. A saved terminal session starts with a prompt or a warning.
fn is_preamble(line: &[u8]) -> bool {
    line.is_empty()
        || line.starts_with(b"#")
        || line.starts_with(b"Warning:")
        || memchr::memmem::find(line, b"kubectl").is_some()
}

fn is_object_key(line: &[u8]) -> bool {
    ["apiVersion:", "kind:", "items:"]
        .iter()
        .any(|key| line.starts_with(key.as_bytes()))
}
