//! Opens the servers' listening sockets.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;

/// The most connections that can wait to be accepted. The kernel limits it to `net.core.somaxconn` (listen(2)).
const BACKLOG: i32 = 1024;

/// Listens on an address. `[::]` includes all IPv4 addresses, and only those if the kernel lacks IPv6.
pub(super) async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        return bind_all(dual_stack_socket(), address, Ipv4Addr::UNSPECIFIED).await;
    }
    TcpListener::bind(address).await
}

/// Fails if the kernel was started with `ipv6.disable=1`. The sysctl `disable_ipv6` only removes the IPv6 addresses.
fn dual_stack_socket() -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV6, Type::STREAM, None)?;
    // On the host network, the node's sysctl `net.ipv6.bindv6only` can change the default (ipv6(7)).
    socket.set_only_v6(false)?;
    Ok(socket)
}

/// Binds the socket to `address`. Without a socket, listens on the same port of `fallback`.
async fn bind_all(
    socket: io::Result<Socket>,
    address: SocketAddr,
    fallback: Ipv4Addr,
) -> io::Result<TcpListener> {
    let socket = match socket {
        Ok(socket) => socket,
        Err(error) => {
            tracing::info!(%error, port = address.port(), "IPv6 is unavailable; listening only on IPv4");
            return TcpListener::bind((fallback, address.port())).await;
        }
    };

    // As in `TcpListener::bind`, the closed connections of the previous process must not occupy the port.
    socket.set_reuse_address(cfg!(unix))?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

#[cfg(test)]
mod tests;
