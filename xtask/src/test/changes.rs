//! Decides which files can affect a stage, for `--changed` and for reusing a pass.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, bail};

use super::stages::{CHARTS, Inputs, STAGES, SUITES, Stage, Suite, Tier};
use crate::workspace::{self, Package};

/// The package of the `belay` binary.
const BELAY: &str = "belay";

/// The prefixes of the files that only `format`, `lint` and `unit` read.
const QUICK_FILES: [&str; 11] = [
    ".git-blame-ignore-revs",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
    "benches/",
    "clippy.toml",
    "contributing/",
    "fuzz/",
    "release/",
    "tests/benches/",
    "tests/oracles/benches/",
];

/// The directory of the end-to-end suites.
const SUITES_DIR: &str = "tests/suites/";

/// Returns the stages that the changes since `base` can affect, and reports the others on standard error. Returns all
/// stages if in doubt. With `adds_subjects`, it also returns the stages whose subject has changed.
pub(super) fn select(
    stages: &[&'static Stage],
    base: &str,
    adds_subjects: bool,
) -> Vec<&'static Stage> {
    let files = changed_files(&workspace::root_dir(), base);
    let subjects = files
        .as_deref()
        .ok()
        .filter(|_| adds_subjects)
        .map(with_changed_subject)
        .unwrap_or_default();
    let mut names: BTreeSet<&str> = stages.iter().map(|stage| stage.name).collect();
    match files.and_then(|files| Graph::read()?.affected(&files)) {
        Ok(affected) => {
            let skipped: Vec<&str> = names
                .extract_if(.., |name| !affected.contains(name))
                .collect();
            eprintln!(
                "skipped by --changed: {}",
                if skipped.is_empty() {
                    "none".to_owned()
                } else {
                    skipped.join(", ")
                }
            );
        }
        Err(doubt) => eprintln!("skipped by --changed: none, because {doubt:#}"),
    }
    let added: Vec<&str> = subjects.difference(&names).copied().collect();
    if !added.is_empty() {
        eprintln!("added by --changed: {}", added.join(", "));
    }
    STAGES
        .iter()
        .filter(|stage| names.contains(stage.name) || added.contains(&stage.name))
        .collect()
}

fn with_changed_subject(files: &[String]) -> BTreeSet<&'static str> {
    let stages = STAGES
        .iter()
        .filter(|stage| files.iter().any(|file| has_prefix(file, stage.subject)));
    stages.map(|stage| stage.name).collect()
}

/// Returns the files that differ from the common ancestor of `base` and HEAD, including uncommitted and untracked ones.
fn changed_files(repository: &Path, base: &str) -> anyhow::Result<Vec<String>> {
    let git = |args: &[&str]| workspace::git(Command::new("git").current_dir(repository), args);
    let ancestor = git(&["merge-base", "--end-of-options", base, "HEAD"]).with_context(|| {
        format!("{base} is not a usable base (specify a commit or branch, as in `--changed main`)")
    })?;
    // A moved file affects the stages of both its paths.
    let tracked = git(&[
        "diff",
        "--name-only",
        "--no-renames",
        "-z",
        ancestor.trim(),
        "--",
    ])?;
    let untracked = git(&["ls-files", "--others", "--exclude-standard", "-z"])?;
    Ok(tracked
        .split_terminator('\0')
        .chain(untracked.split_terminator('\0'))
        .map(str::to_owned)
        .collect())
}

/// What a changed file is part of.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Change<'a> {
    /// Only the quick stages read the file.
    Quick,
    /// The file is in the [`Inputs::Files`] of a stage.
    File(&'a str),
    Package(&'a str),
    /// A top-level module of the end-to-end suites.
    SuiteModule(&'a str),
}

/// The dependencies between the parts of the workspace.
pub(super) struct Graph {
    packages: Vec<Package>,
    /// The source text of each top-level module of the end-to-end suites.
    suite_modules: BTreeMap<String, String>,
}

impl Graph {
    pub(super) fn read() -> anyhow::Result<Self> {
        let root = workspace::root_dir().join(SUITES_DIR);
        let mut suite_modules = BTreeMap::<String, String>::new();
        let mut paths = vec![root.clone()];
        while let Some(path) = paths.pop() {
            let unreadable = || format!("{} is unreadable", path.display());
            if path.is_dir() {
                for entry in std::fs::read_dir(&path).with_context(unreadable)? {
                    paths.push(entry.with_context(unreadable)?.path());
                }
            } else if path.extension().is_some_and(|extension| extension == "rs")
                && path != root.join("main.rs")
            {
                let module = top_module(&path.strip_prefix(&root)?.to_string_lossy()).to_owned();
                suite_modules
                    .entry(module)
                    .or_default()
                    .push_str(&std::fs::read_to_string(&path)?);
            }
        }
        Ok(Self {
            packages: workspace::packages()?,
            suite_modules,
        })
    }

    /// Returns the names of the stages that these files can affect. Fails if the effect of a file is unknown.
    fn affected(&self, files: &[String]) -> anyhow::Result<BTreeSet<&'static str>> {
        if let Some(file) = files.iter().find(|file| self.classify(file).is_none()) {
            bail!("{file} can affect any stage");
        }
        let is_affected = |stage: &&Stage| {
            stage.tier == Tier::Quick
                || self
                    .inputs(stage, files.iter().map(String::as_str))
                    .next()
                    .is_some()
        };
        Ok(STAGES
            .iter()
            .filter(is_affected)
            .map(|stage| stage.name)
            .collect())
    }

    /// Returns the files that can affect a stage, including each file whose effect is unknown.
    pub(super) fn inputs<'a>(
        &'a self,
        stage: &'a Stage,
        files: impl Iterator<Item = &'a str>,
    ) -> impl Iterator<Item = &'a str> {
        let mut known = BTreeMap::new();
        files.filter(move |file| match (stage.inputs, self.classify(file)) {
            (Inputs::Everything, _) | (_, None) => true,
            (Inputs::Code, _) => !is_page(file),
            (_, Some(change)) => {
                has_prefix(file, stage.subject)
                    || *known
                        .entry(change)
                        .or_insert_with(|| self.affects(change, stage))
            }
        })
    }

    fn classify<'a>(&'a self, file: &'a str) -> Option<Change<'a>> {
        // A manifest can change the features of any dependency, and xtask runs every stage.
        if file.ends_with("Cargo.toml") || file.starts_with("xtask/") {
            return None;
        }
        if has_prefix(file, &QUICK_FILES) {
            return Some(Change::Quick);
        }
        if STAGES.iter().any(
            |stage| matches!(stage.inputs, Inputs::Files(prefixes) if has_prefix(file, prefixes)),
        ) {
            return Some(Change::File(file));
        }
        if let Some(module) = file.strip_prefix(SUITES_DIR).map(top_module) {
            return self
                .suite_modules
                .contains_key(module)
                .then_some(Change::SuiteModule(module));
        }
        let path = workspace::root_dir().join(file);
        let containing = self
            .packages
            .iter()
            .filter(|package| path.starts_with(&package.directory));
        let package = containing.max_by_key(|package| package.directory.components().count())?;
        if let Ok(source) = path.strip_prefix(package.directory.join("src")) {
            let is_unit_test = source
                .iter()
                .any(|part| part == "tests" || part == "tests.rs");
            return Some(if is_unit_test {
                Change::Quick
            } else {
                Change::Package(&package.name)
            });
        }
        // A directory that contains several packages also has shared files, such as `tests/fixtures`.
        let nested = self
            .packages
            .iter()
            .filter(|other| other.directory.starts_with(&package.directory));
        (nested.count() == 1).then_some(Change::Package(&package.name))
    }

    fn affects(&self, change: Change<'_>, stage: &Stage) -> bool {
        match change {
            Change::Quick => false,
            Change::File(file) => match stage.inputs {
                Inputs::Everything | Inputs::Code => true,
                Inputs::Crates => false,
                Inputs::Files(prefixes) => has_prefix(file, prefixes),
                Inputs::BelayWithout(_) => file.starts_with(CHARTS),
            },
            Change::SuiteModule(module) => stage
                .suite()
                .is_some_and(|suite| self.modules_of(suite).contains(module)),
            Change::Package(package) => {
                let is_input = match stage.inputs {
                    Inputs::Everything | Inputs::Code | Inputs::Crates => true,
                    Inputs::Files(_) => false,
                    Inputs::BelayWithout(unused) => {
                        self.dependencies(vec![BELAY], unused).contains(package)
                    }
                };
                is_input
                    || stage
                        .suite()
                        .is_some_and(|suite| self.packages_of(suite).contains(package))
            }
        }
    }

    /// Returns the packages that a suite's test binary links.
    fn packages_of(&self, suite: &Suite) -> BTreeSet<&str> {
        let owners = self
            .packages
            .iter()
            .filter(|package| package.tests.iter().any(|test| test == suite.binary));
        let roots =
            owners.flat_map(|package| package.dev_dependencies.iter().chain([&package.name]));
        self.dependencies(roots.map(String::as_str).collect(), &[])
    }

    /// Returns `roots` and the packages that they depend on, without following dependencies on `excluded` packages.
    fn dependencies<'a>(&'a self, roots: Vec<&'a str>, excluded: &[&str]) -> BTreeSet<&'a str> {
        reachable(roots, |name| {
            let package = self.packages.iter().find(|package| package.name == name);
            let names = package
                .into_iter()
                .flat_map(|package| &package.dependencies)
                .map(String::as_str);
            names.filter(|name| !excluded.contains(name)).collect()
        })
    }

    /// Returns the modules with a suite's tests, and the modules that they can use. Every use of a module's item
    /// includes the text `module::`. Other paths can also match, which only selects more stages.
    fn modules_of(&self, suite: &Suite) -> BTreeSet<&str> {
        let prefixes = if suite.binary == SUITES {
            suite.prefixes
        } else {
            &[]
        };
        reachable(
            prefixes.iter().map(|prefix| top_module(prefix)).collect(),
            |module| {
                let source = self.suite_modules.get(module).map_or("", String::as_str);
                let modules = self.suite_modules.keys().map(String::as_str);
                modules
                    .filter(|other| source.contains(&format!("{other}::")))
                    .collect()
            },
        )
    }
}

/// A crate's own Markdown is not a page, because its doc comments can include it.
fn is_page(file: &str) -> bool {
    let is_markdown = Path::new(file)
        .extension()
        .is_some_and(|extension| extension == "md");
    is_markdown && (has_prefix(file, &["contributing/", "docs/"]) || !file.contains('/'))
}

fn has_prefix(file: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| file.starts_with(prefix))
}

/// Returns `cost` for `cost.rs`, `cost/order.rs` and `cost::order::`.
fn top_module(path: &str) -> &str {
    path.split(['.', '/', ':']).next().unwrap_or(path)
}

/// Returns `roots` and every node that can be reached from them.
fn reachable<'a>(
    mut roots: Vec<&'a str>,
    successors: impl Fn(&str) -> Vec<&'a str>,
) -> BTreeSet<&'a str> {
    let mut reached = BTreeSet::new();
    while let Some(node) = roots.pop() {
        if reached.insert(node) {
            roots.extend(successors(node));
        }
    }
    reached
}

#[cfg(test)]
mod tests;
