//! `cargo xtask fuzz`: runs each fuzz target in `fuzz/` for a fixed time.
//!
//! The normal tests run the targets only on their seeds. Here the code is instrumented, and libFuzzer searches for inputs
//! that increase coverage. This needs nightly compiler flags, which `RUSTC_BOOTSTRAP` enables on the stable compiler.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};

use crate::{tools, workspace};

#[allow(
    unreachable_pub,
    reason = "shared with the fuzz targets, where it is public"
)]
#[path = "../../fuzz/src/seeds.rs"]
mod seeds;

use seeds::{TARGETS, seeds};

/// Returns a target's maximum input size in bytes. Unrealistically long inputs only slow the fuzzer down, and an
/// expression over 2 KiB is rejected before it is parsed.
fn max_input_len(target: &str) -> usize {
    match target {
        "expression" | "simulation" => 2048,
        _ => 16 << 10,
    }
}

/// Runs one target or all targets, each for `seconds`.
pub(crate) fn run(only: Option<&str>, seconds: u64) -> anyhow::Result<()> {
    if let Some(unknown) = only.filter(|target| !TARGETS.contains(target)) {
        bail!(
            "there is no fuzz target {unknown}; the targets are {}",
            TARGETS.join(", ")
        );
    }
    let program = tools::FUZZ.ensure()?;
    let fuzz_dir = workspace::root_dir().join("fuzz");
    // Use the same dependency versions as the release. Cargo adds the fuzzer's dependencies.
    std::fs::copy(
        workspace::root_dir().join("Cargo.lock"),
        fuzz_dir.join("Cargo.lock"),
    )
    .context("cannot copy Cargo.lock")?;
    for target in TARGETS
        .into_iter()
        .filter(|target| only.is_none_or(|only| only == *target))
    {
        write_seeds(&fuzz_dir, target)?;
        // No sanitizer is needed, because Belay has no unsafe code and the targets report bugs by panicking.
        let status = std::process::Command::new(&program)
            .current_dir(workspace::root_dir())
            .args([
                "run",
                "--fuzz-dir",
                "fuzz",
                "--sanitizer",
                "none",
                target,
                "--",
            ])
            .args([
                format!("-max_total_time={seconds}"),
                format!("-max_len={}", max_input_len(target)),
            ])
            .args(["-timeout=10", "-rss_limit_mb=2048", "-print_final_stats=1"])
            .env("RUSTC_BOOTSTRAP", "1")
            .status()
            .with_context(|| format!("cannot run {}", program.display()))?;
        ensure!(
            status.success(),
            "the fuzz target {target} failed; its input is in fuzz/artifacts/{target}"
        );
    }
    Ok(())
}

/// Adds a target's seeds to its corpus, and keeps the inputs from earlier runs.
fn write_seeds(fuzz_dir: &Path, target: &str) -> anyhow::Result<()> {
    let corpus = fuzz_dir.join("corpus").join(target);
    std::fs::create_dir_all(&corpus)
        .with_context(|| format!("cannot create {}", corpus.display()))?;
    let all: BTreeMap<String, Vec<u8>> =
        seeds(&workspace::root_dir(), target)?.into_iter().collect();
    for (name, seed) in all {
        std::fs::write(corpus.join(&name), seed)
            .with_context(|| format!("cannot write the seed {name}"))?;
    }
    Ok(())
}
