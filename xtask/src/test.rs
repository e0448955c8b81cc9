//! `cargo xtask test`: runs the stages that find mistakes fastest first, and then all others concurrently.

mod binaries;
mod processes;
mod runner;
mod schedule;
mod stages;

use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use belay_test_programs::{self as programs, released};
use clap::Args;

use self::binaries::Binaries;
use self::runner::{Log, Runner};
use self::schedule::Job;
use self::stages::{Stage, Tier, Work};
use crate::{image, packages, tools, workspace};

/// The load of a job that keeps one core busy.
const CORE: usize = 100;

#[derive(Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct TestArgs {
    /// Run only these stages. --all --list prints their names.
    #[arg(value_delimiter = ',')]
    stages: Vec<String>,
    /// Run only format, lint and unit tests. They need no cluster and no Go.
    #[arg(long, conflicts_with_all = ["all", "stages"])]
    quick: bool,
    /// Also test the image, the soak, real timeouts, Argo Rollouts and the upgrade from the first release.
    #[arg(long)]
    all: bool,
    /// Do not run this stage. Can be repeated.
    #[arg(long, value_name = "STAGE", value_delimiter = ',')]
    skip: Vec<String>,
    /// Run the remaining stages after a stage has failed.
    #[arg(long)]
    keep_going: bool,
    /// Print the names of the selected stages, and do not run them.
    #[arg(long)]
    list: bool,
    /// Schedule the stages for this many cores. The default is all cores.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    cores: Option<u16>,
}

impl TestArgs {
    fn tier(&self) -> Tier {
        match (self.quick, self.all) {
            (true, _) => Tier::Quick,
            (_, true) => Tier::All,
            _ => Tier::Default,
        }
    }
}

pub(crate) fn run(args: &TestArgs) -> anyhow::Result<()> {
    let stages = stages::select(args.tier(), &args.stages, &args.skip)?;
    if args.list {
        println!("{}", stages.iter().map(|stage| stage.name).collect::<Vec<_>>().join("\n"));
        return Ok(());
    }
    let started = Instant::now();
    for stage in &stages {
        let name = stage.name;
        ensure_requirements(stage)
            .with_context(|| format!("cannot run the stage {name} (skip it with --skip {name})"))?;
    }
    let runner = Runner::new(workspace::target_dir()?.join("xtask"))?;
    run_stages(&runner, &stages, args)?;
    let leftover_check = processes::ensure_none_left();
    let (totals, seconds) = (runner.into_totals(), started.elapsed().as_secs());
    println!("{} passed, {} failed", totals.passed, totals.failed);
    if !args.skip.is_empty() {
        println!("skipped by --skip: {}", args.skip.join(", "));
    }
    println!("finished in {} min {} s", seconds / 60, seconds % 60);
    if !totals.failed_steps.is_empty() {
        leftover_check.unwrap_or_else(|error| eprintln!("{error:#}"));
        anyhow::bail!("failed: {}", totals.failed_steps.join(", "));
    }
    leftover_check
}

/// Checks what a stage needs from the machine, so that a run fails or asks at its start.
fn ensure_requirements(stage: &Stage) -> anyhow::Result<()> {
    if matches!(stage.work, Work::Image) {
        ensure!(packages::is_root()?, "it needs root, to build an image and to run the binary in a chroot");
    }
    stage.package.as_ref().map_or(Ok(()), packages::Package::ensure)
}

fn run_stages(runner: &Runner, stages: &[&'static Stage], args: &TestArgs) -> anyhow::Result<()> {
    let cores = args.cores.map_or_else(|| std::thread::available_parallelism().map_or(1, usize::from), usize::from);
    let run_phase = |binaries: &Binaries, is_in_phase: fn(&Work) -> bool| {
        let mut jobs = Vec::new();
        for stage in stages.iter().filter(|stage| is_in_phase(&stage.work)) {
            jobs.extend(jobs_of(stage, runner, binaries, args.tier())?);
        }
        anyhow::Ok(schedule::run(jobs, cores * CORE, args.keep_going) || args.keep_going)
    };
    let mut binaries = Binaries::default();
    if !run_phase(&binaries, |work| matches!(work, Work::Format | Work::Lint))? {
        return Ok(());
    }
    if stages.iter().any(|stage| matches!(stage.work, Work::Unit | Work::Suite(_))) {
        let Some(built) = runner.step("build", |log| Binaries::build(stages, log)) else { return Ok(()) };
        binaries = built;
    }
    if run_phase(&binaries, |work| matches!(work, Work::Unit))?
        && run_phase(&binaries, |work| matches!(work, Work::Programs))?
    {
        run_phase(&binaries, |work| !matches!(work, Work::Format | Work::Lint | Work::Unit | Work::Programs))?;
    }
    Ok(())
}

fn job<'a>(
    runner: &'a Runner,
    name: String,
    load: usize,
    work: impl FnOnce(&Log) -> anyhow::Result<()> + Send + 'a,
) -> Job<'a> {
    Job { load, run: Box::new(move || runner.step(&name, work).is_some()) }
}

fn jobs_of<'a>(stage: &Stage, runner: &'a Runner, binaries: &Binaries, tier: Tier) -> anyhow::Result<Vec<Job<'a>>> {
    let command = |name: String, load, mut command: Command| job(runner, name, load, move |log| log.run(&mut command));
    let name = stage.name.to_owned();
    let cargo = |args: &[&str]| {
        let mut cargo = workspace::cargo();
        cargo.args(args);
        vec![command(stage.name.to_owned(), CORE, cargo)]
    };
    let tool = |tool: &'static tools::Tool, args: &'static [&str]| {
        let work = move |log: &Log| log.run(Command::new(tool.ensure()?).current_dir(workspace::root_dir()).args(args));
        vec![job(runner, stage.name.to_owned(), CORE / 4, work)]
    };
    Ok(match &stage.work {
        Work::Format => cargo(&["fmt", "--all", "--check"]),
        Work::Lint => cargo(&["clippy", "--workspace", "--all-targets", "--", "--deny=warnings"]),
        Work::Doc => cargo(&["test", "--workspace", "--doc"]),
        Work::Deny => tool(&tools::DENY, &["--workspace", "check", "licenses", "bans", "sources"]),
        Work::Workflows => tool(&tools::ACTIONLINT, &[]),
        Work::Book => tool(&tools::MDBOOK, &["build", "docs"]),
        Work::Programs => vec![job(runner, name, CORE, move |_| build_programs(tier))],
        // It compiles at the lowest priority, so it uses only the time in which the other stages wait.
        Work::Image => vec![job(runner, name, 0, |log| image::run(log.path()).map(|image| println!("image: {image}")))],
        Work::Unit => binaries.unit().map(|(target, unit)| command(format!("unit-{target}"), CORE, unit)).collect(),
        Work::Suite(suite) => {
            let label =
                |shard_number: usize| if suite.shards == 1 { name.clone() } else { format!("{name}-{shard_number}") };
            let shards = (1..).zip(binaries.shards(stage.name, suite)?);
            shards.map(|(shard_number, shard)| command(label(shard_number), suite.load, shard)).collect()
        }
    })
}

/// Builds the programs before the suites start, because a compiler would slow down the control planes.
fn build_programs(tier: Tier) -> anyhow::Result<()> {
    programs::ensure_all()?;
    released::LATEST.binary()?;
    if tier == Tier::All {
        programs::argo_rollouts()?;
        released::FIRST.binary()?;
    }
    Ok(())
}
