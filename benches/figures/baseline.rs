//! Compares the bare handler and full ranking with Belay's first version (`78c12ca`). Other targets are ratios to these
//! two, and a ratio also improves if its denominator gets slower. That commit's benchmark is built with the same
//! compiler.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};

use crate::costs;
use crate::h2load::Target;
use crate::load::{Load, MANY_TURNS, SIZE};
use crate::memory::environment;
use crate::process::{Process, path_from_env};
use crate::table::{Table, Turns};

/// The environment variable with the path of the first version's benchmark.
const BASELINE_VAR: &str = "BELAY_BASELINE_FIGURES";

/// Few rounds suffice: each takes seconds and is already a median.
const RANKING_TURNS: usize = 3;

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let baseline_binary = path_from_env(BASELINE_VAR)?;
    bare_handler(&baseline_binary, table)?;
    let current_binary = std::env::current_exe()?;
    let turns = Turns::take(
        RANKING_TURNS,
        || {
            ranking_millis(
                &current_binary,
                &[costs::CHILD, &costs::SIZE.pods.to_string()],
            )
        },
        || ranking_millis(&baseline_binary, &["costs"]),
    )?;
    let (current, baseline) = turns.medians();
    let row = format!("full ranking: {current:.1} ms; at `78c12ca`: {baseline:.1} ms");
    table.at_most(&row, turns.ratio(), 1.0, "times as long");
    Ok(())
}

fn bare_handler(baseline_binary: &Path, table: &mut Table) -> anyhow::Result<()> {
    let load = Load::start()?;
    let mut command = Command::new(baseline_binary);
    command
        .args(["serve", &SIZE.pods.to_string()])
        .envs(environment());
    let mut server = Process::start(command.stdout(Stdio::piped()))?;
    let then = Target {
        port: server.ports()?.1,
        path: "/bare",
        body: load.bare.body.clone(),
    };
    let turns = Turns::take(MANY_TURNS, || load.bare.saturated(), || then.saturated())?;
    let (current, then) = turns.medians();
    let row =
        format!("bare handler at saturation: {current:.0} requests/s; at `78c12ca`: {then:.0}");
    table.at_least(&row, turns.ratio(), 1.0, "times as many");
    Ok(())
}

/// Runs a benchmark binary and returns its time for a full ranking, in milliseconds.
fn ranking_millis(binary: &Path, args: &[&str]) -> anyhow::Result<f64> {
    let output = Command::new(binary).args(args).output();
    let output = output.with_context(|| format!("cannot run {}", binary.display()))?;
    ensure!(
        output.status.success(),
        "{} failed: {}",
        binary.display(),
        String::from_utf8_lossy(&output.stderr)
    );
    let text = String::from_utf8_lossy(&output.stdout);
    let row = text
        .lines()
        .find(|row| row.starts_with("| rank 5000 nodes and 150000 pods from nothing"));
    let millis = row.and_then(|row| {
        row.split('|')
            .nth(2)?
            .trim()
            .strip_suffix(" ms")?
            .parse()
            .ok()
    });
    millis.with_context(|| format!("{} printed no ranking time: {text}", binary.display()))
}
