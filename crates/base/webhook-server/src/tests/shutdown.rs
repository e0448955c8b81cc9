//! Tests that graceful shutdown loses no requests.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use super::*;
use tokio::sync::Notify;
use tokio::time::Instant;

/// A linger period that outlasts any test. Even on a slow machine, the test's own timeout expires first.
const ENDLESS: Duration = Duration::from_hours(1);

/// A handler that notifies `entered` and then waits for `release`.
struct Gate {
    entered: Notify,
    release: Notify,
}

impl Gate {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            entered: Notify::new(),
            release: Notify::new(),
        })
    }

    fn router(self: &Arc<Self>) -> Router {
        let gate = Arc::clone(self);
        sizes().route(
            "/wait",
            post(async move || {
                gate.entered.notify_one();
                gate.release.notified().await;
                "served"
            }),
        )
    }
}

#[tokio::test]
async fn a_request_in_flight_is_answered_after_the_linger() {
    for http2 in [false, true] {
        let gate = Gate::new();
        let server = start(
            gate.router(),
            Options {
                drain: PATIENCE,
                ..quick()
            },
        )
        .await;
        let mut client = if http2 {
            server.http2().await
        } else {
            server.http1().await
        };
        let request = tokio::spawn(async move { client.post("/wait", "").await });
        gate.entered.notified().await;
        server.terminate.cancel();
        // Wait until the server stops accepting connections.
        while TcpStream::connect(server.address).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        gate.release.notify_one();
        assert_eq!(request.await.unwrap().unwrap().text, "served");
        assert_eq!(
            server.ended().await,
            ShutdownReport {
                aborted_connections: 0,
                aborted_requests: 0
            }
        );
    }
}

#[tokio::test]
async fn connections_left_after_drain_are_aborted_and_counted() {
    let gate = Gate::new();
    let server = start(gate.router(), quick()).await;
    let mut client = server.http1().await;
    let request = tokio::spawn(async move { client.post("/wait", "").await });
    gate.entered.notified().await;
    let _handshaking = TcpStream::connect(server.address).await.unwrap();
    server.terminate.cancel();
    assert_eq!(
        server.ended().await,
        ShutdownReport {
            aborted_connections: 2,
            aborted_requests: 1
        }
    );
    request.await.unwrap().unwrap_err();
}

#[tokio::test]
async fn linger_serves_http1_with_connection_close() {
    let server = start(
        sizes(),
        Options {
            linger: ENDLESS,
            ..quick()
        },
    )
    .await;
    let mut existing = server.http1().await;
    assert_eq!(
        existing
            .post("/size", "x")
            .await
            .unwrap()
            .headers
            .get(header::CONNECTION),
        None
    );
    server.terminate.cancel();
    tokio::task::yield_now().await;

    // The idle connection still serves one more request.
    let response = existing.post("/size", "xx").await.unwrap();
    assert_eq!(
        (
            response.text.as_str(),
            response.headers.get(header::CONNECTION)
        ),
        ("2", Some(&"close".parse().unwrap()))
    );
    existing.post("/size", "x").await.unwrap_err();
    let response = server.http1().await.post("/size", "xxx").await.unwrap();
    assert_eq!(
        (
            response.text.as_str(),
            response.headers.get(header::CONNECTION)
        ),
        ("3", Some(&"close".parse().unwrap()))
    );
}

#[tokio::test]
async fn linger_sends_goaway_and_loses_no_http2_request() {
    let gate = Gate::new();
    let server = start(
        gate.router(),
        Options {
            linger: ENDLESS,
            ..quick()
        },
    )
    .await;
    let mut existing = server.http2().await;
    let mut waiting = existing.sibling();
    let waiting = tokio::spawn(async move { waiting.post("/wait", "").await });
    gate.entered.notified().await;
    server.terminate.cancel();

    // The connection soon refuses new requests. Earlier requests still get responses.
    let refused = async {
        loop {
            match existing.post("/size", "x").await {
                Ok(response) => assert_eq!(response.text, "1"),
                Err(error) => return error,
            }
        }
    };
    tokio::time::timeout(PATIENCE, refused)
        .await
        .expect("the server sent no GOAWAY");
    gate.release.notify_one();
    assert_eq!(waiting.await.unwrap().unwrap().text, "served");

    // A new connection serves its first request.
    assert_eq!(
        server.http2().await.post("/size", "xx").await.unwrap().text,
        "2"
    );
}

#[tokio::test]
async fn first_request_is_served_even_after_linger() {
    let server = start(
        sizes(),
        Options {
            linger: Duration::from_secs(2),
            drain: PATIENCE,
            ..quick()
        },
    )
    .await;
    let opened_before = server.clients().await;
    server.terminate.cancel();
    let opened_during_linger = server.clients().await;
    while TcpStream::connect(server.address).await.is_ok() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    for mut client in opened_before.into_iter().chain(opened_during_linger) {
        assert_eq!(client.post("/size", "x").await.unwrap().text, "1");
    }
    assert_eq!(
        server.ended().await,
        ShutdownReport {
            aborted_connections: 0,
            aborted_requests: 0
        }
    );
}

#[tokio::test]
async fn idle_connections_close_after_linger_and_server_returns() {
    let server = start(
        sizes(),
        Options {
            drain: PATIENCE,
            ..quick()
        },
    )
    .await;
    let mut clients = server.clients().await;
    for client in &mut clients {
        client.post("/size", "x").await.unwrap();
    }
    let terminated_at = Instant::now();
    server.terminate.cancel();
    let report = server.ended().await;
    assert_eq!(
        report,
        ShutdownReport {
            aborted_connections: 0,
            aborted_requests: 0
        }
    );
    let elapsed = terminated_at.elapsed();
    assert!(
        elapsed >= quick().linger && elapsed < PATIENCE / 2,
        "expected to stop just after the linger, took {elapsed:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_termination_under_load_fails_no_request() {
    let handled = Arc::new(AtomicUsize::new(0));
    let router = Router::new().route(
        "/size",
        post({
            let handled = Arc::clone(&handled);
            async move |body: Bytes| {
                handled.fetch_add(1, Ordering::Relaxed);
                body.len().to_string()
            }
        }),
    );
    let server = start(
        router,
        Options {
            linger: ENDLESS,
            ..quick()
        },
    )
    .await;
    let address = server.address;
    let (is_in_endpoints, answered) = (
        Arc::new(AtomicBool::new(true)),
        Arc::new(AtomicUsize::new(0)),
    );
    // Behave like an API server: reuse connections, and reconnect as long as the server is listed in the endpoints. The
    // linger period must outlast that, which it does here.
    let workers: Vec<_> = (0..8)
        .map(|worker| {
            let protocol = if worker % 4 == 0 { "h2" } else { "http/1.1" };
            let connector = server.authority.connector(protocol);
            let (answered, is_in_endpoints) = (Arc::clone(&answered), Arc::clone(&is_in_endpoints));
            tokio::spawn(async move {
                let mut connections = 0;
                while is_in_endpoints.load(Ordering::Relaxed) {
                    let mut client =
                        client_over(connect(address, &connector).await.unwrap(), protocol).await;
                    connections += 1;
                    while is_in_endpoints.load(Ordering::Relaxed) && client.is_usable().await {
                        let response = match client.post("/size", "12345678").await {
                            Ok(response) => response,
                            // HTTP/2 tells the client which requests to retry elsewhere. The counts below verify that none of
                            // them was handled.
                            Err(_) if protocol == "h2" => break,
                            Err(error) => panic!("{protocol}: {error:?}"),
                        };
                        assert_eq!(response.text, "8");
                        answered.fetch_add(1, Ordering::Relaxed);
                        if response.headers.contains_key(header::CONNECTION) {
                            break;
                        }
                    }
                }
                connections
            })
        })
        .collect();
    eventually("requests are answered", || {
        answered.load(Ordering::Relaxed) > 500
    })
    .await;
    server.terminate.cancel();
    let before = answered.load(Ordering::Relaxed);
    eventually("requests are answered after termination", || {
        answered.load(Ordering::Relaxed) > before + 100
    })
    .await;
    is_in_endpoints.store(false, Ordering::Relaxed);
    let mut connections = 0;
    for worker in workers {
        connections += worker.await.expect("a request failed");
    }
    eventually("all connections are closed", || {
        server.telemetry.open_connections() == 0
    })
    .await;
    let answered = answered.load(Ordering::Relaxed);
    println!(
        "{answered} requests on {connections} connections, {} of them after termination, 0 failed",
        answered - before
    );
    assert_eq!(
        answered,
        handled.load(Ordering::Relaxed),
        "every handled request must get its response"
    );
    assert!(
        connections > 8,
        "no client was asked to reconnect during shutdown"
    );
}
