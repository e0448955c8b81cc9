//! Busy hints become correct even if a component is killed while they are written.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::arc::{ArcSimulator, Listener};
use belay_e2e::world::{Belay, Namespace};
use serde_json::json;

use crate::busy_support::{
    HELD_AS_BUSY, IDLE, WORKING, ensure_hints, marks, successfully_written_pods, written_pods,
};
use crate::faults::api_server::{kill_api_server, start_api_server};
use crate::faults::stage::{PATIENCE, SYSTEM, fault, finally, scale};
use crate::faults::webhook::kill_and_await;
use crate::support::SOON;

#[test]
fn leader_failover_writes_each_of_a_hundred_pods_once() {
    fault("busy-leader", async |ns: &Namespace, belay: &Belay| {
        ns.nodes(2).await?;
        let arc = ArcSimulator::start(ns).await?;
        // Belay is not running while the runners are created and get their jobs.
        let outage = async {
            scale(ns, belay, "webhook", 0).await?;
            scale(ns, belay, "controller", 0).await?;
            let set = arc.create_set("linux", &json!({})).await?;
            let runners = arc.create_runners(&set, 100, PATIENCE).await?;
            for runner in runners.iter().step_by(2) {
                arc.assign(runner, Listener::New).await?;
            }
            // At this rate the writes take about 90 s, so they are still in progress when a standby has started.
            set_writes_per_second(ns, 1).await?;
            scale(ns, belay, "controller", 1).await?;
            ns.eventually("Belay has started to write hints", PATIENCE, async || {
                ensure!(!written_pods(ns)?.is_empty(), "no pod was patched yet");
                Ok(())
            })
            .await?;
            Ok(runners)
        };
        let restore = async {
            set_writes_per_second(ns, 20).await?;
            scale(ns, belay, "controller", 2).await?;
            scale(ns, belay, "webhook", 2).await
        };
        let runners = finally(outage, restore).await?;
        let leader = belay.leader().await?;
        let before = written_pods(ns)?.len();
        belay.kill(&leader)?;
        ensure!(
            before < runners.len(),
            "all {before} runners had their hints before the leader was killed"
        );
        let jobs: Vec<_> = runners
            .iter()
            .enumerate()
            .map(|(index, name)| (name.as_str(), index % 2 == 0))
            .collect();
        wait_for_all_hints(ns, &jobs).await?;
        ensure_written_once(ns, &jobs)
    });
}

#[test]
fn hints_are_correct_after_an_api_server_outage() {
    fault("busy-api", async |ns: &Namespace, _: &Belay| {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let set = arc.create_set("linux", &json!({})).await?;
        let runners = arc.create_runners(&set, 12, SOON).await?;
        let (busy_before_outage, rest) = runners.split_at(4);
        let (busy_after_outage, idle_runners) = rest.split_at(4);
        for runner in busy_before_outage {
            arc.assign(runner, Listener::Old).await?;
        }
        // Kill the API server immediately, whether or not the hints have been written.
        kill_api_server(ns).await?;
        start_api_server(ns).await?;
        for runner in busy_after_outage {
            let assigned = ns.eventually("the API server responds", PATIENCE, async || {
                if arc.running().iter().all(|running| running != runner) {
                    arc.start_job(runner)?;
                }
                arc.report(runner, Listener::New).await
            });
            assigned.await?;
        }
        let busy = busy_before_outage
            .iter()
            .chain(busy_after_outage)
            .map(|name| (name.as_str(), true));
        let jobs: Vec<_> = busy
            .chain(idle_runners.iter().map(|name| (name.as_str(), false)))
            .collect();
        wait_for_all_hints(ns, &jobs).await?;
        // Evictions also see the jobs that were reported after the outage.
        for runner in busy_after_outage {
            ns.evict(runner, HELD_AS_BUSY).await?;
        }
        let mut counts = BTreeMap::new();
        successfully_written_pods(ns)?
            .into_iter()
            .for_each(|name| *counts.entry(name).or_insert(0) += 1);
        // A write that was in flight when the API server was killed may be missing from the audit log.
        ensure!(
            counts.values().all(|count| *count == 1),
            "written more than once: {counts:?}"
        );
        ensure!(
            idle_runners.iter().all(|name| !counts.contains_key(name)),
            "idle runners were patched: {counts:?}"
        );
        ensure!(arc.lost().is_empty(), "{:?}", arc.lost());
        Ok(())
    });
}

#[test]
fn pods_created_while_a_webhook_replica_dies_get_hints() {
    fault("busy-webhook", async |ns: &Namespace, belay: &Belay| {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let set = arc.create_set("linux", &json!({})).await?;
        let replicas = belay.webhook_pods().await?;
        let dying = replicas.first().context("no webhook replica")?;
        let (created, killed) = tokio::join!(
            arc.create_runners(&set, 40, PATIENCE),
            kill_and_await(ns, belay, dying)
        );
        let (runners, ()) = (created?, killed?);
        for runner in runners.iter().step_by(4) {
            arc.assign(runner, Listener::New).await?;
        }
        let jobs: Vec<_> = runners
            .iter()
            .enumerate()
            .map(|(index, name)| (name.as_str(), index % 4 == 0))
            .collect();
        wait_for_all_hints(ns, &jobs).await?;
        let late = written_pods(ns)?.len() - runners.iter().step_by(4).count();
        eprintln!(
            "{late} of {} runners got their hints after creation",
            runners.len()
        );
        Ok(())
    });
}

#[test]
fn busy_pod_is_held_without_a_controller_and_gets_hints_later() {
    fault("busy-alone", async |ns: &Namespace, belay: &Belay| {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let set = arc.create_set("linux", &json!({})).await?;
        let runners = arc.create_runners(&set, 1, SOON).await?;
        let runner = runners.first().context("no runner")?;
        let body = async {
            scale(ns, belay, "controller", 0).await?;
            arc.assign(runner, Listener::New).await?;
            ns.evict(runner, HELD_AS_BUSY).await?;
            ns.throughout(
                "the pod is held and has idle hints",
                Duration::from_secs(5),
                async || {
                    ns.request_eviction(runner).await?.check(HELD_AS_BUSY)?;
                    ensure_hints(&ns.pod_info(runner).await?, IDLE, &[])
                },
            )
            .await
        };
        finally(body, scale(ns, belay, "controller", 2)).await?;
        let jobs = [(runner.as_str(), true)];
        wait_for_all_hints(ns, &jobs).await?;
        ensure_written_once(ns, &jobs)
    });
}

/// Waits until every pod has the hints for its state.
async fn wait_for_all_hints(ns: &Namespace, jobs: &[(&str, bool)]) -> anyhow::Result<()> {
    ns.eventually("every pod has the expected hints", PATIENCE, async || {
        let pods = ns.pods("actions-ephemeral-runner=True").await?;
        for (name, busy) in jobs {
            let pod = pods
                .iter()
                .find(|pod| pod.name == *name)
                .with_context(|| format!("{name} is gone"))?;
            ensure_hints(pod, if *busy { WORKING } else { IDLE }, &[]).with_context(|| {
                format!("{} of {} have hints", count_with_hints(&pods), jobs.len())
            })?;
        }
        Ok(())
    })
    .await
}

fn count_with_hints(pods: &[belay_e2e::world::PodInfo]) -> usize {
    pods.iter().filter(|pod| !marks(pod).is_empty()).count()
}

/// Checks that each of these pods was written exactly once.
fn ensure_written_once(ns: &Namespace, jobs: &[(&str, bool)]) -> anyhow::Result<()> {
    let (mut written, mut names) = (
        written_pods(ns)?,
        jobs.iter().map(|(name, _)| *name).collect::<Vec<_>>(),
    );
    written.sort();
    names.sort_unstable();
    ensure!(
        written == names,
        "{} writes for {} pods: {written:?}",
        written.len(),
        names.len()
    );
    Ok(())
}

/// Sets `writesPerSecond` for Belay processes that start after this call.
async fn set_writes_per_second(ns: &Namespace, rate: u32) -> anyhow::Result<()> {
    let kubectl = |args: [&str; 3]| {
        ns.cluster().kubectl(args.into_iter().chain([
            "--namespace",
            SYSTEM,
            "configmap/belay-config",
        ]))
    };
    let config = kubectl(["get", "--output", r"jsonpath={.data.config\.yaml}"])
        .ok()
        .await?;
    let other_lines: Vec<&str> = config
        .lines()
        .filter(|line| !line.starts_with("writesPerSecond:"))
        .collect();
    let patch = json!({ "data": { "config.yaml": format!("{}\nwritesPerSecond: {rate}\n", other_lines.join("\n")) } });
    kubectl(["patch", "--patch", &patch.to_string()])
        .ok()
        .await
        .map(drop)
}
