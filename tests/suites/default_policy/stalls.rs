//! Handovers that cannot succeed, and that must not delay a drain for long.

use anyhow::ensure;
use belay_e2e::node_agent::{MAX_READY, NEEDS};
use belay_e2e::world::{Expected, Namespace, Web};
use serde_json::json;

use super::comparison::{
    Capacity, Comparison, Uncordon, compare, drain, seen, with_default_policy,
};
use super::replicas::on_one_node;
use crate::support::SOON;

#[test]
fn leader_is_released_at_each_drain() {
    with_default_policy(Capacity::Ample, "leader", async |ns: &Namespace| {
        let comparisons = compare(ns, async |ns: &Namespace| {
            let web = ns.web("web").idle().pod_annotation(MAX_READY, "1");
            let (web, first) = on_one_node(web).await?;
            seen(ns, &web, Expected::Held).await?;
            let first = drain(ns, &[&first], &web, Uncordon::AfterAll).await?;

            web.available(SOON).await?;
            let second = web.only_pod().await?.node;
            Ok([
                first,
                drain(ns, &[&second], &web, Uncordon::AfterAll).await?,
            ])
        });
        let comparisons = comparisons.await?;

        for (with_belay, without_belay) in comparisons
            .with_belay
            .into_iter()
            .zip(comparisons.without_belay)
        {
            Comparison {
                with_belay,
                without_belay,
            }
            .ensure_not_worse()?;
        }
        Ok(())
    });
}

#[test]
fn teardown_of_all_nodes_finishes() {
    with_default_policy(Capacity::Short, "teardown", async |ns: &Namespace| {
        let comparison = compare(ns, async |ns: &Namespace| {
            let nodes = ns.nodes(2).await?;
            let web = ns.web("web").replicas(2).grace(1).create().await?;
            web.available(SOON).await?;
            drain(ns, &[&nodes[0], &nodes[1]], &web, Uncordon::AfterAll).await
        });
        comparison.await?.ensure_not_worse()
    });
}

#[test]
fn full_pool_does_not_wait_for_a_cordoned_node_without_a_gpu() {
    with_default_policy(Capacity::Short, "gpu", async |ns: &Namespace| {
        let comparison = compare(ns, async |ns: &Namespace| {
            let gpu = json!({"nvidia.com/gpu": "1"});
            let status = json!({"status": {"capacity": {"nvidia.com/gpu": "1", "pods": "10"}}});
            let node = ns.nodes_with(1, &status).await?.remove(0);
            ns.cordon(&ns.nodes(1).await?[0]).await?;

            let web = ns.web("web").grace(1).edit(move |deployment| {
                let spec = deployment.spec.template.spec.get_or_insert_default();
                spec.containers[0].resources = serde_json::from_value(json!({"limits": gpu})).ok();
            });
            let web = web.create().await?;
            web.available(SOON).await?;
            seen(ns, &web, Expected::Held).await?;
            drain(ns, &[&node], &web, Uncordon::AfterAll).await
        });
        comparison.await?.ensure_not_worse()
    });
}

fn pinned<'a>(web: Web<'a>, node: &str) -> Web<'a> {
    let node = node.to_owned();
    web.edit(move |deployment| {
        let spec = deployment.spec.template.spec.get_or_insert_default();
        let selector = spec.node_selector.get_or_insert_default();
        selector.insert("kubernetes.io/hostname".into(), node);
    })
}

#[test]
fn batch_upgrade_does_not_keep_a_pinned_database_down() {
    with_default_policy(Capacity::Short, "batch", async |ns: &Namespace| {
        let comparison = compare(ns, async |ns: &Namespace| {
            let nodes = ns.nodes(2).await?;
            let database = pinned(ns.web("db").idle().grace(1), &nodes[0])
                .create()
                .await?;
            database.available(SOON).await?;

            ns.cordon(&nodes[0]).await?;
            let web = ns.web("web").idle().grace(1).pod_annotation(NEEDS, "db");
            let web = web.edit(|deployment| {
                let init = json!([{"name": "wait", "image": belay_e2e::node_agent::IDLE_IMAGE}]);
                let spec = deployment.spec.template.spec.get_or_insert_default();
                spec.init_containers = serde_json::from_value(init).ok();
            });
            let web = web.create().await?;
            web.available(SOON).await?;
            ns.uncordon(&nodes[0]).await?;
            ns.nodes(1).await?;
            seen(ns, &web, Expected::Held).await?;

            drain(ns, &[&nodes[0], &nodes[1]], &database, Uncordon::AfterAll).await
        });
        let comparison = comparison.await?;
        ensure!(comparison.with_belay.holds > 0, "{comparison:#?}");
        comparison.ensure_not_worse()
    });
}
