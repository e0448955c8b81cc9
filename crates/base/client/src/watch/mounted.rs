//! Reads certificates from a mounted Secret.
//!
//! The kubelet updates a mounted Secret by swapping a symbolic link. Each file is either old or new, but files that are
//! read in sequence can be a mix of both. So the files are read until two consecutive reads match. Comparing contents
//! also detects changes that file notifications miss.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use thiserror::Error;
use webhook_certs::TlsFiles;

/// How often the files are read. The kubelet takes up to two minutes to update a mounted Secret, so polling faster
/// gains nothing.
pub const POLL: Duration = Duration::from_secs(10);

/// Maximum number of re-reads. The kubelet's updates are a minute apart, so more changes indicate another writer.
const MAX_REREADS: usize = 4;

/// A failure to read the certificate files.
#[derive(Debug, Error)]
pub enum ReadError {
    /// A file cannot be read.
    #[error(
        "cannot read {path}: {source}; mount the Secret with tls.crt, tls.key and ca.crt in that directory"
    )]
    Unreadable {
        path: PathBuf,
        source: std::io::Error,
    },
    /// The files change faster than they can be read.
    #[error(
        "the certificate files in {folder} changed on every read; update all of them in one atomic operation"
    )]
    Changing { folder: PathBuf },
}

/// Reads a consistent set of `tls.crt`, `tls.key` and `ca.crt`. A missing `ca.crt` is read as empty, and the validation
/// of the key pair decides whether that is acceptable.
pub fn read_files(directory: &Path) -> Result<TlsFiles, ReadError> {
    read_until_stable(directory, || read_each_file(directory))
}

fn read_each_file(directory: &Path) -> Result<TlsFiles, ReadError> {
    let authorities = match read(directory, "ca.crt") {
        Err(ReadError::Unreadable { source, .. }) if source.kind() == ErrorKind::NotFound => {
            Vec::new()
        }
        found => found?,
    };

    Ok(TlsFiles {
        certificate: read(directory, "tls.crt")?,
        key: read(directory, "tls.key")?,
        authorities,
    })
}

/// Reads `ca.crt`.
pub fn read_ca_bundle(directory: &Path) -> Result<Vec<u8>, ReadError> {
    read(directory, "ca.crt")
}

/// Calls `read_once` until two consecutive results are equal. Fails if none are within [`MAX_REREADS`] re-reads.
fn read_until_stable<T: PartialEq>(
    directory: &Path,
    mut read_once: impl FnMut() -> Result<T, ReadError>,
) -> Result<T, ReadError> {
    let mut last = read_once()?;
    for _ in 0..MAX_REREADS {
        let next = read_once()?;
        if next == last {
            return Ok(next);
        }
        last = next;
    }

    Err(ReadError::Changing {
        folder: directory.into(),
    })
}

fn read(directory: &Path, name: &str) -> Result<Vec<u8>, ReadError> {
    let path = directory.join(name);
    std::fs::read(&path).map_err(|source| ReadError::Unreadable { path, source })
}

#[cfg(test)]
mod tests;
