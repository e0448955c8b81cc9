//! Self-signed certificates in a user-managed Secret (`certs.mode: existingSecret`).
//! [`modes`](crate::certificates::modes) covers CA-signed certificates.

use anyhow::ensure;
use belay_e2e::world::{Namespace, test_alone};
use serde_json::json;
use webhook_certs::secret::SecretData;

use crate::certificates::authorities::self_signed;
use crate::certificates::hammer::Hammer;
use crate::certificates::stage::{
    PATIENCE, read, rolling_restart, system_namespace, values, victim, wait_for_served_certificate,
    wait_for_trusted_cas, write,
};

const SECRET: &str = "somebody-elses";

const REFUSED: &str = "belay_certificate_files_refused_total";

#[test]
fn no_call_fails_while_existing_secret_is_damaged_and_replaced() {
    test_alone("existing", async |ns: &Namespace| {
        let (first, second) = (self_signed()?, self_signed()?);
        let ca_pem = |data: &SecretData| String::from_utf8(data["ca.crt"].clone());
        let (old_ca, new_ca) = (ca_pem(&first)?, ca_pem(&second)?);
        system_namespace(ns).await?;
        write(ns, SECRET, first.clone()).await?;
        let mode =
            json!({ "certs": { "mode": "existingSecret", "existingSecret": { "name": SECRET } } });
        let belay = ns.cluster().install_belay(values(&mode)).await?;
        let victim = victim(ns).await?;
        let hammer = Hammer::start(ns, &victim).await?;
        let observed = hammer.seen();
        wait_for_trusted_cas(ns, observed, &[&old_ca]).await?;
        wait_for_served_certificate(ns, &belay, observed, &first["tls.crt"]).await?;
        hammer.ensure_no_failures(ns, "startup").await?;

        // Simulate a partial update: the certificate is new, but the key is the old one.
        let mut mismatched = first.clone();
        mismatched.insert("tls.crt".to_owned(), second["tls.crt"].clone());
        write(ns, SECRET, mismatched).await?;
        ns.eventually(
            "both replicas reject the mismatched key",
            PATIENCE,
            async || {
                for pod in belay.webhook_pods().await? {
                    let rejections = belay
                        .metric_sum(std::slice::from_ref(&pod), REFUSED, "")
                        .await?;
                    ensure!(
                        rejections == 1 && pod.ready,
                        "{}: {rejections} rejections, ready: {}",
                        pod.name,
                        pod.ready
                    );
                }
                Ok(())
            },
        )
        .await?;
        hammer.ensure_no_failures(ns, "a damaged Secret").await?;

        // Replace all values with no overlapping bundle. Replicas serve the old leaf until the new one is trusted.
        write(ns, SECRET, second.clone()).await?;
        wait_for_trusted_cas(ns, observed, &[&new_ca, &old_ca]).await?;
        hammer
            .ensure_no_failures(ns, "adding the new CA to the bundles")
            .await?;
        wait_for_served_certificate(ns, &belay, observed, &second["tls.crt"]).await?;
        hammer
            .ensure_no_failures(ns, "the switch to the new certificate")
            .await?;
        rolling_restart(ns).await?;
        wait_for_served_certificate(ns, &belay, observed, &second["tls.crt"]).await?;
        hammer.ensure_no_failures(ns, "a rolling restart").await?;
        ensure!(read(ns, SECRET).await? == second, "the Secret was modified");
        let get_ca_secret = ns.cluster().kubectl([
            "-n",
            "belay-system",
            "get",
            "secret",
            "belay-ca",
            "--ignore-not-found",
        ]);
        ensure!(
            get_ca_secret.ok().await?.is_empty(),
            "an unneeded CA was created"
        );
        eprintln!("total: {}", hammer.results());
        Ok(())
    });
}
