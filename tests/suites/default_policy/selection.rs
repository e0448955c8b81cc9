//! Which workloads the default policy covers, and how `belay explain workloads` reports that.

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Belay, Cluster, Expected, Namespace, test_on};
use serde_json::{Value, json};

use super::comparison::{Capacity, Uncordon, compare, drain, with_default_policy};
use super::replicas::on_one_node;
use crate::support::SOON;

/// Returns each workload's name and reason.
async fn reasons(ns: &Namespace) -> anyhow::Result<Vec<String>> {
    let args = ["explain", "workloads", "-n", ns.name(), "-o", "json"];
    let output = Belay::in_cluster(ns.cluster())
        .run(args)
        .await?
        .ok()
        .await?;
    let report: Value = serde_json::from_str(&output)?;

    let workloads = report["workloads"].as_array().context("no workloads")?;
    let describe =
        |row: &Value| json!([row["workload"], row["protected"], row["reason"]]).to_string();
    Ok(workloads.iter().map(describe).collect())
}

#[test]
fn pod_template_opts_out() {
    with_default_policy(Capacity::Ample, "template-off", async |ns: &Namespace| {
        let comparison = compare(ns, async |ns: &Namespace| {
            let web = ns.web("web").pod_annotation("belay.dev/handover", "Off");
            let (web, node) = on_one_node(web).await?;
            drain(ns, &[&node], &web, Uncordon::Never).await
        });
        let comparison = comparison.await?;
        let with = &comparison.with_belay;
        ensure!((with.holds, with.max_pods) == (0, 1), "{comparison:#?}");
        Ok(())
    });
}

#[test]
fn pod_on_a_node_without_a_removal_signal_is_evicted() {
    with_default_policy(Capacity::Ample, "no-signal", async |ns: &Namespace| {
        let (web, _) = on_one_node(ns.web("web")).await?;
        let pod = web.only_pod().await?;
        ns.wait_for_dry_runs(&pod.name, Expected::Held, SOON)
            .await?;
        ns.request_eviction(&pod.name)
            .await?
            .check(Expected::Allowed)
    });
}

#[test]
fn namespace_label_opts_in_and_a_selector_excludes() {
    let cluster = Cluster::shared("default-policy-label");
    test_on(&cluster, "label", async |ns: &Namespace| {
        let exclude =
            json!([{"matchLabels": {"singleton": "true"}}, {"matchLabels": {"app": "chat"}}]);
        let values = json!({"evictionHold": {"defaultPolicy": {"exclude": exclude}}});
        ns.cluster().belay_with(values).await?;

        ns.nodes(2).await?;
        let web = ns.web("web").create().await?;
        let bot = ns.web("bot").label("singleton", "true").create().await?;
        let chat = ns.web("chat").create().await?;
        let mut pods = Vec::new();
        for workload in [&web, &bot, &chat] {
            workload.available(SOON).await?;
            pods.push(workload.only_pod().await?.name);
        }
        ns.wait_for_dry_runs(&pods[0], Expected::Allowed, SOON)
            .await?;

        let label = ["label", "namespace", ns.name(), "belay.dev/protect=true"];
        ns.kubectl(label).ok().await?;
        ns.wait_for_dry_runs(&pods[0], Expected::Held, SOON).await?;
        ns.wait_for_dry_runs(&pods[1], Expected::Allowed, SOON)
            .await?;

        let rows = reasons(ns).await?;
        ensure!(
            rows.len() == 3
                && rows[..2].iter().all(|row| row.contains("false,\"Excluded"))
                && rows[2].contains("true,"),
            "{rows:#?}"
        );
        Ok(())
    });
}
