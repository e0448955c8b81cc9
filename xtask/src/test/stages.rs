//! The stages of `cargo xtask test`, and which of them a run selects.

use anyhow::{bail, ensure};

use crate::packages::{BUILDAH, CHROMIUM, Package};

/// Every stage is in exactly one tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tier {
    /// Needs only Rust and a C compiler.
    Quick,
    /// Also needs the prebuilt control plane, which can be any supported version of Kubernetes.
    Prebuilt,
    /// Can need Go, Chromium, other tools and earlier commits. Uses the newest Kubernetes, built from source.
    Extended,
    /// Like `Extended`, but too slow to run for every commit.
    Slow,
}

impl Tier {
    /// Returns whether the tier must pass on a machine that has only Rust and a C compiler.
    pub(super) fn is_prebuilt_only(self) -> bool {
        matches!(self, Self::Quick | Self::Prebuilt)
    }
}

/// The tiers that a command runs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Run {
    Quick,
    Default,
    Extended,
    All,
}

impl Run {
    fn includes(self, tier: Tier) -> bool {
        match self {
            Self::Quick => tier == Tier::Quick,
            Self::Default => tier.is_prebuilt_only(),
            Self::Extended => tier == Tier::Extended,
            Self::All => true,
        }
    }
}

#[derive(Debug)]
pub(super) struct Stage {
    pub(super) name: &'static str,
    pub(super) tier: Tier,
    pub(super) work: Work,
    pub(super) inputs: Inputs,
    pub(super) package: Option<Package>,
}

#[derive(Debug)]
pub(super) enum Work {
    Format,
    Lint,
    /// The unit tests of all crates, and the integration tests in [`UNIT_TARGETS`].
    Unit,
    /// Builds the programs that later stages run. A stage that runs alone builds the ones that it needs.
    Programs,
    Doc,
    /// Licenses, banned crates and sources. Advisories are checked at a release, because they appear without any change.
    Deny,
    Workflows,
    /// Builds the manual with mdBook.
    Book,
    Image,
    Suite(Suite),
}

/// What can change the result of a stage, for `--changed`. The code of a suite and the crates that it links always can.
#[derive(Clone, Copy, Debug)]
pub(super) enum Inputs {
    /// Any file.
    Everything,
    /// The code of every crate.
    Crates,
    /// The files whose paths have one of these prefixes.
    Files(&'static [&'static str]),
    /// The chart and the `belay` binary.
    Belay,
    /// Like `Belay`, except for the crates that only plans, forecasts and `belay fit` run.
    BelayWithoutSimulation,
}

/// Tests of one test binary that run in their own process or processes.
#[derive(Debug)]
pub(super) struct Suite {
    pub(super) binary: &'static str,
    /// A test belongs to the suite with the longest prefix of its name.
    pub(super) prefixes: &'static [&'static str],
    /// The number of processes. Tests that cannot share a control plane concurrently are spread over several.
    pub(super) shards: usize,
    /// The number of concurrent tests in each process.
    pub(super) threads: usize,
    /// The average CPU use of each process, in percent of one core.
    pub(super) load: usize,
}

/// The integration tests that need neither a cluster nor Go.
pub(super) const UNIT_TARGETS: [&str; 3] = ["seeds", "handshake", "rotation"];

/// The test binary with the end-to-end suites.
pub(super) const SUITES: &str = "suites";

/// The directory of the Helm chart.
pub(super) const CHARTS: &str = "charts/";

/// The chart tests compare the manual with the chart.
const CHART_INPUTS: Inputs = Inputs::Files(&[CHARTS, "docs/"]);

/// The chart tests that need a Go program or a Go module.
const CHART_ORACLES: &[&str] = &[
    "live::api_server_accepts_every_rendered_field",
    "monitoring::alerts::alerts_parse_and_use_existing_metrics",
    "monitoring::alerts::alerts_select_the_release_namespace",
    "monitoring::dashboard::api_server_panels_show_the_first_increment",
    "monitoring::dashboard::expressions_parse_and_cover_every_metric",
    "monitoring::scenes::",
    "monitoring::unknown_metrics_and_syntax_errors_are_detected",
    "schemas::",
];

const fn stage(name: &'static str, tier: Tier, work: Work, inputs: Inputs) -> Stage {
    Stage { name, tier, work, inputs, package: None }
}

/// Returns the work of running tests from a binary that has only a few suites.
const fn tests(binary: &'static str, prefixes: &'static [&'static str], load: usize) -> Work {
    Work::Suite(Suite { binary, prefixes, shards: 1, threads: 2, load })
}

/// Returns an end-to-end suite that runs no plan, forecast or `belay fit`.
const fn suite(name: &'static str, tier: Tier, prefixes: &'static [&'static str], sizes: [usize; 3]) -> Stage {
    let [shards, threads, load] = sizes;
    let work = Work::Suite(Suite { binary: SUITES, prefixes, shards, threads, load });
    stage(name, tier, work, Inputs::BelayWithoutSimulation)
}

/// Returns an end-to-end suite that can run any part of Belay.
const fn planning(name: &'static str, tier: Tier, prefixes: &'static [&'static str], sizes: [usize; 3]) -> Stage {
    Stage { inputs: Inputs::Belay, ..suite(name, tier, prefixes, sizes) }
}

/// The stages after `programs` run concurrently and start in this order, so the longest ones come first.
/// The three numbers of a suite are its shards, threads and load.
pub(super) static STAGES: &[Stage] = &[
    stage("format", Tier::Quick, Work::Format, Inputs::Everything),
    stage("lint", Tier::Quick, Work::Lint, Inputs::Everything),
    stage("unit", Tier::Quick, Work::Unit, Inputs::Everything),
    stage("programs", Tier::Extended, Work::Programs, Inputs::Everything),
    Stage { package: Some(BUILDAH), ..stage("image", Tier::Slow, Work::Image, Inputs::Belay) },
    // Each certificate test waits out the two minutes in which a new CA must be trusted.
    suite("certificate-modes", Tier::Slow, &["certificates::"], [1, 2, 80]),
    suite("certificates", Tier::Extended, &["certificates::rotation::"], [1, 1, 40]),
    // Most of its time is spent waiting for deadlines.
    suite("differential", Tier::Extended, &["differential::"], [1, 1, 70]),
    suite("faults", Tier::Extended, &["faults::"], [2, 1, 30]),
    planning("execute", Tier::Extended, &["execute::"], [1, 4, 100]),
    suite("cost", Tier::Extended, &["cost::"], [2, 1, 50]),
    suite("cost-order", Tier::Prebuilt, &["cost::order::", "cost::bind::"], [1, 1, 50]),
    planning("karpenter", Tier::Extended, &["karpenter::"], [1, 3, 100]),
    planning("steering", Tier::Extended, &["execute::several::"], [1, 1, 100]),
    suite("timeouts", Tier::Slow, &["setbacks::abandoned::"], [1, 7, 25]),
    suite("soak", Tier::Slow, &["soak::"], [1, 1, 100]),
    suite("security", Tier::Prebuilt, &["security::"], [1, 2, 80]),
    suite("e2e", Tier::Prebuilt, &["e2e::"], [1, 4, 100]),
    planning("plan", Tier::Prebuilt, &["plan::"], [1, 2, 50]),
    planning("forecast", Tier::Prebuilt, &["forecast::"], [1, 2, 100]),
    planning("upgrade", Tier::Extended, &["upgrade::"], [1, 3, 100]),
    suite("handover", Tier::Extended, &["handover::"], [1, 4, 65]),
    suite("detach", Tier::Extended, &["detach::"], [1, 5, 80]),
    suite("busy", Tier::Extended, &["busy::"], [1, 1, 50]),
    suite("install", Tier::Extended, &["install::"], [1, 3, 100]),
    planning(
        "upgrade-first",
        Tier::Slow,
        &["upgrade::holds_and_surges_survive_upgrade_and_rollback_from_first"],
        [1, 1, 30],
    ),
    suite("rollouts", Tier::Slow, &["rollouts::"], [1, 3, 40]),
    suite("setbacks", Tier::Extended, &["setbacks::"], [1, 4, 100]),
    suite("requests", Tier::Extended, &["requests::"], [1, 4, 80]),
    suite("harness", Tier::Extended, &["harness::"], [1, 3, 100]),
    stage("oracles", Tier::Extended, tests("oracles", &[""], 150), Inputs::Files(&[])),
    stage("chart", Tier::Prebuilt, tests("chart", &[""], 150), CHART_INPUTS),
    stage("chart-oracles", Tier::Extended, tests("chart", CHART_ORACLES, 100), CHART_INPUTS),
    // The control plane of 100 nodes uses two cores.
    suite("cost-large", Tier::Extended, &["cost::rest::"], [1, 1, 200]),
    planning("fit", Tier::Extended, &["fit::"], [1, 2, 70]),
    Stage { package: Some(CHROMIUM), ..planning("page", Tier::Extended, &["page::"], [1, 1, 100]) },
    stage("doc", Tier::Extended, Work::Doc, Inputs::Crates),
    stage("deny", Tier::Extended, Work::Deny, Inputs::Files(&["deny.toml"])),
    stage("workflows", Tier::Extended, Work::Workflows, Inputs::Files(&[".github/"])),
    stage("book", Tier::Extended, Work::Book, Inputs::Files(&["docs/"])),
];

/// Returns the stages in `only`, or those of the run if `only` is empty, except for those in `skip`.
pub(super) fn select(run: Run, only: &[String], skip: &[String]) -> anyhow::Result<Vec<&'static Stage>> {
    let names: Vec<&str> = STAGES.iter().map(|stage| stage.name).collect();
    if let Some(unknown) = only.iter().chain(skip).find(|name| !names.contains(&name.as_str())) {
        bail!("there is no stage {unknown:?}; the stages are {}", names.join(", "));
    }
    let is_listed = |list: &[String], stage: &Stage| list.iter().any(|name| name == stage.name);
    let wanted =
        STAGES.iter().filter(|stage| if only.is_empty() { run.includes(stage.tier) } else { is_listed(only, stage) });
    let selected: Vec<&Stage> = wanted.filter(|stage| !is_listed(skip, stage)).collect();
    ensure!(!selected.is_empty(), "--skip leaves no stage to run");
    Ok(selected)
}

impl Stage {
    pub(super) fn suite(&self) -> Option<&Suite> {
        match &self.work {
            Work::Suite(suite) => Some(suite),
            _ => None,
        }
    }
}

/// Returns the name of the stage that runs a test.
pub(super) fn stage_of(binary: &str, test: &str) -> Option<&'static str> {
    let matches = STAGES.iter().filter_map(|stage| {
        let suite = stage.suite().filter(|suite| suite.binary == binary)?;
        let lengths = suite.prefixes.iter().filter(|prefix| test.starts_with(**prefix)).map(|prefix| prefix.len());
        Some((lengths.max()?, stage.name))
    });
    matches.max().map(|(_, name)| name)
}

/// Returns whether a stage runs this integration test target.
pub(super) fn runs_target(target: &str) -> bool {
    UNIT_TARGETS.contains(&target) || STAGES.iter().filter_map(Stage::suite).any(|suite| suite.binary == target)
}

#[cfg(test)]
mod tests;
