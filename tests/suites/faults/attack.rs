//! Clients in the cluster send malformed and slow requests to the webhook while a drain is held.
//!
//! The webhook does not authenticate callers, so it relies on its limits. Below the connection limit, other clients
//! must not cost the API server its connections, or the pod its handover.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::{Belay, Namespace, PodInfo, ReplicaClient, eviction_head};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::faults::stage::{PATIENCE, Scene, fault, metric};
use crate::handover::scene::wait_for_denied_retry;
use crate::support::SOON;

/// Clients of each kind per replica. The total is below a replica's connection limit.
const CLIENTS_PER_KIND: usize = 20;

/// The pause between a client's connections, so that the test loads the webhook without starving the machine of CPU.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
enum Kind {
    /// Sends bytes that are not TLS.
    Noise,
    /// Sends the request headers one byte at a time.
    SlowHead,
    /// Sends an incomplete body.
    HalfBody,
    /// Sends a large body that is not an AdmissionReview.
    LargeBody,
    /// Sends many minimal reviews on one connection, and never reads the responses.
    UnreadResponses,
}

const KINDS: [Kind; 5] = [
    Kind::Noise,
    Kind::SlowHead,
    Kind::HalfBody,
    Kind::LargeBody,
    Kind::UnreadResponses,
];

#[test]
fn drain_is_unaffected_by_hostile_webhook_clients() {
    fault("attack", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(1), "").await?;
        let gate = scene.web.block_readiness();
        let before = belay.webhook_pods().await?;
        let closed_before = closed_connections(belay, &before).await?;
        let caller = ReplicaClient::from_ca_bundle(ns).await?;
        let handshakes = Arc::new(AtomicUsize::new(0));
        let mut attackers = JoinSet::new();
        for address in belay.replicas(ns).await? {
            for kind in KINDS.repeat(CLIENTS_PER_KIND) {
                attackers.spawn(attack(
                    kind,
                    address,
                    caller.clone(),
                    Arc::clone(&handshakes),
                ));
            }
        }
        ns.eventually("the hostile clients are connecting", SOON, async || {
            let count = handshakes.load(Ordering::Relaxed);
            ensure!(count > 10 * CLIENTS_PER_KIND, "{count} connections so far");
            Ok(())
        })
        .await?;
        let drain = scene.drain(ns).await?;
        drain.line("belay: holding", SOON).await?;
        wait_for_denied_retry(ns).await?;
        gate.open();
        let exit = drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        drop(attackers);
        let restart_counts = |pods: &[PodInfo]| {
            pods.iter()
                .map(|pod| (pod.uid.clone(), pod.restarts()))
                .collect::<Vec<_>>()
        };
        let after = belay.webhook_pods().await?;
        ensure!(
            restart_counts(&before) == restart_counts(&after),
            "a replica restarted: {:?}",
            restart_counts(&after)
        );
        let closed = closed_connections(belay, &after).await? - closed_before;
        ensure!(
            closed == 0.0,
            "{closed} idle connections were closed at the connection limit"
        );
        eprintln!(
            "{} hostile connections meanwhile",
            handshakes.load(Ordering::Relaxed)
        );
        scene.ensure_handed_over(ns).await
    });
}

/// Returns how many idle connections the replicas have closed because they reached the connection limit.
async fn closed_connections(belay: &Belay, replicas: &[PodInfo]) -> anyhow::Result<f64> {
    let mut total = 0.0;
    for replica in replicas {
        total += metric(belay, replica, "belay_webhook_connections_made_room_total").await?;
    }
    Ok(total)
}

/// Opens connections one after another, until the task is dropped.
async fn attack(
    kind: Kind,
    address: SocketAddr,
    caller: ReplicaClient,
    handshakes: Arc<AtomicUsize>,
) {
    loop {
        // Reconnect regardless of the result.
        let _ = connect_once(kind, address, &caller, &handshakes).await;
        tokio::time::sleep(PAUSE).await;
    }
}

/// Makes one connection, and counts it after the TLS handshake.
async fn connect_once(
    kind: Kind,
    address: SocketAddr,
    caller: &ReplicaClient,
    handshakes: &AtomicUsize,
) -> anyhow::Result<()> {
    let head = |extra_headers: &str| format!("{}{extra_headers}\r\n", eviction_head());
    let mut stream = TcpStream::connect(address).await?;
    if matches!(kind, Kind::Noise) {
        stream.write_all(&[0xa5; 4096]).await?;
        stream.read_to_end(&mut Vec::new()).await?;
        return Ok(());
    }
    let mut stream = caller.handshake(stream).await?;
    handshakes.fetch_add(1, Ordering::Relaxed);
    match kind {
        Kind::Noise => {}
        Kind::SlowHead => {
            stream
                .write_all(b"POST /validate/eviction HTTP/1.1\r\nx: ")
                .await?;
            while stream.write_all(b"x").await.is_ok() && stream.flush().await.is_ok() {
                tokio::time::sleep(PAUSE).await;
            }
        }
        Kind::HalfBody => {
            stream
                .write_all(head("content-length: 3000000\r\n").as_bytes())
                .await?;
            stream.write_all(&vec![b' '; 1_500_000]).await?;
            stream.flush().await?;
            stream.read_to_end(&mut Vec::new()).await?;
        }
        Kind::LargeBody => {
            stream
                .write_all(head("content-length: 200000\r\nconnection: close\r\n").as_bytes())
                .await?;
            stream.write_all(&vec![b'['; 200_000]).await?;
            stream.flush().await?;
            stream.read_to_end(&mut Vec::new()).await?;
        }
        Kind::UnreadResponses => {
            let body = r#"{"request":{"uid":"u","name":"x","namespace":"default"}}"#;
            let raw_request = head(&format!("content-length: {}\r\n", body.len())) + body;
            while stream
                .write_all(raw_request.repeat(100).as_bytes())
                .await
                .is_ok()
            {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
    Ok(())
}
