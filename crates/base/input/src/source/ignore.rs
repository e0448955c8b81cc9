//! The entries of directories that the user excludes with `--ignore`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use glob::{MatchOptions, Pattern};

/// Patterns, and the entries that they have excluded.
#[derive(Debug, Default)]
pub struct Ignore {
    patterns: Vec<Pattern>,
    /// Entries to exclude in addition to those that match a pattern.
    paths: BTreeSet<PathBuf>,
    excluded: BTreeSet<PathBuf>,
}

impl Ignore {
    /// Compiles the glob patterns. A leading `./` and a trailing `/` have no effect.
    ///
    /// # Errors
    /// Fails with the pattern and its problem.
    pub fn new(globs: &[String]) -> Result<Self, String> {
        let compile = |glob: &String| {
            Pattern::new(glob.trim_start_matches("./").trim_end_matches('/'))
                .map_err(|error| format!("{glob:?}: {}", error.msg))
        };
        Ok(Self {
            patterns: globs.iter().map(compile).collect::<Result<_, _>>()?,
            ..Self::default()
        })
    }

    /// Returns the number of files and directories that were excluded.
    pub fn count(&self) -> usize {
        self.excluded.len()
    }

    pub(crate) fn excluded(&self) -> impl Iterator<Item = &Path> {
        self.excluded.iter().map(PathBuf::as_path)
    }

    pub(crate) fn add_paths(&mut self, paths: Vec<PathBuf>) {
        self.paths.extend(paths);
    }

    /// Returns whether the path is in `paths` or a pattern matches its last components, and records it if so.
    pub(super) fn excludes(&mut self, path: &Path) -> bool {
        let is_excluded = self.paths.contains(path)
            || self
                .patterns
                .iter()
                .any(|pattern| matches_ending(pattern, path));
        if is_excluded {
            self.excluded.insert(path.to_owned());
        }
        is_excluded
    }
}

/// Returns whether the pattern matches the entire path, or any number of its last components.
fn matches_ending(pattern: &Pattern, path: &Path) -> bool {
    let options = MatchOptions {
        require_literal_separator: true,
        ..MatchOptions::new()
    };

    path.ancestors()
        .skip(1)
        .filter_map(|start| path.strip_prefix(start).ok())
        .chain([path])
        .any(|ending| pattern.matches_path_with(ending, options))
}
