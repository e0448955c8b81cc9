//! Recognizes files that are not plain text.

use super::archive::{Format, SIGNATURE_BYTES};
use super::error::Cause;
use super::stream::GZIP;

/// The number of bytes at the start of a file in which a NUL means that all of it is binary.
const PREFIX_BYTES: usize = 80;

/// Magic numbers of unsupported compression formats: xz, zstd and bzip2.
const COMPRESSION_MAGIC: [&[u8]; 3] = [b"\xfd7zXZ\0", b"\x28\xb5\x2f\xfd", b"BZh9"];

/// Returns an error if the first bytes of a file show that it is not text.
pub fn detect_binary(prefix: &[u8]) -> Option<Cause> {
    let has_unsupported_compression = COMPRESSION_MAGIC
        .iter()
        .any(|magic| prefix.starts_with(magic));
    if has_unsupported_compression || Format::detect(prefix).is_some() {
        return Some(Cause::UnsupportedArchive);
    }
    if prefix.starts_with(&GZIP) {
        return Some(Cause::Archive(
            "it is compressed with gzip twice".to_owned(),
        ));
    }

    if has_colored_key(prefix.get(..SIGNATURE_BYTES).unwrap_or(prefix)) {
        return Some(Cause::ColorCodes);
    }

    let has_nul = prefix.iter().take(PREFIX_BYTES).any(|byte| *byte == 0);
    has_nul.then_some(Cause::Nul)
}

/// Returns whether a terminal escape sequence follows an object's first key. A colored shell prompt is only a stray line.
fn has_colored_key(prefix: &[u8]) -> bool {
    ["apiVersion\x1b[", "apiVersion\"\x1b["]
        .iter()
        .any(|key| memchr::memmem::find(prefix, key.as_bytes()).is_some())
}
