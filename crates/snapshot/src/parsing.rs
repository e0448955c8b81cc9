//! The parsers and errors that the readers of manifests and price files share with this crate.

use std::path::Path;

use crate::error::{Cause, ReadError};
pub use crate::error::{Flaw, LineError, MISSING_KEY, Malformed};
pub use crate::kinds::{ObjectType, TypeMeta};
pub use crate::limits::{MAX_NAMES_PER_WARNING, MAX_OBJECT_BYTES};
pub use crate::manifest_files::{FromManifest, ManifestFiles, ManifestSource};
use crate::source::Source;
pub use crate::stray_lines::detect_binary;
pub use crate::syntax::{Syntax, read};

/// The full YAML parser.
pub mod full_yaml {
    pub use crate::full_yaml::{read, read_erased};
}

/// Reads a small file in any supported encoding or compression, without requiring valid UTF-8.
///
/// # Errors
/// Fails if the file is empty, or exceeds the size limit for one object.
pub fn read_to_end(path: &Path) -> Result<Vec<u8>, ReadError> {
    let read_all = || {
        let mut text = Source::Path(path.to_owned()).open()?;
        while text.read_more()? {}
        if text.rest().trim_ascii().is_empty() {
            return Err(Cause::Empty);
        }
        Ok(text.rest().to_vec())
    };
    read_all().map_err(|cause| LineError::from(cause).in_file(&path.display().to_string()))
}
