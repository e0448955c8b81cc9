//! What a compromised Belay can still do in a default installation. The section `controller` of `harmful-writes.yaml`
//! has its restarts, replica counts, hints and the `caBundle`.

use anyhow::ensure;
use belay_e2e::admission::Webhook;
use belay_e2e::world::{Expected, Namespace, Workload, test_alone};
use k8s_openapi::ByteString;
use serde_json::{Value, json};

use super::stage::{
    POLICY, RBAC, create_targets, ensure_denied, grant_hook_permissions, install_crds, send,
};
use crate::detach::stage::gone;
use crate::support::SOON;

const CONTROLLER: Option<&str> = Some("controller");

#[test]
fn compromised_components_can_do_what_the_manual_states() {
    test_alone("remaining", async |ns: &Namespace| {
        install_crds(ns).await?;
        let belay = ns.cluster().install_belay(json!({})).await?;
        grant_hook_permissions(ns).await?;
        // The real controller would revert the forged records and the caBundle.
        belay.scale(ns, "controller", 0, SOON).await?;
        for namespace in [ns.name(), "kube-system"] {
            create_targets(ns, namespace).await?;
        }
        ns.nodes(1).await?;
        let web = ns.web("web").create().await?;
        both_read_pods_but_only_one_secret(ns).await?;
        controller_evicts_and_deletes_pods(ns, &web).await?;
        controller_lowers_a_minimum_with_a_false_record(ns).await?;
        ns.kubectl(["scale", "replicaset/target", "--replicas=0"])
            .ok()
            .await?;
        send(
            ns,
            CONTROLLER,
            "DELETE /apis/apps/v1/~/replicasets/target",
            &Value::Null,
        )
        .await?;
        webhook_rewrites_pods_and_blocks_evictions(ns, &web).await
    });
}

async fn both_read_pods_but_only_one_secret(ns: &Namespace) -> anyhow::Result<()> {
    for account in ["controller", "webhook"] {
        let pods = send(
            ns,
            Some(account),
            "GET /api/v1/namespaces/kube-system/pods",
            &Value::Null,
        )
        .await?;
        ensure!(pods.to_string().contains("planted"), "{pods}");
        send(
            ns,
            Some(account),
            "GET /api/v1/namespaces/belay-system/secrets/belay-ca",
            &Value::Null,
        )
        .await?;
        for secrets in [
            "GET /api/v1/~/secrets",
            "GET /api/v1/namespaces/belay-system/secrets",
        ] {
            ensure_denied(ns, account, secrets, &Value::Null, &[RBAC]).await?;
        }
    }
    Ok(())
}

async fn controller_evicts_and_deletes_pods(ns: &Namespace, web: &Workload) -> anyhow::Result<()> {
    let uid = ns.pod_info("target").await?.uid;
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "target"},
        "deleteOptions": {"preconditions": {"uid": uid}}});
    ensure_denied(
        ns,
        "controller",
        "POST /api/v1/namespaces/kube-system/pods/target/eviction",
        &eviction,
        &[POLICY],
    )
    .await?;
    send(
        ns,
        CONTROLLER,
        "POST /api/v1/~/pods/target/eviction",
        &eviction,
    )
    .await?;

    ns.kubectl([
        "create",
        "poddisruptionbudget",
        "web",
        "--selector=app=web",
        "--min-available=1",
    ])
    .ok()
    .await?;
    web.available(SOON).await?;
    let pod = web.only_pod().await?;
    let owner = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": "false", "controller": true});
    let patch = json!({"metadata": {"annotations": {"belay.dev/detached-from": "{}"}, "ownerReferences": [owner]}});
    send(
        ns,
        CONTROLLER,
        &format!("PATCH /api/v1/~/pods/{}", pod.name),
        &patch,
    )
    .await?;
    gone(ns, &pod).await?;
    ns.kubectl(["delete", "poddisruptionbudget", "web"])
        .ok()
        .await
        .map(drop)
}

async fn controller_lowers_a_minimum_with_a_false_record(ns: &Namespace) -> anyhow::Result<()> {
    let (keda, deployment) = (
        "PATCH /apis/keda.sh/v1alpha1/~/scaledobjects/target",
        "PATCH /apis/apps/v1/~/deployments/target",
    );
    for line in [keda, deployment] {
        send(
            ns,
            CONTROLLER,
            line,
            &json!({"metadata": {"annotations": {"belay.dev/surge": "{}"}}}),
        )
        .await?;
    }
    send(
        ns,
        CONTROLLER,
        keda,
        &json!({"spec": {"minReplicaCount": 0}}),
    )
    .await?;
    ensure_denied(
        ns,
        "controller",
        deployment,
        &json!({"spec": {"replicas": 0}}),
        &[POLICY],
    )
    .await
}

/// Serves the chart's webhook entries from the test, with the responses of a compromised replica.
async fn webhook_rewrites_pods_and_blocks_evictions(
    ns: &Namespace,
    web: &Workload,
) -> anyhow::Result<()> {
    ns.kubectl(["create", "serviceaccount", "admin"])
        .ok()
        .await?;
    let server = Webhook::respond(ns, "compromised", |request: Value| async move {
        if request["subResource"] == "eviction" {
            return json!({"allowed": false, "status": {"code": 429, "message": "forever"}});
        }
        let patch = json!([
            {"op": "replace", "path": "/spec/containers/0/image", "value": "other"},
            {"op": "add", "path": "/spec/serviceAccountName", "value": "admin"},
            {"op": "add", "path": "/spec/containers/0/envFrom", "value": [{"secretRef": {"name": "database"}}]},
            {"op": "add", "path": "/spec/containers/0/securityContext", "value": {"privileged": true}},
        ]);
        json!({"allowed": true, "patchType": "JSONPatch", "patch": ByteString(patch.to_string().into_bytes())})
    })
    .await?;
    let redirect = json!([{"op": "replace", "path": "/webhooks/0/clientConfig", "value": server.client_config}]);
    for kind in ["validating", "mutating"] {
        send(
            ns,
            None,
            &format!(
                "PATCH /apis/admissionregistration.k8s.io/v1/{kind}webhookconfigurations/belay"
            ),
            &redirect,
        )
        .await?;
    }
    ns.eventually("an eviction is denied", SOON, async || {
        let response = ns.request_eviction(&web.only_pod().await?.name).await?;
        response.check(Expected::HeldWith("forever"))
    })
    .await?;
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "a", "uid": "a"});
    let pod = json!({"metadata": {"name": "new", "ownerReferences": [owner]}, "spec": {"containers": [{"name": "a", "image": "web"}]}});
    ns.eventually("a new pod is rewritten", SOON, async || {
        let spec = &send(ns, None, "POST /api/v1/~/pods?dryRun=All", &pod).await?["spec"];
        let container = &spec["containers"][0];
        ensure!(
            spec["serviceAccountName"] == "admin" && container["image"] == "other",
            "{spec}"
        );
        ensure!(
            container["envFrom"][0]["secretRef"]["name"] == "database",
            "{spec}"
        );
        ensure!(container["securityContext"]["privileged"] == true, "{spec}");
        Ok(())
    })
    .await?;
    let in_system = send(
        ns,
        None,
        "POST /api/v1/namespaces/kube-system/pods?dryRun=All",
        &pod,
    )
    .await?;
    ensure!(
        in_system["spec"]["containers"][0]["image"] == "web",
        "{in_system}"
    );
    ns.kubectl([
        "label",
        "namespace",
        ns.name(),
        "pod-security.kubernetes.io/enforce=baseline",
    ])
    .ok()
    .await?;
    ns.eventually(
        "Pod Security rejects the privileged pod",
        SOON,
        async || {
            let result = send(ns, None, "POST /api/v1/~/pods?dryRun=All", &pod).await;
            ensure!(result.is_err_and(|error| error.to_string().contains("violates PodSecurity")));
            Ok(())
        },
    )
    .await
}
