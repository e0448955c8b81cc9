//! Tests of the server's memory use with many concurrent clients.

use super::child::{self, Child};
use super::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Number of concurrent connections.
const CONNECTIONS: usize = 1000;

/// Memory limit of the server process in MiB, which is 10% of the total size of the bodies offered to it. [`Options`]
/// allows 32 MiB for large bodies, 32 MiB for small bodies and 30 MiB for connections.
const MAX_MEMORY_MIB: f64 = 300.0;

/// How much of its body a client sends before the server requests it. That fills the server's buffers for the connection.
/// More would only exhaust the kernel's memory for sockets, which makes it drop packets.
const UNREQUESTED: usize = 64 << 10;

const TEST: &str = "tests::server::attack::a_thousand_connections_are_served_in_bounded_memory";

/// Returns the default limits, with timeouts that no machine reaches.
fn without_timeouts() -> Options {
    let never = Duration::from_hours(24);
    Options {
        handshake_timeout: never,
        head_timeout: never,
        stall_timeout: never,
        idle_timeout: never,
        request_timeout: never,
        ..Options::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_connections_are_served_in_bounded_memory() {
    if child::is_child() {
        return child::serve(start_webhook(without_timeouts()).await).await;
    }

    let server = Child::start(TEST, "").await;
    let mut clients = Vec::new();
    for _ in 0..CONNECTIONS {
        clients.push(server.client().await);
    }
    for client in &mut clients {
        assert_held(client).await;
    }
    assert_bounded_memory(server, "reviews").await;
    drop(clients);

    let size = Options::default().body_limit;
    offer_large_bodies(&format!("content-length: {size}\r\n\r\n")).await;
    offer_large_bodies(&format!("transfer-encoding: chunked\r\n\r\n{size:x}\r\n")).await;
}

/// Offers a body of the maximum size on each connection to a new server. `framing` ends the head of each request.
async fn offer_large_bodies(framing: &str) {
    let server = Child::start(TEST, "").await;
    let head = format!(
        "POST {} HTTP/1.1\r\nhost: w\r\nexpect: 100-continue\r\n{framing}",
        webhook::EVICTION_PATH
    );

    let (sent, mut bodies) = mpsc::unbounded_channel();
    let mut senders = JoinSet::new();
    for _ in 0..CONNECTIONS {
        let stream = connect(server.address, &server.connector).await.unwrap();
        let sent = sent.clone();
        let head = head.clone();
        senders.spawn(async move { sent.send(send_incomplete_body(stream, &head).await) });
    }

    // The connections remain open, so their bodies use up the budget.
    let options = Options::default();
    let mut open = Vec::new();
    for _ in 0..options.body_budget / options.body_limit {
        let body = tokio::time::timeout(PATIENCE, bodies.recv()).await;
        open.push(body.expect("the server read fewer bodies than its budget allows"));
    }
    assert_held(&mut server.client().await).await;
    assert!(
        bodies.is_empty(),
        "the server read more bodies than its budget allows"
    );

    senders.shutdown().await;
    drop(open);
    assert_held(&mut server.client().await).await;
    assert_bounded_memory(server, framing).await;
}

/// Sends a body except for its last byte, if the server starts to read it. The server then responds with 100 Continue.
async fn send_incomplete_body(
    mut stream: TlsStream<TcpStream>,
    head: &str,
) -> TlsStream<TcpStream> {
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(&vec![b' '; UNREQUESTED]).await.unwrap();
    stream.flush().await.unwrap();

    let mut status = [0; 12];
    stream.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 100");

    let rest = Options::default().body_limit - UNREQUESTED - 1;
    stream.write_all(&vec![b' '; rest]).await.unwrap();
    stream.flush().await.unwrap();
    stream
}

/// Checks the server's peak memory, and ends it.
async fn assert_bounded_memory(server: Child, load: &str) {
    let peak_mib = server.mebibytes("VmHWM:");
    println!("{peak_mib:.0} MiB with {load:?}");
    assert!(
        peak_mib <= MAX_MEMORY_MIB,
        "the server's peak memory of {peak_mib} MiB exceeds the limit with {load:?}"
    );
    server.end().await;
}
