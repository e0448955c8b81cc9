//! Authenticates with a kubeconfig's `token`, `tokenFile` or exec plugin, and renews the token.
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

/// Adds a valid token to each request. Concurrent requests share one renewal.
#[derive(Clone)]
pub(super) struct Bearer(Arc<Mutex<Session>>);

struct Session {
    source: Source,
    token: Token,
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
struct Token {
    header: HeaderValue,
    expires: Option<Timestamp>,
}

impl Token {
    fn new(text: &str, expires: Option<Timestamp>) -> Result<Self, String> {
        let header =
            bearer_auth(text.trim()).map_err(|_| "the token contains a line break or another control character")?;
        Ok(Self { header, expires })
    }

    fn from_file(file: &str) -> Result<Self, String> {
        // The error omits the path, which is the token itself if the user confused two fields.
        let text = std::fs::read_to_string(file)
            .map_err(|error| format!("cannot read the token file in tokenFile: {error}"))?;
        Self::new(&text, next_read())
    }
}

fn next_read() -> Option<Timestamp> {
    Clock::wall().checked_add(FILE_LIFETIME).ok()
}

/// Rejects the settings of the `gcp` provider with which kube would use a token with a line break, and panic.
pub(super) fn check_provider(provider: &AuthProviderConfig) -> Result<(), String> {
    let uses_raw_output = provider.config.contains_key("cmd-path") && !provider.config.contains_key("token-key");
    if provider.name == "gcp"
        && provider.config.get("id-token").map_or(uses_raw_output, |token| bearer_auth(token).is_err())
    {
        return Err(
            "the gcp auth-provider needs token-key or a valid id-token (or use gke-gcloud-auth-plugin)".to_owned()
        );
    }
    Ok(())
}

impl Source {
    fn renew(&self, current: Token) -> Result<Token, String> {
        match self {
            Self::Inline => Ok(Token { expires: None, ..current }),
            // Some programs delete the file after the start, so client-go also keeps the last token.
            Self::File(file) => Ok(Token::from_file(file).unwrap_or(Token { expires: next_read(), ..current })),
            Self::Plugin(plugin) => {
                let status = exec::run(plugin)?;
                Token::new(&status.token.ok_or("the exec plugin returned no new token")?, status.expiration_timestamp)
            }
        }
    }
}

impl Bearer {
    /// Takes the token, the token file and the plugin out of `user`. If the plugin returns a client certificate, adds
    /// that to `user`. Returns `None` if the user has no token.
    pub(super) fn take_from(user: &mut AuthInfo) -> Result<Option<Self>, String> {
        let inline = json!(user)["token"].as_str().map(|text| Token::new(text, None));
        user.token = None;
        // Other credentials take precedence over the plugin (client-go, `exec.go`, `UpdateTransportConfig`).
        let has_others = user.username.is_some() || user.client_key.is_some() || user.client_key_data.is_some();
        let (source, token) = match (user.token_file.take(), inline, user.exec.take().filter(|_| !has_others)) {
            (Some(file), inline, _) => {
                let token = Token::from_file(&file).or_else(|error| inline.unwrap_or(Err(error)))?;
                (Source::File(file), token)
            }
            (None, Some(token), _) => (Source::Inline, token?),
            (None, None, Some(plugin)) => {
                let status = exec::run(&plugin)?;
                user.client_certificate_data = status.client_certificate_data.map(|pem| BASE64_STANDARD.encode(pem));
                user.client_key_data = status.client_key_data.map(|pem| BASE64_STANDARD.encode(pem).into());
                let Some(text) = status.token else { return Ok(None) };
                (Source::Plugin(Box::new(plugin)), Token::new(&text, status.expiration_timestamp)?)
            }
            (None, None, None) => return Ok(None),
        };
        Ok(Some(Self(Arc::new(Mutex::new(Session { source, token, renewal: None })))))
    }

    async fn header(&self) -> Result<HeaderValue, String> {
        let requested = Instant::now();
        let mut session = self.0.lock().await;
        if let Some((_, result)) = session.renewal.as_ref().filter(|(ended, _)| *ended > requested) {
            result.clone()?;
        } else if session.token.expires.is_some_and(|expires| expires <= Clock::wall()) {
            let (source, current) = (session.source.clone(), session.token.clone());
            let renewed = tokio::task::spawn_blocking(move || source.renew(current)).await;
            let result = renewed.map_err(|error| error.to_string())?.map(|token| session.token = token);
            session.renewal = Some((Instant::now(), result.clone()));
            result?;
        }
        Ok(session.token.header.clone())
    }

    /// Returns a transport that adds the token. As in client-go, a 401 response renews the token for the next request.
    pub(super) fn authenticate(self, transport: Transport) -> Transport {
        Transport::new(tower::service_fn(move |request| self.clone().send(transport.clone(), request)))
    }

    async fn send(self, transport: Transport, mut request: Request<Body>) -> Result<Response<Incoming>, BoxError> {
        let header = self.header().await.map_err(ClientError::Credentials)?;
        request.headers_mut().insert(AUTHORIZATION, header.clone());
        let response = FutureExt::boxed(transport.oneshot(request)).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            let mut session = self.0.lock().await;
            // A concurrent request may have renewed the token already.
            if session.token.header == header {
                session.token.expires = Some(Timestamp::MIN);
            }
        }
        Ok(response)
    }
}
