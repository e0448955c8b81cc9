//! Turns the selected stages into steps. A step is one process.

use std::process::Command;

use belay_test_programs::{NEEDS, Need};

use super::binaries::Binaries;
use super::schedule::CORE;
use super::selection::{Selected, Tests};
use super::stages::{BACKGROUND, Work};
use crate::workspace::{self, Executable};

pub(super) struct Step<'a> {
    pub(super) selected: &'a Selected,
    pub(super) name: String,
    /// How many steps its stage has.
    pub(super) steps_in_stage: usize,
    /// The average CPU use, in percent of one core.
    pub(super) load: usize,
    /// The tests that it runs. A step such as `lint` has none.
    pub(super) tests: Vec<String>,
    /// The test binary, or the stage's name for a step without tests.
    pub(super) target: String,
    pub(super) command: Command,
}

impl Step<'_> {
    /// Returns what identifies each of the step's tests within its stage. A step without tests has one ID.
    pub(super) fn ids(&self) -> Vec<String> {
        if self.tests.is_empty() {
            return vec![self.target.clone()];
        }
        self.tests
            .iter()
            .map(|test| id(&self.target, test))
            .collect()
    }
}

/// Returns a test's ID. It includes the binary, because the unit tests of two crates can have the same name.
pub(super) fn id(target: &str, test: &str) -> String {
    format!("{target} {test}")
}

pub(super) fn for_stages<'a>(
    selected: &[&'a Selected],
    binaries: &Binaries,
) -> anyhow::Result<Vec<Step<'a>>> {
    let mut all = Vec::new();
    for selected in selected {
        let mut steps = for_stage(selected, binaries)?;
        let (steps_in_stage, needs) = (steps.len(), Need::list(&selected.needs()));
        for step in &mut steps {
            step.steps_in_stage = steps_in_stage;
            step.command.env(NEEDS, &needs);
        }
        all.append(&mut steps);
    }
    Ok(all)
}

fn for_stage<'a>(selected: &'a Selected, binaries: &Binaries) -> anyhow::Result<Vec<Step<'a>>> {
    let stage = selected.stage;
    let check = |load, program: &std::ffi::OsStr, args: &[&str]| {
        let mut command = with_priority(program, load);
        command.args(args).current_dir(workspace::root_dir());
        let (name, target) = (stage.name.to_owned(), stage.name.to_owned());
        vec![Step {
            selected,
            name,
            steps_in_stage: 1,
            load,
            tests: Vec::new(),
            target,
            command,
        }]
    };
    let cargo = |load, args| check(load, workspace::cargo().get_program(), args);
    let selected_tests = |binary: &Executable, mut tests: Vec<String>| {
        tests.retain(|test| match &selected.tests {
            Tests::All => true,
            Tests::Containing(texts) => texts.iter().any(|text| test.contains(text)),
            Tests::Failed(ids) => ids.contains(&id(&binary.target, test)),
        });
        tests
    };
    let run_tests = |name, load, binary: &Executable, tests: Vec<String>| {
        let mut command = with_priority(binary.path.as_os_str(), load);
        command
            .current_dir(&binary.package)
            .envs(binaries.environment())
            .arg("--exact")
            .args(&tests);
        command.args((!selected.is_whole()).then_some("--show-output"));
        Step {
            selected,
            name,
            steps_in_stage: 1,
            load,
            tests,
            target: binary.target.clone(),
            command,
        }
    };
    let mut steps = Vec::new();
    match &stage.work {
        Work::Format => steps = cargo(CORE, &["fmt", "--all", "--check"]),
        Work::Lint => {
            steps = cargo(
                BACKGROUND,
                &[
                    "clippy",
                    "--workspace",
                    "--all-targets",
                    "--",
                    "--deny=warnings",
                ],
            );
        }
        Work::Doc => steps = cargo(BACKGROUND, &["test", "--workspace", "--doc"]),
        Work::Tool(tool, args) => steps = check(BACKGROUND, tool.binary()?.as_os_str(), args),
        Work::Image => steps = check(BACKGROUND, workspace::xtask().as_os_str(), &["image"]),
        Work::Unit => {
            let directory = selected.package.as_ref().map(|package| &package.directory);
            for binary in binaries
                .unit()
                .filter(|binary| Some(&binary.package) == directory)
            {
                let tests = selected_tests(binary, Binaries::list(binary)?);
                steps
                    .extend((!tests.is_empty()).then(|| {
                        run_tests(format!("unit-{}", binary.target), CORE, binary, tests)
                    }));
            }
        }
        Work::Suite(suite) => {
            let (binary, tests) = binaries.suite(stage.name, suite)?;
            let tests = selected_tests(binary, tests);
            // Without any name, libtest would run all tests of the binary.
            for shard in 0..suite.shards.min(tests.len()) {
                let name = if suite.shards == 1 {
                    stage.name.to_owned()
                } else {
                    format!("{}-{}", stage.name, shard + 1)
                };
                let shard_tests = tests
                    .iter()
                    .skip(shard)
                    .step_by(suite.shards)
                    .cloned()
                    .collect();
                let mut step = run_tests(name, suite.load, binary, shard_tests);
                // The control plane, kubectl and Helm use less CPU if Go collects garbage less often.
                step.command
                    .arg(format!("--test-threads={}", suite.threads))
                    .env("GOGC", "300");
                steps.push(step);
            }
        }
    }
    Ok(steps)
}

/// Returns a command for the program. A background step gets the lowest priority.
fn with_priority(program: &std::ffi::OsStr, load: usize) -> Command {
    if load != BACKGROUND {
        return Command::new(program);
    }
    let mut command = Command::new("nice");
    command.args(["-n", "19"]).arg(program);
    command
}
