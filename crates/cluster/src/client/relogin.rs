//! Reads the kubeconfig's credentials again after the API server has rejected them, and slows the retries until then.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use kube::client::Body;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tower::{BoxError, ServiceExt as _};

use super::config::ClientConfig;
use super::error::ClientError;
use super::transport::Transport;

const MIN_PAUSE: Duration = Duration::from_millis(250);

/// A request waits for the pause, so that must be well below its timeout.
const MAX_PAUSE: Duration = Duration::from_secs(4);

type Connect = dyn Fn(&ClientConfig) -> Result<Transport, ClientError> + Send + Sync;

struct Login {
    config: ClientConfig,
    transport: Transport,
    connect: Arc<Connect>,
    /// Set after a rejection.
    retry_at: Option<Instant>,
    /// The pause after the next rejection.
    pause: Duration,
}

pub(super) fn transport(
    config: ClientConfig,
    connect: impl Fn(&ClientConfig) -> Result<Transport, ClientError> + Send + Sync + 'static,
) -> Result<Transport, ClientError> {
    let login = Arc::new(Mutex::new(Login {
        transport: connect(&config)?,
        config,
        connect: Arc::new(connect),
        retry_at: None,
        pause: MIN_PAUSE,
    }));
    Ok(Transport::new(tower::service_fn(move |request| {
        send(Arc::clone(&login), request)
    })))
}

impl Login {
    /// After a rejection, waits for the pause, and then uses the kubeconfig's current credentials.
    async fn prepare(&mut self) {
        let Some(retry_at) = self.retry_at else {
            return;
        };
        tokio::time::sleep_until(retry_at).await;
        self.retry_at = None;

        let Some(config) = self.config.with_current_login().await else {
            return;
        };
        // The transport runs its plugin again by itself. The files of other credentials can have new contents.
        let user = &config.kube.auth_info;
        if user.exec.is_some() && json!(user) == json!(self.config.kube.auth_info) {
            return;
        }

        let connect = Arc::clone(&self.connect);
        let current = config.clone();
        match tokio::task::spawn_blocking(move || connect(&current)).await {
            Ok(Ok(transport)) => {
                self.transport = transport;
                self.config = config;
            }
            Ok(Err(error)) => tracing::warn!(%error, "cannot use the kubeconfig's new credentials"),
            Err(error) => tracing::warn!(%error, "cannot read the kubeconfig's new credentials"),
        }
    }

    fn record(&mut self, is_rejected: bool) {
        if !is_rejected {
            self.pause = MIN_PAUSE;
        } else if self.retry_at.is_none() {
            self.retry_at = Some(Instant::now() + self.pause);
            self.pause = MAX_PAUSE.min(self.pause * 2);
        }
    }
}

async fn send(
    login: Arc<Mutex<Login>>,
    request: Request<Body>,
) -> Result<Response<Incoming>, BoxError> {
    let mut locked = login.lock().await;
    Box::pin(locked.prepare()).await;
    let transport = locked.transport.clone();
    drop(locked);

    let result = FutureExt::boxed(transport.oneshot(request)).await;
    let is_rejected = match &result {
        Ok(response) => response.status() == StatusCode::UNAUTHORIZED,
        Err(error) => matches!(error.downcast_ref(), Some(ClientError::Credentials(_))),
    };
    // A request that waits for the pause has the lock, and this response must not wait for that.
    if let Ok(mut locked) = login.try_lock() {
        locked.record(is_rejected);
    }
    result
}
