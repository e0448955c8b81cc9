//! The behavior of AKS, kured and Karpenter, reproduced from their sources.

use anyhow::{Context as _, bail, ensure};
use belay_e2e::world::{Expected, Namespace, PodInfo};
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::{Pod, Toleration};
use kube::api::EvictParams;
use serde_json::json;

use crate::setbacks::stage::{
    explained, held_with, policy_status_contains, setback, without_capacity,
};
use crate::support::{SOON, hold_in_phase, timestamp};

async fn set_preemption_condition(ns: &Namespace, node: &str, message: &str) -> anyhow::Result<()> {
    let status = json!({"status": {"conditions": [{"type": "PreemptionScheduled", "status": "True", "message": message}]}});
    ns.kubectl([
        "patch",
        "node",
        node,
        "--subresource=status",
        "-p",
        &status.to_string(),
    ])
    .ok()
    .await
    .map(drop)
}

#[test]
fn aks_preemption_shortens_hold_but_advisory_does_not() {
    setback("aks", async |ns: &Namespace| {
        let (_, victim) = without_capacity(ns.web("web"), "").await?;
        set_preemption_condition(
            ns,
            &victim.node,
            "SpotRebalanceRecommendation Advisory: . For more information",
        )
        .await?;
        held_with(ns, &victim, "is unschedulable").await?;
        let hold = hold_in_phase(ns, &victim, "Active").await?;
        let time = |field: &str| timestamp(&hold["spec"][field]);
        ensure!(
            time("deadline")?
                .duration_since(time("requestedAt")?)
                .as_secs()
                == 600,
            "{hold}"
        );

        let preempted_at = time("requestedAt")? + SignedDuration::from_mins(5);
        let message = preempted_at
            .strftime("Preempt Scheduled: %a, %d %b %Y %H:%M:%S GMT. For more information");
        set_preemption_condition(ns, &victim.node, &message.to_string()).await?;
        held_with(
            ns,
            &victim,
            &(preempted_at - SignedDuration::from_secs(10))
                .strftime("released by %H:%M:%SZ")
                .to_string(),
        )
        .await
    });
}

async fn retry_after(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<u32> {
    match ns
        .api::<Pod>()
        .evict(&victim.name, &EvictParams::default())
        .await
    {
        Err(kube::Error::Api(status)) => {
            Ok(status.details.context("no details")?.retry_after_seconds)
        }
        other => bail!("{other:?}"),
    }
}

#[test]
fn client_that_retries_immediately_gets_retry_after() {
    setback("hasty", async |ns: &Namespace| {
        let (_, victim) = without_capacity(ns.web("web"), "").await?;
        ns.wait_for_dry_runs(&victim.name, Expected::Held, SOON)
            .await?;
        ensure!(retry_after(ns, &victim).await? == 0);
        ns.eventually("the denial sets Retry-After", SOON, async || {
            ensure!(retry_after(ns, &victim).await? == 5);
            Ok(())
        })
        .await
    });
}

#[test]
fn toleration_of_karpenter_taint_is_reported() {
    setback("tolerant", async |ns: &Namespace| {
        let web = ns.web("web").edit(|deployment| {
            let tolerate_all = Toleration {
                operator: Some("Exists".into()),
                ..Toleration::default()
            };
            deployment
                .spec
                .template
                .spec
                .get_or_insert_default()
                .tolerations
                .get_or_insert_default()
                .push(tolerate_all);
        });
        let (_, pod) = without_capacity(web, "").await?;
        policy_status_contains(
            ns,
            "Karpenter removes their nodes without evicting them first",
        )
        .await?;
        let explained = explained(ns, &pod).await?;
        let mut removers = explained["removers"].as_array().into_iter().flatten();
        let karpenter = removers
            .find(|one| one["remover"] == "Karpenter")
            .context("no Karpenter")?;
        ensure!(
            karpenter["verdict"] == "Goes" && karpenter.to_string().contains("tolerates"),
            "{karpenter}"
        );
        Ok(())
    });
}
