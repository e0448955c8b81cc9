//! `cargo xtask soak`: runs a soak test of any length, and prints its results.

use std::io::Write as _;

use anyhow::{Context as _, ensure};
use belay_e2e::soak::{self, Soak, WebhookEntries};
use xtask::cluster::SoakArgs;

/// Runs the soak test. Ctrl-C stops it gracefully, and a second Ctrl-C exits immediately.
pub(crate) fn run(args: &SoakArgs) -> anyhow::Result<()> {
    let entries = match (args.ignore, args.no_standby) {
        (false, _) => WebhookEntries::Fail,
        (true, true) => WebhookEntries::Ignore,
        (true, false) => WebhookEntries::Standby,
    };
    let soak = Soak {
        entries,
        drains: args.drains,
        seed: args.seed,
        parallel: usize::from(args.parallel),
    };
    let tally = soak::run(&soak, &print_line, interrupted())?;
    let table = tally.to_string();
    print_line(&format!("\n{table}"));
    if let Some(path) = &args.report {
        std::fs::write(path, &table).with_context(|| format!("cannot write {}", path.display()))?;
    }
    ensure!(
        tally.is_clean(),
        "the soak test failed: a drain did not finish, or an invariant was violated"
    );
    Ok(())
}

/// Prints a line and flushes it, so that redirected output is not delayed.
fn print_line(line: &str) {
    println!("{line}");
    // If the terminal is closed, the run continues so that it can write its report.
    let _ = std::io::stdout().flush();
}

async fn interrupted() {
    if tokio::signal::ctrl_c().await.is_err() {
        // Without a signal handler, the test runs to completion.
        std::future::pending::<()>().await;
    }
    tokio::spawn(async {
        if tokio::signal::ctrl_c().await.is_ok() {
            std::process::exit(130);
        }
    });
}
