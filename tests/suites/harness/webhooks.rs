//! The API server reaches webhooks that are registered by Service through the simulated network.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::admission::Webhook;
use belay_e2e::world::Namespace;
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::{DeleteParams, PostParams};
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(30);

/// A webhook server that denies every request and counts the calls.
struct Hook {
    calls: Arc<AtomicUsize>,
    server: Webhook,
}

async fn serve_hook(ns: &Namespace, service: &str) -> anyhow::Result<Hook> {
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let deny = move |_| {
        counted.fetch_add(1, Ordering::SeqCst);
        std::future::ready(Some(
            json!({ "code": 429, "reason": "TooManyRequests", "message": "held for a test" }),
        ))
    };
    Ok(Hook {
        calls,
        server: Webhook::serve(ns, service, deny).await?,
    })
}

fn configuration(
    ns: &Namespace,
    client_config: &Value,
) -> anyhow::Result<ValidatingWebhookConfiguration> {
    Ok(serde_json::from_value(json!({
        "metadata": { "name": ns.name() },
        "webhooks": [{
            "name": "hold.test.belay.dev",
            "clientConfig": client_config,
            "rules": [{ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"] }],
            "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": ns.name() } },
            "admissionReviewVersions": ["v1"], "sideEffects": "None", "failurePolicy": "Fail", "timeoutSeconds": 5,
        }],
    }))?)
}

async fn create_config_map(ns: &Namespace) -> kube::Result<ConfigMap> {
    let object = ConfigMap {
        metadata: kube::api::ObjectMeta::default(),
        ..ConfigMap::default()
    };
    let object = ConfigMap {
        metadata: kube::api::ObjectMeta {
            generate_name: Some("test-".into()),
            ..object.metadata
        },
        ..object
    };
    ns.api().create(&PostParams::default(), &object).await
}

#[test]
fn a_webhook_behind_a_service_is_called_by_the_api_server() {
    super::test("hook", async |ns: &Namespace| {
        let configurations: Api<ValidatingWebhookConfiguration> = Api::all(ns.client());
        let hook = serve_hook(ns, "hook").await?;
        let object = configuration(ns, &hook.server.client_config)?;
        configurations
            .create(&PostParams::default(), &object)
            .await?;
        let denial = ns
            .eventually(
                "the webhook denies a creation",
                SOON,
                async || match create_config_map(ns).await {
                    Err(kube::Error::Api(status)) => Ok(status),
                    other => anyhow::bail!("{other:?}"),
                },
            )
            .await?;
        configurations
            .delete(ns.name(), &DeleteParams::default())
            .await?;
        ensure!(denial.code == 429, "{denial:?}");
        ensure!(denial.message.contains("held for a test"), "{denial:?}");
        ensure!(
            hook.calls.load(Ordering::SeqCst) > 0,
            "the webhook was not called"
        );
        Ok(())
    });
}

#[test]
fn webhook_without_endpoints_follows_failure_policy() {
    super::test("no-hook", async |ns: &Namespace| {
        let configurations: Api<ValidatingWebhookConfiguration> = Api::all(ns.client());
        ns.apply(
            "{apiVersion: v1, kind: Service, metadata: {name: hook}, spec: {ports: [{port: 443}]}}",
        )
        .await?;
        let ca_pem = rcgen::generate_simple_self_signed(["unused".to_owned()])?
            .cert
            .pem();
        let ca_bundle = k8s_openapi::ByteString(ca_pem.into_bytes());
        let client_config =
            json!({ "service": { "namespace": ns.name(), "name": "hook" }, "caBundle": ca_bundle });
        let mut object = configuration(ns, &client_config)?;
        configurations
            .create(&PostParams::default(), &object)
            .await?;
        let expected = format!("no ready endpoints of Service {}/hook", ns.name());
        ns.eventually(
            "creating a ConfigMap fails",
            SOON,
            async || match create_config_map(ns).await {
                Err(kube::Error::Api(status)) if status.message.contains(&expected) => Ok(()),
                other => anyhow::bail!("{other:?}"),
            },
        )
        .await?;

        configurations
            .delete(ns.name(), &DeleteParams::default())
            .await?;
        let hook = object
            .webhooks
            .as_mut()
            .and_then(|hooks| hooks.first_mut())
            .context("no webhook")?;
        hook.failure_policy = Some("Ignore".into());
        configurations
            .create(&PostParams::default(), &object)
            .await?;
        ns.eventually("a ConfigMap is created", SOON, async || {
            Ok(create_config_map(ns).await.map(drop)?)
        })
        .await?;
        configurations
            .delete(ns.name(), &DeleteParams::default())
            .await?;
        Ok(())
    });
}
