//! Runs `belay fit` on a manifest, applies it, and explains its pending pods, also with limited permissions.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Namespace, test_alone};
use serde_json::{Value, json};

use crate::fit::scene::{
    SOON, belay, belay_json, claim_template, documents, items, node, prepare, settled, text,
    workload,
};

/// The minimal configuration. Belay is not installed in this cluster.
const CONFIG: &str =
    "certs: {secretName: ca, dnsNames: [b]}\nwebhookConfigurations: {validating: b, mutating: b}\n";

/// Runs `belay explain pod` with additional arguments, and returns the JSON and text output.
async fn explain_pod(
    ns: &Namespace,
    pod: &str,
    extra_args: &[&str],
) -> anyhow::Result<(Value, String)> {
    let config = ns.cluster().control_plane().work_dir().join("config.yaml");
    std::fs::write(&config, CONFIG)?;
    let config = config.display().to_string();
    let args = [&["explain", "pod", pod, "--config", &config], extra_args].concat();
    Ok((
        belay_json(ns, &args, "").await?,
        belay(ns, &args, "").await?.stdout(),
    ))
}

async fn ensure_explain_includes_fit(ns: &Namespace, pod: &str) -> anyhow::Result<()> {
    let (json, output) = explain_pod(ns, pod, &[]).await?;
    let fit = belay_json(ns, &["fit", pod], "").await?;
    ensure!(
        json["fit"] == fit && fit["pods"][0]["pendingBecause"][0]["reason"] == "Resources",
        "{json:#}\n{fit:#}"
    );
    ensure!(
        output.contains(&belay(ns, &["fit", pod], "").await?.stdout()),
        "{output}"
    );
    ensure!(
        output.contains("fits on a new node in pool gpu"),
        "{output}"
    );
    Ok(())
}

async fn ensure_missing_permissions_are_reported(ns: &Namespace, pod: &str) -> anyhow::Result<()> {
    let commands = [
        "create role pods --verb=get,list --resource=pods",
        "create rolebinding dev --role=pods --user=dev",
        "create clusterrole little --verb=list --resource=pods,nodes",
        "create clusterrolebinding operator --clusterrole=little --user=operator",
    ];
    for command in commands {
        ns.kubectl(command.split(' ')).ok().await?;
    }
    let (json, words) = ns
        .eventually("the user dev is authorized", SOON, async || {
            explain_pod(ns, pod, &["--as=dev"]).await
        })
        .await?;
    ensure!(
        json.get("fit").is_none() && items(&json["removers"]).count() > 0,
        "{json:#}"
    );
    let not_read_lines: Vec<_> = words
        .lines()
        .filter(|line| line.starts_with("Not read: where the pod would fit"))
        .collect();
    ensure!(
        matches!(*not_read_lines, [line] if line.contains("nodes is forbidden")),
        "{words}"
    );

    let fit = ns
        .eventually("operator is authorized", SOON, async || {
            belay_json(ns, &["fit", "--as=operator"], "").await
        })
        .await?;
    let slices = items(&fit["unread"]).find(|unread| unread["kind"] == "ResourceSlice");
    ensure!(
        slices.is_some_and(|unread| text(&unread["message"]).contains("is forbidden")),
        "{fit:#}"
    );

    let table: [(&[&str], &str); 4] = [
        (&["fit", "--as=dev"], "nodes is forbidden"),
        (&["template", "--as=dev"], "nodes is forbidden"),
        (&["fit", "ml/nobody"], "ml/nobody"),
        (&["template", "typo"], "typo"),
    ];
    for (args, words) in table {
        let exit = belay(ns, args, "").await?;
        ensure!(
            exit.code == Some(1) && exit.stdout().is_empty() && exit.text().contains(words),
            "{exit}"
        );
    }
    Ok(())
}

#[test]
fn manifest_pods_run_where_predicted_and_pending_are_explained() {
    test_alone("manifest", async |ns: &Namespace| {
        prepare(ns).await?;
        let first = node(ns, 0).await?;
        // Two pods fill a three-GPU node only with the requests and overhead that admission adds.
        let serve = workload(
            "serve",
            Some(5),
            "one",
            &json!({"runtimeClassName": "sandbox"}),
        );
        let manifest = documents(&[claim_template("one", &json!({})), serve]);
        let fit = belay_json(ns, &["fit", "-n", ns.name(), "-f", "-"], &manifest).await?;
        let mut placements: BTreeMap<&str, usize> = BTreeMap::new();
        items(&fit["pods"]).for_each(|pod| *placements.entry(text(&pod["on"])).or_default() += 1);
        ensure!(
            placements == [(&*first, 2), ("gpu (new 1)", 2), ("gpu (new 2)", 1)].into(),
            "{fit:#}"
        );
        ensure!(
            fit["pods"][0]["pod"] == format!("{}/serve-1", ns.name()),
            "{fit:#}"
        );

        ns.apply(&manifest).await?;
        let (_, pending) = settled(ns, "serve", (2, 3)).await?;
        let pod = format!(
            "{}/{}",
            ns.name(),
            pending.first().context("no pod is pending")?
        );
        ensure_explain_includes_fit(ns, &pod).await?;
        ensure_missing_permissions_are_reported(ns, &pod).await?;

        node(ns, 0).await?;
        settled(ns, "serve", (4, 1)).await?;
        node(ns, 0).await?;
        let (nodes, _) = settled(ns, "serve", (5, 0)).await?;
        ensure!(nodes.values().eq(&[2, 2, 1]), "{nodes:?}");
        let (json, _) = explain_pod(ns, &pod, &[]).await?;
        ensure!(
            json.get("fit").is_none(),
            "a running pod has a fit report: {json:#}"
        );
        Ok(())
    });
}
