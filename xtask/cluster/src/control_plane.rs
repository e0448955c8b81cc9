//! `cargo xtask control-plane`: manages a local cluster for manual testing.

use std::time::Instant;

use anyhow::bail;
use belay_e2e::instance;
use belay_e2e::standing::{self, Record, Running};
use xtask::cluster::ControlPlane as Command;

pub(crate) fn run(command: &Command) -> anyhow::Result<()> {
    match command {
        Command::Up { nodes } => up(*nodes),
        Command::Status => status(),
        Command::Down { number } => down(*number),
        Command::Serve { nodes } => standing::serve(*nodes),
    }
}

fn up(nodes: usize) -> anyhow::Result<()> {
    let started = Instant::now();
    let record = standing::start(&["control-plane", "serve", "--nodes", &nodes.to_string()])?;
    eprintln!(
        "cluster {} is ready after {:.1} s, with {nodes} simulated nodes. To use it, run:",
        record.octet,
        started.elapsed().as_secs_f64()
    );
    eprintln!("  export KUBECONFIG={}", record.kubeconfig.display());
    eprintln!("  {} get nodes", record.kubectl.display());
    eprintln!(
        "stop it with: cargo xtask control-plane down {}",
        record.octet
    );
    println!("{}", record.kubeconfig.display());
    Ok(())
}

fn status() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let running = standing::running();
    if running.is_empty() {
        println!("no cluster is running");
    }
    for cluster in running {
        match cluster {
            Running::Standing(record) => {
                let health = match runtime.block_on(standing::check(&record)) {
                    Ok(()) => "ready".to_owned(),
                    Err(error) => format!("not ready: {error:#}"),
                };
                println!("{}", describe(&record, &health));
            }
            Running::Temporary(octet) => {
                println!("cluster {octet}: owned by a test run or demo, and stops with it");
            }
        }
    }
    Ok(())
}

fn describe(record: &Record, health: &str) -> String {
    format!(
        "cluster {}: {health}, up since {}, owned by process {}, kubeconfig {}",
        record.octet,
        record.since.strftime("%F %T UTC"),
        record.process,
        record.kubeconfig.display()
    )
}

fn down(number: Option<u8>) -> anyhow::Result<()> {
    let mut stopped = 0;
    for cluster in standing::running() {
        match cluster {
            Running::Standing(record) if number.is_none_or(|number| number == record.octet) => {
                standing::stop(&record)?;
                println!("cluster {} stopped", record.octet);
                stopped += 1;
            }
            Running::Temporary(octet) if number == Some(octet) => {
                bail!("cluster {octet} belongs to a test run or demo; stop that process instead");
            }
            _ => {}
        }
    }
    if let (Some(number), 0) = (number, stopped) {
        bail!(
            "cluster {number} not found; `cargo xtask control-plane status` lists the running clusters"
        );
    }
    for directory in instance::remove_leftovers()? {
        println!("removed orphaned directory {}", directory.display());
    }
    if stopped == 0 {
        println!("no cluster started by `up` was running");
    }
    Ok(())
}
