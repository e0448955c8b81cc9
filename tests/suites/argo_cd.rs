//! Installs the chart with the real Argo CD, using the manual's settings and commands.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::argo_cd::{self, ArgoCd};
use belay_e2e::world::{Belay, Namespace, merge, test_alone};
use serde_json::{Value, json};

use crate::support::{SOON, hold_in_phase, policy, protected};

/// The Application's name, which Argo CD uses as the Helm release's name.
const RELEASE: &str = "prod-belay";

const SYSTEM: &str = "--namespace=belay-system";

/// Timeout for a sync, including its hooks and retries.
const SYNCED_WITHIN: Duration = Duration::from_mins(4);

/// Returns the manual's code block that contains `text`.
fn code_block(page: &str, text: &str) -> anyhow::Result<String> {
    let page = std::fs::read_to_string(belay_testing::repository().join("docs").join(page))?;
    let block = page
        .split("```")
        .skip(1)
        .step_by(2)
        .find(|block| block.contains(text));
    Ok(block
        .and_then(|block| block.split_once('\n'))
        .with_context(|| format!("no block has {text}"))?
        .1
        .to_owned())
}

fn gitops_yaml(text: &str) -> anyhow::Result<Value> {
    Ok(serde_saphyr::from_str(&code_block(
        "integrations/gitops.md",
        text,
    )?)?)
}

/// Runs the emergency commands of the code block that contains `text`.
async fn run_commands(ns: &Namespace, text: &str) -> anyhow::Result<()> {
    let block = code_block("operations/uninstall.md", text)?.replace("APPLICATION", RELEASE);
    for command in block
        .lines()
        .filter_map(|line| line.strip_prefix("kubectl "))
    {
        ns.cluster()
            .kubectl(command.split(' ').map(|word| word.trim_matches('\'')))
            .ok()
            .await?;
    }
    Ok(())
}

async fn set_values(argo: &ArgoCd, failure_policy: &str, log_level: &str) -> anyhow::Result<()> {
    let mut values = gitops_yaml("onUpgrade")?;
    let admission = json!({"eviction": {"failurePolicy": failure_policy}});
    merge(
        &mut values,
        &json!({"image": {"pullPolicy": "Never"}, "admission": admission, "logLevel": log_level}),
    );
    argo.apply(
        RELEASE,
        "belay-system",
        json!({"path": "belay", "helm": {"valuesObject": values}}),
    )
    .await
}

/// Waits until an Application is synced and has this health.
async fn synced(ns: &Namespace, argo: &ArgoCd, name: &str, health: &str) -> anyhow::Result<()> {
    ns.eventually(
        &format!("{name} is Synced and {health}"),
        SYNCED_WITHIN,
        async || {
            let status = argo.refresh(name).await?;
            let (sync, operation) = (&status["sync"]["status"], &status["operationState"]);
            ensure!(
                sync == "Synced"
                    && status["health"]["status"] == health
                    && operation["phase"] != "Running",
                "{sync}, {}: {} {}",
                status["health"],
                operation["message"],
                status["conditions"]
            );
            Ok(())
        },
    )
    .await
}

/// Drains a pod whose Deployment and policy are in Git, and then breaks the policy.
async fn hand_over(ns: &Namespace, argo: &ArgoCd) -> anyhow::Result<()> {
    ns.nodes(2).await?;
    let web = ns.web("web").create().await?;
    let (mut deployment, shop) = (
        ns.get("deployment", "web").await?,
        argo.repository().join("shop"),
    );
    (deployment["metadata"], deployment["status"]) = (json!({"name": "web"}), Value::Null);
    std::fs::create_dir(&shop)?;
    std::fs::write(shop.join("web.json"), deployment.to_string())?;
    std::fs::write(shop.join("policy.yaml"), policy("web", "handover: Auto"))?;
    argo.commit().await?;
    argo.apply("shop", ns.name(), json!({"path": "shop"}))
        .await?;
    synced(ns, argo, "shop", "Healthy").await?;
    protected(ns, "web").await?;

    let (victim, gate) = (web.only_pod().await?, web.block_readiness());
    let drain = ns.drain(&victim.node, &[]).await?;
    web.unready_pod(SOON).await?;
    // A manual change causes a self-healing sync, which must not prune or return the detached pod.
    ns.kubectl([
        "patch",
        "deployment",
        "web",
        "--patch",
        r#"{"spec":{"revisionHistoryLimit":1}}"#,
    ])
    .ok()
    .await?;
    ns.eventually("Argo CD reverts the change", SYNCED_WITHIN, async || {
        ensure!(
            ns.get("deployment", "web").await?["spec"]["revisionHistoryLimit"] != 1,
            "it remains"
        );
        Ok(())
    })
    .await?;
    let meta = ns.get("pod", &victim.name).await?["metadata"].take();
    ensure!(
        meta["labels"]["belay.dev/detached"] == "true" && meta["deletionTimestamp"].is_null(),
        "{meta}"
    );
    gate.open();
    let exit = drain.exit(SOON).await?;
    let hold = hold_in_phase(ns, &victim, "Completed").await?;
    ensure!(
        exit.success() && hold["status"]["outcome"] == "HandedOver",
        "{exit}\n{hold}"
    );
    synced(ns, argo, "shop", "Healthy").await?;

    std::fs::write(shop.join("policy.yaml"), policy("missing", ""))?;
    argo.commit().await?;
    synced(ns, argo, "shop", "Degraded").await
}

/// Changes two values while no webhook pod can start.
async fn change_values_during_an_outage(ns: &Namespace, argo: &ArgoCd) -> anyhow::Result<()> {
    let kubectl = |args: &[&str]| ns.cluster().kubectl([&[SYSTEM], args].concat());
    kubectl(&["create", "quota", "none", "--hard=pods=0"])
        .ok()
        .await?;
    kubectl(&["wait", "quota/none", "--for=jsonpath={.status.hard.pods}=0"])
        .ok()
        .await?;
    kubectl(&[
        "delete",
        "pods",
        "--selector=app.kubernetes.io/component=webhook",
    ])
    .ok()
    .await?;
    let applied = async |object: &str, text: &str| {
        ns.eventually(&format!("{object} has {text}"), SYNCED_WITHIN, async || {
            ensure!(
                kubectl(&["get", object, "--output=json"])
                    .ok()
                    .await?
                    .contains(text),
                "it is missing"
            );
            Ok(())
        })
        .await
    };
    set_values(argo, "Fail", "info,hyper=error").await?;
    applied(&format!("deployment/{RELEASE}-webhook"), "hyper=error").await?;
    set_values(argo, "Ignore", "info,hyper=error").await?;
    ns.eventually("the failure policy is Ignore", SYNCED_WITHIN, async || {
        let entry = ns.get("validatingwebhookconfiguration", RELEASE).await?["webhooks"][0].take();
        ensure!(entry["failurePolicy"] == "Ignore", "{entry}");
        Ok(())
    })
    .await
}

async fn disable_in_an_emergency(ns: &Namespace, argo: &ArgoCd) -> anyhow::Result<()> {
    synced(ns, argo, RELEASE, "Progressing").await?;
    for text in [
        "patch application",
        "delete validatingwebhookconfigurations",
        "delete mutatingwebhookconfigurations",
    ] {
        run_commands(ns, text).await?;
    }
    ns.throughout(
        "Belay remains disabled",
        Duration::from_secs(15),
        async || {
            argo.refresh(RELEASE).await?;
            let kinds = "validatingwebhookconfigurations,mutatingwebhookconfigurations";
            let remaining = ns.kubectl(["get", kinds, "--output=name"]).ok().await?;
            let controller = format!("deployment/{RELEASE}-controller");
            let replicas = ns
                .cluster()
                .kubectl([SYSTEM, "get", &controller, "-ojsonpath={.spec.replicas}"])
                .ok()
                .await?;
            ensure!(
                remaining.trim().is_empty() && replicas.trim() == "0",
                "{remaining}, {replicas} controller replicas"
            );
            Ok(())
        },
    )
    .await
}

#[test]
fn handovers_and_changes_of_values_work_under_self_healing() -> anyhow::Result<()> {
    if !argo_cd::isolate("argo_cd::handovers_and_changes_of_values_work_under_self_healing")? {
        return Ok(());
    }
    test_alone("argo-cd", async |ns: &Namespace| {
        Belay::prepare(ns.cluster()).await?;
        let argo = ArgoCd::start(
            ns.cluster(),
            gitops_yaml("resource.customizations")?["data"].take(),
        )
        .await?;
        let repository = argo.repository().display().to_string();
        ns.cluster()
            .tool(
                Path::new("cp"),
                ["--recursive", &Belay::chart()?, &repository],
            )
            .ok()
            .await?;
        argo.commit().await?;
        set_values(&argo, "Fail", "info").await?;
        synced(ns, &argo, RELEASE, "Healthy").await?;
        Box::pin(hand_over(ns, &argo)).await?;
        Box::pin(change_values_during_an_outage(ns, &argo)).await?;
        disable_in_an_emergency(ns, &argo).await
    });
    Ok(())
}
