//! Certificates from a mounted Secret, read as files.
//!
//! A kubelet brings a changed Secret into the pod by swapping one symbolic link for another, so each file is old or new,
//! but files that are read one after the other may be of both. They are read until two reads in a row agree; comparing
//! contents also sees changes that file notifications miss.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use thiserror::Error;
use webhook_certs::Files;

/// How often files are read. The kubelet takes up to two minutes to bring a change into the pod, so reading more often
/// gains nothing.
pub const POLL: Duration = Duration::from_secs(10);

/// How many reads may differ from the one before: swaps are a minute apart, so more is no kubelet.
const READS: usize = 4;

/// Why files cannot be used.
#[derive(Debug, Error)]
pub enum ReadError {
    /// One cannot be read.
    #[error("cannot read {path}: {source}; mount the Secret with tls.crt, tls.key and ca.crt there")]
    Unreadable {
        /// Which.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// They change faster than they can be read.
    #[error("the files in {folder} change at every read; write each version of them once, all at the same time")]
    Changing {
        /// Where.
        folder: PathBuf,
    },
}

/// Reads `tls.crt`, `tls.key` and `ca.crt`, all of one moment. A `ca.crt` that is not there is read as an empty one: what
/// that means is for the pair's check to say.
pub fn files(folder: &Path) -> Result<Files, ReadError> {
    let once = || {
        let authorities = match read(folder, "ca.crt") {
            Err(ReadError::Unreadable { source, .. }) if source.kind() == ErrorKind::NotFound => Vec::new(),
            found => found?,
        };
        Ok(Files { certificate: read(folder, "tls.crt")?, key: read(folder, "tls.key")?, authorities })
    };
    agreed(folder, once)
}

/// Reads `ca.crt`.
pub fn authorities(folder: &Path) -> Result<Vec<u8>, ReadError> {
    read(folder, "ca.crt")
}

/// What two reads in a row agree on.
fn agreed<T: PartialEq>(folder: &Path, mut once: impl FnMut() -> Result<T, ReadError>) -> Result<T, ReadError> {
    let mut last = once()?;
    for _ in 0..READS {
        let next = once()?;
        if next == last {
            return Ok(next);
        }
        last = next;
    }
    Err(ReadError::Changing { folder: folder.into() })
}

fn read(folder: &Path, name: &str) -> Result<Vec<u8>, ReadError> {
    let path = folder.join(name);
    std::fs::read(&path).map_err(|source| ReadError::Unreadable { path, source })
}

#[cfg(test)]
mod tests;
