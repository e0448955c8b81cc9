//! Enabling busy hints in a cluster that already runs jobs.

use anyhow::{Context as _, ensure};
use belay_e2e::arc::{ArcSimulator, Listener};
use belay_e2e::world::{Belay, Namespace};
use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::busy::stage::{PATIENCE, ensure_written, lifecycle, off, wait_for_all_hints};
use crate::busy_support::{
    IDLE, NOTHING, WORKING, ensure_hints, patch_metadata, values, wait_for_hints, written_pods,
};

#[test]
fn hundred_existing_runners_get_hints_and_follow_their_jobs() {
    lifecycle("hundred", &off(), async |ns: &Namespace, belay: &Belay| {
        ns.nodes(2).await?;
        let arc = ArcSimulator::start(ns).await?;
        let (mut busy, mut idle) = (Vec::new(), Vec::new());
        for (name, count) in [("old", 34), ("new", 33), ("mixed", 33)] {
            let set = arc.create_set(name, &json!({})).await?;
            let runners = arc.create_runners(&set, count, PATIENCE).await?;
            for (index, runner) in runners.into_iter().enumerate() {
                // A third of the runners already have a job.
                if index % 3 == 0 {
                    arc.assign(&runner, listener(name, index)).await?;
                    busy.push(runner);
                } else {
                    idle.push((name, index, runner));
                }
            }
        }
        for pod in ns.pods("actions-ephemeral-runner=True").await? {
            ensure_hints(&pod, NOTHING, &[])?;
        }

        belay.upgrade(values()?).await?;
        let waiting: Vec<_> = idle.iter().map(|(_, _, runner)| runner.clone()).collect();
        let expected_hints = |busy: &[String], idle: &[String]| {
            let busy: Vec<_> = busy.iter().cloned().map(|name| (name, WORKING)).collect();
            busy.into_iter()
                .chain(idle.iter().cloned().map(|name| (name, IDLE)))
                .collect::<Vec<_>>()
        };
        let expected = expected_hints(&busy, &waiting);
        wait_for_all_hints(ns, expected.iter().map(|(name, marks)| (name, *marks))).await?;
        let all: Vec<_> = busy.iter().chain(&waiting).cloned().collect();
        ensure!(all.len() == 100, "expected 100 runners, got {}", all.len());
        ensure_written(ns, 0, &all)?;

        let newly_busy: Vec<_> = idle
            .iter()
            .step_by(4)
            .map(|(_, _, runner)| runner.clone())
            .collect();
        for (name, index, runner) in idle.iter().step_by(4) {
            arc.assign(runner, listener(name, *index)).await?;
        }
        let waiting: Vec<_> = waiting
            .into_iter()
            .filter(|runner| !newly_busy.contains(runner))
            .collect();
        busy.extend(newly_busy.iter().cloned());
        let expected = expected_hints(&busy, &waiting);
        wait_for_all_hints(ns, expected.iter().map(|(name, marks)| (name, *marks))).await?;
        ensure_written(ns, all.len(), &newly_busy)?;
        ensure_no_unrelated_writes(ns, &arc, &waiting).await?;
        ensure!(arc.lost().is_empty(), "{:?}", arc.lost());
        Ok(())
    });
}

/// Checks that unrelated changes to runners and pods cause no writes. Then starts one job, whose pod must be the
/// only one written.
async fn ensure_no_unrelated_writes(
    ns: &Namespace,
    arc: &ArcSimulator<'_>,
    waiting: &[String],
) -> anyhow::Result<()> {
    let before = written_pods(ns)?.len();
    let (marker, others) = waiting.split_first().context("no idle runner")?;
    for runner in others {
        let message = Patch::Merge(json!({ "status": { "message": "waiting" } }));
        arc.api()
            .patch_status(runner, &PatchParams::default(), &message)
            .await?;
        patch_metadata(
            ns,
            runner,
            json!({ "annotations": { "example.com/seen": "yes" } }),
        )
        .await?;
    }
    arc.assign(marker, Listener::New).await?;
    wait_for_hints(ns, marker, WORKING, &[]).await?;
    ensure_written(ns, before, std::slice::from_ref(marker))
}

/// Returns the listener version for a runner. The `mixed` set's listener is upgraded partway through.
fn listener(set: &str, index: usize) -> Listener {
    match set {
        "old" => Listener::Old,
        "new" => Listener::New,
        _ if index < 16 => Listener::Old,
        _ => Listener::New,
    }
}
