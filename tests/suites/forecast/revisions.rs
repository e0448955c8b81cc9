//! Compares `belay forecast -f NEW --base OLD` with a plain forecast after the change is installed.
//! `contributing/development.md` lists the rules.

mod application;
mod install;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Cluster, Namespace, test_on};
use futures::StreamExt as _;
use serde::Deserialize;
use serde_json::Value;

use self::application::Revision;
use self::install::{Chart, Installer};
use super::generate::OWNER;
use crate::support::number_from_env;

/// Environment variable for the number of changes.
const CHANGES: &str = "BELAY_FORECAST_CHANGES";

/// Environment variable that selects a single seed.
const SEED: &str = "BELAY_FORECAST_SEED";

/// One change per installer.
const DEFAULT_CHANGES: u64 = 3;

/// Each change has a dedicated namespace and nodes.
const CONCURRENT_CHANGES: usize = 3;

/// The warnings that are also compared, because no other finding shows an `emptyDir` or a Service.
const WARNINGS: [&str; 2] = ["LocalDataLost", "NoPreStop"];

/// How often a change had each of the cases that a run must cover.
type Coverage = BTreeMap<&'static str, usize>;

#[test]
fn forecast_of_a_change_matches_the_forecast_after_it() {
    let cluster = Cluster::start(install::cluster_options()).unwrap();
    test_on(&cluster, "revisions", async |ns: &Namespace| {
        let seed = number_from_env(SEED)?;
        let seeds = seed.unwrap_or(1)
            ..=seed
                .or(number_from_env(CHANGES)?)
                .unwrap_or(DEFAULT_CHANGES);
        install::enable_admission(ns).await?;
        let runs = futures::stream::iter(seeds).map(|seed| Box::pin(run(ns.cluster(), seed)));
        let (mut totals, mut failures) = (Coverage::new(), Vec::new());
        for result in runs
            .buffer_unordered(CONCURRENT_CHANGES)
            .collect::<Vec<_>>()
            .await
        {
            match result {
                Ok(coverage) => {
                    for (case, count) in coverage {
                        *totals.entry(case).or_default() += count;
                    }
                }
                Err(error) => failures.push(format!("{error:#}")),
            }
        }
        eprintln!("{totals:#?}");
        ensure!(
            failures.is_empty(),
            "set {SEED} to repeat a seed\n{}",
            failures.join("\n")
        );
        ensure!(
            seed.is_some() || totals.values().min() > Some(&0),
            "the changes do not cover every case: {totals:?}"
        );
        Ok(())
    });
}

/// Runs one change in a new namespace. After a failure, its manifests, snapshots and forecasts remain on disk.
async fn run(cluster: &Cluster, seed: u64) -> anyhow::Result<Coverage> {
    let directory = format!(
        "{}/revisions-{}-seed{seed}",
        env!("CARGO_TARGET_TMPDIR"),
        std::process::id()
    );
    let ns = cluster.namespace(&format!("seed{seed}")).await?;
    let result = Box::pin(compare(&ns, seed, &directory)).await;
    ns.clean_up().await;
    let label = format!("seed {seed}, {:?}", Installer::for_seed(seed));
    eprintln!("{label}: {result:?}");
    let coverage = result.with_context(|| format!("{label}, saved in {directory}"))?;
    fs::remove_dir_all(directory)?;
    Ok(coverage)
}

async fn compare(ns: &Namespace, seed: u64, directory: &str) -> anyhow::Result<Coverage> {
    let (installer, (base, changed)) = (Installer::for_seed(seed), Revision::pair_from_seed(seed));
    let chart = |name, revision: &Revision| {
        Chart::write(format!("{directory}/{name}"), revision.objects(ns.name()))
    };
    let (old, new) = (chart("old", &base)?, chart("new", &changed)?);
    for node in application::nodes(ns.name()) {
        ns.nodes_with(1, &node).await?;
    }
    installer
        .install(ns, &chart("initial", &base.initial())?, &[])
        .await?;
    installer.install(ns, &old, &[]).await?;

    let cli = Cli { ns, directory };
    let snapshot = format!("{directory}/cluster-before.json");
    cli.run("cluster-before", &["snapshot"]).await?;
    let before = cli.forecast("before", &[]).await?;
    let change = ["-f", &new.manifests(), "--base", &old.manifests()];
    let predicted = cli.forecast("predicted", &change).await?;
    let offline = cli
        .forecast("offline", &[&change[..], &["--from", &snapshot]].concat())
        .await?;
    let deleted = old.missing_from(&new);
    installer.install(ns, &new, &deleted).await?;
    cli.run("cluster-after", &["snapshot"]).await?;
    let after = cli.forecast("after", &[]).await?;

    check_findings(&before, &predicted, &after)?;
    check_findings(&before, &offline, &after).context("with --from")?;
    let account = &predicted.manifests;
    ensure!(
        account["notChecked"].as_array().is_some_and(Vec::is_empty),
        "some input was not checked: {account}"
    );
    ensure!(
        account["deleted"] == deleted.len(),
        "{deleted:?} were deleted, but the forecast has {account}"
    );

    let above_warning =
        |keys: BTreeSet<&Key>| keys.iter().filter(|key| key.severity != "Warning").count();
    Ok(Coverage::from([
        ("findings above Warning", above_warning(after.keys())),
        (
            "added findings above Warning",
            above_warning(&after.keys() - &before.keys()),
        ),
        (
            "removed findings above Warning",
            above_warning(&before.keys() - &after.keys()),
        ),
        (
            "accepted findings",
            after
                .findings
                .iter()
                .filter(|finding| finding.accepted)
                .count(),
        ),
        ("added objects", new.missing_from(&old).len()),
        ("deleted objects", deleted.len()),
        (
            "rollouts that need admission",
            changed.rollouts_since(&base),
        ),
    ]))
}

fn check_findings(before: &Forecast, predicted: &Forecast, after: &Forecast) -> anyhow::Result<()> {
    let (missed, spurious) = (
        &after.keys() - &predicted.keys(),
        &predicted.keys() - &after.keys(),
    );
    ensure!(
        missed.is_empty() && spurious.is_empty(),
        "not predicted: {missed:?}; only predicted: {spurious:?}"
    );
    for Finding { key, accepted } in &predicted.findings {
        let is_annotated = after
            .findings
            .iter()
            .any(|finding| finding.key == *key && finding.accepted);
        // With `-f`, an earlier finding of the workload can also accept a finding.
        let had_findings = before
            .findings
            .iter()
            .any(|finding| finding.key.workload == key.workload);
        ensure!(
            *accepted || !is_annotated,
            "{key:?} is not accepted despite its annotation"
        );
        ensure!(
            !accepted || is_annotated || had_findings,
            "{key:?} is accepted, although it is new"
        );
    }
    Ok(())
}

#[derive(Deserialize)]
struct Forecast {
    findings: Vec<Finding>,
    #[serde(default)]
    manifests: Value,
}

impl Forecast {
    fn keys(&self) -> BTreeSet<&Key> {
        self.findings.iter().map(|finding| &finding.key).collect()
    }
}

#[derive(Deserialize)]
struct Finding {
    #[serde(flatten)]
    key: Key,
    accepted: bool,
}

/// The fields of a finding that do not depend on which nodes kube-scheduler picks.
#[derive(Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    workload: String,
    reason: String,
    severity: String,
}

/// Runs `belay`, and saves each output as `NAME.json` in `directory`.
struct Cli<'a> {
    ns: &'a Namespace,
    directory: &'a str,
}

impl Cli<'_> {
    async fn run(&self, name: &str, args: &[&str]) -> anyhow::Result<String> {
        let cluster = self.ns.cluster();
        let exit = cluster
            .tool(&cluster.belay_binary().await?, args)
            .output()
            .await?;
        ensure!(exit.success(), "{exit}");
        fs::write(format!("{}/{name}.json", self.directory), exit.stdout())?;
        Ok(exit.stdout())
    }

    async fn forecast(&self, name: &str, args: &[&str]) -> anyhow::Result<Forecast> {
        let selector = format!("--selector={OWNER}={}", self.ns.name());
        let args = [
            &["forecast", "-o", "json", "-n", self.ns.name(), &selector],
            args,
        ]
        .concat();
        let mut forecast: Forecast = serde_json::from_str(&self.run(name, &args).await?)?;
        forecast.findings.retain(|Finding { key, .. }| {
            key.severity != "Warning" || WARNINGS.contains(&&*key.reason)
        });
        Ok(forecast)
    }
}
