//! Simulates kube-proxy for the API server, by routing its connections to Services and pods to their real sockets.
//!
//! kube-apiserver can reach the pod network through an HTTP CONNECT proxy (`--egress-selector-config-file`, intended
//! for control planes in a separate network). This module is that proxy, on a Unix socket in the work directory. It
//! watches Services and EndpointSlices, so webhooks are registered by Service as on any cluster, and a replica that is
//! not ready receives no calls. Like kube-proxy, it applies changes at most once per second.

mod sync;

use std::collections::HashMap;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use futures::future::Either;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::runtime::watcher;
use kube::{Api, ResourceExt as _};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use crate::endpoints::{self, Endpoint};
use crate::network::Network;
use crate::watching::{Change, changes};
pub(crate) use sync::syncs;

/// The label that links an EndpointSlice to its Service.
pub const SERVICE_NAME: &str = "kubernetes.io/service-name";

/// Maximum request size in bytes. The API server's request is two lines long.
const LONGEST_REQUEST: usize = 4096;

/// Connection timeout. A local connection is this slow only if the pod's accept queue is full.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// The running proxy; dropping it closes the socket and all connections.
#[derive(Debug)]
pub struct ServiceProxy {
    routes: Arc<Routes>,
    _tasks: [AbortOnDropHandle<()>; 2],
}

impl ServiceProxy {
    /// Starts listening on `socket`.
    ///
    /// # Errors
    /// If the socket cannot be created.
    pub fn start(
        client: kube::Client,
        network: Arc<Network>,
        socket: &Path,
    ) -> anyhow::Result<Self> {
        let listener = UnixListener::bind(socket)
            .with_context(|| format!("cannot listen on {}", socket.display()))?;
        let routes = Arc::new(Routes::new(network));
        Ok(Self {
            _tasks: [
                AbortOnDropHandle::new(tokio::spawn(watch_services(client, routes.clone()))),
                AbortOnDropHandle::new(tokio::spawn(serve(listener, routes.clone()))),
            ],
            routes,
        })
    }

    /// Returns whether connections are routed by this version of the EndpointSlice.
    pub fn has_synced(&self, slice: &EndpointSlice) -> bool {
        let name = (slice.namespace().unwrap_or_default(), slice.name_any());
        let tables = self.routes.tables.lock();
        tables
            .slices
            .get(&name)
            .is_some_and(|synced| synced.resource_version() == slice.resource_version())
    }

    /// Returns how many connections the API server has requested to a Service so far.
    pub fn connections_to(&self, namespace: &str, service: &str) -> u64 {
        let name = (namespace.to_owned(), service.to_owned());
        self.routes
            .opened
            .lock()
            .get(&name)
            .copied()
            .unwrap_or_default()
    }
}

/// The proxy's routing state.
#[derive(Debug)]
struct Routes {
    network: Arc<Network>,
    tables: Mutex<Tables>,
    turn: AtomicUsize,
    /// Connections to Services, by namespace and name.
    opened: Mutex<HashMap<(String, String), u64>>,
}

#[derive(Debug, Default)]
struct Tables {
    /// By namespace and name.
    services: HashMap<(String, String), Service>,
    slices: HashMap<(String, String), EndpointSlice>,
}

/// The reason a connection cannot be routed. The API server includes the `Display` text in its error.
#[derive(Debug)]
enum Unroutable {
    NotAnAddress(String),
    NoEndpoints(String),
    OutsideCluster(SocketAddrV4),
}

impl fmt::Display for Unroutable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotAnAddress(target) => write!(f, "{target} is not an IPv4 address with a port"),
            Self::OutsideCluster(target) => {
                write!(f, "no pod or synced Service has the address {target}")
            }
            Self::NoEndpoints(service) => write!(f, "no ready endpoints of Service {service}"),
        }
    }
}

impl Routes {
    fn new(network: Arc<Network>) -> Self {
        Self {
            network,
            tables: Mutex::default(),
            turn: AtomicUsize::new(0),
            opened: Mutex::default(),
        }
    }

    /// Routes `target` to a pod of the Service with that address or, if there is no such Service, to the address
    /// itself.
    fn route(&self, target: &str) -> Result<SocketAddr, Unroutable> {
        let target: SocketAddrV4 = target
            .parse()
            .map_err(|_| Unroutable::NotAnAddress(target.to_owned()))?;
        let tables = self.tables.lock();
        let Some((service, port_name)) = tables.service(*target.ip(), target.port()) else {
            // The address of a Service that is not synced yet must not be dialed on the host's network.
            let address = self.network.resolve(*target.ip(), target.port());
            return if address.ip().is_loopback() {
                Ok(address)
            } else {
                Err(Unroutable::OutsideCluster(target))
            };
        };
        let endpoints = tables.endpoints(service, &port_name);
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let (namespace, name) = (service.namespace().unwrap_or_default(), service.name_any());
        let chosen = endpoints::choose(&endpoints, turn)
            .ok_or_else(|| Unroutable::NoEndpoints(format!("{namespace}/{name}")))?;
        *self.opened.lock().entry((namespace, name)).or_default() += 1;
        Ok(self.network.resolve(chosen.address, chosen.port))
    }
}

impl Tables {
    fn service(&self, address: Ipv4Addr, port: u16) -> Option<(&Service, String)> {
        let address = address.to_string();
        self.services.values().find_map(|service| {
            let spec = service.spec.as_ref()?;
            let port = spec
                .ports
                .iter()
                .flatten()
                .find(|service_port| service_port.port == i32::from(port))?;
            let has_address = spec.cluster_ip.as_deref() == Some(address.as_str());
            has_address.then(|| (service, port.name.clone().unwrap_or_default()))
        })
    }

    fn endpoints(&self, service: &Service, port_name: &str) -> Vec<Endpoint> {
        let (namespace, name) = (service.namespace(), service.name_any());
        let slices = self.slices.values().filter(|slice| {
            slice.namespace() == namespace && slice.labels().get(SERVICE_NAME) == Some(&name)
        });
        endpoints::from_slices(slices, port_name)
    }
}

async fn watch_services(client: kube::Client, routes: Arc<Routes>) {
    let everything = watcher::Config::default;
    let services = changes::<Service>(Api::all(client.clone()), everything()).map(Either::Left);
    let slices = changes::<EndpointSlice>(Api::all(client), everything()).map(Either::Right);
    let mut syncs = std::pin::pin!(syncs(futures::stream::select(services, slices)));
    while let Some(sync) = syncs.next().await {
        let mut tables = routes.tables.lock();
        for change in sync {
            match change {
                Either::Left(service) => apply_change(&mut tables.services, service),
                Either::Right(slice) => apply_change(&mut tables.slices, slice),
            }
        }
    }
}

fn apply_change<K: kube::Resource>(table: &mut HashMap<(String, String), K>, change: Change<K>) {
    match change {
        Change::Applied(object) => {
            let key = (object.namespace().unwrap_or_default(), object.name_any());
            table.insert(key, object);
        }
        Change::Gone(key) => {
            let name = (key.namespace, key.name);
            if table
                .get(&name)
                .is_some_and(|stored| stored.uid().as_deref() == Some(&key.uid))
            {
                table.remove(&name);
            }
        }
        Change::Synced => {}
    }
}

async fn serve(listener: UnixListener, routes: Arc<Routes>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => if let Ok((stream, _)) = accepted {
                let routes = routes.clone();
                connections.spawn(async move {
                    if let Err(error) = tunnel(stream, &routes).await {
                        tracing::debug!("a proxied connection ended: {error:#}");
                    }
                });
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn tunnel(mut client: UnixStream, routes: &Routes) -> anyhow::Result<()> {
    let target = read_target(&mut client).await?;
    let connected = match routes.route(&target) {
        Ok(address) => {
            match tokio::time::timeout(CONNECT_WITHIN, TcpStream::connect(address)).await {
                Ok(Ok(stream)) => Ok(stream),
                Ok(Err(error)) => Err(format!("{target} at {address}: {error}")),
                Err(_) => Err(format!(
                    "{target} at {address}: no response within {CONNECT_WITHIN:?}"
                )),
            }
        }
        Err(unroutable) => Err(unroutable.to_string()),
    };
    match connected {
        Ok(mut pod) => {
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
            tokio::io::copy_bidirectional(&mut client, &mut pod).await?;
        }
        Err(reason) => {
            let response = format!("HTTP/1.1 503 {reason}\r\nContent-Length: 0\r\n\r\n");
            client.write_all(response.as_bytes()).await?;
        }
    }
    Ok(())
}

/// Reads `CONNECT host:port HTTP/1.1` and its headers. No data follows, because the client waits for the response.
async fn read_target(client: &mut UnixStream) -> anyhow::Result<String> {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        ensure!(
            request.len() < LONGEST_REQUEST,
            "a request longer than {LONGEST_REQUEST} bytes"
        );
        let read = client.read_buf(&mut request).await?;
        ensure!(read > 0, "the connection ended within a request");
    }
    let request = String::from_utf8_lossy(&request);
    let mut words = request.lines().next().unwrap_or_default().split(' ');
    ensure!(
        words.next() == Some("CONNECT"),
        "not a CONNECT request: {request}"
    );
    words
        .next()
        .map(str::to_owned)
        .context("a CONNECT request without a target")
}

#[cfg(test)]
mod tests;
