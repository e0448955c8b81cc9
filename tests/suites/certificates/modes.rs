//! Changing `certs.mode` with `helm upgrade` under load.

use anyhow::ensure;
use belay_e2e::world::{Namespace, test_alone};
use serde_json::{Value, json};

use crate::certificates::authorities::Authority;
use crate::certificates::cert_manager::CertManager;
use crate::certificates::hammer::Hammer;
use crate::certificates::stage::{
    read, values, victim, wait_for_leaves_signed_by, wait_for_served_certificate, wait_for_trusted_cas, write,
};

/// The Secrets that cert-manager issues for the CA and the leaf.
const AUTHORITY: &str = "belay-webhook-ca";
const LEAF: &str = "belay-webhook-tls";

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
        let seen = hammer.seen();
        hammer.ensure_no_failures(ns, "startup").await?;
        let own = String::from_utf8(read(ns, "belay-ca").await?["ca.crt"].clone())?;
        let cert_manager = CertManager::start(ns).await?;

        belay.upgrade(mode(&json!({ "mode": "certManager", "certManager": { "caInjector": false } }))).await?;
        let issued = String::from_utf8(read(ns, AUTHORITY).await?["tls.crt"].clone())?;
        wait_for_trusted_cas(ns, seen, &[&issued, &own]).await?;
        wait_for_served_certificate(ns, &belay, seen, &read(ns, LEAF).await?["tls.crt"]).await?;
        hammer.ensure_no_failures(ns, "the change to cert-manager, with the old CA still trusted").await?;

        belay.upgrade(mode(&json!({ "mode": "certManager" }))).await?;
        wait_for_trusted_cas(ns, seen, &[&issued]).await?;
        hammer.ensure_no_failures(ns, "the change to the cainjector").await?;

        let before = read(ns, LEAF).await?["tls.crt"].clone();
        cert_manager.renew(LEAF).await?;
        let renewed = read(ns, LEAF).await?["tls.crt"].clone();
        ensure!(before != renewed, "the leaf certificate was not renewed");
        wait_for_served_certificate(ns, &belay, seen, &renewed).await?;
        hammer.ensure_no_failures(ns, "a renewal by cert-manager").await?;

        let theirs = Authority::new("somebody else")?;
        write(ns, SECRET, theirs.pair()?).await?;
        belay.upgrade(mode(&json!({ "mode": "existingSecret", "existingSecret": { "name": SECRET } }))).await?;
        wait_for_trusted_cas(ns, seen, &[&theirs.pem(), &issued]).await?;
        wait_for_served_certificate(ns, &belay, seen, &read(ns, SECRET).await?["tls.crt"]).await?;
        hammer.ensure_no_failures(ns, "the change to an existing Secret").await?;

        // The original CA Secret still exists, but includes none of the currently trusted CAs.
        belay.upgrade(mode(&json!({}))).await?;
        wait_for_trusted_cas(ns, seen, &[&own, &theirs.pem(), &issued]).await?;
        wait_for_leaves_signed_by(ns, &belay, seen, own.as_bytes()).await?;
        hammer.ensure_no_failures(ns, "the change back to Belay's own CA").await?;
        eprintln!("total: {}", hammer.results());
        Ok(())
    });
}
