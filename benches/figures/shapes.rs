//! Measures reading and `belay plan` on clusters whose shape is expensive to plan.
//!
//! The clusters have no pending pods, so `belay fit` only reads them.

mod dump;
pub(crate) mod order;
mod yaml;

use anyhow::ensure;

use crate::cli::{self, Run};
use crate::process::TempDir;
use crate::table::{Table, Turns};
use dump::Shape;
use yaml::Quotes;

const READ: &str = "fit --from dump.json";
const FORECAST: &str = "forecast --from dump.json";
const PLAN: &str = "plan --from dump.json --prices prices.csv";

/// Each shape, its description, and the most that a plan of 500 nodes may take as a multiple of jq's time.
const SHAPES: [(Shape, &str, Option<f64>); 4] = [
    (Shape::Plain, "in three node groups", Some(3.75)),
    (Shape::Types, "with 900 instance types", Some(7.5)),
    (
        Shape::Spread,
        "with zone spread and anti-affinity",
        Some(3.5),
    ),
    (Shape::Budgets, "with a budget for every 3 pods", None),
];

const RUNS: usize = 5;
const DEADLINE_SECONDS: f64 = 3.0;

pub(crate) fn measure_reading(table: &mut Table) -> anyhow::Result<()> {
    let directory = TempDir::new("read")?;
    dump::write(&directory, Shape::Spread, 2000)?;
    let label = "reading 2000 nodes with zone spread and anti-affinity: CPU time, compared with jq";
    table.at_most(label, ratio_to_jq(&directory, READ)?, 0.6, "times");
    table.at_most(
        "… belay forecast, including the reading",
        ratio_to_jq(&directory, FORECAST)?,
        1.7,
        "times",
    );
    measure_yaml(table)
}

/// Unquoted and folded environment values must not make Belay read a pod with its slower YAML parser.
fn measure_yaml(table: &mut Table) -> anyhow::Result<()> {
    let directory = TempDir::new("yaml")?;
    dump::write(&directory, Shape::Spread, 1000)?;
    yaml::write(&directory, "kubectl.yaml", Quotes::LikeKubectl)?;
    yaml::write(&directory, "quoted.yaml", Quotes::AroundEnvironmentValues)?;

    let read = |file: &str| cli::run(directory.path(), &format!("fit --from {file}"));
    table.at_most(
        "reading 1000 nodes as kubectl's YAML with environment variables: CPU time, compared with quoted values",
        ratio(|| read("kubectl.yaml"), || read("quoted.yaml"))?,
        1.2,
        "times",
    );
    let slowdown = ratio(|| read("kubectl.yaml"), || read("dump.json"))?;
    table.note(
        "… compared with JSON without those variables",
        format!("{slowdown:.2} times"),
    );
    Ok(())
}

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let (small, large) = (TempDir::new("small")?, TempDir::new("large")?);
    for (shape, name, limit) in SHAPES {
        dump::write(&small, shape, 500)?;
        if let Some(limit) = limit {
            let label = format!("belay plan of 500 nodes {name}: CPU time, compared with jq");
            table.at_most(&label, ratio_to_jq(&small, PLAN)?, limit, "times");
        } else {
            dump::write(&large, shape, 2000)?;
            let label = format!("reading 2000 nodes {name}: CPU time, compared with 500");
            let growth = ratio(
                || cli::run(large.path(), READ),
                || cli::run(small.path(), READ),
            )?;
            table.at_most(&label, growth, 5.0, "times");
        }
        dump::write(&large, shape, 5000)?;
        let Run {
            elapsed,
            peak,
            output,
            ..
        } = cli::run(large.path(), &format!("{PLAN} -o json"))?;
        ensure!(
            output.contains("newNodes") && !output.contains("SearchTimedOut"),
            "the plan {name} is incomplete"
        );
        table.at_most(
            "… belay plan -o json of 5000 nodes, on one core",
            elapsed.as_secs_f64(),
            30.0,
            "s",
        );
        table.at_most("… peak memory", peak, 500.0, "MiB");
        let limited = cli::run(
            large.path(),
            &format!("{PLAN} --deadline {DEADLINE_SECONDS}s"),
        )?
        .elapsed;
        let after_reading = limited
            .saturating_sub(cli::run(large.path(), READ)?.elapsed)
            .as_secs_f64();
        let label = format!("… time after reading, with --deadline {DEADLINE_SECONDS}s");
        table.at_most(&label, after_reading, DEADLINE_SECONDS, "s");
    }
    Ok(())
}

fn ratio_to_jq(directory: &TempDir, args: &str) -> anyhow::Result<f64> {
    ratio(
        || cli::run(directory.path(), args),
        || cli::run_jq(directory.path()),
    )
}

/// Runs two commands alternately, and returns the median ratio of their CPU times.
fn ratio(
    one: impl Fn() -> anyhow::Result<Run>,
    other: impl Fn() -> anyhow::Result<Run>,
) -> anyhow::Result<f64> {
    Ok(Turns::take(RUNS, one, other)?
        .map(|run| run.cpu_time.as_secs_f64())
        .ratio())
}
