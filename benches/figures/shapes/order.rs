//! Compares the forecast of `belay drain`, which chooses an order of nodes, with that of the default client.

use super::dump::{self, Shape};
use super::{FORECAST, SHAPES};
use crate::cli;
use crate::process::TempDir;
use crate::table::Table;

const QUERIES: [&str; 2] = [
    "--evictor belay --parallel 25%",
    "--evictor belay --parallel 25% --maintenance 5m",
];

/// The most CPU time that a query may take, as a multiple of the default client's.
const LIMIT: f64 = 3.0;

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    for nodes in [1000, 5000] {
        for (shape, name, _) in SHAPES {
            compare(table, shape, nodes, name)?;
        }
    }
    Ok(())
}

fn compare(table: &mut Table, shape: Shape, nodes: usize, name: &str) -> anyhow::Result<()> {
    let directory = TempDir::new("order")?;
    dump::write(&directory, shape, nodes)?;

    let reference = cli::run(directory.path(), FORECAST)?.cpu_time;
    table.note(
        &format!("belay forecast of {nodes} nodes {name}: CPU time"),
        format!("{reference:.1?}"),
    );

    for query in QUERIES {
        let run = cli::run(directory.path(), &format!("{FORECAST} {query}"))?;
        let ratio = run.cpu_time.div_duration_f64(reference);
        table.at_most(&format!("… with {query}"), ratio, LIMIT, "times as long");
    }
    Ok(())
}
