use tokio::net::TcpStream;

use super::*;

/// Only a dual-stack socket can bind this address. Unlike `[::]`, it is not reachable from other machines.
fn mapped_loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST.to_ipv6_mapped(), port).into()
}

#[tokio::test]
async fn listener_accepts_ipv4_with_and_without_ipv6() {
    let without_ipv6 = Err(io::ErrorKind::Unsupported.into());
    for socket in [dual_stack_socket(), without_ipv6] {
        let has_ipv6 = socket.is_ok();
        if let Ok(socket) = &socket {
            assert!(!socket.only_v6().unwrap());
        }

        let listener = bind_all(socket, mapped_loopback(0), Ipv4Addr::LOCALHOST)
            .await
            .unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(address.is_ipv6(), has_ipv6);

        let client = TcpStream::connect((Ipv4Addr::LOCALHOST, address.port()))
            .await
            .unwrap();
        let (_, peer) = listener.accept().await.unwrap();
        assert_eq!(peer.port(), client.local_addr().unwrap().port());
    }
}

#[tokio::test]
async fn occupied_port_is_an_error() {
    let first = bind((Ipv4Addr::LOCALHOST, 0).into()).await.unwrap();
    let address = mapped_loopback(first.local_addr().unwrap().port());

    let second = bind_all(dual_stack_socket(), address, Ipv4Addr::LOCALHOST).await;

    assert_eq!(second.unwrap_err().kind(), io::ErrorKind::AddrInUse);
}
