//! Decides which files can affect a stage, for `--changed` and for reusing a pass.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::stages::{CHARTS, Inputs, STAGES, SUITES, Stage, Suite};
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

/// The prefixes of the files that configure the build of every crate.
const BUILD_FILES: [&str; 3] = [".cargo/", "Cargo.lock", "Cargo.toml"];

/// The files that `belay-api` includes, so they also affect its dependents.
const CHART_FILES: &str = "charts/belay/files/";

/// Each crate whose tests read other files outside its directory, and the prefixes of those files. The tests of `belay`
/// read every file, and those of `xtask` every file that is not a page.
const OUTSIDE_FILES: [(&str, &[&str]); 9] = [
    ("belay-decide", &["charts/belay/files/presets/"]),
    ("belay-e2e", &[CHARTS]),
    (
        "belay-inspect",
        &["docs/examples/upgrade-cluster.yaml", "tests/fixtures/"],
    ),
    ("belay-oracles", &["crates/simulate/src/model/prices/"]),
    ("belay-planner", &["tests/fixtures/"]),
    ("belay-report", &["tests/suites/page/pages/"]),
    ("belay-test-programs", &["tests/go/"]),
    (
        "belay-webhook",
        &["crates/webhook-server/src/tests/", "tests/fixtures/"],
    ),
    ("xtask", &["contributing/benchmarks.md"]),
];

/// The directory of the end-to-end suites.
const SUITES_DIR: &str = "tests/suites/";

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
        for path in rust_files(&root)? {
            if path == root.join("main.rs") {
                continue;
            }
            let module = top_module(&path.strip_prefix(&root)?.to_string_lossy()).to_owned();
            let source = std::fs::read_to_string(&path)
                .with_context(|| format!("{} is unreadable", path.display()))?;
            // The harness's paths would otherwise look like uses of the module `e2e`.
            let source = source.replace("belay_e2e::", "");
            suite_modules.entry(module).or_default().push_str(&source);
        }
        Ok(Self {
            packages: workspace::packages()?,
            suite_modules,
        })
    }

    pub(super) fn packages(&self) -> &[Package] {
        &self.packages
    }

    /// Returns the files that can affect a stage, including each file whose effect is unknown. `package` is set for
    /// the unit tests of one crate.
    pub(super) fn inputs<'a>(
        &self,
        stage: &Stage,
        package: Option<&Package>,
        files: impl Iterator<Item = &'a str>,
    ) -> Vec<&'a str> {
        match (stage.inputs, package) {
            (Inputs::UnitTests, Some(package)) => return self.unit_test_inputs(package, files),
            (Inputs::Code, _) => return files.filter(|file| !is_page(file)).collect(),
            _ => {}
        }

        let mut known = BTreeMap::new();
        let mut is_input = |file: &'a str| {
            let Some(change) = self.classify(file) else {
                return true;
            };
            has_prefix(file, stage.subject)
                || *known
                    .entry(change)
                    .or_insert_with(|| self.affects(change, stage))
        };
        files.filter(|file| is_input(file)).collect()
    }

    fn unit_test_inputs<'a>(
        &self,
        package: &Package,
        files: impl Iterator<Item = &'a str>,
    ) -> Vec<&'a str> {
        let linked = self.linked_by_tests(package);
        let mut prefixes = BUILD_FILES.to_vec();
        if linked.contains("belay-api") {
            prefixes.push(CHART_FILES);
        }
        for (name, outside_files) in OUTSIDE_FILES {
            if name == package.name {
                prefixes.extend(outside_files);
            }
        }

        let is_linked = |file: &str| {
            self.owner(file).is_some_and(|owner| {
                owner.name == package.name
                    || (linked.contains(owner.name.as_str()) && !is_unit_test(file))
            })
        };
        let is_input = |file: &&str| match package.name.as_str() {
            BELAY => true,
            "xtask" if !is_page(file) => true,
            _ => has_prefix(file, &prefixes) || is_linked(file),
        };
        files.filter(is_input).collect()
    }

    /// Returns the innermost package whose directory contains the file.
    fn owner(&self, file: &str) -> Option<&Package> {
        let path = workspace::root_dir().join(file);
        self.packages
            .iter()
            .filter(|package| path.starts_with(&package.directory))
            .max_by_key(|package| package.directory.components().count())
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
        if is_unit_test(file) {
            return Some(Change::Quick);
        }
        let package = self.owner(file)?;
        let path = workspace::root_dir().join(file);
        if path.starts_with(package.directory.join("src")) {
            return Some(Change::Package(&package.name));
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
                Inputs::Files(prefixes) => has_prefix(file, prefixes),
                Inputs::BelayWithout(_) => file.starts_with(CHARTS),
                _ => false,
            },
            Change::SuiteModule(module) => stage
                .suite()
                .is_some_and(|suite| self.modules_of(suite).contains(module)),
            Change::Package(package) => {
                let is_input = match stage.inputs {
                    Inputs::Crates => true,
                    Inputs::BelayWithout(unused) => {
                        self.dependencies(vec![BELAY], unused).contains(package)
                    }
                    _ => false,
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
        owners
            .flat_map(|package| self.linked_by_tests(package))
            .collect()
    }

    /// Returns a package and the packages that its tests link.
    fn linked_by_tests<'a>(&'a self, package: &'a Package) -> BTreeSet<&'a str> {
        let roots = package.dev_dependencies.iter().chain([&package.name]);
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

/// Returns the Rust files below a directory.
fn rust_files(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let unreadable = || format!("{} is unreadable", directory.display());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory).with_context(unreadable)? {
        let path = entry.with_context(unreadable)?.path();
        if path.is_dir() {
            files.extend(rust_files(&path)?);
        } else if path.is_file() && path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    Ok(files)
}

/// A crate's own Markdown is not a page, because its doc comments can include it.
fn is_page(file: &str) -> bool {
    let is_markdown = Path::new(file)
        .extension()
        .is_some_and(|extension| extension == "md");
    is_markdown && (has_prefix(file, &["contributing/", "docs/"]) || !file.contains('/'))
}

fn is_unit_test(file: &str) -> bool {
    let mut below_sources = file.split('/').skip_while(|part| *part != "src");
    below_sources.any(|part| part == "tests" || part == "tests.rs")
}

pub(super) fn has_prefix(file: &str, prefixes: &[&str]) -> bool {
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
