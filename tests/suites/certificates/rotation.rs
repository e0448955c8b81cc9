//! The full lifecycle of Belay's own certificates (`certs.mode: auto`), compressed into minutes.

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Namespace, test_alone};
use jiff::SignedDuration;
use serde_json::json;
use webhook_certs::CaSecret;
use webhook_certs::leaf::LEAF_LIFETIME;

use crate::certificates::authorities;
use crate::certificates::hammer::Hammer;
use crate::certificates::stage::{
    PATIENCE, SYSTEM, ago, read, rolling_restart, set, system_namespace, values, victim,
    wait_for_bundle, wait_for_leaves_signed_by, write,
};
use crate::support::SOON;

/// The CA Secret.
const SECRET: &str = "belay-ca";

async fn read_ca_secret(ns: &Namespace) -> anyhow::Result<CaSecret> {
    Ok(CaSecret::parse(&read(ns, SECRET).await?)?)
}

#[test]
fn no_call_fails_during_renewal_ca_rotation_and_restarts() {
    test_alone("rotation", async |ns: &Namespace| {
        let first = authorities::one_hour_ca()?;
        system_namespace(ns).await?;
        write(ns, SECRET, first.to_data()).await?;
        let belay = ns.cluster().install_belay(values(&json!({}))).await?;
        let victim = victim(ns).await?;
        let hammer = Hammer::start(ns, &victim).await?;
        let observed = hammer.seen();
        wait_for_bundle(ns, observed, &first.bundle_pem()).await?;
        hammer.ensure_no_failures(ns, "startup").await?;

        let replicas = belay.webhook_pods().await?;
        ns.eventually(
            "both replicas have renewed their leaves twice",
            PATIENCE,
            async || {
                let counts: Vec<_> = replicas
                    .iter()
                    .map(|pod| observed.leaf_count(&pod.name))
                    .collect();
                ensure!(
                    replicas.len() == 2 && counts.iter().all(|count| *count > 2),
                    "{counts:?} leaves were seen"
                );
                Ok(())
            },
        )
        .await?;
        wait_for_leaves_signed_by(ns, &belay, observed, &first.bundle_pem()).await?;
        hammer.ensure_no_failures(ns, "leaf renewals").await?;

        let restored = authorities::year_old_ca()?;
        write(ns, SECRET, restored.to_data()).await?;
        let published = ns
            .eventually("the next CA is published", SOON, async || {
                let secret = read_ca_secret(ns).await?;
                secret
                    .next()
                    .is_some()
                    .then_some(secret)
                    .context("there is no next CA yet")
            })
            .await?;
        let next = published
            .next()
            .context("the published Secret has no next CA")?
            .certificate()
            .clone();
        ensure!(
            published.active() == restored.active(),
            "the next CA signs before it is trusted everywhere"
        );
        let retiring: Vec<_> = published.retiring().collect();
        ensure!(
            retiring == [first.active().certificate()],
            "the CA of the served leaves is not kept as retiring"
        );
        wait_for_bundle(ns, observed, &published.bundle_pem()).await?;
        hammer.ensure_no_failures(ns, "the Publish step").await?;

        rolling_restart(ns).await?;
        hammer
            .ensure_no_failures(ns, "a rolling restart between Publish and Activate")
            .await?;

        ns.eventually("the next CA is activated", PATIENCE, async || {
            let secret = read_ca_secret(ns).await?;
            ensure!(
                secret.active().certificate() == &next,
                "the old CA is still active"
            );
            Ok(())
        })
        .await?;
        hammer.ensure_no_failures(ns, "the Activate step").await?;
        wait_for_leaves_signed_by(ns, &belay, observed, next.to_pem().as_bytes()).await?;
        hammer
            .ensure_no_failures(ns, "the switch to the new CA")
            .await?;

        // The last leaf of an old CA is valid for another week. Backdate the Secret to skip that week.
        set(
            ns,
            SECRET,
            "observed-at",
            &ago(LEAF_LIFETIME + SignedDuration::from_mins(1)),
        )
        .await?;
        wait_for_bundle(ns, observed, next.to_pem().as_bytes()).await?;
        let retired = read_ca_secret(ns).await?;
        ensure!(
            retired.retiring().next().is_none(),
            "an old CA is still trusted"
        );
        hammer.ensure_no_failures(ns, "the Retire step").await?;

        rolling_restart(ns).await?;
        wait_for_leaves_signed_by(ns, &belay, observed, next.to_pem().as_bytes()).await?;
        hammer.ensure_no_failures(ns, "a rolling restart").await?;
        let connections = ns.cluster().connections_to(SYSTEM, "belay-webhook");
        eprintln!(
            "total: {}, over {connections} connections of the API server",
            hammer.results()
        );
        Ok(())
    });
}
