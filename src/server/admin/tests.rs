use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use belay_metrics::Metrics;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::*;

async fn start(
    conditions: Vec<Condition>,
) -> (SocketAddr, CancellationToken, tokio::task::JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let stop = CancellationToken::new();
    let admin = Admin {
        conditions: Arc::new(conditions),
        metrics: Arc::new(|| Metrics::default().encode()),
    };
    let serving = serve(listener, admin, stop.clone());
    (
        address,
        stop,
        tokio::spawn(async { serving.await.unwrap() }),
    )
}

/// Returns the head and body of the response.
async fn get(address: SocketAddr, path: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: belay\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).await.unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), body.to_owned())
}

#[tokio::test]
async fn readiness_lists_unmet_conditions() {
    let synced = Arc::new(AtomicBool::new(false));
    let cache: Condition = ("cache", {
        let synced = Arc::clone(&synced);
        Arc::new(move || {
            let problem = || "pods were not listed yet:\nconnection refused".to_owned();
            synced
                .load(Ordering::Relaxed)
                .then_some(())
                .ok_or_else(problem)
        })
    });
    let certificate: Condition = ("certificate", Arc::new(|| Ok(())));
    let (address, ..) = start(vec![cache.clone(), certificate, cache]).await;

    let (head, body) = get(address, "/readyz").await;
    assert!(head.starts_with("HTTP/1.1 503 "), "{head}");
    assert_eq!(
        body,
        "cache: pods were not listed yet: connection refused\n".repeat(2)
    );
    assert_eq!(
        get(address, "/livez").await.1,
        "ok\n",
        "liveness is not affected"
    );

    synced.store(true, Ordering::Relaxed);
    let (head, body) = get(address, "/readyz").await;
    assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
    assert_eq!(body, "ok\n");
}

#[tokio::test]
async fn panicking_condition_fails_only_readiness() {
    let broken: Condition = ("broken", Arc::new(|| panic!("a defect")));
    let (address, ..) = start(vec![broken]).await;
    assert!(get(address, "/readyz").await.0.starts_with("HTTP/1.1 500 "));
    assert!(get(address, "/livez").await.0.starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn metrics_are_served_as_openmetrics() {
    let (address, ..) = start(Vec::new()).await;
    let (head, body) = get(address, "/metrics").await;
    assert!(head.contains(OPENMETRICS), "{head}");
    assert!(
        body.contains("belay_") && body.ends_with("# EOF\n"),
        "{body}"
    );
}

#[tokio::test]
async fn server_stops_despite_idle_connection() {
    let (address, stop, serving) = start(Vec::new()).await;
    let mut idle = TcpStream::connect(address).await.unwrap();
    idle.write_all(b"GET /livez HTTP/1.1\r\nhost: belay\r\n\r\n")
        .await
        .unwrap();
    let mut response_start = [0; 12];
    idle.read_exact(&mut response_start).await.unwrap();
    stop.cancel();
    tokio::time::timeout(Duration::from_secs(10), serving)
        .await
        .unwrap()
        .unwrap();
    TcpStream::connect(address).await.unwrap_err();
}
