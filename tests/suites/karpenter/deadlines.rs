//! Karpenter terminates a node that does not wait for its pods: after a spot interruption, or at the end of its
//! `terminationGracePeriod`.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::karpenter::{Consolidation, Karpenter, Pool, USER};
use belay_e2e::world::{Namespace, PodInfo, test_on};
use belay_e2e::{clock, evictions};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use crate::busy_support::{self, WORKING, wait_for_hints, worker};
use crate::karpenter::scene::{NEVER, PATIENCE, cluster, patch_pool};
use crate::support::{SOON, daemon_pod, events_with, hold_of, protected_web};

/// Starts a protected pod whose replacement takes longer than any test.
async fn slow_pod(ns: &Namespace, grace_period: i64) -> anyhow::Result<PodInfo> {
    let (_, pod) = protected_web(ns.web("web").grace(grace_period), "handover: Detach").await?;
    ns.kubectl([
        "patch",
        "deployment",
        "web",
        "--patch",
        r#"{"spec":{"minReadySeconds":500}}"#,
    ])
    .ok()
    .await?;
    Ok(pod)
}

/// Deletes the only NodeClaim, and returns its name.
async fn delete_node_claim(ns: &Namespace) -> anyhow::Result<String> {
    let claim = ns
        .list("nodeclaims.karpenter.sh")
        .await?
        .pop()
        .context("no NodeClaim")?;
    let name = claim["metadata"]["name"].as_str().context("no name")?;
    ns.kubectl(["delete", "nodeclaim", name, "--wait=false"])
        .ok()
        .await?;
    Ok(name.to_owned())
}

async fn wait_for_deadline(
    ns: &Namespace,
    pod: &PodInfo,
    expected: Timestamp,
) -> anyhow::Result<()> {
    ns.eventually(&format!("the hold ends at {expected}"), SOON, async || {
        let hold = hold_of(ns, pod).await?;
        let deadline = hold["status"]["deadline"]
            .as_str()
            .or(hold["spec"]["deadline"].as_str());
        ensure!(deadline == Some(&expected.to_string()), "{hold}");
        Ok(())
    })
    .await
}

fn with_karpenter(
    name: &str,
    values: &Value,
    body: impl AsyncFnOnce(&Namespace) -> anyhow::Result<()>,
) {
    let cluster = cluster();
    test_on(&cluster, name, async |ns: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        cluster.install_belay(values.clone()).await?;
        Pool::create(ns, Consolidation::WhenEmptyOrUnderutilized, NEVER).await?;
        body(ns).await
    });
}

/// Emits the Event and then deletes the NodeClaim, as the AWS provider does. Returns the time of the notice.
pub(super) async fn interrupt(ns: &Namespace, node: &str) -> anyhow::Result<Timestamp> {
    // A notice in the past shows that Belay uses the Event's time. An older one would leave little time for the hold.
    let noticed_at = clock::time().0 - SignedDuration::from_secs(5);
    let event = json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": "spot", "namespace": "default"},
        "reason": "SpotInterrupted", "type": "Warning", "firstTimestamp": noticed_at,
        "involvedObject": {"kind": "Node", "name": node}});
    ns.cluster()
        .kubectl(["create", "-f", "-"])
        .stdin(&event.to_string())
        .ok()
        .await?;
    delete_node_claim(ns).await?;
    Ok(noticed_at)
}

#[test]
fn spot_interruption_leaves_time_for_the_groups_that_karpenter_evicts_later() {
    with_karpenter("groups", &json!({}), async |ns: &Namespace| {
        let pod = slow_pod(ns, 30).await?;
        let daemon = daemon_pod(ns, "logs", json!({})).await?;
        let skipped =
            json!({"terminationGracePeriodSeconds": 600, "tolerations": [{"operator": "Exists"}]});
        daemon_pod(ns, "network", skipped).await?;
        let dns = ns.web("dns").grace(30).pre_stop(5).edit(|it| {
            it.spec
                .template
                .spec
                .get_or_insert_default()
                .priority_class_name = Some("system-cluster-critical".into());
        });
        let dns = dns.create().await?;
        dns.available(SOON).await?;
        let critical = dns.only_pod().await?;
        let noticed_at = interrupt(ns, &pod.node).await?;

        let deadline = noticed_at + SignedDuration::from_secs(120 - 30 - 15);
        wait_for_deadline(ns, &pod, deadline).await?;
        let evicted_at = |pod: &PodInfo| {
            let mut attempts = evictions::attempts(ns)?.into_iter();
            let attempt =
                attempts.find(|it| it.user == USER && it.pod == pod.name && it.was_allowed());
            anyhow::Ok(attempt.context("no eviction")?.answers[0].0)
        };
        let last = ns
            .eventually("the critical pod is evicted", PATIENCE, async || {
                evicted_at(&critical)
            })
            .await?;
        let times = [deadline, evicted_at(&daemon)?, last];
        println!(
            "noticed at {noticed_at}; the deadline and the evictions of the later groups: {times:?}"
        );
        ensure!(
            times.is_sorted(),
            "Karpenter did not evict the groups in sequence: {times:?}"
        );
        Ok(())
    });
}

#[test]
fn spot_interruption_ends_holds_and_hints_while_pods_still_have_their_grace_period() {
    let values = json!({"busyHints": {"enabled": true, "rules": [busy_support::by_label("job", &json!({}))]}});
    with_karpenter("spot", &values, async |ns: &Namespace| {
        let pod = slow_pod(ns, 40).await?;
        worker(ns, "worker", "job", "working").await?;
        ensure!(
            ns.ready("worker", SOON).await?.node == pod.node,
            "the pods are on different nodes"
        );
        wait_for_hints(ns, "worker", WORKING, &[]).await?;

        let noticed_at = interrupt(ns, &pod.node).await?;

        wait_for_deadline(ns, &pod, noticed_at + SignedDuration::from_secs(120 - 40)).await?;
        ns.eventually("both pods are evicted", PATIENCE, async || {
            ensure!(
                ns.pods("")
                    .await?
                    .iter()
                    .all(|other| other.node != pod.node),
                "a pod remains"
            );
            Ok(())
        })
        .await?;
        events_with(ns, "worker", &["NodeTerminating"]).await?;
        let attempts = evictions::attempts(ns)?;
        let of_worker = attempts
            .iter()
            .find(|it| it.user == USER && it.pod == "worker")
            .context("no eviction")?;
        let is_after_deadline = of_worker.answers[0].0 >= noticed_at + Duration::from_secs(90);
        ensure!(
            is_after_deadline && of_worker.was_allowed() && of_worker.deleted.is_none(),
            "{of_worker:?}"
        );
        Ok(())
    });
}

#[test]
fn termination_timestamp_bounds_the_hold() {
    with_karpenter("expiring", &json!({}), async |ns: &Namespace| {
        patch_pool(
            ns,
            json!({"template": {"spec": {"terminationGracePeriod": "5m"}}}),
        )
        .await?;
        let pod = slow_pod(ns, 45).await?;
        // Karpenter deletes this pod in time, so its grace period does not shorten the hold.
        daemon_pod(ns, "ingress", json!({"terminationGracePeriodSeconds": 300})).await?;
        let claim = delete_node_claim(ns).await?;
        let terminates_at: Timestamp = ns
            .eventually(
                "the NodeClaim has a termination timestamp",
                SOON,
                async || {
                    let annotations = ns.get("nodeclaims.karpenter.sh", &claim).await?["metadata"]
                        ["annotations"]
                        .take();
                    Ok(annotations["karpenter.sh/nodeclaim-termination-timestamp"]
                        .as_str()
                        .context("none")?
                        .parse()?)
                },
            )
            .await?;
        wait_for_deadline(ns, &pod, terminates_at - SignedDuration::from_secs(45)).await
    });
}
