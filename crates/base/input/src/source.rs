//! Lists and opens the files of a source: a file, a directory or standard input.

mod ignore;
pub(super) mod unsupported;

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

pub use self::ignore::Ignore;
use super::error::{Cause, LineError, ReadError};
use super::limits;
use super::stream::open_text;
use super::text::Text;

/// Extensions of the files that are read from a directory or an archive.
const EXTENSIONS: [&str; 3] = [".yaml", ".yml", ".json"];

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
        if path.as_os_str() == "-" {
            Self::Stdin
        } else {
            Self::Path(path)
        }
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
        let stdin_count = sources
            .iter()
            .filter(|source| **source == Self::Stdin)
            .count();
        if stdin_count > 1 {
            return Err(LineError::from(Cause::StdinRepeated).in_file(STDIN));
        }
        Ok(())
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

    /// Returns the path if the source is a directory.
    pub(super) fn directory(&self) -> Option<&Path> {
        match self {
            Self::Path(path) if path.is_dir() => Some(path),
            _ => None,
        }
    }

    /// Opens a source that is not a directory.
    pub(super) fn open(self) -> Result<Text<'static>, Cause> {
        self.into_file().open()
    }

    /// Converts a source that is not a directory to its only file.
    fn into_file(self) -> InputFile {
        let path = match self {
            Self::Path(path) => Some(path),
            Self::Stdin => None,
        };
        InputFile {
            path,
            in_directory: false,
        }
    }

    pub(super) fn read_to_end(self) -> Result<Vec<u8>, Cause> {
        let mut text = self.open()?;
        while text.read_more()? {}
        Ok(text.rest().to_vec())
    }

    /// Lists the source's files. Files in a directory are sorted by path, and its other entries are added to `skipped`.
    /// Entries that `ignore` excludes are in neither list. Fails if a directory has no supported file.
    pub(super) fn files(
        &self,
        ignore: &mut Ignore,
        skipped: &mut Vec<PathBuf>,
    ) -> Result<Vec<InputFile>, ReadError> {
        let Some(directory) = self.directory() else {
            return Ok(vec![self.clone().into_file()]);
        };

        let mut files = Vec::new();
        walk(directory, ignore, &mut files, skipped)?;
        if files.is_empty() {
            return Err(LineError::from(Cause::NoFile).in_file(&self.name()));
        }
        Ok(files)
    }
}

/// Recursively collects the supported files in a directory. Skips hidden entries, and symlinks to directories because
/// they can form cycles.
fn walk(
    directory: &Path,
    ignore: &mut Ignore,
    files: &mut Vec<InputFile>,
    skipped: &mut Vec<PathBuf>,
) -> Result<(), ReadError> {
    let read_error = |error: io::Error| {
        LineError::from(Cause::Io(error)).in_file(&directory.display().to_string())
    };
    let mut entries = fs::read_dir(directory)
        .map_err(read_error)?
        .collect::<io::Result<Vec<_>>>()
        .map_err(read_error)?;
    entries.sort_by_key(fs::DirEntry::file_name);

    for entry in entries {
        let path = entry.path();
        if ignore.excludes(&path) {
            continue;
        }

        let name = entry.file_name().to_string_lossy().to_lowercase();
        if name.starts_with('.') {
            skipped.push(path);
        } else if entry.file_type().map_err(read_error)?.is_dir() {
            walk(&path, ignore, files, skipped)?;
        } else if has_supported_extension(&name) && path.is_file() {
            files.push(InputFile {
                path: Some(path),
                in_directory: true,
            });
        } else {
            skipped.push(path);
        }
    }
    Ok(())
}

/// Returns whether an archive member would be read if the archive were a directory.
pub(super) fn is_supported_member(path: &str) -> bool {
    !is_hidden(path) && has_supported_extension(&path.to_lowercase())
}

fn is_hidden(path: &str) -> bool {
    path.split('/')
        .any(|name| name.starts_with('.') && !matches!(name, "." | ".."))
}

fn has_supported_extension(name: &str) -> bool {
    let name = name.strip_suffix(".gz").unwrap_or(name);
    EXTENSIONS.iter().any(|extension| name.ends_with(extension))
}

impl InputFile {
    /// Returns the name to use in messages.
    pub(super) fn name(&self) -> String {
        self.path
            .as_ref()
            .map_or_else(|| STDIN.to_owned(), |path| path.display().to_string())
    }

    pub(super) fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// Returns whether the file is in the `templates` directory of a Helm chart.
    pub(super) fn is_helm_template(&self) -> bool {
        let Some(path) = &self.path else {
            return false;
        };
        path.ancestors().any(|directory| {
            directory.ends_with("templates") && directory.with_file_name("Chart.yaml").is_file()
        })
    }

    pub(super) fn open(&self) -> Result<Text<'static>, Cause> {
        open_text(self.open_bytes()?)
    }

    /// Opens the file without decompressing or decoding it.
    pub(super) fn open_bytes(&self) -> Result<Box<dyn Read>, Cause> {
        let Some(path) = &self.path else {
            return Ok(Box::new(io::stdin().lock()));
        };

        let file = File::open(path)?;
        if file.metadata()?.len() >= limits::MAX_FILE_BYTES {
            return Err(Cause::FileTooLarge);
        }
        Ok(Box::new(file))
    }
}
