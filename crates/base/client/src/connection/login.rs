//! Logs in again with the kubeconfig's current credentials, after they have expired or the API server has rejected them.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use jiff::Timestamp;
use kube::Config;
use kube::client::Body;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tower::{BoxError, ServiceExt as _};

use super::config::ClientConfig;
use super::credentials;
use super::error::ClientError;
use super::transport::Transport;
use crate::clock::Clock;

const MIN_PAUSE: Duration = Duration::from_millis(250);

/// A request waits for the pause, so that must be well below its timeout.
const MAX_PAUSE: Duration = Duration::from_secs(4);

/// Creates a transport from a configuration that has static credentials.
type Connect = dyn Fn(&Config) -> Result<Transport, ClientError> + Send + Sync;

/// A transport, and the time at which its credentials expire.
struct Session {
    transport: Transport,
    expires: Option<Timestamp>,
}

impl Session {
    /// Blocks while an exec plugin runs.
    fn start(mut kube: Config, connect: &Connect) -> Result<Self, ClientError> {
        let expires =
            credentials::resolve(&mut kube.auth_info).map_err(ClientError::Credentials)?;
        let transport = connect(&kube)?;
        Ok(Self { transport, expires })
    }

    fn is_expired(&self) -> bool {
        self.expires.is_some_and(|expires| expires <= Clock::wall())
    }
}

/// What concurrent requests share, so that they cause one login.
struct Login {
    config: ClientConfig,
    connect: Arc<Connect>,
    session: Session,
    last_attempt: Option<Attempt>,
    /// Set after a rejection or a failed attempt.
    retry_at: Option<Instant>,
    /// The pause after the next one.
    pause: Duration,
}

struct Attempt {
    ended: Instant,
    result: Result<(), String>,
}

pub(super) fn transport(
    config: &ClientConfig,
    connect: impl Fn(&Config) -> Result<Transport, ClientError> + Send + Sync + 'static,
) -> Result<Transport, ClientError> {
    let login = Arc::new(Mutex::new(Login {
        session: Session::start(config.kube.clone(), &connect)?,
        config: config.clone(),
        connect: Arc::new(connect),
        last_attempt: None,
        retry_at: None,
        pause: MIN_PAUSE,
    }));
    Ok(Transport::new(tower::service_fn(move |request| {
        send(Arc::clone(&login), request)
    })))
}

impl Login {
    fn attempt_after(&self, instant: Instant) -> Option<&Attempt> {
        self.last_attempt
            .as_ref()
            .filter(|attempt| attempt.ended > instant)
    }

    /// Logs in if that is due. If another request has tried it since `requested`, returns that result instead.
    async fn prepare(&mut self, requested: Instant) -> Result<(), String> {
        if let Some(attempt) = self.attempt_after(requested) {
            return attempt.result.clone();
        }
        match self.retry_at {
            Some(retry_at) => tokio::time::sleep_until(retry_at).await,
            None if self.session.is_expired() => {}
            None => return Ok(()),
        }

        let result = self.renew().await;
        self.retry_at = None;
        if result.is_err() {
            self.delay_retry();
        }
        self.last_attempt = Some(Attempt {
            ended: Instant::now(),
            result: result.clone(),
        });
        result
    }

    async fn renew(&mut self) -> Result<(), String> {
        let config = self.config.clone();
        let connect = Arc::clone(&self.connect);
        let start = move || {
            let config = config.with_current_login().unwrap_or(config);
            (Session::start(config.kube.clone(), &*connect), config)
        };
        let (started, config) = tokio::task::spawn_blocking(start)
            .await
            .map_err(|error| error.to_string())?;

        match started {
            Ok(session) => {
                self.session = session;
                self.config = config;
            }
            // Some programs delete the file after the start, so client-go also keeps the last token.
            Err(error) if config.kube.auth_info.token_file.is_some() => {
                tracing::debug!(%error, "cannot read the token file again");
                self.session.expires = credentials::next_file_read();
            }
            Err(ClientError::Credentials(problem)) => return Err(problem),
            Err(error) => return Err(error.to_string()),
        }
        Ok(())
    }

    fn delay_retry(&mut self) {
        if self.retry_at.is_none() {
            self.retry_at = Some(Instant::now() + self.pause);
            self.pause = MAX_PAUSE.min(self.pause * 2);
        }
    }

    /// Records the result of a request that was sent at `sent`.
    fn record(&mut self, is_rejected: bool, sent: Instant) {
        if !is_rejected {
            self.pause = MIN_PAUSE;
        } else if self.attempt_after(sent).is_none() {
            self.delay_retry();
        }
    }
}

async fn send(
    login: Arc<Mutex<Login>>,
    request: Request<Body>,
) -> Result<Response<Incoming>, BoxError> {
    let requested = Instant::now();
    let mut locked = login.lock().await;
    Box::pin(locked.prepare(requested))
        .await
        .map_err(ClientError::Credentials)?;
    let transport = locked.session.transport.clone();
    drop(locked);

    let sent = Instant::now();
    let result = FutureExt::boxed(transport.oneshot(request)).await;
    let is_rejected = match &result {
        Ok(response) => response.status() == StatusCode::UNAUTHORIZED,
        // kube runs the command of an `auth-provider` during a request.
        Err(error) => matches!(error.downcast_ref(), Some(ClientError::Credentials(_))),
    };
    // A request that waits for a login has the lock, and this response must not wait for that.
    if let Ok(mut locked) = login.try_lock() {
        locked.record(is_rejected, sent);
    }
    result
}
