//! Tests of the server's memory use with many concurrent clients.

use super::child::{self, Child};
use super::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;

/// Number of concurrent connections.
const CONNECTIONS: usize = 1000;

/// Memory limit of the server process in MiB, which is 10% of the total size of the bodies sent to it. [`Options`] allows
/// 32 MiB for large bodies, 32 MiB for small bodies and 30 MiB for connections. The rest is for memory that the allocator
/// retains, which varies by as much again between runs.
const MAX_MEMORY_MIB: f64 = 300.0;

const TEST: &str = "tests::server::attack::a_thousand_connections_are_served_in_bounded_memory";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_connections_are_served_in_bounded_memory() {
    if child::is_child() {
        return child::serve(start_webhook(quick()).await).await;
    }
    let server = Child::start(TEST, "").await;
    assert_held(&mut server.client().await).await;
    let initial_mib = server.mebibytes("VmRSS:");

    // All connections are open at the same time, and each is served.
    let mut clients = JoinSet::new();
    for _ in 0..CONNECTIONS {
        let (address, connector) = (server.address, server.connector.clone());
        clients.spawn(async move {
            client_over(connect(address, &connector).await.unwrap(), "http/1.1").await
        });
    }
    let mut clients = clients.join_all().await;
    futures::future::join_all(clients.iter_mut().map(assert_held)).await;
    let connected_mib = server.mebibytes("VmHWM:");

    // On each connection, send a maximum-size body except for its last byte: first with a length, then chunked.
    drop(clients);
    let size = Options::default().body_limit - 1;
    for (name, head) in [
        (
            "with content-length",
            format!("content-length: {}\r\n\r\n", size + 1),
        ),
        (
            "in chunks",
            format!("transfer-encoding: chunked\r\n\r\n{:x}\r\n", size + 1),
        ),
    ] {
        let head = format!(
            "POST {} HTTP/1.1\r\nhost: w\r\n{head}",
            webhook::EVICTION_PATH
        );
        let mut senders = JoinSet::new();
        for _ in 0..CONNECTIONS {
            let (address, connector, head) =
                (server.address, server.connector.clone(), head.clone());
            senders.spawn(async move {
                let Ok(mut stream) = connect(address, &connector).await else {
                    return;
                };
                if stream.write_all(head.as_bytes()).await.is_ok()
                    && stream.write_all(&vec![b' '; size]).await.is_ok()
                {
                    let _ = stream.flush().await;
                    let _ = stream.read_to_end(&mut Vec::new()).await;
                }
            });
        }
        // Wait until the bodies that fit in the memory budget have arrived and the others are queued.
        tokio::time::sleep(Duration::from_secs(2)).await;
        senders.shutdown().await;
        println!(
            "bodies {name}: at most {:.0} MiB so far",
            server.mebibytes("VmHWM:")
        );
        assert_held(&mut server.client().await).await;
    }
    let peak_mib = server.mebibytes("VmHWM:");
    println!(
        "{initial_mib:.0} MiB before, at most {connected_mib:.0} MiB with {CONNECTIONS} connections, {peak_mib:.0} MiB with large bodies"
    );
    assert!(
        peak_mib <= MAX_MEMORY_MIB,
        "the server's peak memory of {peak_mib} MiB exceeds the limit"
    );
    server.end().await;
}
