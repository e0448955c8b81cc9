//! `cargo xtask programs`: downloads or builds what test stages run. A test run calls it as a process, so that it has
//! a log like any other step.

use std::collections::BTreeSet;
use std::process::Command;

use belay_test_programs::{Need, Programs};
use clap::Args;

use super::selection::Selected;
use super::stages::{self, ORACLES, STAGES, Work};
use crate::workspace;

#[derive(Args)]
pub(crate) struct ProgramsArgs {
    /// The stages, as `cargo xtask test --list` prints them.
    #[arg(value_delimiter = ',', required_unless_present = "all")]
    stages: Vec<String>,
    /// Prepare this stage for the release run. Can be repeated.
    #[arg(long, value_name = "STAGE", value_delimiter = ',')]
    all: Vec<String>,
}

/// Returns the command that prepares these stages, or `None` if they run only Cargo.
pub(super) fn command<'a>(selected: impl Iterator<Item = &'a Selected>) -> Option<Command> {
    let selected = selected.filter(|one| matches!(one.stage.work, Work::Suite(_) | Work::Tool(..)));
    let args: BTreeSet<String> = selected
        .map(|one| {
            format!(
                "{}{}",
                if one.is_release { "--all=" } else { "" },
                one.stage.name
            )
        })
        .collect();
    let mut command = Command::new(workspace::xtask());
    command.arg("programs").args(&args);
    (!args.is_empty()).then_some(command)
}

pub(crate) fn run(args: &ProgramsArgs) -> anyhow::Result<()> {
    stages::ensure_known(args.stages.iter().chain(&args.all))?;
    let mut needs = BTreeSet::new();
    for stage in STAGES {
        let is_release = args.all.iter().any(|name| name == stage.name);
        if !is_release && !args.stages.iter().any(|name| name == stage.name) {
            continue;
        }
        let stage_needs = Selected {
            is_release,
            ..Selected::whole(stage)
        }
        .needs();
        match &stage.work {
            Work::Tool(tool, _) => drop(tool.ensure()?),
            Work::Suite(suite)
                if suite.binary != ORACLES && !stage_needs.contains(&Need::NewestKubernetes) =>
            {
                Programs::ensure()?;
            }
            _ => {}
        }
        needs.extend(stage_needs);
    }
    needs.into_iter().try_for_each(Need::prepare)
}
