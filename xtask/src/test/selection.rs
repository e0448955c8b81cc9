//! Decides from the flags which stages and tests a run includes.

use anyhow::{bail, ensure};
use belay_test_programs::Need;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use super::changes::{affected_packages, changed_files, is_page};
use super::stages::{self, ORACLES, Run, STAGES, SUITES, Stage, Tier, Work};
use super::steps::Step;
use crate::workspace::{self, Package};

#[derive(Args)]
pub(super) struct SelectionArgs {
    /// Run only these stages. --all --list prints their names.
    #[arg(value_delimiter = ',')]
    stages: Vec<String>,
    /// Run only format, lint and unit tests. They need no cluster and no Go.
    #[arg(long, conflicts_with_all = ["extended", "all", "stages"])]
    quick: bool,
    /// Run only the stages that CI runs after the default ones. They need Go, Chromium and the repository's history.
    #[arg(long, conflicts_with_all = ["all", "stages"])]
    extended: bool,
    /// The release run: every stage, with the newest Kubernetes and the real oracles.
    #[arg(long)]
    all: bool,
    /// Run only the quick stages for the changes since this commit or branch, and print the suites that test those files.
    #[arg(long, value_name = "BASE", num_args = 0..=1, default_missing_value = "origin/main", value_parser = NonEmptyStringValueParser::new(), conflicts_with_all = ["extended", "all", "stages"])]
    changed: Option<String>,
    /// Run only the tests whose name contains this text. Can be repeated. Without a stage or another flag, it searches all
    /// end-to-end suites.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    filter: Vec<String>,
    /// Do not run these stages. Separate several with commas.
    #[arg(long, value_name = "STAGE", value_delimiter = ',')]
    skip: Vec<String>,
}

/// What a run includes.
#[derive(Debug)]
pub(super) struct Selection {
    pub(super) selected: Vec<Selected>,
    /// The stages that test the changed files, but that `--changed` does not run.
    pub(super) suggested: Vec<&'static str>,
}

/// A stage, and how this run runs it.
#[derive(Debug)]
pub(super) struct Selected {
    pub(super) stage: &'static Stage,
    /// The crate whose unit tests run. The stage `unit` is selected once for each crate.
    pub(super) package: Option<Package>,
    /// Whether it runs as in the release run.
    pub(super) is_release: bool,
    /// If there are any, only the tests whose name contains one of these texts run.
    pub(super) filter: Vec<String>,
}

impl Selected {
    /// Returns all tests of a stage, as CI runs them.
    pub(super) fn whole(stage: &'static Stage) -> Self {
        Self {
            stage,
            package: None,
            is_release: false,
            filter: Vec::new(),
        }
    }

    /// Returns every stage, with `unit` once for each crate.
    fn every(packages: &[Package]) -> Vec<Self> {
        let mut every = Vec::new();
        for stage in STAGES {
            if matches!(stage.work, Work::Unit) {
                every.extend(packages.iter().map(|package| Self {
                    package: Some(package.clone()),
                    ..Self::whole(stage)
                }));
            } else {
                every.push(Self::whole(stage));
            }
        }
        every
    }

    pub(super) fn is_whole(&self) -> bool {
        self.filter.is_empty()
    }

    pub(super) fn includes(&self, test: &str) -> bool {
        self.is_whole() || self.filter.iter().any(|text| test.contains(text))
    }

    /// Returns what the stage's tests can request.
    pub(super) fn needs(&self) -> Vec<Need> {
        let mut needs = self.stage.needs.to_vec();
        match self.stage.suite() {
            Some(suite) if suite.binary == ORACLES => {
                // Only the default cases are recorded.
                let is_live =
                    |name: &str| name == "UPDATE_GOLDEN" || name.starts_with("BELAY_ORACLE_");
                let has_variable =
                    std::env::vars_os().any(|(name, _)| name.to_str().is_some_and(is_live));
                needs.extend((self.is_release || has_variable).then_some(Need::Oracles));
            }
            Some(_) if needs.contains(&Need::OldestKubernetes) => {}
            // The default stages stay on the prebuilt control plane, so the release run covers both versions.
            Some(_) if self.is_release && !Run::Default.includes(self.stage.tier) => {
                needs.push(Need::NewestKubernetes);
            }
            _ => {}
        }
        needs.sort_unstable();
        needs.dedup();
        needs
    }
}

impl SelectionArgs {
    fn run(&self) -> Run {
        match (self.quick, self.extended, self.all) {
            (true, ..) => Run::Quick,
            (_, true, _) => Run::Extended,
            (.., true) => Run::All,
            _ => Run::Default,
        }
    }

    pub(super) fn select(&self) -> anyhow::Result<Selection> {
        stages::ensure_known(self.stages.iter().chain(&self.skip))?;
        // `--skip a b` would otherwise run only `b`.
        if let Some(name) = self
            .skip
            .iter()
            .find(|name| !self.stages.is_empty() && !self.stages.contains(name))
        {
            bail!(
                "--skip {name} has no effect on the listed stages; to skip several stages, separate them with commas"
            );
        }

        // The oracles would answer from the recordings, and the other tests would compare nothing.
        ensure!(
            !self.all || std::env::var_os("UPDATE_GOLDEN").is_none(),
            "the release run must compare the generated files; unset UPDATE_GOLDEN"
        );

        let packages = workspace::packages()?;
        let mut selection = if let Some(base) = &self.changed {
            let files = changed_files(&workspace::root_dir(), base)?;
            self.for_changes(&packages, &files)
        } else {
            Selection {
                selected: self.by_stage_flags(&packages),
                suggested: Vec::new(),
            }
        };

        let selected = &mut selection.selected;
        if selected.is_empty() {
            eprintln!("no stage to run, because the changes affect none");
            return Ok(selection);
        }
        selected.retain(|one| !self.skip.iter().any(|name| name == one.stage.name));
        ensure!(!selected.is_empty(), "--skip leaves no stage to run");
        selected.retain(|one| {
            self.filter.is_empty() || matches!(one.stage.work, Work::Unit | Work::Suite(_))
        });
        ensure!(
            !selected.is_empty(),
            "--filter applies only to `unit` and to test suites; select one, or remove --filter"
        );
        Ok(selection)
    }

    fn by_stage_flags(&self, packages: &[Package]) -> Vec<Selected> {
        let run = self.run();
        let searches_all_suites =
            !self.filter.is_empty() && run == Run::Default && self.changed.is_none();
        let is_wanted = |stage: &Stage| {
            if !self.stages.is_empty() {
                self.stages.iter().any(|name| name == stage.name)
            } else if searches_all_suites {
                stage.suite().is_some_and(|suite| suite.binary == SUITES)
            } else {
                run.includes(stage.tier)
            }
        };

        let mut selected = Selected::every(packages);
        selected.retain(|one| is_wanted(one.stage));
        for one in &mut selected {
            one.is_release = self.all;
            one.filter.clone_from(&self.filter);
        }
        selected
    }

    /// Selects the stages for `--changed`.
    fn for_changes(&self, packages: &[Package], files: &[String]) -> Selection {
        let affected = affected_packages(packages, files);
        let has_code = !files.iter().all(|file| is_page(file));

        let mut selected = self.by_stage_flags(packages);
        selected.retain(|one| match (one.stage.tier, &one.package) {
            (_, Some(package)) => affected.contains(&*package.name),
            (Tier::Quick, None) => has_code,
            (Tier::Chart, None) => one.stage.tests_any_of(files),
            (Tier::Default | Tier::Extended | Tier::Release, None) => false,
        });

        let running = stage_names(&selected);
        let suggested = STAGES
            .iter()
            .filter(|stage| stage.tests_any_of(files) && !running.contains(&stage.name))
            .map(|stage| stage.name)
            .collect();
        Selection {
            selected,
            suggested,
        }
    }

    pub(super) fn print_skipped(&self) {
        if !self.skip.is_empty() {
            println!("skipped by --skip: {}", self.skip.join(", "));
        }
    }
}

/// Returns the name of each selected stage once.
pub(super) fn stage_names<'a>(
    selected: impl IntoIterator<Item = &'a Selected>,
) -> Vec<&'static str> {
    let mut names: Vec<_> = selected.into_iter().map(|one| one.stage.name).collect();
    names.dedup();
    names
}

/// Fails if a filter matches no test. The run would pass without running anything.
pub(super) fn ensure_tests_exist(selected: &[&Selected], steps: &[Step<'_>]) -> anyhow::Result<()> {
    for text in selected.iter().flat_map(|one| &one.filter) {
        let mut tests = steps.iter().flat_map(|step| &step.tests);
        ensure!(
            tests.any(|test| test.contains(text)),
            "no test has {text:?} in its name; specify its stage, as in `cargo xtask test unit --filter TEXT`. The \
             searched stages are {}",
            stage_names(selected.iter().copied()).join(", ")
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests;
