//! Compares the runs of `belay drain` with `belay forecast --evictor belay`.
//!
//! kube-scheduler decides which pods a later node has, so `--until` saves a forecast before each node.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde_json::Value;

use super::case::{Mutation, Trait};
use super::scene::Scene;

fn forecast_file(scene: &Scene<'_>, node: &str) -> PathBuf {
    scene
        .ns
        .cluster()
        .control_plane()
        .work_dir()
        .join(format!("forecast-{node}.json"))
}

/// Returns the flag that saves the forecasts.
pub(super) fn until_flag(scene: &Scene<'_>, belay: &Path) -> String {
    format!(
        r#"--until="{}" forecast "$BELAY_NODE" --evictor belay --maintenance {}s -o json > "{}""#,
        belay.display(),
        scene.case.maintenance.as_secs(),
        forecast_file(scene, "$BELAY_NODE").display()
    )
}

fn items<'a>(object: &'a Value, field: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    object[field].as_array().into_iter().flatten()
}

/// Checks the events of a run that has ended. `skipped` has the values of its `--skip-handover`.
pub(super) fn check(
    scene: &Scene<'_>,
    events: &[Value],
    skipped: &BTreeSet<String>,
) -> anyhow::Result<()> {
    let of_kind = |kind: &'static str| events.iter().filter(move |event| event["event"] == kind);
    let name = |row: &Value| {
        row["workload"]
            .as_str()
            .unwrap_or_default()
            .rsplit('/')
            .next()
            .unwrap_or_default()
            .to_owned()
    };
    let has = |row: &Value, wanted| {
        scene
            .case
            .workloads
            .iter()
            .any(|it| it.name == name(row) && it.has(wanted))
    };
    // `belay forecast` has neither the flag nor the dry run that exclude these handovers.
    let is_excluded =
        |row: &Value| skipped.contains(&name(row)) || has(row, Trait::Webhook(Mutation::Spec));
    let mut down = BTreeSet::new();
    let mut compared = 0;
    for node in of_kind("Cordoned").filter_map(|event| event["node"].as_str()) {
        let forecast: Value = serde_json::from_slice(&std::fs::read(forecast_file(scene, node))?)?;
        down.extend(
            items(&forecast, "findings")
                .filter(|it| it["reason"] == "NoReplicaLeft")
                .map(name),
        );
        for row in items(&forecast["nodes"][0], "pods") {
            let is_expected = row["outcome"] == "HandedOver";
            let is_detached = of_kind("Detached").any(|event| event["pod"] == row["pod"]);
            ensure!(
                is_detached == (is_expected && !is_excluded(row)),
                "detached: {is_detached}, forecast: {row}"
            );
            down.extend((is_expected && is_excluded(row)).then(|| name(row)));
            compared += 1;
        }
    }
    for row in items(
        of_kind("Summary").next().context("there is no summary")?,
        "workloads",
    ) {
        // The forecast does not know that one workload needs another.
        let is_dependent = has(row, Trait::NeedsDatabaseToBeReady);
        ensure!(
            row["observedSeconds"] == 0 || down.contains(&name(row)) || is_dependent,
            "the forecast omits {row}"
        );
    }
    println!(
        "{}: a run agrees with its forecasts for {compared} pods",
        scene.case.name
    );
    Ok(())
}
