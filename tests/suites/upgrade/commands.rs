//! Upgrades and rolls back while consolidation commands are running.

use anyhow::{Context as _, ensure};
use belay_e2e::karpenter::{Karpenter, Pool};
use belay_e2e::programs::released::{self, Release};
use belay_e2e::world::{Belay, Namespace, test_alone};
use serde_json::json;

use crate::execute::several::Tight;
use crate::execute::stage::{
    OVERSIZED, SIZES, create_instance_types, ensure_nothing_is_left, ensure_replaced,
    instance_type, open, patch, plan_event_notes, singleton, start_node, start_nodes, status,
    values, wait_for_launching,
};
use crate::execute::writes::{deny_writes, wait_for_denied_eviction};
use crate::karpenter::scene::PATIENCE;
use crate::upgrade::{helm, helm_with_values, upgrade};

/// The second release stores one command at a time, and has no step `Evicting`.
#[expect(clippy::unwrap_used, reason = "it is the body of a test")]
pub(super) fn upgrade_and_roll_back_single_commands() {
    let source = released::SECOND.source().unwrap();
    let old_binary = released::SECOND.binary().unwrap();
    test_alone("upgraded", async |ns: &Namespace| {
        let cluster = ns.cluster();
        let _karpenter = Karpenter::start(cluster, &[]).await?;
        Belay::prepare(cluster).await?;
        Belay::register_image(cluster, "old", old_binary);
        let other = cluster.namespace("rolled-back").await?;
        let (chart, values) = (
            source.join("charts/belay").display().to_string(),
            values("Execute", &[ns, &other]),
        );
        let install = [
            "install",
            "belay",
            &chart,
            "--create-namespace",
            "--set=image.repository=old",
            "--values=-",
        ];
        let ((), (pool, web), (other_pool, other_web)) = tokio::try_join!(
            helm_with_values(ns, &install, &values),
            singleton(ns),
            singleton(&other)
        )?;
        create_instance_types(cluster, &SIZES.map(instance_type)).await?;

        // The new version completes a command that the old version left in `Launching`.
        let old_node = web.only_pod().await?.node;
        open(ns).await?;
        let claim = wait_for_launching(ns).await?["metadata"]["name"].take();
        upgrade(ns).await?;
        ensure!(
            wait_for_launching(ns).await?["metadata"]["name"] == claim,
            "the upgrade restarted the command"
        );
        let new_node = start_nodes(ns).await?;
        ns.eventually("the node is replaced", PATIENCE, async || {
            ensure_replaced(ns, &pool, &old_node).await
        })
        .await?;
        web.available(PATIENCE).await?;
        ensure!(
            web.only_pod().await?.node == new_node,
            "the pod is not on the replacement"
        );
        let withdrawals = plan_event_notes(cluster, "ConsolidationWithdrawn").await?;
        ensure!(withdrawals.is_empty(), "{withdrawals:?}");

        // The old version does not know `Evicting`, so it undoes the command. It can then start another one. The
        // rollback removes the moves from the CRD, so the new version could otherwise finish the step before it stops.
        let _webhook =
            deny_writes(&other, &["Pod: evicted", "record: Evicting to Deleting"]).await?;
        open(&other).await?;
        let undone_claim = wait_for_launching(&other).await?["metadata"]["name"].take();
        start_nodes(&other).await?;
        wait_for_denied_eviction(&other).await?;
        helm(ns, &["rollback", "belay", "1"]).await?;
        ns.eventually(
            "the command is undone and the pod is Ready",
            2 * PATIENCE,
            async || {
                start_node(&other).await?;
                let claims = ns.list("nodeclaims").await?;
                ensure!(
                    claims
                        .iter()
                        .all(|one| one["metadata"]["name"] != undone_claim),
                    "{undone_claim} remains"
                );
                ensure_nothing_is_left(ns).await?;
                ensure!(
                    other_pool.nodes().await?.len() == 1,
                    "the pool does not have exactly one node"
                );
                other_web.only_pod().await.map(drop)
            },
        )
        .await
    });
}

#[test]
fn concurrent_commands_with_several_nodes_survive_upgrade_and_rollback_from_latest_release() {
    upgrade_and_roll_back_concurrent_commands(released::LATEST);
}

#[expect(clippy::unwrap_used, reason = "it is the body of several tests")]
pub(super) fn upgrade_and_roll_back_concurrent_commands(release: Release) {
    let chart = release
        .source()
        .unwrap()
        .join("charts/belay")
        .display()
        .to_string();
    let old_binary = release.binary().unwrap();
    test_alone("upgraded", async |ns: &Namespace| {
        let cluster = ns.cluster();
        let _karpenter = Karpenter::start(cluster, &[]).await?;
        Belay::prepare(cluster).await?;
        Belay::register_image(cluster, "old", old_binary);
        let upgraded_tight = cluster.namespace("upgraded-tight").await?;
        let rolled_back_single = cluster.namespace("rolled-back").await?;
        let rolled_back_tight = cluster.namespace("rolled-back-tight").await?;
        let mut values = values(
            "Execute",
            &[ns, &upgraded_tight, &rolled_back_single, &rolled_back_tight],
        );
        values["consolidation"]["maxConcurrent"] = json!(2);
        let install = [
            "install",
            "belay",
            &chart,
            "--create-namespace",
            "--set=image.repository=old",
            "--values=-",
        ];
        let ((), upgraded, rolled_back) = tokio::try_join!(
            Box::pin(helm_with_values(ns, &install, &values)),
            Box::pin(TwoPools::create(ns, &upgraded_tight)),
            Box::pin(TwoPools::create(&rolled_back_single, &rolled_back_tight)),
        )?;
        let types: Vec<_> = SIZES
            .into_iter()
            .chain([OVERSIZED])
            .map(instance_type)
            .collect();
        create_instance_types(cluster, &types).await?;

        upgraded
            .consolidate_across(Box::pin(upgrade(ns)))
            .await
            .context("the upgrade")?;
        rolled_back
            .consolidate_across(Box::pin(helm(ns, &["rollback", "belay", "1"])))
            .await
            .context("the rollback")
    });
}

/// A pool whose command has one replacement, and a pool whose command has two.
struct TwoPools<'a> {
    single_ns: &'a Namespace,
    single_pool: Pool<'a>,
    single_node: String,
    tight_ns: &'a Namespace,
    tight: Tight<'a>,
}

impl<'a> TwoPools<'a> {
    async fn create(single_ns: &'a Namespace, tight_ns: &'a Namespace) -> anyhow::Result<Self> {
        let ((single_pool, web), tight) =
            tokio::try_join!(singleton(single_ns), Tight::create(tight_ns))?;
        Ok(Self {
            single_ns,
            single_pool,
            single_node: web.only_pod().await?.node,
            tight_ns,
            tight,
        })
    }

    /// Lets one version start both commands, and checks that the other version completes them. The startup taints keep
    /// the commands in `Launching` while the version changes.
    async fn consolidate_across(
        &self,
        change_version: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        let ns = self.single_ns;
        open(ns).await?;
        let claim = wait_for_launching(ns).await?["metadata"]["name"].take();
        self.tight.open().await?;
        let claims = self.tight.wait_for_replacements().await?;
        let status = status(ns).await?;
        ensure!(
            status["concurrentExecutions"].as_array().map(Vec::len) == Some(1),
            "{status:#}"
        );

        change_version.await?;
        ensure!(
            wait_for_launching(ns).await?["metadata"]["name"] == claim,
            "the first command was restarted"
        );
        ensure!(
            self.tight.wait_for_replacements().await? == claims,
            "the second command was restarted"
        );
        ns.eventually("both nodes are replaced", 2 * PATIENCE, async || {
            start_node(ns).await?;
            // This also starts the node that Karpenter launches if steering fails open.
            start_node(self.tight_ns).await?;
            self.tight.ensure_old_node_is_removed().await?;
            ensure_replaced(ns, &self.single_pool, &self.single_node).await
        })
        .await?;
        let withdrawals = plan_event_notes(ns.cluster(), "ConsolidationWithdrawn").await?;
        ensure!(withdrawals.is_empty(), "{withdrawals:?}");
        // An unplanned node must not cause another command.
        let pause = json!({"spec": {"disruption": {"consolidateAfter": "1h"}}});
        patch(ns, "nodepool", self.tight_ns.name(), &pause).await?;
        self.tight.wait_until_available().await
    }
}
