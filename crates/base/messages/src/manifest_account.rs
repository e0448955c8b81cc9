//! What a forecast did with each file and object of `-f` and `--base`.

use std::fmt;

use schemars::JsonSchema;
use serde::Serialize;

/// What was done with each file and object of `-f` and `--base`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ManifestAccount {
    /// Number of objects that the cluster does not have yet.
    pub added: usize,
    /// Number of objects that differ from `--base`, or from the cluster in a field that Belay reads.
    pub changed: usize,
    /// Number of other applied objects.
    pub unchanged: usize,
    /// Number of objects that only `--base` has.
    pub deleted: usize,
    /// Number of objects and files that cannot affect a drain, such as ConfigMaps, hooks and documentation.
    pub irrelevant: usize,
    /// All other files and objects.
    pub not_checked: Vec<NotChecked>,
}

impl ManifestAccount {
    /// Returns whether `-f` provided nothing, not even an irrelevant object.
    pub fn has_no_objects(&self) -> bool {
        let objects = self.added + self.changed + self.unchanged + self.irrelevant;
        objects == 0 && self.not_checked.iter().all(|entry| entry.kind.is_empty())
    }
}

/// A file or an object that the forecast did not apply.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NotChecked {
    /// The file or directory.
    pub file: String,
    /// The object's first line, or 1 for a file.
    pub line: u64,
    /// The object's kind. Empty for a file.
    pub kind: String,
    /// The object's name. Empty for a file.
    pub name: String,
    /// The cause, and how to check the input.
    pub why: String,
    /// Whether `--fail-on` exits with code 1 because of this entry.
    pub fails_check: bool,
    /// The input is empty or an error message, and is not in a chart or a kustomization. Or `-f` has no object at all.
    /// `--allow-partial` does not accept that.
    #[serde(skip)]
    pub is_failed_render: bool,
}

impl fmt::Display for NotChecked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            file,
            line,
            kind,
            name,
            ..
        } = self;

        let is_file = kind.is_empty();
        if !is_file {
            let object = format!("{kind} {name}");
            write!(f, "{} ({file}:{line})", object.trim_end().escape_debug())
        } else if *line == 1 {
            f.write_str(file)
        } else {
            write!(f, "{file}:{line}")
        }
    }
}
