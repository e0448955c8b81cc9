//! Changing `certs.mode` with `helm upgrade` under load.

use anyhow::ensure;
use belay_e2e::world::{Namespace, test_alone};
use serde_json::{Value, json};

use crate::certificates::authorities::Authority;
use crate::certificates::cert_manager::CertManager;
use crate::certificates::hammer::Hammer;
use crate::certificates::stage::{
    read, values, victim, wait_for_leaves_signed_by, wait_for_served_certificate,
    wait_for_trusted_cas, write,
};

/// The Secrets that cert-manager issues for the CA and the leaf.
const CA_SECRET: &str = "belay-webhook-ca";
const LEAF_SECRET: &str = "belay-webhook-tls";

const SECRET: &str = "somebody-elses";

fn mode(certs: &Value) -> Value {
    values(&json!({ "certs": certs }))
}

#[test]
fn no_call_fails_during_mode_changes_and_cert_manager_renewal() {
    test_alone("modes", async |ns: &Namespace| {
        let belay = ns.cluster().install_belay(mode(&json!({}))).await?;
        let victim = victim(ns).await?;
        let hammer = Hammer::start(ns, &victim).await?;
        let observed = hammer.seen();
        hammer.ensure_no_failures(ns, "startup").await?;
        let belay_ca = String::from_utf8(read(ns, "belay-ca").await?["ca.crt"].clone())?;
        let cert_manager = CertManager::start(ns).await?;

        belay
            .upgrade(mode(
                &json!({ "mode": "certManager", "certManager": { "caInjector": false } }),
            ))
            .await?;
        let cert_manager_ca = String::from_utf8(read(ns, CA_SECRET).await?["tls.crt"].clone())?;
        wait_for_trusted_cas(ns, observed, &[&cert_manager_ca, &belay_ca]).await?;
        wait_for_served_certificate(
            ns,
            &belay,
            observed,
            &read(ns, LEAF_SECRET).await?["tls.crt"],
        )
        .await?;
        hammer
            .ensure_no_failures(
                ns,
                "the change to cert-manager, with the old CA still trusted",
            )
            .await?;

        belay
            .upgrade(mode(&json!({ "mode": "certManager" })))
            .await?;
        wait_for_trusted_cas(ns, observed, &[&cert_manager_ca]).await?;
        hammer
            .ensure_no_failures(ns, "the change to the cainjector")
            .await?;

        let before = read(ns, LEAF_SECRET).await?["tls.crt"].clone();
        cert_manager.renew(LEAF_SECRET).await?;
        let renewed = read(ns, LEAF_SECRET).await?["tls.crt"].clone();
        ensure!(before != renewed, "the leaf certificate was not renewed");
        wait_for_served_certificate(ns, &belay, observed, &renewed).await?;
        hammer
            .ensure_no_failures(ns, "a renewal by cert-manager")
            .await?;

        let external_ca = Authority::new("somebody else")?;
        write(ns, SECRET, external_ca.pair()?).await?;
        belay
            .upgrade(mode(
                &json!({ "mode": "existingSecret", "existingSecret": { "name": SECRET } }),
            ))
            .await?;
        wait_for_trusted_cas(ns, observed, &[&external_ca.pem(), &cert_manager_ca]).await?;
        wait_for_served_certificate(ns, &belay, observed, &read(ns, SECRET).await?["tls.crt"])
            .await?;
        hammer
            .ensure_no_failures(ns, "the change to an existing Secret")
            .await?;

        // The original CA Secret still exists, but includes none of the currently trusted CAs.
        belay.upgrade(mode(&json!({}))).await?;
        wait_for_trusted_cas(
            ns,
            observed,
            &[&belay_ca, &external_ca.pem(), &cert_manager_ca],
        )
        .await?;
        wait_for_leaves_signed_by(ns, &belay, observed, belay_ca.as_bytes()).await?;
        hammer
            .ensure_no_failures(ns, "the change back to Belay's own CA")
            .await?;
        eprintln!("total: {}", hammer.results());
        Ok(())
    });
}
