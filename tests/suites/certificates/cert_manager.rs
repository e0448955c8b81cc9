//! A simulated cert-manager. The controller issues the Certificates in Belay's namespace, and the cainjector sets
//! the `caBundle` of annotated webhook configurations.
//!
//! It installs cert-manager's real CRDs, which validate what the chart renders. It supports self-signed and CA issuers.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use belay_e2e::programs;
use belay_e2e::watching::changes;
use belay_e2e::world::Namespace;
use futures::StreamExt as _;
use k8s_openapi::ByteString;
use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingWebhookConfiguration, WebhookClientConfig,
};
use k8s_openapi::api::core::v1::Secret;
use kube::api::{
    ApiResource, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams, PostParams,
};
use kube::runtime::watcher;
use kube::{Api, Client, ResourceExt as _};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use serde_json::{Value, json};
use tokio_util::task::AbortOnDropHandle;

use crate::certificates::stage::SYSTEM;

/// The annotation that requests injection of a Certificate's CA. Its value is `namespace/name`.
const INJECT: &str = "cert-manager.io/inject-ca-from";

/// The retry interval, for example while a Secret does not exist yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The running controller and cainjector. Dropping this stops them, but does not delete their objects.
pub(crate) struct CertManager<'a> {
    ns: &'a Namespace,
    _tasks: [AbortOnDropHandle<()>; 2],
}

impl<'a> CertManager<'a> {
    /// Installs the CRDs, and starts the controller and the cainjector.
    pub(crate) async fn start(ns: &'a Namespace) -> anyhow::Result<Self> {
        let crds = tokio::task::spawn_blocking(programs::cert_manager).await;
        ns.cluster()
            .install_crds(&crds.context("the download was interrupted")??)
            .await?;
        let runtime = ns.cluster().runtime();
        let controller = runtime.spawn(run_controller(ns.client()));
        let injector = runtime.spawn(inject(ns.client()));
        Ok(Self {
            ns,
            _tasks: [controller, injector].map(AbortOnDropHandle::new),
        })
    }

    /// Reissues a certificate into its Secret, like `cmctl renew`.
    pub(crate) async fn renew(&self, secret: &str) -> anyhow::Result<()> {
        let list = certificates(&self.ns.client())
            .list(&ListParams::default())
            .await?;
        let certificate = list
            .items
            .into_iter()
            .find(|item| item.data["spec"]["secretName"] == *secret);
        issue(
            &self.ns.client(),
            &certificate.with_context(|| format!("no Certificate for {secret}"))?,
        )
        .await
    }
}

fn resource(kind: &str, plural: &str) -> ApiResource {
    ApiResource::from_gvk_with_plural(
        &GroupVersionKind::gvk("cert-manager.io", "v1", kind),
        plural,
    )
}

fn certificates(client: &Client) -> Api<DynamicObject> {
    Api::namespaced_with(
        client.clone(),
        SYSTEM,
        &resource("Certificate", "certificates"),
    )
}

/// Issues each Certificate that has no Secret yet.
async fn run_controller(client: Client) {
    let mut events = std::pin::pin!(changes_of(certificates(&client)));
    while events.next().await.is_some() {
        while let Err(error) = issue_missing(&client).await {
            tracing::debug!("the simulated cert-manager waits: {error:#}");
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Returns a stream that yields whenever an object changes.
fn changes_of(api: Api<DynamicObject>) -> impl futures::Stream<Item = ()> {
    watcher::watcher(api, watcher::Config::default()).filter_map(async |event| event.ok().map(drop))
}

/// Issues as many Certificates as possible. A leaf fails until its CA's Secret has been issued.
async fn issue_missing(client: &Client) -> anyhow::Result<()> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), SYSTEM);
    let mut outcome = Ok(());
    for certificate in certificates(client).list(&ListParams::default()).await? {
        let secret = certificate.data["spec"]["secretName"]
            .as_str()
            .context("no secretName")?;
        if secrets.get_opt(secret).await?.is_none() {
            outcome = outcome.and(issue(client, &certificate).await);
        }
    }
    outcome
}

/// Issues a Certificate into its Secret.
async fn issue(client: &Client, certificate: &DynamicObject) -> anyhow::Result<()> {
    let spec = &certificate.data["spec"];
    let issuers: Api<DynamicObject> =
        Api::namespaced_with(client.clone(), SYSTEM, &resource("Issuer", "issuers"));
    let issuer = issuers
        .get(spec["issuerRef"]["name"].as_str().context("no issuer")?)
        .await?;
    let params = params(spec)?;
    let key = KeyPair::generate()?;
    let (pem, ca_pem) = match (
        &issuer.data["spec"]["selfSigned"],
        &issuer.data["spec"]["ca"]["secretName"],
    ) {
        (Value::Object(_), _) => {
            let pem = params.self_signed(&key)?.pem();
            (pem.clone(), pem)
        }
        (_, Value::String(secret)) => {
            let secret_value = secret_reader(client, secret).await?;
            let signer = Issuer::from_ca_cert_pem(
                &secret_value("tls.crt")?,
                KeyPair::from_pem(&secret_value("tls.key")?)?,
            )?;
            (
                params.signed_by(&key, &signer)?.pem(),
                secret_value("tls.crt")?,
            )
        }
        (_, _) => bail!("this kind of issuer is not simulated: {}", issuer.data),
    };
    let encode = |text: String| ByteString(text.into_bytes());
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": { "name": spec["secretName"] },
        "type": "kubernetes.io/tls",
        "data": { "ca.crt": encode(ca_pem), "tls.crt": encode(pem), "tls.key": encode(key.serialize_pem()) },
    });
    let name = spec["secretName"].as_str().context("no secretName")?;
    let secrets: Api<Secret> = Api::namespaced(client.clone(), SYSTEM);
    secrets
        .patch(
            name,
            &PatchParams::apply("cert-manager").force(),
            &Patch::Apply(secret),
        )
        .await?;
    Ok(())
}

fn params(spec: &Value) -> anyhow::Result<CertificateParams> {
    let names = spec["dnsNames"].as_array().into_iter().flatten();
    let names: Vec<String> = names.filter_map(Value::as_str).map(str::to_owned).collect();
    let mut params = CertificateParams::new(names)?;
    if let Some(name) = spec["commonName"].as_str() {
        params.distinguished_name.push(DnType::CommonName, name);
    }
    if spec["isCA"] == true {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![
            KeyUsagePurpose::KeyCertSign,
            KeyUsagePurpose::DigitalSignature,
        ];
    } else {
        let usages = spec["usages"].as_array().cloned().unwrap_or_default();
        ensure!(
            usages.contains(&json!("server auth")),
            "the Certificate lacks the `server auth` usage: {spec}"
        );
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    }
    Ok(params)
}

/// Reads a Secret in Belay's namespace, and returns a function that looks up its values.
async fn secret_reader(
    client: &Client,
    secret: &str,
) -> anyhow::Result<impl Fn(&str) -> anyhow::Result<String> + use<>> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), SYSTEM);
    let data = secrets.get(secret).await?.data.unwrap_or_default();
    Ok(move |key: &str| {
        let value = data.get(key).with_context(|| format!("no {key}"))?;
        String::from_utf8(value.0.clone()).map_err(anyhow::Error::from)
    })
}

/// Injects the CA into annotated webhook configurations whenever they change.
async fn inject(client: Client) {
    let validating: Api<ValidatingWebhookConfiguration> = Api::all(client.clone());
    let mutating: Api<MutatingWebhookConfiguration> = Api::all(client.clone());
    let validating_changes = changes(validating, watcher::Config::default()).map(drop);
    let mutating_changes = changes(mutating, watcher::Config::default()).map(drop);
    let mut events = std::pin::pin!(futures::stream::select(
        validating_changes,
        mutating_changes
    ));
    while events.next().await.is_some() {
        while let Err(error) = inject_all(&client).await {
            tracing::debug!("the simulated cainjector waits: {error:#}");
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

async fn inject_all(client: &Client) -> anyhow::Result<()> {
    let validating: Api<ValidatingWebhookConfiguration> = Api::all(client.clone());
    for mut config in validating.list(&ListParams::default()).await? {
        let Some(bundle) = requested_ca(client, config.annotations().get(INJECT)).await? else {
            continue;
        };
        if set_ca_bundle(
            config
                .webhooks
                .iter_mut()
                .flatten()
                .map(|entry| &mut entry.client_config),
            &bundle,
        ) {
            validating
                .replace(&config.name_any(), &PostParams::default(), &config)
                .await?;
        }
    }
    let mutating: Api<MutatingWebhookConfiguration> = Api::all(client.clone());
    for mut config in mutating.list(&ListParams::default()).await? {
        let Some(bundle) = requested_ca(client, config.annotations().get(INJECT)).await? else {
            continue;
        };
        if set_ca_bundle(
            config
                .webhooks
                .iter_mut()
                .flatten()
                .map(|entry| &mut entry.client_config),
            &bundle,
        ) {
            mutating
                .replace(&config.name_any(), &PostParams::default(), &config)
                .await?;
        }
    }
    Ok(())
}

/// Returns the CA that an injection annotation refers to.
async fn requested_ca(
    client: &Client,
    annotation: Option<&String>,
) -> anyhow::Result<Option<ByteString>> {
    let Some(annotation) = annotation else {
        return Ok(None);
    };
    let (namespace, name) = annotation
        .split_once('/')
        .context("the annotation is not namespace/name")?;
    ensure!(
        namespace == SYSTEM,
        "the Certificate is in the unexpected namespace {namespace}"
    );
    let certificate = certificates(client).get(name).await?;
    let secret = certificate.data["spec"]["secretName"]
        .as_str()
        .context("no secretName")?;
    let secret_value = secret_reader(client, secret).await?;
    Ok(Some(ByteString(secret_value("ca.crt")?.into_bytes())))
}

/// Sets the bundle on every entry, and returns whether any entry changed.
fn set_ca_bundle<'c>(
    clients: impl Iterator<Item = &'c mut WebhookClientConfig>,
    bundle: &ByteString,
) -> bool {
    let mut changed = false;
    for client in clients.filter(|client| client.ca_bundle.as_ref() != Some(bundle)) {
        client.ca_bundle = Some(bundle.clone());
        changed = true;
    }
    changed
}
