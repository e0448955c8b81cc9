//! Developer commands. `cargo xtask help` lists them.

mod bench;
pub mod cluster;
mod fuzz;
mod image;
pub mod manifest;
mod packages;
mod prices;
mod sbom;
mod test;
mod tools;
mod workspace;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Commands for people who work on Belay.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the tests. By default: format, lint, unit, and the chart and end-to-end tests that need no Go.
    Test(test::TestArgs),
    /// Download or build the programs that test stages run. `test` does this automatically.
    Programs(test::programs::ProgramsArgs),
    /// Build and check the image. The test stage `image` runs this, after it has checked the requirements.
    #[command(hide = true)]
    Image,
    #[command(flatten)]
    Cluster(cluster::Command),
    /// Measure a release build. Exits with code 1 if a target is missed or cannot be measured.
    Bench(bench::BenchArgs),
    /// Fuzz the code that parses untrusted input.
    Fuzz {
        /// Only this target: review, answer, config, expression, snapshot or manifests.
        target: Option<String>,
        /// How long each target runs, in seconds.
        #[arg(long, default_value_t = 60)]
        seconds: u64,
    },
    /// Print Belay as one plain manifest, for `kubectl apply --server-side`.
    Manifest {
        /// The image, as the cluster can pull it.
        #[arg(long, value_name = "REPOSITORY:TAG")]
        image: String,
    },
    /// Update the built-in AWS list prices from the Go module of Karpenter's AWS provider. Requires Go.
    Prices {
        /// The version of the module, such as v1.14.0.
        #[arg(default_value = "latest")]
        version: String,
    },
    /// Write the software bill of materials in CycloneDX format, and print its path.
    Sbom,
}

/// Executes the command in this process's arguments.
pub fn run() -> anyhow::Result<()> {
    match Cli::parse().command {
        Command::Test(args) => test::run(&args),
        Command::Programs(args) => test::programs::run(&args),
        Command::Image => image::run().map(|image| println!("image: {image}")),
        Command::Cluster(command) => cluster::delegate(&command),
        Command::Bench(args) => bench::run(&args),
        Command::Fuzz { target, seconds } => fuzz::run(target.as_deref(), seconds),
        Command::Manifest { image } => manifest::run(&image),
        Command::Prices { version } => prices::run(&version),
        Command::Sbom => sbom::run(),
    }
}

/// Prints the error of a failed command, and returns the exit code.
pub fn exit_code(result: anyhow::Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
