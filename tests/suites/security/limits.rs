//! The API server denies Belay's ServiceAccounts the writes in `harmful-writes.yaml`.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Belay, Namespace, test_alone};
use serde_json::{Value, json};

use super::stage::{
    ACCOUNTS, POLICY, RBAC, create_targets, ensure_denied, grant_hook_permissions, install_crds,
    send,
};
use crate::support::SOON;

/// Returns the requests and bodies in one section of the table.
fn writes(section: &str) -> anyhow::Result<Vec<(String, Value)>> {
    let mut table: BTreeMap<String, BTreeMap<String, Vec<Value>>> =
        serde_saphyr::from_str(include_str!("harmful-writes.yaml"))?;
    let requests = table.remove(section).context("no such section")?;
    Ok(requests
        .into_iter()
        .flat_map(|(line, bodies)| bodies.into_iter().map(move |body| (line.clone(), body)))
        .collect())
}

/// Checks that each write is valid, and that it is denied to every account. `of_controller` is the cause of the denial
/// for the controller, or `None` if the controller is allowed.
async fn check(ns: &Namespace, section: &str, of_controller: Option<&str>) -> anyhow::Result<()> {
    let mut failures = Vec::new();
    for (line, body) in writes(section)? {
        let allowed = of_controller.is_none().then_some("controller");
        failures.extend(
            send(ns, allowed, &format!("{line}?dryRun=All"), &body)
                .await
                .err(),
        );
        if let Some(cause) = of_controller {
            failures.extend(
                ensure_denied(ns, "controller", &line, &body, &[cause])
                    .await
                    .err(),
            );
        }
        for account in &ACCOUNTS[1..] {
            failures.extend(
                ensure_denied(ns, account, &line, &body, &[POLICY, RBAC])
                    .await
                    .err(),
            );
        }
    }
    ensure!(
        failures.is_empty(),
        "{section}: {:#?}",
        failures.iter().map(ToString::to_string).collect::<Vec<_>>()
    );
    Ok(())
}

#[test]
fn harmful_writes_are_denied_to_every_service_account() {
    test_alone("limits", async |ns: &Namespace| {
        install_crds(ns).await?;
        let belay = ns.cluster().install_belay(json!({})).await?;
        for namespace in [ns.name(), "kube-system"] {
            create_targets(ns, namespace).await?;
        }
        for (name, pool) in [("target", "other"), ("executed", "general")] {
            let metadata = json!({"name": name, "labels": {"karpenter.sh/nodepool": pool}});
            ns.apply(&json!({"apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "metadata": metadata}).to_string())
                .await?;
        }
        ns.kubectl(["label", "node/system-1", "karpenter.sh/nodepool=general"])
            .ok()
            .await?;
        ns.kubectl(["taint", "node", "system-1", "dedicated:PreferNoSchedule"])
            .ok()
            .await?;
        grant_hook_permissions(ns).await?;
        for (section, cause) in [
            ("policy", Some(POLICY)),
            ("rbac", Some(RBAC)),
            ("execute", Some(RBAC)),
            ("controller", None),
        ] {
            check(ns, section, cause).await?;
        }
        ca_secret_can_be_renewed_but_not_frozen(ns).await?;

        let consolidation = json!({"mode": "Execute", "executeNodePools": ["general"]});
        belay
            .upgrade(json!({"consolidation": consolidation, "admissionPolicy": {"extraKeys": ["example.com/stamp"]}}))
            .await?;
        grant_hook_permissions(ns).await?;
        let stamp = json!({"metadata": {"annotations": {"example.com/stamp": "1"}}});
        ns.eventually("the policy allows the extra key", SOON, async || {
            send(
                ns,
                Some("controller"),
                "PATCH /api/v1/~/pods/target",
                &stamp,
            )
            .await
        })
        .await?;
        check(ns, "execute", Some(POLICY)).await?;
        send(
            ns,
            Some("controller"),
            "DELETE /apis/karpenter.sh/v1/nodeclaims/executed",
            &Value::Null,
        )
        .await?;

        ns.cluster()
            .helm([
                "rollback",
                "belay",
                "1",
                "--namespace=belay-system",
                "--wait",
            ])
            .ok()
            .await?;
        check(ns, "policy", Some(POLICY)).await?;
        recorded_changes_can_be_undone_in_an_excluded_namespace(ns).await?;
        belay.uninstall().await?;
        let policies = ns
            .list("validatingadmissionpolicies,validatingadmissionpolicybindings")
            .await?;
        ensure!(policies.is_empty(), "{policies:?}");
        Ok(())
    });
}

async fn ca_secret_can_be_renewed_but_not_frozen(ns: &Namespace) -> anyhow::Result<()> {
    let path = "/api/v1/namespaces/belay-system/secrets/belay-ca";
    let mut secret = send(ns, None, &format!("GET {path}"), &Value::Null).await?;
    secret["metadata"]["resourceVersion"] = Value::Null;
    secret["data"]["tls.crt"] = json!("AAAA");
    send(
        ns,
        Some("controller"),
        &format!("PUT {path}?dryRun=All"),
        &secret,
    )
    .await?;
    let (mut immutable, mut finalized) = (secret.clone(), secret);
    immutable["immutable"] = json!(true);
    finalized["metadata"]["finalizers"] = json!(["example.com/forever"]);
    for body in [immutable, finalized] {
        ensure_denied(ns, "controller", &format!("PUT {path}"), &body, &[POLICY]).await?;
    }
    Ok(())
}

async fn recorded_changes_can_be_undone_in_an_excluded_namespace(
    ns: &Namespace,
) -> anyhow::Result<()> {
    // The real controller would undo the changes first.
    Belay::in_cluster(ns.cluster())
        .scale(ns, "controller", 0, SOON)
        .await?;
    for (line, pair) in writes("undo")? {
        send(ns, None, &line, &pair["change"]).await?;
        send(ns, Some("controller"), &line, &pair["undo"]).await?;
    }
    Ok(())
}
