//! Decides from the flags which stages and tests a run includes.

use std::collections::BTreeSet;

use anyhow::{bail, ensure};
use belay_test_programs::Need;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use super::changes::changed_files;
use super::inputs::{Graph, has_prefix};
use super::results::Results;
use super::stages::{self, ORACLES, Run, STAGES, SUITES, Stage, Tier, Work};
use super::steps::Step;
use crate::workspace::{self, Package};

#[derive(Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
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
    /// The release run: every stage, with the newest Kubernetes and the real oracles. It does not repeat a stage that has
    /// passed with the same inputs.
    #[arg(long)]
    all: bool,
    /// Run only the quick stages for the changes since this commit or branch, and print the affected suites. With --all
    /// or --extended, run each of their stages that is affected. It does not repeat a stage that has passed with the same inputs.
    #[arg(long, value_name = "BASE", num_args = 0..=1, default_missing_value = "origin/main", value_parser = NonEmptyStringValueParser::new(), conflicts_with = "stages")]
    changed: Option<String>,
    /// Run only the tests that have failed and have not passed since.
    #[arg(long, conflicts_with_all = ["quick", "extended", "all", "stages", "changed", "filter"])]
    failed: bool,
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
    /// The stages that the changes can affect, but that `--changed` does not run.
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
    pub(super) tests: Tests,
}

/// Which tests of a stage run.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Tests {
    All,
    /// The tests whose name contains one of these texts.
    Containing(Vec<String>),
    /// The tests with these IDs (see [`Step::ids`]).
    Failed(BTreeSet<String>),
}

impl Selected {
    /// Returns all tests of a stage, as CI runs them.
    pub(super) fn whole(stage: &'static Stage) -> Self {
        Self {
            stage,
            package: None,
            is_release: false,
            tests: Tests::All,
        }
    }

    /// Returns every stage, with `unit` once for each crate.
    pub(super) fn every(graph: &Graph) -> Vec<Self> {
        let mut every = Vec::new();
        for stage in STAGES {
            if matches!(stage.work, Work::Unit) {
                every.extend(graph.packages().iter().map(|package| Self {
                    package: Some(package.clone()),
                    ..Self::whole(stage)
                }));
            } else {
                every.push(Self::whole(stage));
            }
        }
        every
    }

    /// Returns the name under which its result is stored.
    pub(super) fn name(&self) -> String {
        match &self.package {
            Some(package) => format!("{}-{}", self.stage.name, package.name),
            None => self.stage.name.to_owned(),
        }
    }

    /// Returns the files that can affect its result.
    pub(super) fn inputs<'a>(
        &self,
        graph: &Graph,
        files: impl Iterator<Item = &'a str>,
    ) -> Vec<&'a str> {
        graph.inputs(self.stage, self.package.as_ref(), files)
    }

    pub(super) fn is_whole(&self) -> bool {
        self.tests == Tests::All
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

    pub(super) fn select(&self, results: &Results) -> anyhow::Result<Selection> {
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

        let mut selection = if self.failed {
            Selection {
                selected: failed(results)?,
                suggested: Vec::new(),
            }
        } else if let Some(base) = &self.changed {
            let files = changed_files(&workspace::root_dir(), base)
                .inspect_err(|error| eprintln!("treating every file as changed, because {error:#}"))
                .ok();
            self.for_changes(results.graph(), files.as_deref())
        } else {
            Selection {
                selected: self.by_stage_flags(results.graph()),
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

    fn reuses_passes(&self) -> bool {
        self.all || self.changed.is_some()
    }

    /// Removes the stages that do not have to be repeated.
    pub(super) fn resume(
        &self,
        selected: &mut Vec<Selected>,
        results: &Results,
    ) -> anyhow::Result<()> {
        // The oracles would answer from the recordings, and the other tests would compare nothing.
        ensure!(
            !self.all || std::env::var_os("UPDATE_GOLDEN").is_none(),
            "the release run must compare the generated files; unset UPDATE_GOLDEN"
        );
        let has_passed =
            |one: &mut Selected| self.reuses_passes() && one.is_whole() && results.has_passed(one);
        let passed: Vec<_> = selected
            .extract_if(.., has_passed)
            .map(|one| one.name())
            .collect();
        if !passed.is_empty() {
            println!("passed with the same inputs: {}", passed.join(", "));
            println!(
                "to repeat these stages, delete {}",
                results.path().display()
            );
        }
        Ok(())
    }

    fn by_stage_flags(&self, graph: &Graph) -> Vec<Selected> {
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

        let mut selected = Selected::every(graph);
        selected.retain(|one| is_wanted(one.stage));
        for one in &mut selected {
            one.is_release = self.all;
            if !self.filter.is_empty() {
                one.tests = Tests::Containing(self.filter.clone());
            }
        }
        selected
    }

    /// Selects the stages for `--changed`. `files` is `None` if any file can have changed.
    fn for_changes(&self, graph: &Graph, files: Option<&[String]>) -> Selection {
        let is_affected = |one: &Selected| {
            files.is_none_or(|files| {
                !one.inputs(graph, files.iter().map(String::as_str))
                    .is_empty()
            })
        };
        let is_subject = |one: &Selected| {
            files.is_none_or(|files| files.iter().any(|file| has_prefix(file, one.stage.subject)))
        };

        let mut selected = self.by_stage_flags(graph);
        selected.retain(is_affected);
        if self.run() == Run::Default {
            selected.retain(|one| match one.stage.tier {
                Tier::Quick => true,
                Tier::Chart => is_subject(one),
                Tier::Default | Tier::Extended | Tier::Release => false,
            });
        }

        // Almost every change can affect the release run's stages, which take hours together.
        let running = stage_names(&selected);
        let suggested = STAGES
            .iter()
            .filter(|stage| stage.tier != Tier::Quick && !running.contains(&stage.name))
            .map(Selected::whole)
            .filter(|one| is_affected(one) && (one.stage.tier != Tier::Release || is_subject(one)))
            .map(|one| one.stage.name)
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

/// Fails if a filter matches no test, or a failed test no longer exists. The run would pass without running them.
pub(super) fn ensure_tests_exist(selected: &[&Selected], steps: &[Step<'_>]) -> anyhow::Result<()> {
    for one in selected {
        match &one.tests {
            Tests::All => {}
            Tests::Containing(texts) => {
                for text in texts {
                    ensure!(
                        steps
                            .iter()
                            .flat_map(|step| &step.tests)
                            .any(|test| test.contains(text)),
                        "no test has {text:?} in its name; specify its stage, as in `cargo xtask test unit --filter TEXT`. \
                         The searched stages are {}",
                        stage_names(selected.iter().copied()).join(", ")
                    );
                }
            }
            Tests::Failed(ids) => {
                let existing: BTreeSet<String> = steps.iter().flat_map(Step::ids).collect();
                if let Some(missing) = ids.difference(&existing).next() {
                    bail!(
                        "the failed test {missing} no longer exists; run `cargo xtask test {}`",
                        one.stage.name
                    );
                }
            }
        }
    }
    Ok(())
}

fn failed(results: &Results) -> anyhow::Result<Vec<Selected>> {
    let failed = Selected::every(results.graph())
        .into_iter()
        .filter_map(|one| {
            let failure = results.failure(&one.name())?;
            Some(Selected {
                is_release: failure.is_release,
                tests: Tests::Failed(failure.ids),
                ..one
            })
        });
    let failed: Vec<_> = failed.collect();
    ensure!(
        !failed.is_empty(),
        "no failed test is recorded in {}; run without --failed",
        results.path().display()
    );
    Ok(failed)
}

#[cfg(test)]
mod tests;
