//! The pod network: assigns each pod an address in `10.A.0.0/16` and maps it to a real listening address.
//!
//! The API server rejects loopback addresses in EndpointSlices, and this machine does not own `10.A.x.y`. A pod with
//! that address therefore listens on `127.A.x.y`. It uses its own port, unless that port is privileged or another
//! process listens on it on *every* address. In that case, a free port is chosen and recorded here. Every connection to
//! a pod must be resolved with [`Network::resolve`].

use std::collections::{HashMap, HashSet};
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};

use anyhow::{Context as _, bail};
use parking_lot::Mutex;
use tokio::sync::watch;

/// Hosts per third octet. Hosts 0 and 255 are skipped because they look like network and broadcast addresses.
const HOSTS: u32 = 254;

/// Number of third octets. Octet 0 is reserved for the control plane components.
const BLOCKS: u32 = 255;

/// The pods' addresses of one instance.
#[derive(Debug)]
pub struct Network {
    octet: u8,
    state: Mutex<State>,
    route_counts: RouteCounts,
}

/// The number of [`RouteGuard`]s for each address that has any.
type RouteCounts = watch::Sender<HashMap<Ipv4Addr, usize>>;

/// Records that a client can still send requests to some pods, until it is dropped.
#[derive(Debug)]
pub(crate) struct RouteGuard {
    addresses: Vec<Ipv4Addr>,
    route_counts: RouteCounts,
}

impl Drop for RouteGuard {
    fn drop(&mut self) {
        self.route_counts.send_modify(|counts| {
            for address in &self.addresses {
                counts.entry(*address).and_modify(|count| *count -= 1);
            }
            counts.retain(|_, count| *count > 0);
        });
    }
}

#[derive(Debug, Default)]
struct State {
    /// Where the search for a free address continues. A freed address is reused last, so that a client with stale
    /// endpoints reaches no pod instead of the wrong one, as in most real networks.
    next: u32,
    used: HashSet<Ipv4Addr>,
    /// The substitute ports for pod ports that were unavailable.
    remapped_ports: HashMap<(Ipv4Addr, u16), u16>,
}

impl Network {
    /// Creates the network `10.octet.0.0/16`.
    pub fn new(octet: u8) -> Self {
        Self {
            octet,
            state: Mutex::default(),
            route_counts: RouteCounts::default(),
        }
    }

    /// Allocates a free address. Free it with [`Network::release`].
    ///
    /// # Errors
    /// If all of the roughly 64,000 addresses are in use.
    pub fn allocate(&self) -> anyhow::Result<Ipv4Addr> {
        let mut state = self.state.lock();
        for _ in 0..BLOCKS * HOSTS {
            let index = state.next;
            state.next = (state.next + 1) % (BLOCKS * HOSTS);
            let address = Ipv4Addr::new(
                10,
                self.octet,
                (1 + index / HOSTS) as u8,
                (1 + index % HOSTS) as u8,
            );
            if state.used.insert(address) {
                return Ok(address);
            }
        }
        bail!("every address of 10.{}.0.0/16 is in use", self.octet)
    }

    /// Frees an address.
    pub fn release(&self, address: Ipv4Addr) {
        let mut state = self.state.lock();
        state.used.remove(&address);
        state
            .remapped_ports
            .retain(|(pod_address, _), _| *pod_address != address);
    }

    /// Records that a client routes requests to these addresses.
    pub(crate) fn register_routes(&self, addresses: Vec<Ipv4Addr>) -> RouteGuard {
        self.route_counts.send_modify(|counts| {
            for address in &addresses {
                *counts.entry(*address).or_default() += 1;
            }
        });
        RouteGuard {
            addresses,
            route_counts: self.route_counts.clone(),
        }
    }

    /// Waits until no [`RouteGuard`] includes the address.
    pub(crate) async fn wait_until_unrouted(&self, address: Ipv4Addr) {
        // The channel cannot close, because `self` has a sender.
        let _ = self
            .route_counts
            .subscribe()
            .wait_for(|counts| !counts.contains_key(&address))
            .await;
    }

    /// Maps a pod address to its loopback address. Other addresses are returned unchanged.
    pub fn local(&self, address: Ipv4Addr) -> Ipv4Addr {
        match address.octets() {
            [10, octet, x, y] if octet == self.octet => Ipv4Addr::new(127, octet, x, y),
            _ => address,
        }
    }

    /// Returns the real socket address for this address and port.
    pub fn resolve(&self, address: Ipv4Addr, port: u16) -> SocketAddr {
        let remapped_port = self
            .state
            .lock()
            .remapped_ports
            .get(&(address, port))
            .copied();
        SocketAddr::new(
            IpAddr::V4(self.local(address)),
            remapped_port.unwrap_or(port),
        )
    }

    /// Opens a listener for a pod.
    ///
    /// # Errors
    /// If binding fails. A port that is in use or privileged is remapped instead.
    pub fn listen(&self, address: Ipv4Addr, port: u16) -> anyhow::Result<TcpListener> {
        let local = self.local(address);
        let listener = match TcpListener::bind((local, port)) {
            // The port is in use on every address of the machine, or is privileged.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::AddrInUse | ErrorKind::PermissionDenied
                ) =>
            {
                let substitute = TcpListener::bind((local, 0))
                    .with_context(|| format!("cannot listen on {local}"))?;
                let substitute_port = substitute
                    .local_addr()
                    .context("a listener without an address")?
                    .port();
                self.state
                    .lock()
                    .remapped_ports
                    .insert((address, port), substitute_port);
                substitute
            }
            other => {
                self.state.lock().remapped_ports.remove(&(address, port));
                other.with_context(|| format!("cannot listen on {local}:{port}"))?
            }
        };
        listener
            .set_nonblocking(true)
            .context("cannot make a listener non-blocking")?;
        Ok(listener)
    }

    /// Returns the address that a pod's process must listen on instead of `0.0.0.0:port`.
    ///
    /// # Errors
    /// See [`Network::listen`].
    pub fn listen_address(&self, address: Ipv4Addr, port: u16) -> anyhow::Result<SocketAddr> {
        self.listen(address, port)?
            .local_addr()
            .context("a listener without an address")
    }
}

#[cfg(test)]
mod tests;
