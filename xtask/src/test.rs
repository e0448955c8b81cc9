//! `cargo xtask test`: runs the stages that find mistakes fastest first, and then all others concurrently.

mod binaries;
mod changes;
mod processes;
pub(crate) mod programs;
mod runner;
mod selection;
mod stages;
mod steps;

use std::num::NonZero;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use belay_test_programs::which;
use clap::Args;

use self::binaries::Binaries;
use self::runner::Runner;
use self::selection::{Selected, Selection, SelectionArgs};
use self::stages::{Stage, Tier, Work};
use crate::{packages, workspace};

#[derive(Args)]
pub(crate) struct TestArgs {
    #[command(flatten)]
    selection: SelectionArgs,
    /// Run the remaining stages after a stage has failed.
    #[arg(long)]
    keep_going: bool,
    /// Print the names of the selected stages, and do not run them. With --filter, these are the stages to search.
    #[arg(long)]
    list: bool,
    /// Run this many stages concurrently. The default depends on the cores and on the stages.
    #[arg(long, short, value_name = "N")]
    jobs: Option<NonZero<usize>>,
}

pub(crate) fn run(args: &TestArgs) -> anyhow::Result<()> {
    let Selection {
        selected,
        suggested,
    } = args.selection.select()?;
    if args.list {
        for name in selection::stage_names(&selected) {
            println!("{name}");
        }
        return Ok(());
    }

    let started = Instant::now();
    // A filter decides which stages run only after the build.
    ensure_requirements(
        selected
            .iter()
            .filter(|selected| selected.is_whole())
            .map(|selected| selected.stage),
    )?;
    let jobs = args
        .jobs
        .map_or_else(|| default_jobs(&selected), usize::from);
    let runner = Runner::new(
        workspace::target_dir()?.join("xtask"),
        jobs,
        args.keep_going,
    )?;
    run_stages(&runner, &selected)?;

    let leftover_check = processes::ensure_none_left();
    let time = started.elapsed();
    let totals = runner.finish();
    println!("{} passed, {} failed", totals.passed, totals.failed);
    args.selection.print_skipped();
    if !suggested.is_empty() {
        println!(
            "these suites test the changed files, and did not run:\n    cargo xtask test {}",
            suggested.join(" ")
        );
    }
    println!(
        "finished in {} min {} s",
        time.as_secs() / 60,
        time.as_secs() % 60
    );
    if !totals.failed_steps.is_empty() {
        leftover_check.unwrap_or_else(|error| eprintln!("{error:#}"));
        anyhow::bail!("failed: {}", totals.failed_steps.join(", "));
    }
    leftover_check
}

/// The default suites often wait. Three of the others overload two cores, so that API requests time out.
fn default_jobs(selected: &[Selected]) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let is_heavy =
        |selected: &Selected| matches!(selected.stage.tier, Tier::Extended | Tier::Release);
    if selected.iter().any(is_heavy) {
        cores
    } else {
        cores + cores / 2
    }
}

/// Checks what the stages need from the machine, so that a run fails or asks before it has spent much time.
fn ensure_requirements<'a>(stages: impl IntoIterator<Item = &'a Stage>) -> anyhow::Result<()> {
    let ensure = |stage: &Stage| {
        ensure!(!stage.needs_root || packages::is_root()?, "it needs root");
        ensure!(
            !stage.needs_micromamba() || which("micromamba").is_some(),
            "it needs micromamba in $PATH, to install programs from conda-forge"
        );
        stage
            .package
            .as_ref()
            .map_or(Ok(()), packages::Package::ensure)
    };
    stages.into_iter().try_for_each(|stage| {
        ensure(stage).with_context(|| {
            format!(
                "cannot run the stage {0} (skip it with --skip {0})",
                stage.name
            )
        })
    })
}

fn run_stages(runner: &Runner, selected: &[Selected]) -> anyhow::Result<()> {
    let (format, others): (Vec<_>, Vec<_>) = selected
        .iter()
        .partition(|one| matches!(one.stage.work, Work::Format));
    runner.run(steps::for_stages(&format, &Binaries::default())?);
    if runner.has_stopped() {
        return Ok(());
    }

    let Some(binaries) = Binaries::build(&others, runner)? else {
        return Ok(());
    };
    let steps = steps::for_stages(&others, &binaries)?;
    selection::ensure_tests_exist(&others, &steps)?;
    ensure_requirements(steps.iter().map(|step| step.selected.stage))?;

    let (unit, rest): (Vec<_>, Vec<_>) = steps
        .into_iter()
        .partition(|step| matches!(step.selected.stage.work, Work::Unit));
    runner.run(unit);
    if runner.has_stopped() {
        return Ok(());
    }

    // The programs are built before the suites start, because a compiler would slow down the control planes.
    if let Some(mut command) = programs::command(rest.iter().map(|step| step.selected))
        && !runner.prepare("programs", &mut command)
    {
        return Ok(());
    }
    runner.run(rest);
    Ok(())
}
