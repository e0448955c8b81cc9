//! Checks that the API server can reach the webhook, as described in `belay_decide::probe`.
//!
//! The probe reads the webhook configuration, sends a dry-run eviction, and looks for a replica's echo in the response
//! warnings. The request is built manually, because kube's typed calls do not expose warning headers.
//!
//! The eviction is for a pod that does not exist. It matches the canary entry, a second entry in the webhook
//! configuration that calls the same server as the entry for real evictions.

#[cfg(test)]
mod tests;

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::time::Duration;

use belay_core::api_versions::POLICY_V1;
use belay_core::labels::{APP_INSTANCE, APP_NAME};
use belay_decide::probe::{
    ANNOTATION, CANARY_ENTRY, EVICTION_ENTRY, Entries, EntryView, NotReachedReason, POD, Reply,
    Verdict,
};
use http::{HeaderMap, HeaderValue, Request, header};
use http_body_util::BodyExt as _;
use k8s_openapi::api::admissionregistration::v1::{
    ServiceReference, ValidatingWebhookConfiguration, WebhookClientConfig,
};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Status;
use kube::api::ListParams;
use kube::client::Body;
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

use crate::apply::{ApplyError, with_timeout};
use crate::client;

/// The timeout for the probe request. The API server responds after at most 30s of admission, which is also the
/// maximum `timeoutSeconds` of a webhook.
const PROBE_TIMEOUT: Duration = Duration::from_secs(35);

/// The default Service port of a webhook (`ServiceReference`).
const DEFAULT_PORT: i32 = 443;

/// The labels that the chart sets on both the webhook configuration and the webhook pods.
const WEBHOOK_LABELS: [&str; 3] = [APP_NAME, APP_INSTANCE, "app.kubernetes.io/component"];

/// A client that probes the webhook.
#[derive(Clone)]
pub struct Prober {
    client: Client,
    namespace: String,
    configuration: String,
}

/// The result of a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeOutcome {
    pub verdict: Verdict,
    /// Why the webhook configuration could not be read. If set, it is unknown whether the eviction entry and the canary
    /// entry point to the same server.
    pub unread: Option<String>,
}

impl Prober {
    /// Creates a prober for the webhook in `namespace` and its ValidatingWebhookConfiguration.
    pub fn new(client: Client, namespace: String, configuration: String) -> Self {
        Self {
            client,
            namespace,
            configuration,
        }
    }

    /// Runs one probe.
    pub async fn probe(&self) -> ProbeOutcome {
        let configurations: Api<ValidatingWebhookConfiguration> = Api::all(self.client.clone());
        let object = format!("ValidatingWebhookConfiguration {}", self.configuration);
        let (entries, unread) =
            match with_timeout(object, configurations.get_opt(&self.configuration)).await {
                Ok(Some(configuration)) => (Some(entries(&configuration)), None),
                Ok(None) => return Verdict::NotReached(NotReachedReason::NoConfiguration).into(),
                Err(ApplyError::Forbidden { message, .. }) => (None, Some(message)),
                Err(ApplyError::Unreachable { message, .. }) => {
                    return Verdict::Unreachable { message }.into();
                }
                Err(error) => {
                    return Verdict::Unreachable {
                        message: error.to_string(),
                    }
                    .into();
                }
            };
        let Some(entries) = entries else {
            return ProbeOutcome {
                verdict: self.probe_canary().await,
                unread,
            };
        };
        match Verdict::from_entries(&entries) {
            Some(verdict) => verdict.into(),
            None => self.probe_canary().await.for_evictions(&entries).into(),
        }
    }

    /// Returns the names of the webhook pods that the Service sends requests to, or why they could not be listed.
    pub async fn ready_replicas(&self) -> Result<Vec<String>, String> {
        let configurations: Api<ValidatingWebhookConfiguration> = Api::all(self.client.clone());
        let object = format!("ValidatingWebhookConfiguration {}", self.configuration);
        let configuration =
            with_timeout(object.clone(), configurations.get_opt(&self.configuration)).await;
        let Some(configuration) = configuration.map_err(|error| error.to_string())? else {
            return Ok(Vec::new());
        };
        let terms = WEBHOOK_LABELS
            .iter()
            .map(|key| match configuration.labels().get(*key) {
                Some(value) => Ok(format!("{key}={value}")),
                None => Err(format!("{object} has no label {key}")),
            });
        let params = ListParams::default().labels(&terms.collect::<Result<Vec<_>, _>>()?.join(","));
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), &self.namespace);
        let pods = with_timeout(
            format!("pods in namespace {}", self.namespace),
            pods.list(&params),
        )
        .await;
        let pods = pods.map_err(|error| error.to_string())?;
        Ok(pods
            .into_iter()
            .filter(is_endpoint)
            .filter_map(|pod| pod.metadata.name)
            .collect())
    }

    async fn probe_canary(&self) -> Verdict {
        let nonce = nonce();
        match tokio::time::timeout(PROBE_TIMEOUT, self.evict(&nonce)).await {
            Ok(Ok(reply)) => Verdict::from_reply(&reply, &nonce),
            Ok(Err(error)) => Verdict::Unreachable {
                message: client::describe(&error),
            },
            Err(_) => Verdict::Unreachable {
                message: format!("timed out after {}s", PROBE_TIMEOUT.as_secs()),
            },
        }
    }

    /// Sends the eviction, marked as a dry run in both the URL and the body.
    async fn evict(&self, nonce: &str) -> kube::Result<Reply> {
        let eviction = json!({
            "apiVersion": POLICY_V1,
            "kind": "Eviction",
            "metadata": { "name": POD, "namespace": self.namespace, "annotations": { ANNOTATION: nonce } },
            "deleteOptions": { "dryRun": ["All"] },
        });
        let path = format!(
            "/api/v1/namespaces/{}/pods/{POD}/eviction?dryRun=All",
            self.namespace
        );
        let request = Request::post(path)
            .header(header::CONTENT_TYPE, "application/json")
            .body(Body::from(eviction.to_string().into_bytes()))
            .map_err(kube::Error::HttpError)?;
        let (head, body) = self.client.send(request).await?.into_parts();
        let bytes = body.collect().await?.to_bytes();
        // A body that is not a Status comes from a proxy, or is another object.
        let status: Status = serde_json::from_slice(&bytes).unwrap_or_default();
        let missing_kind = status
            .details
            .and_then(|details| details.kind)
            .unwrap_or_default();
        Ok(Reply {
            code: head.status.as_u16(),
            warnings: warnings(&head.headers),
            message: status.message.unwrap_or_default(),
            missing_resource: missing_kind,
        })
    }
}

impl From<Verdict> for ProbeOutcome {
    fn from(verdict: Verdict) -> Self {
        Self {
            verdict,
            unread: None,
        }
    }
}

/// Returns whether a pod is Ready and not terminating.
fn is_endpoint(pod: &Pod) -> bool {
    let mut conditions = pod
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Generates a random value that identifies one probe.
fn nonce() -> String {
    format!("{:016x}", RandomState::new().build_hasher().finish())
}

/// Extracts the eviction entry and the canary entry from a webhook configuration.
fn entries(configuration: &ValidatingWebhookConfiguration) -> Entries {
    let entry_view = |name: &str| {
        let entry = configuration
            .webhooks
            .iter()
            .flatten()
            .find(|entry| entry.name == name)?;
        Some(view(&entry.client_config))
    };
    Entries {
        eviction: entry_view(EVICTION_ENTRY),
        canary: entry_view(CANARY_ENTRY),
    }
}

fn view(client: &WebhookClientConfig) -> EntryView {
    let (server, path) = match &client.service {
        Some(ServiceReference {
            namespace,
            name,
            port,
            path,
        }) => (
            format!("{namespace}/{name}:{}", port.unwrap_or(DEFAULT_PORT)),
            path.clone().unwrap_or_else(|| "/".to_owned()),
        ),
        None => (client.url.clone().unwrap_or_default(), String::new()),
    };
    EntryView {
        server,
        path,
        ca_bundle: client
            .ca_bundle
            .clone()
            .map(|bundle| bundle.0)
            .unwrap_or_default(),
    }
}

/// Lists the Belay installations that can be probed, as the namespace of the webhook Service and the name of the
/// webhook configuration. Includes configurations without a canary entry, so that the probe can report it missing.
pub async fn find_installations(client: &Client) -> kube::Result<Vec<(String, String)>> {
    let configurations: Api<ValidatingWebhookConfiguration> = Api::all(client.clone());
    let list = configurations.list(&ListParams::default()).await?;
    let installations = list.items.into_iter().filter_map(|configuration| {
        let find_entry = |name: &str| {
            configuration
                .webhooks
                .iter()
                .flatten()
                .find(|entry| entry.name == name)
        };
        let belay_entry = find_entry(CANARY_ENTRY).or_else(|| find_entry(EVICTION_ENTRY))?;
        let namespace = belay_entry
            .client_config
            .service
            .as_ref()?
            .namespace
            .clone();
        Some((namespace, configuration.name_any()))
    });
    Ok(installations.collect())
}

/// Returns the text of every warning. Each has the form `299 - "text"`, and a proxy can join several into one header.
/// RFC 9111, section 5.5 obsoletes this header, but Kubernetes still uses it. Quoted dates are also returned, but never
/// match an echo.
fn warnings(headers: &HeaderMap) -> Vec<String> {
    headers
        .get_all("warning")
        .iter()
        .filter_map(|value| HeaderValue::to_str(value).ok())
        .flat_map(quoted)
        .collect()
}

/// Returns all quoted strings in a header.
fn quoted(header: &str) -> Vec<String> {
    let mut texts = Vec::new();
    let mut open_quote: Option<String> = None;
    let mut letters = header.chars();
    while let Some(letter) = letters.next() {
        match (letter, &mut open_quote) {
            ('"', Some(_)) => texts.extend(open_quote.take()),
            ('"', None) => open_quote = Some(String::new()),
            ('\\', Some(text)) => text.extend(letters.next()),
            (_, Some(text)) => text.push(letter),
            (_, None) => {}
        }
    }
    texts
}
