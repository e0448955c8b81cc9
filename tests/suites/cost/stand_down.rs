//! Belay pauses while another controller writes deletion costs, and resumes when that controller stops.

use std::time::Instant;

use anyhow::{Context as _, bail, ensure};
use belay_e2e::world::{Belay, Namespace, PodInfo, Workload};
use serde_json::json;

use crate::busy_support::{COST, mark, patch_metadata, record};
use crate::cost::stage::{PATIENCE, STAND_DOWN, cost_test, counted, nodes};
use crate::cost::values::{belay_cost, events_by_reason, only_on, order, ready_pods};
use crate::support::SOON;

/// The other controller writes costs greater than this.
const FOREIGN_COST_BASE: i32 = 5;

#[test]
fn other_writer_pauses_a_replica_set_with_backoff() {
    cost_test("set", async |ns: &Namespace, belay: &Belay| {
        let nodes = nodes(ns, 3, 4).await?;
        let mut bystanders = Vec::new();
        for (index, node) in nodes.iter().enumerate() {
            let name = format!("bystander-{index}");
            bystanders.push(
                only_on(ns.web(&name).replicas(2).grace(1), node)
                    .create()
                    .await?,
            );
        }
        for bystander in &bystanders {
            bystander.available(SOON).await?;
        }
        let web = ns.web("web").replicas(6).grace(1).create().await?;
        web.available(SOON).await?;
        order(ns, belay, &web).await?;
        let replica_set = replica_set_name(&web).await?;
        let [first, second] = split_pods_per_node(&web, &nodes).await?;

        for (pause_number, rewritten, others) in [(1, &first, &second[..]), (2, &second, &[])] {
            let overwritten_at = overwrite_until_paused(
                ns,
                belay,
                rewritten,
                ("ReplicaSet", &replica_set),
                pause_number,
            )
            .await?;
            wait_for_no_costs(ns, others).await?;
            for bystander in &bystanders {
                ensure!(
                    all_have_belay_cost(bystander).await?,
                    "{} has lost its costs",
                    bystander.name()
                );
            }
            wait_for_resume(ns, belay, "ReplicaSet", &replica_set, pause_number).await?;
            let (paused_for, min_pause) = (overwritten_at.elapsed(), STAND_DOWN * pause_number);
            ensure!(
                paused_for >= min_pause,
                "Belay resumed after {paused_for:?}, expected at least {min_pause:?}"
            );
            ensure_costs_after_resume(ns, others, rewritten).await?;
        }
        Ok(())
    });
}

#[test]
fn other_writer_pauses_a_node_until_it_stops() {
    cost_test("node", async |ns: &Namespace, belay: &Belay| {
        let nodes = nodes(ns, 2, 8).await?;
        let mut workloads = Vec::new();
        for name in ["web", "api"] {
            for (index, node) in nodes.iter().enumerate() {
                workloads.push(
                    only_on(
                        ns.web(&format!("{name}-{index}")).replicas(2).grace(1),
                        node,
                    )
                    .create()
                    .await?,
                );
            }
        }
        for workload in &workloads {
            workload.available(SOON).await?;
        }
        ns.eventually("all pods have costs", PATIENCE, async || {
            for workload in &workloads {
                ensure!(
                    all_have_belay_cost(workload).await?,
                    "some pods of {} have no cost",
                    workload.name()
                );
            }
            Ok(())
        })
        .await?;
        let [web, elsewhere, api, also_elsewhere] = &workloads[..] else {
            bail!("not four workloads")
        };
        let mut pods: Vec<String> = Vec::new();
        for workload in [web, api] {
            pods.extend(ready_pods(workload).await?.into_iter().map(|pod| pod.name));
        }
        let (rewritten, untouched) = pods.split_at(3);
        overwrite_until_paused(ns, belay, rewritten, ("Node", &nodes[0]), 1).await?;
        wait_for_no_costs(ns, untouched).await?;
        for workload in [elsewhere, also_elsewhere] {
            ensure!(
                all_have_belay_cost(workload).await?,
                "{} has lost its costs",
                workload.name()
            );
        }
        wait_for_resume(ns, belay, "Node", &nodes[0], 1).await?;
        ensure_costs_after_resume(ns, untouched, rewritten).await
    });
}

/// Waits until `others` have Belay's costs again, and checks that `rewritten` keep the other controller's costs.
async fn ensure_costs_after_resume(
    ns: &Namespace,
    others: &[String],
    rewritten: &[String],
) -> anyhow::Result<()> {
    ns.eventually("the unmodified pods have costs again", SOON, async || {
        for pod in others {
            ensure!(
                belay_cost(&ns.pod_info(pod).await?)?.is_some(),
                "{pod} has no cost"
            );
        }
        Ok(())
    })
    .await?;
    for pod in rewritten {
        ensure_foreign_cost(&ns.pod_info(pod).await?)?;
    }
    Ok(())
}

/// Overwrites the costs of `pods` repeatedly until Belay pauses. Returns the time of the last overwrite.
async fn overwrite_until_paused(
    ns: &Namespace,
    belay: &Belay,
    pods: &[String],
    (kind, object): (&str, &str),
    times: u32,
) -> anyhow::Result<Instant> {
    let mut last_overwrite: Option<Instant> = None;
    let mut value = FOREIGN_COST_BASE;
    ns.eventually(
        &format!("Belay pauses for the {kind} {object}"),
        SOON,
        async || {
            if last_overwrite.is_none_or(|came| came.elapsed() >= STAND_DOWN / 2) {
                last_overwrite = Some(Instant::now());
                value += 1;
                for pod in pods {
                    patch_metadata(
                        ns,
                        pod,
                        json!({ "annotations": { COST: value.to_string() } }),
                    )
                    .await?;
                }
            }
            let paused = paused_count(belay, kind).await?;
            ensure!(paused == 1, "belay_deletion_cost_stood_down is {paused}");
            ensure_event_count(ns, "DeletionCostStoodDown", object, times).await
        },
    )
    .await?;
    last_overwrite.context("the other controller never wrote")
}

async fn wait_for_resume(
    ns: &Namespace,
    belay: &Belay,
    kind: &str,
    object: &str,
    times: u32,
) -> anyhow::Result<()> {
    ns.eventually(
        &format!("Belay resumes for the {kind} {object}"),
        SOON,
        async || {
            let paused = paused_count(belay, kind).await?;
            ensure!(paused == 0, "belay_deletion_cost_stood_down is {paused}");
            ensure_event_count(ns, "DeletionCostResumed", object, times).await
        },
    )
    .await
}

async fn paused_count(belay: &Belay, kind: &str) -> anyhow::Result<u64> {
    let series = format!("kind=\"{kind}\"");
    counted(belay, "belay_deletion_cost_stood_down", &series).await
}

/// Checks that an Event occurred `times` times, as separate Events or as a series.
async fn ensure_event_count(
    ns: &Namespace,
    reason: &str,
    object: &str,
    times: u32,
) -> anyhow::Result<()> {
    let events = events_by_reason(ns, reason, object).await?;
    let count: u64 = events
        .iter()
        .map(|event| event["series"]["count"].as_u64().unwrap_or(1))
        .sum();
    ensure!(
        count == u64::from(times),
        "{reason} about {object} was emitted {count} times: {events:#?}"
    );
    Ok(())
}

async fn wait_for_no_costs(ns: &Namespace, pods: &[String]) -> anyhow::Result<()> {
    ns.eventually("Belay removes its costs", SOON, async || {
        for pod in pods {
            let value = belay_cost(&ns.pod_info(pod).await?)?;
            ensure!(value.is_none(), "{pod} has cost {value:?}");
        }
        Ok(())
    })
    .await
}

fn ensure_foreign_cost(pod: &PodInfo) -> anyhow::Result<()> {
    let value = mark(pod, COST);
    let number = value.as_ref().and_then(|value| value.parse::<i32>().ok());
    ensure!(
        number.is_some_and(|number| number > FOREIGN_COST_BASE),
        "{} has cost {value:?}",
        pod.name
    );
    ensure!(record(pod)?.is_empty(), "{} has a record", pod.name);
    Ok(())
}

async fn all_have_belay_cost(workload: &Workload) -> anyhow::Result<bool> {
    let values = ready_pods(workload)
        .await?
        .iter()
        .map(belay_cost)
        .collect::<anyhow::Result<Vec<_>>>()?;
    Ok(values.iter().all(Option::is_some))
}

async fn replica_set_name(workload: &Workload) -> anyhow::Result<String> {
    let set = workload
        .replica_sets()
        .await?
        .into_iter()
        .next()
        .context("no ReplicaSet")?;
    set.metadata.name.context("a ReplicaSet without a name")
}

/// Splits a workload with two pods per node into two halves, each with one pod from every node.
async fn split_pods_per_node(
    workload: &Workload,
    nodes: &[String],
) -> anyhow::Result<[Vec<String>; 2]> {
    let mut halves = [Vec::new(), Vec::new()];
    let pods = ready_pods(workload).await?;
    for node in nodes {
        let on_node: Vec<&PodInfo> = pods.iter().filter(|pod| pod.node == *node).collect();
        let [one, other] = on_node[..] else {
            bail!("{} pods are on {node}", on_node.len())
        };
        halves[0].push(one.name.clone());
        halves[1].push(other.name.clone());
    }
    Ok(halves)
}
