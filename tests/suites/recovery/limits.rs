//! Which members are not held, and when a hold expires. There is no budget, so every denial is Belay's.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::clock;
use belay_e2e::world::{Belay, Expected, Namespace, Workload};
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::Node;
use kube::{Api, ResourceExt as _};

use super::database::{Database, NAME};
use super::stage::{
    LONG_RULE, MEDIUM_RULE, PATIENCE, WAITING_FOR_MEMBER, WITH_PRESET, test,
    test_without_controller,
};
use crate::support::{SOON, events, expire_hold, hold_in_phase, hold_of, timestamp};

/// The interval between a test's eviction requests.
const RETRY: Duration = Duration::from_secs(1);

/// Returns the denial for a member that waits for another one.
fn held_for(text: &str) -> Expected<'_> {
    Expected::HeldAs {
        reason: "PodBusy",
        text,
    }
}

#[test]
fn unready_member_is_evicted_without_a_hold() {
    test(WITH_PRESET, async |ns: &Namespace, _: &Belay| {
        let database = Database::start(ns, 3, 0, None).await?;
        let _gate = Workload::named(ns, NAME).block_readiness();
        // With two unready members, each has another member to wait for.
        let unready = database.replace(&database.members[0]).await?;
        database.replace(&database.members[1]).await?;

        ns.evict(&unready.name, Expected::Allowed).await?;
        ns.evict("db-2", held_for(WAITING_FOR_MEMBER)).await?;
        hold_in_phase(ns, &database.members[2], "Active").await?;
        let holds = ns.holds().await?;
        ensure!(holds.len() == 1, "{holds:#?}");
        Ok(())
    });
}

#[test]
fn member_that_has_no_other_node_is_not_awaited() {
    test(WITH_PRESET, async |ns: &Namespace, _: &Belay| {
        let database = Database::start(ns, 2, 0, None).await?;
        let held = &database.members[1];
        for node in &database.all_nodes {
            ns.cordon(node).await?;
        }
        ns.kubectl(["delete", "pod", "db-0"]).ok().await?;
        ns.evict(&held.name, held_for("has no node")).await?;

        let nodes = Api::<Node>::all(ns.cluster().client().clone());
        for node in database.all_nodes.iter().filter(|node| **node != held.node) {
            nodes.delete(node, &<_>::default()).await?;
        }
        ns.evict(&held.name, Expected::Allowed).await
    });
}

#[test]
fn hold_starts_and_expires_without_the_controller_while_a_member_flaps() {
    test_without_controller("flapping", async |ns: &Namespace, belay: &Belay| {
        let database = Database::start(ns, 2, 0, Some(&LONG_RULE)).await?;
        let _gate = Workload::named(ns, NAME).block_readiness();
        let mut flapping = database.replace(&database.members[0]).await?;
        let held = &database.members[1];

        ns.evict(&held.name, held_for(WAITING_FOR_MEMBER)).await?;
        let record = ns
            .eventually("the hold is recorded", SOON, async || {
                hold_of(ns, held).await
            })
            .await?;
        let requested_at = timestamp(&record["spec"]["requestedAt"])?;
        let deadline = requested_at + SignedDuration::from_secs(LONG_RULE.max_busy_seconds);
        ensure!(
            timestamp(&record["spec"]["deadline"])? == deadline,
            "{record}"
        );

        // Times are in whole seconds, so only a later pod could visibly extend the deadline.
        ns.eventually(
            "the member fails again in a later second",
            SOON,
            async || {
                flapping = database.replace(&flapping).await?;
                ensure!(flapping.pod.creation_timestamp().map(|time| time.0) > Some(requested_at));
                Ok(())
            },
        )
        .await?;
        let released_by = deadline.strftime("released by %H:%M:%SZ").to_string();
        ns.eventually(
            "the pod is held until the same deadline",
            SOON,
            async || {
                ns.request_eviction(&held.name)
                    .await?
                    .check(held_for(&released_by))
            },
        )
        .await?;

        // No pod has been down for maxBusy, so only the hold's deadline can allow the eviction.
        expire_hold(ns, held).await?;
        ns.evict(&held.name, Expected::Allowed).await?;
        let webhooks = belay.webhook_pods().await?;
        let expired = belay
            .metric_sum(&webhooks, "belay_eviction_reviews_total", "DeadlinePassed")
            .await?;
        ensure!(
            expired > 0,
            "the eviction was allowed for another reason than the deadline"
        );
        Ok(())
    });
}

#[test]
fn three_recoveries_that_together_exceed_max_busy_cause_no_expiry() {
    test("recoveries", async |ns: &Namespace, _: &Belay| {
        // The fourth member is busy during all three recoveries, but its eviction is requested only in the last one.
        let database =
            Database::start(ns, 4, MEDIUM_RULE.max_busy_seconds / 3, Some(&MEDIUM_RULE)).await?;
        let evictions = async {
            for member in &database.members {
                ns.eventually(
                    &format!("{} is evicted", member.name),
                    PATIENCE,
                    async || {
                        tokio::time::sleep(RETRY).await;
                        ns.request_eviction(&member.name)
                            .await?
                            .check(Expected::Allowed)
                    },
                )
                .await?;
            }
            Ok(())
        };
        let started = clock::now();
        let (min_available, ()) = database.min_available_during(evictions).await?;
        let seconds = clock::now().duration_since(started).as_secs();
        eprintln!(
            "{}: at least {min_available} available; took {seconds}s",
            ns.name()
        );
        ensure!(min_available == 3 && seconds > MEDIUM_RULE.max_busy_seconds);

        hold_in_phase(ns, &database.members[3], "Completed").await?;
        let holds = ns.holds().await?;
        ensure!(
            holds
                .iter()
                .all(|hold| hold["status"]["outcome"] != "Expired"),
            "{holds:#?}"
        );
        for member in &database.members {
            let events = events(ns, &member.name).await?;
            ensure!(
                !events.iter().any(|event| event.starts_with("HoldExpired")),
                "{events:#?}"
            );
        }
        Ok(())
    });
}
