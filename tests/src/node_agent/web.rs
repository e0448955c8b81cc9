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

pub(super) async fn run(runner: &ContainerRunner) -> Termination {
    runner.set_running();
    let mut exit = std::pin::pin!(runner.wait_for_exit());
    tokio::select! {
        () = runner.wait_for_ready_delay() => {}
        termination = &mut exit => return termination,
    }
    let mut servers = match listen(runner) {
        Ok(servers) => servers,
        Err(error) => return Termination::failed(format!("{error:#}")),
    };
    runner.set_ready(true);
    let termination = exit.await;
    // Wait for the tasks, so that the sockets are closed before the container is reported as terminated.
    servers.shutdown().await;
    termination
}

fn listen(runner: &ContainerRunner) -> anyhow::Result<JoinSet<()>> {
    let declared = runner.spec.ports.iter().flatten();
    let mut ports: Vec<u16> = declared
        .filter_map(|port| u16::try_from(port.container_port).ok())
        .collect();
    if ports.is_empty() {
        ports.push(DEFAULT_PORT);
    }
    let body = Bytes::from(format!("{}\n", runner.pod.name_any()));
    let mut servers = JoinSet::new();
    for port in ports {
        let listener = runner.host.network.listen(runner.address, port)?;
        servers.spawn(serve(TcpListener::from_std(listener)?, body.clone()));
    }
    Ok(servers)
}

async fn serve(listener: TcpListener, body: Bytes) {
    // This task owns the connections, so aborting it closes them.
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => if let Ok((stream, _)) = accepted {
                let body = body.clone();
                connections.spawn(async move {
                    let service = service_fn(move |request: Request<Incoming>| {
                        let body = body.clone();
                        async move { respond(&request, body) }
                    });
                    let connection = hyper::server::conn::http1::Builder::new();
                    let _ = connection.serve_connection(TokioIo::new(stream), service).await;
                });
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

fn respond(_request: &Request<Incoming>, body: Bytes) -> http::Result<Response<Full<Bytes>>> {
    Response::builder()
        .header(header::CONTENT_TYPE, "text/plain")
        .body(Full::new(body))
}
