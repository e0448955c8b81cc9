//! Stores the result of each stage, for `--failed` and for reusing a pass.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};

use super::inputs::Graph;
use super::runner::Outcome;
use super::selection::Selected;
use super::steps::{self, Step};
use crate::workspace;

/// The prefixes of the environment variables that change what the tests do.
const VARIABLES: [&str; 5] = [
    "BELAY_",
    "KUBEBUILDER_",
    "PROPTEST_",
    "RUSTFLAGS",
    "UPDATE_GOLDEN",
];

#[derive(Default, Deserialize, Serialize)]
struct StageResult {
    /// The inputs with which the whole stage has passed, each from [`Results::key`].
    passed_with: BTreeSet<String>,
    failure: Failure,
}

/// The tests of a stage that have failed and have not passed since.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(super) struct Failure {
    pub(super) ids: BTreeSet<String>,
    /// Whether the last one failed in the release run.
    pub(super) is_release: bool,
}

/// The mode and Git's object ID of each file, by path.
type Tree = BTreeMap<String, String>;

pub(super) struct Results {
    path: PathBuf,
    repository: PathBuf,
    /// The files when the run started, or `None` if Git cannot identify them.
    tree: Option<Tree>,
    graph: Graph,
    /// The version of Cargo, which identifies the toolchain.
    toolchain: String,
    /// The environment variables that change what the tests do.
    variables: BTreeMap<OsString, OsString>,
    /// How many steps of each stage have passed in this run. The lock also serializes the updates of the file.
    passed_steps: Mutex<BTreeMap<String, usize>>,
}

impl Results {
    pub(super) fn open(directory: &Path) -> anyhow::Result<Self> {
        let is_input = |name: &str| VARIABLES.iter().any(|prefix| name.starts_with(prefix));
        let variables = std::env::vars_os()
            .filter(|(name, _)| name.to_str().is_some_and(is_input))
            .collect();
        Self::for_repository(directory, workspace::root_dir(), variables)
    }

    fn for_repository(
        directory: &Path,
        repository: PathBuf,
        variables: BTreeMap<OsString, OsString>,
    ) -> anyhow::Result<Self> {
        std::fs::create_dir_all(directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
        let version = workspace::cargo()
            .arg("--version")
            .output()
            .context("cannot run cargo")?;
        let toolchain = String::from_utf8_lossy(&version.stdout).trim().to_owned();
        let mut results = Self {
            path: directory.join("results.json"),
            repository,
            tree: None,
            graph: Graph::read()?,
            toolchain,
            variables,
            passed_steps: Mutex::default(),
        };
        results.read()?;
        results.tree = results
            .current_tree()
            .inspect_err(|error| eprintln!("this run neither reuses nor stores a pass: {error:#}"))
            .ok();
        Ok(results)
    }

    pub(super) fn graph(&self) -> &Graph {
        &self.graph
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether the whole stage has passed with the same inputs, and has not failed since.
    pub(super) fn has_passed(&self, selected: &Selected) -> bool {
        let result = self.stage(&selected.name());
        self.key(selected)
            .is_some_and(|key| result.passed_with.contains(&key))
    }

    pub(super) fn failure(&self, stage: &str) -> Option<Failure> {
        Some(self.stage(stage).failure).filter(|failure| !failure.ids.is_empty())
    }

    /// Stores a step's outcome immediately, so that an interrupted run keeps it.
    pub(super) fn record(&self, step: &Step<'_>, outcome: &Outcome) {
        let mut passed_steps = self.lock();
        let count = passed_steps.entry(step.selected.name()).or_default();
        *count += usize::from(outcome.has_passed);
        let has_stage_passed = step.selected.is_whole() && *count == step.steps_in_stage;
        if let Err(error) = self.update(step, outcome, has_stage_passed) {
            eprintln!("cannot store the result of {}: {error:#}", step.name);
        }
    }

    fn update(
        &self,
        step: &Step<'_>,
        outcome: &Outcome,
        has_stage_passed: bool,
    ) -> anyhow::Result<()> {
        let mut stages = self.read()?;
        let result = stages.entry(step.selected.name()).or_default();
        let ids = step.ids();
        result.failure.ids.retain(|id| !ids.contains(id));
        if !outcome.has_passed {
            let reported: Vec<_> = outcome
                .failed_tests
                .iter()
                .map(|test| steps::id(&step.target, test))
                .collect();
            // If the process crashed, no test is known to have passed. A step such as `doc` runs only as a whole.
            result
                .failure
                .ids
                .extend(if reported.is_empty() || step.tests.is_empty() {
                    ids
                } else {
                    reported
                });
            result.failure.is_release = step.selected.is_release;
            result.passed_with.clear();
        } else if has_stage_passed {
            result.failure = Failure::default();
            // A stage can have read files that were edited during the run.
            let digest = |tree: &Tree| self.digest(step.selected, tree);
            if let Some(before) = self.tree.as_ref().map(digest)
                && self.current_tree().is_ok_and(|now| digest(&now) == before)
            {
                result.passed_with.retain(|key| key.starts_with(&before));
                result.passed_with.extend(self.key(step.selected));
            }
        }
        let temporary = self.path.with_extension(std::process::id().to_string());
        std::fs::write(&temporary, serde_json::to_vec_pretty(&stages)?)
            .and_then(|()| std::fs::rename(&temporary, &self.path))
            .with_context(|| format!("cannot write {}", self.path.display()))
    }

    /// Returns everything that a stage's result depends on.
    fn key(&self, selected: &Selected) -> Option<String> {
        // The binary at that path can change without a trace.
        let tree = self.tree.as_ref().filter(|_| {
            !self
                .variables
                .contains_key(OsStr::new(workspace::BELAY_BIN))
        })?;
        let digest = self.digest(selected, tree);
        Some(format!(
            "{digest} {} {:?} {:?}",
            self.toolchain,
            selected.needs(),
            self.variables
        ))
    }

    /// Hashes the files that can affect a stage. The hash function can change only with the toolchain.
    fn digest(&self, selected: &Selected, tree: &Tree) -> String {
        let mut hasher = DefaultHasher::new();
        for file in selected.inputs(&self.graph, tree.keys().map(String::as_str)) {
            tree.get_key_value(file).hash(&mut hasher);
        }
        format!("{:016x}", hasher.finish())
    }

    /// Returns the files of the work tree, including untracked ones. It does not change Git's index.
    fn current_tree(&self) -> anyhow::Result<Tree> {
        let index = self
            .path
            .with_extension(format!("{}.index", std::process::id()));
        let git = |args: &[&str]| {
            workspace::git(
                Command::new("git")
                    .current_dir(&self.repository)
                    .env("GIT_INDEX_FILE", &index),
                args,
            )
        };
        let listing = git(&["add", "--all"]).and_then(|_| git(&["ls-files", "--stage", "-z"]))?;
        std::fs::remove_file(&index)
            .with_context(|| format!("cannot remove {}", index.display()))?;
        let entries = listing
            .split_terminator('\0')
            .filter_map(|entry| entry.split_once('\t'));
        Ok(entries
            .map(|(content, path)| (path.to_owned(), content.to_owned()))
            .collect())
    }

    /// Returns a stage's stored result. [`Results::open`] has already reported an unreadable file.
    fn stage(&self, name: &str) -> StageResult {
        self.read()
            .ok()
            .and_then(|mut stages| stages.remove(name))
            .unwrap_or_default()
    }

    fn read(&self) -> anyhow::Result<BTreeMap<String, StageResult>> {
        let stages = match std::fs::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(BTreeMap::new()),
            file => file.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        stages.with_context(|| {
            format!(
                "cannot read the earlier results in {}; delete the file",
                self.path.display()
            )
        })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, usize>> {
        self.passed_steps
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
