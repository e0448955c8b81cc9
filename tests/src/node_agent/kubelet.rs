//! The part of the kubelet API that `kubectl logs` needs, including `-f` and `--tail`.
//!
//! The API server forwards the request to port 10250 of the pod's node. It has no kubelet CA and does not verify the
//! certificate, so each agent uses a self-signed one.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io::SeekFrom;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use futures::stream::{self, Stream};
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ServerConfig;
use tokio::fs::File;
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;

use super::Host;

/// The kubelet port, which also appears in the Node's status.
pub(super) const PORT: u16 = 10250;

/// Polling interval for a followed log.
const FOLLOW_EVERY: Duration = Duration::from_millis(100);

/// Size of each chunk of a log response.
const CHUNK: usize = 64 * 1024;

type Body = UnsyncBoxBody<Bytes, std::io::Error>;

/// The number of active writers per log file. A log is followed while it has a writer.
#[derive(Debug, Default, Clone)]
pub(super) struct Writers(Arc<Mutex<HashMap<PathBuf, usize>>>);

/// A guard that is held while a process writes to a log.
#[derive(Debug)]
pub(super) struct WriterGuard {
    writers: Writers,
    log: PathBuf,
}

impl Writers {
    pub(super) fn begin(&self, log: PathBuf) -> WriterGuard {
        *self.0.lock().entry(log.clone()).or_default() += 1;
        WriterGuard {
            writers: self.clone(),
            log,
        }
    }

    fn is_written(&self, log: &Path) -> bool {
        self.0.lock().contains_key(log)
    }
}

impl Drop for WriterGuard {
    fn drop(&mut self) {
        let mut writers = self.writers.0.lock();
        if let Some(count) = writers.get_mut(&self.log) {
            *count -= 1;
            if *count == 0 {
                writers.remove(&self.log);
            }
        }
    }
}

/// Builds the TLS configuration that all of an agent's simulated kubelets share.
///
/// # Errors
/// If the certificate cannot be generated.
pub(super) fn tls() -> anyhow::Result<Arc<ServerConfig>> {
    let certified = rcgen::generate_simple_self_signed(["simulated-kubelet".to_owned()])?;
    let config =
        crate::pki::server_config(&certified).context("no certificate for simulated kubelets")?;
    Ok(Arc::new(config))
}

/// Serves a node's kubelet API until dropped.
///
/// # Errors
/// When the node's address cannot be listened on.
pub(super) fn serve(host: Arc<Host>, node: Ipv4Addr) -> anyhow::Result<AbortOnDropHandle<()>> {
    let listener = TcpListener::from_std(host.network.listen(node, PORT)?)?;
    Ok(AbortOnDropHandle::new(tokio::spawn(async move {
        let acceptor = TlsAcceptor::from(host.tls.clone());
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept() => if let Ok((stream, _)) = accepted {
                    let (acceptor, host) = (acceptor.clone(), host.clone());
                    connections.spawn(async move {
                        let Ok(stream) = acceptor.accept(stream).await else { return };
                        let service = service_fn(|request| respond(&host, request));
                        let connection = hyper::server::conn::http1::Builder::new();
                        let _ = connection.serve_connection(TokioIo::new(stream), service).await;
                    });
                },
                Some(_) = connections.join_next() => {}
            }
        }
    })))
}

async fn respond(host: &Host, request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
    let parsed = LogRequest::parse(request.uri());
    let (status, body) = match parsed {
        Ok(log_request) => match open(host, &log_request).await {
            Ok(body) => (StatusCode::OK, body),
            Err(error) => (StatusCode::NOT_FOUND, text(format!("{error:#}\n"))),
        },
        Err(message) => (StatusCode::NOT_IMPLEMENTED, text(format!("{message}\n"))),
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let plain = header::HeaderValue::from_static("text/plain");
    response.headers_mut().insert(header::CONTENT_TYPE, plain);
    Ok(response)
}

fn text(text: String) -> Body {
    Full::new(Bytes::from(text))
        .map_err(|never| match never {})
        .boxed_unsync()
}

/// A request for a log.
#[derive(Debug, PartialEq, Eq)]
struct LogRequest {
    namespace: String,
    pod: String,
    container: String,
    follow: bool,
    /// Number of lines to return from the end of the log.
    tail: Option<usize>,
}

impl LogRequest {
    /// Parses `/containerLogs/NAMESPACE/POD/CONTAINER?follow=true&tailLines=N`.
    fn parse(uri: &http::Uri) -> Result<Self, String> {
        let path: Vec<&str> = uri.path().split('/').collect();
        let ["", "containerLogs", namespace, pod, container] = path.as_slice() else {
            return Err("a simulated node serves logs and nothing else".to_owned());
        };
        let mut request = Self {
            namespace: (*namespace).to_owned(),
            pod: (*pod).to_owned(),
            container: (*container).to_owned(),
            follow: false,
            tail: None,
        };
        for pair in uri
            .query()
            .unwrap_or_default()
            .split('&')
            .filter(|pair| !pair.is_empty())
        {
            match pair.split_once('=').unwrap_or((pair, "")) {
                ("follow", value) => request.follow = value == "true",
                ("tailLines", value) => request.tail = value.parse().ok(),
                (name, _) => {
                    return Err(format!(
                        "a simulated node does not know the log option {name}"
                    ));
                }
            }
        }
        Ok(request)
    }
}

async fn open(host: &Host, request: &LogRequest) -> anyhow::Result<Body> {
    let log = host.log_file(&request.namespace, &request.pod, &request.container);
    if !log.exists() {
        // Simulated containers write no log.
        return Ok(text(String::new()));
    }
    let mut file = File::open(&log)
        .await
        .with_context(|| format!("cannot read {}", log.display()))?;
    if let Some(lines) = request.tail {
        let mut contents = Vec::new();
        file.read_to_end(&mut contents).await?;
        file.seek(SeekFrom::Start(start_of_tail(&contents, lines) as u64))
            .await?;
    }
    let writers = request.follow.then(|| host.writers.clone());
    let frames = chunks(file, log, writers);
    Ok(StreamBody::new(frames).boxed_unsync())
}

/// Returns the offset of the last `lines` lines.
fn start_of_tail(text: &[u8], lines: usize) -> usize {
    let ends = text
        .iter()
        .enumerate()
        .rev()
        .filter(|(index, byte)| **byte == b'\n' && index + 1 < text.len());
    match lines {
        0 => text.len(),
        lines => ends.map(|(index, _)| index + 1).nth(lines - 1).unwrap_or(0),
    }
}

/// Streams the rest of a file. If `writers` is given, follows the file while it has a writer.
fn chunks(
    file: File,
    log: PathBuf,
    writers: Option<Writers>,
) -> impl Stream<Item = std::io::Result<Frame<Bytes>>> + Send {
    stream::try_unfold(
        (file, log, writers),
        |(mut file, log, writers)| async move {
            loop {
                // Check before reading, so that the last writer's final output is not missed.
                let more_may_come = writers
                    .as_ref()
                    .is_some_and(|writers| writers.is_written(&log));
                let mut chunk = Vec::with_capacity(CHUNK);
                if file.read_buf(&mut chunk).await? > 0 {
                    return Ok(Some((
                        Frame::data(Bytes::from(chunk)),
                        (file, log, writers),
                    )));
                }
                if !more_may_come {
                    return Ok(None);
                }
                tokio::time::sleep(FOLLOW_EVERY).await;
            }
        },
    )
}

#[cfg(test)]
mod tests;
