//! `cargo xtask test`: runs the stages that find mistakes fastest first, and then all others concurrently.

mod binaries;
mod changes;
mod cpu;
mod inputs;
mod processes;
pub(crate) mod programs;
mod results;
mod runner;
mod schedule;
mod selection;
mod stages;
mod steps;
mod times;

use std::time::Instant;

use anyhow::{Context as _, ensure};
use belay_test_programs::which;
use clap::Args;

use self::binaries::Binaries;
use self::results::Results;
use self::runner::Runner;
use self::schedule::{Job, Limits};
use self::selection::{Selected, Selection, SelectionArgs};
use self::stages::{Stage, Work};
use self::steps::Step;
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
    /// Schedule the stages for this many cores. The default is all cores.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    cores: Option<u16>,
}

pub(crate) fn run(args: &TestArgs) -> anyhow::Result<()> {
    let directory = workspace::target_dir()?.join("xtask");
    let results = Results::open(&directory)?;
    let Selection {
        mut selected,
        suggested,
    } = args.selection.select(&results)?;
    if args.list {
        for name in selection::stage_names(&selected) {
            println!("{name}");
        }
        return Ok(());
    }

    args.selection.resume(&mut selected, &results)?;
    let started = Instant::now();
    // A filter decides which stages run only after the build.
    ensure_requirements(
        selected
            .iter()
            .filter(|selected| selected.is_whole())
            .map(|selected| selected.stage),
    )?;
    let runner = Runner::new(directory)?;
    run_stages(&runner, &results, &selected, args)?;
    let leftover_check = processes::ensure_none_left();
    let time = started.elapsed();
    let totals = runner.finish(time);
    print!("{}", times::summary(&totals.times));
    println!("{} passed, {} failed", totals.passed, totals.failed);
    args.selection.print_skipped();
    if !suggested.is_empty() {
        println!(
            "the changes can also affect these suites, which did not run:\n    cargo xtask test {}",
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

fn run_stages(
    runner: &Runner,
    results: &Results,
    selected: &[Selected],
    args: &TestArgs,
) -> anyhow::Result<()> {
    let cores = args.cores.map_or_else(
        || std::thread::available_parallelism().map_or(1, usize::from),
        usize::from,
    );
    let run_phase = |steps: Vec<Step<'_>>, limits: Limits| {
        let jobs = steps
            .into_iter()
            .map(|step| job(runner, results, step))
            .collect();
        schedule::run(jobs, limits, &mut cpu::Meter::default(), args.keep_going) || args.keep_going
    };
    let (format, others): (Vec<_>, Vec<_>) = selected
        .iter()
        .partition(|one| matches!(one.stage.work, Work::Format));
    if !run_phase(
        steps::for_stages(&format, &Binaries::default())?,
        Limits::fixed(cores),
    ) {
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
    if !run_phase(unit, Limits::fixed(cores)) {
        return Ok(());
    }
    // The programs are built before the suites start, because a compiler would slow down the control planes.
    if let Some(mut command) = programs::command(rest.iter().map(|step| step.selected))
        && !runner.prepare(times::PROGRAMS, &mut command)
    {
        return Ok(());
    }
    run_phase(rest, Limits::measured(cores));
    Ok(())
}

fn job<'a>(runner: &'a Runner, results: &'a Results, mut step: Step<'a>) -> Job<'a> {
    let load = step.load;
    let run = move || {
        let outcome = runner.step(step.selected.stage.name, &step.name, &mut step.command);
        results.record(&step, &outcome);
        outcome.has_passed
    };
    Job {
        load,
        run: Box::new(run),
    }
}
