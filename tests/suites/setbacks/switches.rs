//! Disabling the eviction hold, or only Scale handovers, during a surge.

use anyhow::ensure;
use belay_e2e::world::{BELAY_USER_PREFIX, Namespace, test_alone};
use serde_json::json;

use crate::setbacks::stage::{
    at_rest, dry_run_reports, handed_over_to_new_node, held_with, without_capacity,
};
use crate::support::{SOON, condition, hold_in_phase, holds, policy, protected};

#[test]
fn disabling_holds_or_scale_ends_surge_and_restart_still_works() {
    test_alone("switches", async |ns: &Namespace| {
        let belay = ns.cluster().install_belay(json!({})).await?;
        let (web, victim) = without_capacity(ns.web("web"), "handover: Scale").await?;
        held_with(ns, &victim, "is unschedulable").await?;
        belay
            .upgrade(json!({"evictionHold": {"enabled": false}}))
            .await?;
        at_rest(ns, &web, 1).await?;
        ensure!(holds(ns).await?.is_empty(), "the hold was not deleted");
        belay
            .upgrade(json!({"evictionHold": {"enabled": true}}))
            .await?;
        dry_run_reports(ns, &victim, "waiting for Belay to add a surge replica").await?;
        held_with(ns, &victim, "is unschedulable").await?;

        belay
            .upgrade(json!({"evictionHold": {"scale": {"enabled": false}}}))
            .await?;
        condition(ns, "web", "Protected", "False", "ScaleDisabled").await?;
        at_rest(ns, &web, 1).await?;
        let pod_annotations = ns
            .pod_info(&victim.name)
            .await?
            .pod
            .metadata
            .annotations
            .unwrap_or_default();
        ensure!(
            !pod_annotations.contains_key("belay.dev/managed"),
            "{pod_annotations:?}"
        );
        for resource in ["pods", "horizontalpodautoscalers"] {
            let user = format!("--as={BELAY_USER_PREFIX}belay-controller");
            let answer = ns
                .kubectl(["auth", "can-i", "patch", resource, &user])
                .output()
                .await?;
            ensure!(answer.stdout().trim() == "no", "{resource}: {answer}");
        }
        ns.apply(&policy("web", "handover: Restart")).await?;
        protected(ns, "web").await?;
        held_with(ns, &victim, "is unschedulable").await?;
        hold_in_phase(ns, &victim, "Active").await?;
        handed_over_to_new_node(ns, &victim).await?;
        web.available(SOON).await.map(drop)
    });
}
