//! Tests for failing requests and misbehaving clients.

use super::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::time::Instant;

/// Waits until the peer closes the connection, and returns the elapsed time.
async fn wait_until_closed(stream: &mut (impl tokio::io::AsyncRead + Unpin)) -> Duration {
    let started = Instant::now();
    let mut rest = Vec::new();
    // Both an error and EOF mean that the connection is closed.
    let _ = tokio::time::timeout(PATIENCE, stream.read_to_end(&mut rest))
        .await
        .expect("the connection stayed open");
    started.elapsed()
}

#[tokio::test]
async fn stalled_handshake_times_out() {
    let limit = Duration::from_millis(200);
    let server = start(
        sizes(),
        Options {
            handshake_timeout: limit,
            ..quick()
        },
    )
    .await;
    // Send nothing, and then only the start of a record that announces a 512-byte ClientHello.
    for (count, prefix) in [&b""[..], &[0x16, 0x03, 0x01, 0x02, 0x00, 0x01]]
        .into_iter()
        .enumerate()
    {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        stream.write_all(prefix).await.unwrap();
        let elapsed = wait_until_closed(&mut stream).await;
        assert!(
            elapsed >= limit / 2,
            "the connection was closed too early, after {elapsed:?}"
        );
        assert_eq!(
            server.telemetry.handshake_failure_count("Timeout"),
            count as u64 + 1
        );
    }
    assert_eq!(
        server.http1().await.post("/size", "x").await.unwrap().text,
        "1"
    );
}

#[tokio::test]
async fn handshake_failures_are_counted_by_reason() {
    let server = start(sizes(), quick()).await;
    let other_ca = Authority::new();
    connect(server.address, &other_ca.connector("http/1.1"))
        .await
        .unwrap_err();
    let count = |reason| server.telemetry.handshake_failure_count(reason);
    eventually("a refused certificate is counted", || {
        count("PeerRefused") == 1
    })
    .await;

    drop(TcpStream::connect(server.address).await.unwrap());
    eventually("a peer that disconnects is counted", || {
        count("PeerClosed") == 1
    })
    .await;

    let mut plain = TcpStream::connect(server.address).await.unwrap();
    plain
        .write_all(b"GET / HTTP/1.1\r\nhost: w\r\n\r\n")
        .await
        .unwrap();
    wait_until_closed(&mut plain).await;
    eventually("plain HTTP is counted", || count("Protocol") == 1).await;
    eventually("all connections are closed", || {
        server.telemetry.open_connections() == 0
    })
    .await;
}

#[tokio::test]
async fn head_timeout_closes_slow_but_not_idle_connections() {
    let limit = Duration::from_millis(200);
    let server = start(
        sizes(),
        Options {
            head_timeout: limit,
            ..quick()
        },
    )
    .await;
    let mut idle = server.http1().await;
    idle.post("/size", "x").await.unwrap();

    let mut slow = server.tls("http/1.1").await.unwrap();
    // Sending an occasional byte does not reset the timeout.
    slow.write_all(b"POST /size HTTP/1.1\r\n").await.unwrap();
    let elapsed = {
        let (mut read, mut write) = tokio::io::split(slow);
        let drip = async {
            loop {
                tokio::time::sleep(limit / 4).await;
                if write.write_all(b"x").await.is_err() {
                    std::future::pending::<()>().await;
                }
                let _ = write.flush().await;
            }
        };
        tokio::select! {
            elapsed = wait_until_closed(&mut read) => elapsed,
            () = drip => unreachable!(),
        }
    };
    assert!(
        elapsed >= limit / 2 && elapsed < PATIENCE / 2,
        "expected a close near the head timeout, but it took {elapsed:?}"
    );
    assert_eq!(idle.post("/size", "xx").await.unwrap().text, "2");
}

#[tokio::test]
async fn a_connection_that_is_idle_for_too_long_is_closed() {
    let limit = Duration::from_secs(1);
    let server = start(
        sizes(),
        Options {
            idle_timeout: limit,
            ..quick()
        },
    )
    .await;
    let [mut first, mut second] = server.clients().await;
    for client in [&mut first, &mut second] {
        client.post("/size", "x").await.unwrap();
    }
    // Also open a connection that never sends a request.
    let _silent = server.tls("h2").await.unwrap();
    eventually("idle connections are closed", || {
        server.telemetry.open_connections() == 0
    })
    .await;
}

#[tokio::test]
async fn handler_panic_calls_fallback_and_keeps_connection() {
    let router = sizes().route(
        "/panic",
        post(async |body: Bytes| -> String { panic!("a defect with {body:?}") }),
    );
    let server = start_with(router, quick(), |server| server.fallback(fallback_answer)).await;
    for mut client in server.clients().await {
        let response = client.post("/panic", "uid-1").await.unwrap();
        assert_eq!(
            (response.status, response.text.as_str()),
            (StatusCode::OK, "Panicked /panic application/json uid-1")
        );
        assert_eq!(client.post("/size", "x").await.unwrap().text, "1");
    }
    assert_eq!(server.telemetry.unserved_count("Panicked"), 2);
}

#[tokio::test]
async fn fallback_panic_returns_500() {
    let router = sizes().route("/panic", post(async || -> String { panic!("a defect") }));
    let server = start_with(router, quick(), |server| {
        server.fallback(|_| panic!("another one"))
    })
    .await;
    for mut client in server.clients().await {
        assert_eq!(
            client.post("/panic", "").await.unwrap().status,
            StatusCode::INTERNAL_SERVER_ERROR
        );
        assert_eq!(client.post("/size", "x").await.unwrap().text, "1");
    }
}

#[tokio::test]
async fn overload_calls_fallback_and_in_flight_request_completes() {
    let release = Arc::new(Notify::new());
    let entered = Arc::new(Notify::new());
    let router = sizes().route(
        "/wait",
        post({
            let (release, entered) = (Arc::clone(&release), Arc::clone(&entered));
            async move || {
                entered.notify_one();
                release.notified().await;
                "served"
            }
        }),
    );
    let options = Options {
        max_in_flight: 1,
        ..quick()
    };
    let server = start_with(router, options, |server| server.fallback(fallback_answer)).await;
    let mut first = server.http1().await;
    let first = tokio::spawn(async move { first.post("/wait", "uid-1").await });
    entered.notified().await;

    for mut client in server.clients().await {
        let response = client.post("/wait", "uid-2").await.unwrap();
        assert_eq!(
            (response.status, response.text.as_str()),
            (StatusCode::OK, "Overloaded /wait application/json uid-2")
        );
    }
    assert_eq!(server.telemetry.unserved_count("Overloaded"), 2);
    release.notify_one();
    assert_eq!(first.await.unwrap().unwrap().text, "served");
    for mut client in server.clients().await {
        assert_eq!(
            client.post("/size", "x").await.unwrap().text,
            "1",
            "requests must be served after the overload"
        );
    }
}

#[tokio::test]
async fn handler_timeout_calls_fallback() {
    let router = sizes().route(
        "/hang",
        post(async || std::future::pending::<String>().await),
    );
    let options = Options {
        request_timeout: Duration::from_millis(100),
        ..quick()
    };
    let server = start_with(router, options, |server| server.fallback(fallback_answer)).await;
    for mut client in server.clients().await {
        let response = client.post("/hang", "uid-1").await.unwrap();
        assert_eq!(
            (response.status, response.text.as_str()),
            (StatusCode::OK, "TimedOut /hang application/json uid-1")
        );
        assert_eq!(client.post("/size", "x").await.unwrap().text, "1");
    }
}

#[tokio::test]
async fn stalled_body_returns_408() {
    let options = Options {
        request_timeout: Duration::from_millis(100),
        ..quick()
    };
    let server = start(sizes(), options).await;
    let mut stream = server.tls("http/1.1").await.unwrap();
    stream
        .write_all(b"POST /size HTTP/1.1\r\nhost: w\r\ncontent-length: 10\r\n\r\nx")
        .await
        .unwrap();
    let mut text = String::new();
    let _ = tokio::time::timeout(PATIENCE, stream.read_to_string(&mut text))
        .await
        .expect("the server did not respond");
    assert!(text.starts_with("HTTP/1.1 408 "), "{text}");
    assert_eq!(server.telemetry.unserved_count("SlowBody"), 1);
}

#[tokio::test]
async fn failures_without_fallback_return_5xx() {
    let router = Router::new()
        .route("/panic", post(async || -> String { panic!("a defect") }))
        .route(
            "/hang",
            post(async || std::future::pending::<String>().await),
        );
    let options = Options {
        request_timeout: Duration::from_millis(100),
        ..quick()
    };
    let server = start(router, options).await;
    let mut client = server.http1().await;
    for (path, status) in [
        ("/panic", StatusCode::INTERNAL_SERVER_ERROR),
        ("/hang", StatusCode::SERVICE_UNAVAILABLE),
    ] {
        assert_eq!(client.post(path, "").await.unwrap().status, status);
    }
    let names = [
        UnservedReason::Overloaded,
        UnservedReason::Panicked,
        UnservedReason::TimedOut,
    ]
    .map(UnservedReason::name);
    assert_eq!(names, ["Overloaded", "Panicked", "TimedOut"]);
}

#[tokio::test]
async fn body_can_arrive_after_the_handlers_deadline() {
    let options = Options {
        request_timeout: Duration::ZERO,
        late_body_grace: PATIENCE,
        ..quick()
    };
    let server = start(sizes(), options).await;
    let mut stream = server.tls("http/1.1").await.unwrap();
    let head = "POST /size HTTP/1.1\r\nhost: w\r\nconnection: close\r\nexpect: 100-continue\r\ncontent-length: 1\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    // The server requests the body once it waits for it. The deadline passes within one tick of the timer.
    stream
        .read_exact(&mut [0; "HTTP/1.1 100 Continue\r\n\r\n".len()])
        .await
        .unwrap();
    tokio::time::sleep(Duration::from_millis(5)).await;
    stream.write_all(b"x").await.unwrap();
    let mut text = String::new();
    let _ = tokio::time::timeout(PATIENCE, stream.read_to_string(&mut text))
        .await
        .expect("the server did not respond");
    assert!(text.starts_with("HTTP/1.1 200 "), "{text}");
}
