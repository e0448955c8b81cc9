//! Decides why a file among manifests provides no objects.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use super::harmless::{
    defines_no_workload, is_harmless_kind, is_harmless_template, is_plain_fleet_bundle, kinds,
    text_of,
};
use crate::error::Cause;
use crate::source::{Ignore, InputFile, Source, unsupported};

/// The extensions of languages that generate manifests.
const PROGRAM_EXTENSIONS: [&str; 5] = ["cue", "dhall", "jsonnet", "libsonnet", "pkl"];

/// The extensions of text templates, whose text shows what they define.
const TEMPLATE_EXTENSIONS: [&str; 6] = ["gotmpl", "j2", "jinja", "jinja2", "tmpl", "tpl"];

/// The names of the file that makes its directory a kustomization.
const KUSTOMIZATION_FILES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

const CHART_FILE: &str = "Chart.yaml";

/// The number of leading bytes that are searched for objects and template expressions.
const SEARCHED_BYTES: u64 = 64 << 10;

/// Why a file provides no objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnreadFile {
    /// Documentation, the data of Git, or a kustomization that only lists files.
    Irrelevant,
    Kustomization,
    Chart,
    Template,
    Empty,
    ErrorMessage,
    /// The user specified the file or directory, but it has no object.
    NoObjects,
    /// The user specified the file or directory, but none of its documents has a `kind`.
    NoKinds,
    /// It is invalid in the same way in both revisions.
    UnchangedInvalid {
        /// Whether it can have an object that remains in a cluster and affects a drain.
        is_relevant: bool,
    },
    /// It is in a directory, and has only comments or an empty list.
    NoDocuments,
    /// Its name is not that of a manifest, but it may contain objects.
    MayHaveObjects,
    /// It may contain objects, but no workload, budget or autoscaler.
    NoWorkloads,
    /// Neither its name nor its content is that of a manifest.
    OtherFormat,
}

impl UnreadFile {
    /// Recognizes the files whose name tells Kustomize or Helm to render a directory.
    pub(super) fn from_name(path: &Path) -> Option<Self> {
        match path.file_name()?.to_str()? {
            name if KUSTOMIZATION_FILES.contains(&name) => Some(Self::Kustomization),
            CHART_FILE => Some(Self::Chart),
            // Agones, for example, has a kind named Fleet.
            "fleet.yaml" | "fleet.yml" if has_kind(path) => None,
            "fleet.yaml" | "fleet.yml" if is_plain_fleet_bundle(path) => Some(Self::NoWorkloads),
            "helmfile.yaml" | "helmfile.yml" | "fleet.yaml" | "fleet.yml" => Some(Self::Template),
            _ => None,
        }
    }

    /// Classifies a skipped directory entry by its name and, if necessary, by its content.
    pub(super) fn from_skipped(path: &Path) -> Self {
        if let Some(unread) = Self::from_name(path) {
            return unread;
        }

        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase();
        let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
        let is_documentation = matches!(extension, "md" | "rst" | "adoc") || name == "license";
        let is_git_data = matches!(
            &*name,
            ".git" | ".gitattributes" | ".gitignore" | ".gitkeep"
        );

        if PROGRAM_EXTENSIONS.contains(&extension) {
            Self::Template
        } else if TEMPLATE_EXTENSIONS.contains(&extension) {
            Self::Template.unless_harmless(path)
        } else if unsupported::entry(path).is_some() {
            Self::MayHaveObjects.unless_harmless(path)
        } else if is_documentation || is_git_data {
            Self::Irrelevant
        } else if may_have_objects(path) {
            Self::MayHaveObjects.unless_harmless(path)
        } else {
            Self::OtherFormat
        }
    }

    /// Classifies an invalid object or file that both revisions have, by the kinds of its objects.
    pub fn unchanged_invalid<'a>(kinds: impl IntoIterator<Item = &'a str>) -> Self {
        // A forecast assumes that Jobs finish before a drain.
        let is_relevant = kinds
            .into_iter()
            .any(|kind| kind != "Job" && !is_harmless_kind(kind));
        Self::UnchangedInvalid { is_relevant }
    }

    pub(super) fn from_unchanged_invalid(file: &InputFile) -> Self {
        match file.path().and_then(text_of) {
            Some(text) => Self::unchanged_invalid(kinds(&text)),
            None => Self::UnchangedInvalid { is_relevant: true },
        }
    }

    fn unless_harmless(self, path: &Path) -> Self {
        let is_harmless = if self == Self::Template {
            is_harmless_template(path)
        } else {
            defines_no_workload(path)
        };
        if is_harmless { Self::NoWorkloads } else { self }
    }

    /// Returns the reason if an error means that the file is empty or not rendered, rather than wrong.
    pub(super) fn from_error(file: &InputFile, cause: &Cause) -> Option<Self> {
        match cause {
            Cause::Empty => Some(Self::Empty),
            Cause::Failure(_) => Some(Self::ErrorMessage),
            Cause::NoKind => Some(Self::NoObjects),
            Cause::HelmTemplate => Some(Self::Chart),
            _ => {
                let path = file.path().filter(|path| path.is_file())?;
                let is_template = prefix(path)?.lines().any(has_template_expression);
                is_template.then(|| Self::Template.unless_harmless(path))
            }
        }
    }
}

/// Returns whether a line or its value starts with a template expression. Valid manifests have them only in strings.
fn has_template_expression(line: &str) -> bool {
    line.starts_with("{{") || line.starts_with("{%") || line.contains(": {{")
}

/// Returns whether a file belongs to a chart or a kustomization. `source` is the directory in which it was found.
/// Directories above that one are not searched, because a repository's root can be a chart that also stores its render.
pub(super) fn is_packaged(file: &InputFile, source: Option<&Path>) -> bool {
    let Some(parent) = file.path().and_then(Path::parent) else {
        return false;
    };

    let top = source.unwrap_or(parent);
    let is_in_package = parent
        .ancestors()
        .take_while(|directory| directory.starts_with(top))
        .any(is_package);
    is_in_package || file.is_helm_template()
}

/// Returns whether a directory is a chart or a kustomization.
fn is_package(directory: &Path) -> bool {
    KUSTOMIZATION_FILES
        .into_iter()
        .chain([CHART_FILE])
        .any(|name| directory.join(name).is_file())
}

/// Returns whether a file, or a supported file in a directory, has a line that starts an object or is unreadable.
fn may_have_objects(path: &Path) -> bool {
    let has_object = |path: &Path| {
        path.is_file() && prefix(path).is_none_or(|text| text.lines().any(starts_object))
    };

    match Source::Path(path.to_owned()).files(&mut Ignore::default(), &mut Vec::new()) {
        Ok(files) => files.iter().filter_map(InputFile::path).any(has_object),
        Err(error) => !matches!(error.cause, Cause::NoFile),
    }
}

fn has_kind(path: &Path) -> bool {
    text_of(path).is_some_and(|text| text.lines().any(|line| line.starts_with("kind:")))
}

fn starts_object(line: &str) -> bool {
    line.trim_start_matches([' ', '{', '[', '-', '"'])
        .starts_with("apiVersion")
}

fn prefix(path: &Path) -> Option<String> {
    let file = File::open(path).ok()?;
    let mut bytes = Vec::new();
    file.take(SEARCHED_BYTES).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}
