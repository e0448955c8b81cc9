//! The image `belay.dev/web`: an HTTP server that responds with status 200 and its pod's name.
//!
//! It listens on every declared port from the moment the pod becomes Ready, and closes all connections as soon as it is
//! stopped. It deliberately has no graceful shutdown, so that a request to a terminating pod fails and is counted.

use bytes::Bytes;
use http::{Request, Response, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use kube::ResourceExt as _;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::container::ContainerRunner;
use super::status::Termination;

/// The port used if the container declares none.
const DEFAULT_PORT: u16 = 8080;

pub(super) async fn run(playing: &ContainerRunner) -> Termination {
    playing.set_running();
    let mut end = std::pin::pin!(playing.wait_for_exit());
    tokio::select! {
        () = playing.wait_for_ready_delay() => {}
        ended = &mut end => return ended,
    }
    let mut servers = match listen(playing) {
        Ok(servers) => servers,
        Err(error) => return Termination::failed(format!("{error:#}")),
    };
    playing.set_ready(true);
    let ended = end.await;
    // Wait for the tasks, so that the sockets are closed before the container is reported as terminated.
    servers.shutdown().await;
    ended
}

fn listen(playing: &ContainerRunner) -> anyhow::Result<JoinSet<()>> {
    let declared = playing.spec.ports.iter().flatten();
    let mut ports: Vec<u16> = declared.filter_map(|port| u16::try_from(port.container_port).ok()).collect();
    if ports.is_empty() {
        ports.push(DEFAULT_PORT);
    }
    let answer = Bytes::from(format!("{}\n", playing.pod.name_any()));
    let mut servers = JoinSet::new();
    for port in ports {
        let listener = playing.host.network.listen(playing.address, port)?;
        servers.spawn(serve(TcpListener::from_std(listener)?, answer.clone()));
    }
    Ok(servers)
}

async fn serve(listener: TcpListener, answer: Bytes) {
    // This task owns the connections, so aborting it closes them.
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => if let Ok((stream, _)) = accepted {
                let answer = answer.clone();
                connections.spawn(async move {
                    let service = service_fn(move |request: Request<Incoming>| {
                        let answer = answer.clone();
                        async move { respond(&request, answer) }
                    });
                    let connection = hyper::server::conn::http1::Builder::new();
                    let _ = connection.serve_connection(TokioIo::new(stream), service).await;
                });
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

fn respond(_request: &Request<Incoming>, answer: Bytes) -> http::Result<Response<Full<Bytes>>> {
    Response::builder().header(header::CONTENT_TYPE, "text/plain").body(Full::new(answer))
}
