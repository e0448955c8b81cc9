//! Authenticates with a kubeconfig's `token`, `tokenFile` or exec plugin, and renews the token or the client certificate.
//!
//! kube's implementation panics if a token is not a valid header value, and rejects a file that ends with a newline.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures::FutureExt;
use http::header::AUTHORIZATION;
use http::{HeaderValue, Request, Response, StatusCode};
use hyper::body::Incoming;
use jiff::{SignedDuration, Timestamp};
use kube::client::Body;
use kube::config::{AuthInfo, AuthProviderConfig, ExecConfig};
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tower::{BoxError, ServiceExt as _};

use super::error::ClientError;
use super::exec;
use super::transport::{Transport, bearer_auth};
use crate::clock::Clock;

/// How often a token file is read, as in client-go (`transport/token_source.go`).
const FILE_LIFETIME: SignedDuration = SignedDuration::from_mins(1);

/// Credentials that can expire.
pub(super) struct Renewable {
    source: Source,
    current: Credential,
}

/// Creates a transport that presents a client certificate.
type Connect = dyn Fn(&Certificate) -> Result<Transport, ClientError> + Send + Sync;

/// Concurrent requests share one renewal.
struct Session {
    credentials: Renewable,
    transport: Transport,
    connect: Box<Connect>,
    /// When the last renewal ended, and its result.
    renewal: Option<(Instant, Result<(), String>)>,
}

#[derive(Clone)]
enum Source {
    Inline,
    File(String),
    Plugin(Box<ExecConfig>),
}

#[derive(Clone)]
struct Credential {
    header: Option<HeaderValue>,
    certificate: Certificate,
    expires: Option<Timestamp>,
}

/// The client certificate and the key from a plugin, in PEM.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Certificate {
    chain: Option<String>,
    key: Option<String>,
}

impl Certificate {
    pub(super) fn add_to(&self, user: &mut AuthInfo) {
        user.client_certificate_data = self.chain.as_ref().map(|pem| BASE64_STANDARD.encode(pem));
        user.client_key_data = self
            .key
            .as_ref()
            .map(|pem| BASE64_STANDARD.encode(pem).into());
    }
}

fn header(token: &str) -> Result<HeaderValue, String> {
    bearer_auth(token.trim())
        .map_err(|_| "the token contains a line break or another control character".to_owned())
}

impl Credential {
    fn from_token(text: &str, expires: Option<Timestamp>) -> Result<Self, String> {
        Ok(Self {
            header: Some(header(text)?),
            certificate: Certificate::default(),
            expires,
        })
    }

    fn from_file(file: &str) -> Result<Self, String> {
        // The error omits the path, which is the token itself if the user confused two fields.
        let text = std::fs::read_to_string(file)
            .map_err(|error| format!("cannot read the token file in tokenFile: {error}"))?;
        Self::from_token(&text, next_read())
    }

    fn from_plugin(plugin: &ExecConfig) -> Result<Self, String> {
        let status = exec::run(plugin)?;
        Ok(Self {
            header: status.token.as_deref().map(header).transpose()?,
            certificate: Certificate {
                chain: status.client_certificate_data,
                key: status.client_key_data,
            },
            expires: status.expiration_timestamp,
        })
    }
}

fn next_read() -> Option<Timestamp> {
    Clock::wall().checked_add(FILE_LIFETIME).ok()
}

/// Rejects the settings of the `gcp` provider with which kube would use a token with a line break, and panic.
pub(super) fn check_provider(provider: &AuthProviderConfig) -> Result<(), String> {
    let uses_raw_output =
        provider.config.contains_key("cmd-path") && !provider.config.contains_key("token-key");
    if provider.name == "gcp"
        && provider
            .config
            .get("id-token")
            .map_or(uses_raw_output, |token| bearer_auth(token).is_err())
    {
        return Err(
            "the gcp auth-provider needs token-key or a valid id-token (or use gke-gcloud-auth-plugin)".to_owned()
        );
    }
    Ok(())
}

impl Source {
    fn renew(&self, current: Credential) -> Result<Credential, String> {
        match self {
            Self::Inline => Ok(Credential {
                expires: None,
                ..current
            }),
            // Some programs delete the file after the start, so client-go also keeps the last token.
            Self::File(file) => Ok(Credential::from_file(file).unwrap_or(Credential {
                expires: next_read(),
                ..current
            })),
            Self::Plugin(plugin) => Credential::from_plugin(plugin),
        }
    }
}

impl Renewable {
    /// Takes the token, the token file and the plugin out of `user`. If the plugin returns a client certificate, adds
    /// that to `user`. Returns `None` if the user has none of them.
    pub(super) fn take_from(user: &mut AuthInfo) -> Result<Option<Self>, String> {
        let inline = json!(user)["token"]
            .as_str()
            .map(|text| Credential::from_token(text, None));
        user.token = None;
        // Other credentials take precedence over the plugin (client-go, `exec.go`, `UpdateTransportConfig`).
        let has_others =
            user.username.is_some() || user.client_key.is_some() || user.client_key_data.is_some();
        let (source, current) = match (
            user.token_file.take(),
            inline,
            user.exec.take().filter(|_| !has_others),
        ) {
            (Some(file), inline, _) => {
                let token =
                    Credential::from_file(&file).or_else(|error| inline.unwrap_or(Err(error)))?;
                (Source::File(file), token)
            }
            (None, Some(token), _) => (Source::Inline, token?),
            (None, None, Some(plugin)) => {
                let credential = Credential::from_plugin(&plugin)?;
                credential.certificate.add_to(user);
                (Source::Plugin(Box::new(plugin)), credential)
            }
            (None, None, None) => return Ok(None),
        };
        Ok(Some(Self { source, current }))
    }

    /// Returns a transport that adds the credentials. As in client-go, a 401 response renews them for the next request,
    /// and a new certificate gets new connections.
    pub(super) fn authenticate(self, transport: Transport, connect: Box<Connect>) -> Transport {
        let session = Arc::new(Mutex::new(Session {
            credentials: self,
            transport,
            connect,
            renewal: None,
        }));
        Transport::new(tower::service_fn(move |request| {
            send(Arc::clone(&session), request)
        }))
    }
}

impl Session {
    /// Renews expired credentials, unless another request has tried that since `requested`.
    async fn refresh(&mut self, requested: Instant) -> Result<(), String> {
        if let Some((_, result)) = self
            .renewal
            .as_ref()
            .filter(|(ended, _)| *ended > requested)
        {
            return result.clone();
        }
        if self
            .credentials
            .current
            .expires
            .is_none_or(|expires| expires > Clock::wall())
        {
            return Ok(());
        }
        let source = self.credentials.source.clone();
        let current = self.credentials.current.clone();
        let renewed = tokio::task::spawn_blocking(move || source.renew(current)).await;
        let result = renewed
            .map_err(|error| error.to_string())?
            .and_then(|renewed| self.replace(renewed));
        self.renewal = Some((Instant::now(), result.clone()));
        result
    }

    fn replace(&mut self, renewed: Credential) -> Result<(), String> {
        if renewed.certificate != self.credentials.current.certificate {
            self.transport =
                (self.connect)(&renewed.certificate).map_err(|error| error.to_string())?;
        }
        self.credentials.current = renewed;
        Ok(())
    }
}

async fn send(
    session: Arc<Mutex<Session>>,
    mut request: Request<Body>,
) -> Result<Response<Incoming>, BoxError> {
    let requested = Instant::now();
    let mut locked = session.lock().await;
    locked
        .refresh(requested)
        .await
        .map_err(ClientError::Credentials)?;
    let transport = locked.transport.clone();
    request.headers_mut().extend(
        locked
            .credentials
            .current
            .header
            .clone()
            .map(|header| (AUTHORIZATION, header)),
    );
    let sent = Instant::now();
    drop(locked);
    let response = FutureExt::boxed(transport.oneshot(request)).await?;
    if response.status() == StatusCode::UNAUTHORIZED {
        let mut locked = session.lock().await;
        // A concurrent request may have renewed the credentials already.
        if locked
            .renewal
            .as_ref()
            .is_none_or(|(ended, _)| *ended <= sent)
        {
            locked.credentials.current.expires = Some(Timestamp::MIN);
        }
    }
    Ok(response)
}
