//! Warnings about incomplete or unreadable input. All findings of one type share one warning.

use std::collections::BTreeMap;

use belay_messages::wording::and_more;
use belay_messages::{Warning, WarningReason};
use belay_objects::{Kind, RelatedKind};
use serde::{Deserialize, Serialize};

use super::error::LineError;
use super::limits;
use super::skipped::Skipped;

/// No result is valid if an object of one of these kinds is missing.
const ESSENTIAL_KINDS: [&str; 9] = [
    "DaemonSet",
    "Deployment",
    "Node",
    "Pod",
    "PodDisruptionBudget",
    "ReplicaSet",
    "ReplicationController",
    "Rollout",
    "StatefulSet",
];

fn known_kinds() -> impl Iterator<Item = &'static str> {
    Kind::ALL
        .iter()
        .map(|known| known.name())
        .chain(RelatedKind::ALL.map(RelatedKind::name))
        .chain(["ConfigMap"])
}

/// Returns the kind that a file such as `nodepools.yaml` is named after.
fn kind_of_file(file: &str) -> Option<&'static str> {
    let name = std::path::Path::new(file).file_name()?.to_str()?;
    let stem = name.split('.').next()?.to_lowercase().replace("ies", "y");

    known_kinds().find(|kind| {
        let plural_suffix = stem.strip_prefix(&kind.to_lowercase());
        matches!(plural_suffix, Some("" | "s" | "es"))
    })
}

/// An object whose kind is unknown can be essential.
fn is_essential(kind: &str) -> bool {
    ESSENTIAL_KINDS.contains(&kind) || known_kinds().all(|known| known != kind)
}

/// Maximum number of findings that one message describes.
const MAX_DETAILS: usize = 3;

/// Maximum length of an error or a name in a warning. A parser's error can quote a value of any length.
const MAX_DETAIL_CHARS: usize = 400;

/// A warning about the input, in the form that a snapshot stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputWarning {
    reason: Reason,
    /// The part of the message that contains no names.
    summary: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    detail: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    objects: Vec<String>,
    /// Whether essential objects can be missing: a file was skipped, empty or not read completely, an essential object
    /// cannot be parsed, or a support bundle failed to list nodes, pods or PodDisruptionBudgets.
    #[serde(
        default,
        rename = "knownIncomplete",
        skip_serializing_if = "std::ops::Not::not"
    )]
    is_known_incomplete: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Reason {
    UnreadableObject,
    /// Also replaces the reasons that later versions add.
    #[serde(other)]
    PartialInput,
}

impl InputWarning {
    /// Returns the warning without the names of files and objects, and without quoted input.
    pub(super) fn without_names(self) -> Self {
        Self {
            detail: String::new(),
            objects: Vec::new(),
            ..self
        }
    }

    pub(super) fn is_known_incomplete(&self) -> bool {
        self.is_known_incomplete
    }

    pub(super) fn to_warning(&self) -> Warning {
        let reason = match self.reason {
            Reason::UnreadableObject => WarningReason::UnreadableObject,
            Reason::PartialInput => WarningReason::PartialInput,
        };
        let message = format!("{} {}", self.summary, self.detail);
        Warning::new(reason, message.trim_end()).with_objects(&self.objects)
    }
}

/// A type of finding, in the order in which warnings are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Finding {
    MustGather,
    InsightsArchive,
    /// All pods belong to OpenShift itself.
    PlatformPodsOnly,
    Truncated,
    /// A support bundle reports that it failed to list a kind that Belay reads.
    CollectionError,
    /// A link or a special file in a directory or an archive.
    SkippedLink,
    /// A file that looks like an export, but has an unsupported extension.
    SkippedFile,
    EmptyFile,
    NoFinalNewline,
    ClusterInfoDump,
    UnlistedStatefulSets,
    UnreadableObject,
    UnreadableFile,
}

impl Finding {
    fn summary(self, count: usize) -> String {
        let counted = |one: &str, many: &str| {
            if count == 1 {
                format!("1 {one}")
            } else {
                format!("{count} {many}")
            }
        };

        match self {
            Self::MustGather => "The input is a must-gather, which by default contains only the platform's pods, so \
                nodes look emptier than they are. Run `belay snapshot` against the cluster for a complete input."
                .to_owned(),
            Self::InsightsArchive => "The input is an OpenShift Insights archive, which contains only a few of the \
                pods, so nodes look emptier than they are. Run `belay snapshot` against the cluster for a complete input."
                .to_owned(),
            Self::PlatformPodsOnly => {
                "The input contains only OpenShift's own pods, so nodes may look emptier than they are.".to_owned()
            }
            Self::Truncated => format!(
                "{} truncated, so nodes or pods may be missing. Export or copy the input again.",
                counted("file is", "files are")
            ),
            Self::CollectionError => format!(
                "The support bundle failed to collect {} that Belay reads, so objects may be missing.",
                counted("kind", "kinds")
            ),
            Self::SkippedLink => format!(
                "Belay skipped {}, so objects may be missing. Specify each target as a separate input.",
                counted("link or special file", "links or special files")
            ),
            Self::SkippedFile => format!(
                "Belay skipped {} that may contain objects, because it reads only .yaml, .yml and .json files in a \
                 directory or archive. Rename or extract each file.",
                counted("file", "files")
            ),
            Self::EmptyFile => {
                format!("{} empty, so an export command may have failed.", counted("file is", "files are"))
            }
            Self::NoFinalNewline => {
                format!("{} not end with a newline and may be truncated.", counted("file does", "files do"))
            }
            Self::ClusterInfoDump => "The input is from `kubectl cluster-info dump`, which omits PodDisruptionBudgets \
                and volumes, and lists at most two namespaces by default. Run `belay snapshot` against the cluster for a \
                complete input."
                .to_owned(),
            Self::UnlistedStatefulSets => {
                "Belay could not list StatefulSets, so it assumes that their pods are recreated unchanged.".to_owned()
            }
            Self::UnreadableObject => {
                format!("Belay skipped {} that it cannot parse, so the result may be wrong.", counted("object", "objects"))
            }
            Self::UnreadableFile => format!(
                "Belay skipped all or part of {} that it cannot parse, so objects may be missing.",
                counted("file", "files")
            ),
        }
    }
}

/// The findings of all files.
#[derive(Debug, Default)]
pub(super) struct Findings(BTreeMap<Finding, Tally>);

#[derive(Debug, Default)]
struct Tally {
    count: usize,
    /// The name and the description of the first findings.
    examples: Vec<(String, String)>,
    is_known_incomplete: bool,
}

impl Tally {
    fn into_warning(self, finding: Finding) -> InputWarning {
        let reason = match finding {
            Finding::UnreadableObject | Finding::UnreadableFile => Reason::UnreadableObject,
            _ => Reason::PartialInput,
        };

        InputWarning {
            reason,
            summary: finding.summary(self.count),
            detail: self.detail(),
            objects: self.examples.into_iter().map(|(name, _)| name).collect(),
            is_known_incomplete: self.is_known_incomplete,
        }
    }

    /// Returns a sentence that describes the first examples, or an empty string if there are none.
    fn detail(&self) -> String {
        let described: Vec<&str> = self
            .examples
            .iter()
            .take(MAX_DETAILS)
            .map(|(_, text)| text.as_str())
            .collect();
        if described.is_empty() {
            return String::new();
        }

        match self.count - described.len() {
            0 => format!("See {}.", described.join("; ")),
            others => format!("See {}; {}.", described.join("; "), and_more(others)),
        }
    }
}

impl Findings {
    /// Records a finding that applies to the entire input.
    pub(super) fn add(&mut self, finding: Finding) {
        self.0.entry(finding).or_default();
    }

    /// Records a finding about a file, and marks the input as incomplete unless the file only lacks its final newline.
    pub(super) fn add_file(&mut self, finding: Finding, file: &str, error: Option<&LineError>) {
        self.describe_file(finding, file, error);
        if finding != Finding::NoFinalNewline {
            self.mark_incomplete(finding);
        }
    }

    fn mark_incomplete(&mut self, finding: Finding) {
        self.0.entry(finding).or_default().is_known_incomplete = true;
    }

    /// Records an empty file. kubectl also leaves one if the cluster lacks the CRD, so the input is not marked as
    /// incomplete if the file is named after a kind that is neither essential nor HorizontalPodAutoscaler.
    pub(super) fn add_empty_file(&mut self, file: &str) {
        self.describe_file(Finding::EmptyFile, file, None);

        let is_needed =
            |kind| is_essential(kind) || kind == RelatedKind::HorizontalPodAutoscaler.name();
        if kind_of_file(file).is_none_or(is_needed) {
            self.mark_incomplete(Finding::EmptyFile);
        }
    }

    /// Records a finding about a file, without marking the input as incomplete.
    fn describe_file(&mut self, finding: Finding, file: &str, error: Option<&LineError>) {
        let description = match error {
            Some(error) if finding == Finding::Truncated => location(file, error),
            Some(error) => {
                let (problem, _) = error.cause.problem_and_advice();
                format!("{}: {problem}", location(file, error))
            }
            None => file.to_owned(),
        };
        self.add_example(finding, file, &description);
    }

    /// Records a support bundle's error file. `is_essential` is set if no result is valid without the resource.
    pub(super) fn add_collection_error(&mut self, file: &str, is_essential: bool) {
        self.add_example(Finding::CollectionError, file, file);
        if is_essential {
            self.mark_incomplete(Finding::CollectionError);
        }
    }

    /// Records the unreadable objects of a file, or of the live cluster if `file` is `None`.
    pub(super) fn add_objects(&mut self, file: Option<&str>, skipped: &Skipped) {
        for (object, error) in &skipped.objects {
            let (problem, _) = error.cause.problem_and_advice();
            let description = match file {
                Some(file) => format!("{object} ({}): {problem}", location(file, error)),
                None => format!("{object}: {problem}"),
            };
            self.add_example(Finding::UnreadableObject, object, &description);
        }

        let Some(tally) = self.0.get_mut(&Finding::UnreadableObject) else {
            return;
        };
        let unnamed = skipped.object_count - skipped.objects.len();
        tally.count += unnamed;

        // The kind of an unnamed object is unknown, so it can be essential.
        let mut kinds = skipped
            .objects
            .iter()
            .filter_map(|(object, _)| object.split(' ').next());
        if unnamed > 0 || kinds.any(is_essential) {
            tally.is_known_incomplete = true;
        }
    }

    pub(super) fn add_example(&mut self, finding: Finding, name: &str, description: &str) {
        let tally = self.0.entry(finding).or_default();
        tally.count += 1;
        if tally.examples.len() < limits::MAX_NAMES_PER_WARNING {
            tally
                .examples
                .push((shortened(name), shortened(description)));
        }
    }

    /// Returns one warning for each type of finding.
    pub(super) fn into_warnings(mut self) -> impl Iterator<Item = InputWarning> {
        // An Insights archive also has a must-gather's directories.
        if self.0.contains_key(&Finding::InsightsArchive) {
            self.0.remove(&Finding::MustGather);
        }

        self.0
            .into_iter()
            .map(|(finding, tally)| tally.into_warning(finding))
    }
}

fn location(file: &str, error: &LineError) -> String {
    match error.line {
        Some(line) => format!("{file}, line {line}"),
        None => file.to_owned(),
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(MAX_DETAIL_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
