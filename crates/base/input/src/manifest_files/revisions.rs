//! Pairs the files of `-f` with those of `--base`, by their paths in the two directories.

use std::path::{Path, PathBuf};

use crate::source::{Ignore, InputFile, Source};

/// A directory of one revision, and the directories that can be its other revision.
pub(super) struct Counterparts<'a> {
    directory: &'a Path,
    others: Vec<&'a Path>,
}

impl<'a> Counterparts<'a> {
    /// Returns `None` unless the source at `index` is a directory. If both revisions have the same number of sources,
    /// they are paired by position. Otherwise any directory in `others` can be the counterpart.
    pub(super) fn new(index: usize, sources: &'a [Source], others: &'a [Source]) -> Option<Self> {
        let others = if others.len() == sources.len() {
            others.get(index..=index)?
        } else {
            others
        };

        Some(Self {
            directory: sources.get(index)?.directory()?,
            others: others.iter().filter_map(Source::directory).collect(),
        })
    }

    /// Excludes the entries that were excluded from the other revision. Otherwise their objects would look deleted.
    pub(super) fn copy_exclusions(&self, ignore: &mut Ignore) {
        let mut entries: Vec<PathBuf> = Vec::new();
        for other in &self.others {
            let relative = ignore
                .excluded()
                .filter_map(|path| path.strip_prefix(other).ok());
            entries.extend(relative.map(|path| self.directory.join(path)));
        }
        ignore.add_paths(entries);
    }

    /// Returns whether the other revision has the file with the same content.
    pub(super) fn is_unchanged(&self, file: &InputFile) -> bool {
        let Some(relative) = file
            .path()
            .and_then(|path| path.strip_prefix(self.directory).ok())
        else {
            return false;
        };
        let Some(content) = content_of(self.directory.join(relative)) else {
            return false;
        };

        self.others
            .iter()
            .filter_map(|other| content_of(other.join(relative)))
            .any(|other| other == content)
    }
}

fn content_of(path: PathBuf) -> Option<Vec<u8>> {
    if !path.is_file() {
        return None;
    }
    Source::Path(path).read_to_end().ok()
}
