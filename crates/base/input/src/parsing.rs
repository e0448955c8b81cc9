//! The parsers and errors that the readers of manifests and price files share with this crate.

use std::path::Path;

pub use crate::binary::detect_binary;
use crate::error::{Cause, ReadError};
pub use crate::error::{Flaw, LineError, Malformed};
pub use crate::kinds::{ObjectType, TypeMeta};
pub use crate::limits::{MAX_NAMES_PER_WARNING, MAX_OBJECT_BYTES};
pub use crate::manifest_files::{
    FromManifest, ManifestFiles, ManifestSource, Purpose, UnreadFile, is_harmless_kind,
};
use crate::source::Source;
pub use crate::untyped::is_unrelated_data;
pub use crate::value::{InvalidField, Path as FieldPath, Step, Syntax, from_value, parse};
pub use crate::yaml::{RepeatedField, read as read_yaml};

/// Reads a small file in any supported encoding or compression, without requiring valid UTF-8.
///
/// # Errors
/// Fails if the file is empty, or exceeds the size limit for one object.
pub fn read_to_end(path: &Path) -> Result<Vec<u8>, ReadError> {
    let in_file = |cause: Cause| LineError::from(cause).in_file(&path.display().to_string());

    let bytes = Source::Path(path.to_owned())
        .read_to_end()
        .map_err(in_file)?;
    if bytes.trim_ascii().is_empty() {
        return Err(in_file(Cause::Empty));
    }
    Ok(bytes)
}

/// Reads a small file or standard input in any supported encoding or compression. The text can be empty.
///
/// # Errors
/// Fails if the input is not text, or exceeds the size limit for one object.
pub fn read_text(source: Source) -> Result<String, ReadError> {
    let name = source.name();
    source
        .read_to_end()
        .and_then(|bytes| String::from_utf8(bytes).map_err(|_| Cause::Encoding))
        .map_err(|cause| LineError::from(cause).in_file(&name))
}
