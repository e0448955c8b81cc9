//! Tests with malformed and abusive requests. The server must send a short response or close the connection in time, and
//! then serve the next valid request.

use super::*;
use crate::testing::hostile::{nested, nested_maps, unparsable_objects};
use crate::tests::OTHER_PATH;
use crate::{CANARY_PATH, EVICTION_PATH, PODS_PATH};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;

const PATHS: [&str; 4] = [EVICTION_PATH, CANARY_PATH, PODS_PATH, OTHER_PATH];

/// Maximum size of a response to an invalid request. The server must not echo untrusted input in full.
const MAX_RESPONSE_BYTES: usize = 512;

#[tokio::test]
async fn invalid_review_gets_short_400_and_server_recovers() {
    let server = start_webhook(quick()).await;
    let truncated = |eighth: usize| EVICTION.as_bytes()[..EVICTION.len() * eighth / 8].to_vec();
    let noise: Vec<u8> = (0..10_000_u32)
        .map(|at| (at.wrapping_mul(2_654_435_761) >> 24) as u8)
        .collect();
    let mut table = vec![
        ("noise", noise),
        ("zeros", vec![0; 100_000]),
        (
            "invalid UTF-8 in a name",
            b"{\"request\":{\"uid\":\"u\",\"name\":\"\xff\xfe\"}}".to_vec(),
        ),
        (
            "invalid UTF-8 in an object",
            b"{\"request\":{\"uid\":\"u\",\"object\":{\"a\":\"\xc3\x28\"}}}".to_vec(),
        ),
        (
            "half of a surrogate pair",
            br#"{"request":{"uid":"\ud800"}}"#.to_vec(),
        ),
        (
            "a duplicate uid key",
            br#"{"request":{"uid":"u","uid":"v"}}"#.to_vec(),
        ),
        (
            "a duplicate request key",
            br#"{"request":{"uid":"u"},"request":{"uid":"v"}}"#.to_vec(),
        ),
        ("no uid", br#"{"request":{"name":"web"}}"#.to_vec()),
        ("a number for a uid", br#"{"request":{"uid":7}}"#.to_vec()),
        ("null for a uid", br#"{"request":{"uid":null}}"#.to_vec()),
        (
            "two reviews",
            br#"{"request":{"uid":"u"}}{"request":{"uid":"v"}}"#.to_vec(),
        ),
        (
            "the request is a huge string",
            format!(r#"{{"request":"{}"}}"#, "x".repeat(2 << 20)).into_bytes(),
        ),
        (
            "a huge key inside uid",
            format!(r#"{{"request":{{"uid":{{"{}":1}}}}}}"#, "x".repeat(2 << 20)).into_bytes(),
        ),
        (
            "a huge number",
            format!(r#"{{"request":{{"uid":{}}}}}"#, "9".repeat(2 << 20)).into_bytes(),
        ),
        ("deeply nested arrays", nested().into_bytes()),
        ("deeply nested objects", nested_maps().into_bytes()),
        (
            "a deep request",
            format!(r#"{{"request":{}}}"#, nested()).into_bytes(),
        ),
        (
            "a deep uid",
            format!(r#"{{"request":{{"uid":{}}}}}"#, nested_maps()).into_bytes(),
        ),
        (
            "lists that are never closed",
            "[".repeat(3 << 20).into_bytes(),
        ),
    ];
    table.extend((0..8).map(|eighth| ("a truncated review", truncated(eighth))));
    for mut client in server.clients().await {
        for path in PATHS {
            for (name, body) in &table {
                let response = client.post(path, body.clone()).await.unwrap();
                assert_eq!(response.status, StatusCode::BAD_REQUEST, "{path}: {name}");
                assert!(
                    response.text.len() <= MAX_RESPONSE_BYTES,
                    "{path}: {name}: {} bytes",
                    response.text.len()
                );
            }
        }
        assert_held(&mut client).await;
    }
}

#[tokio::test]
async fn unknown_fields_do_not_affect_the_response() {
    let server = start_webhook(quick()).await;
    let with_request_field =
        |field: &str| EVICTION.replacen(r#""uid":"#, &format!(r#"{field},"uid":"#), 1);
    // The first `uid` in the review is the request's.
    assert!(with_request_field(r#""novel": 1"#).contains(r#""novel": 1,"uid":"#));
    let with_user_field = |field: &str| {
        let at = EVICTION
            .find(r#""userInfo""#)
            .and_then(|at| Some(at + EVICTION[at..].find('{')? + 1))
            .unwrap();
        format!("{}{field},{}", &EVICTION[..at], &EVICTION[at..])
    };
    let table = [
        (
            "deep lists",
            with_request_field(&format!(r#""novel": {}"#, nested())),
        ),
        (
            "deep maps",
            with_request_field(&format!(r#""novel": {}"#, nested_maps())),
        ),
        (
            "deep extras of the user",
            with_user_field(&format!(r#""extra": {{"a": {}}}"#, nested())),
        ),
        (
            "a huge string",
            with_request_field(&format!(r#""novel": "{}""#, "x".repeat(2 << 20))),
        ),
        (
            "a huge key",
            with_request_field(&format!(r#""{}": 1"#, "x".repeat(2 << 20))),
        ),
        (
            "a huge number",
            with_request_field(&format!(r#""novel": {}"#, "9".repeat(2 << 20))),
        ),
        (
            "one key repeated many times",
            with_request_field(&vec![r#""novel": 1"#; 100_000].join(",")),
        ),
    ];
    for mut client in server.clients().await {
        for (name, body) in &table {
            let response = client.post(EVICTION_PATH, body.clone()).await.unwrap();
            let answer: serde_json::Value = serde_json::from_str(&response.text).expect(name);
            assert_eq!(
                (response.status, &answer["response"]["status"]["code"]),
                (StatusCode::OK, &429.into()),
                "{name}"
            );
        }
    }
}

#[tokio::test]
async fn unparsable_objects_are_allowed_unchanged() {
    let server = start_webhook(quick()).await;
    let table = unparsable_objects();
    for (protocol, mut client) in server.clients().await.into_iter().enumerate() {
        for path in PATHS {
            for (name, object) in &table {
                let body = format!(
                    r#"{{"request": {{"uid": "u", "namespace": "default", "object": {object}}}}}"#
                );
                let http_response = client.post(path, body).await.unwrap();
                // The canary closes the connection after each response.
                if path == crate::CANARY_PATH {
                    client = server.clients().await.into_iter().nth(protocol).unwrap();
                }
                let answer: serde_json::Value =
                    serde_json::from_str(&http_response.text).expect(name);
                let response = &answer["response"];
                assert_eq!(
                    (http_response.status, &response["uid"]),
                    (StatusCode::OK, &"u".into()),
                    "{path}: {name}"
                );
                assert_eq!(response["allowed"], true, "{path}: {name}: {answer}");
                assert!(
                    response["patch"].is_null() && http_response.text.len() <= MAX_RESPONSE_BYTES,
                    "{path}: {name}: {answer}"
                );
            }
        }
        assert_held(&mut client).await;
    }
}

#[tokio::test]
async fn body_limit_is_exactly_three_mebibytes() {
    let server = start_webhook(quick()).await;
    let limit = Options::default().body_limit;
    let padded = |size: usize| EVICTION.to_owned() + &" ".repeat(size - EVICTION.len());
    for mut client in server.clients().await {
        let response = client.post(EVICTION_PATH, padded(limit)).await.unwrap();
        assert!(
            response.status == StatusCode::OK && response.text.contains("429"),
            "{response:?}"
        );
        let response = client.post(EVICTION_PATH, padded(limit + 1)).await.unwrap();
        assert_eq!(response.status, StatusCode::PAYLOAD_TOO_LARGE);
        assert_held(&mut client).await;
    }
}

/// Sends raw bytes on a new connection. Returns the response's status line, or an empty string if there is no response.
async fn send_raw(server: &Running, bytes: &[u8]) -> String {
    let mut stream = server.tls("http/1.1").await.unwrap();
    let exchange = async {
        // The server may close the connection before it has read everything.
        if stream.write_all(bytes).await.is_ok() {
            let _ = stream.flush().await;
        }
        let mut answer = Vec::new();
        let mut buffer = [0; 4096];
        while !answer.contains(&b'\n') {
            match stream.read(&mut buffer).await {
                Ok(size) if size > 0 => answer.extend_from_slice(&buffer[..size]),
                _ => break,
            }
        }
        String::from_utf8_lossy(&answer)
            .lines()
            .next()
            .unwrap_or_default()
            .to_owned()
    };
    tokio::time::timeout(PATIENCE, exchange)
        .await
        .expect("the server neither responded nor closed the connection")
}

#[tokio::test]
async fn invalid_request_heads_are_rejected() {
    let server = start_webhook(Options {
        request_timeout: Duration::from_secs(1),
        ..quick()
    })
    .await;
    let head = |line: &str, headers: &str| {
        format!("{line}\r\nhost: w\r\ncontent-type: application/json\r\n{headers}\r\n")
    };
    let post = |headers: &str| head(&format!("POST {EVICTION_PATH} HTTP/1.1"), headers);
    let table = [
        (
            "another method",
            head(&format!("GET {EVICTION_PATH} HTTP/1.1"), ""),
            "405",
        ),
        (
            "an invalid method",
            head(&format!("B=D {EVICTION_PATH} HTTP/1.1"), ""),
            "400",
        ),
        (
            "another path",
            head(
                "POST /validate/everything HTTP/1.1",
                "content-length: 0\r\n",
            ),
            "404",
        ),
        (
            "path traversal",
            head("POST /../../etc/passwd HTTP/1.1", "content-length: 0\r\n"),
            "404",
        ),
        (
            "a huge path",
            head(&format!("POST /{} HTTP/1.1", "x".repeat(64 << 10)), ""),
            "431",
        ),
        (
            "a huge header",
            post(&format!("x: {}\r\n", "x".repeat(64 << 10))),
            "431",
        ),
        ("many headers", post(&"x: y\r\n".repeat(5_000)), "431"),
        (
            "two lengths",
            post("content-length: 1\r\ncontent-length: 2\r\n"),
            "400",
        ),
        (
            "a length and chunks",
            post("content-length: 5\r\ntransfer-encoding: chunked\r\n"),
            "408",
        ),
        ("a negative length", post("content-length: -1\r\n"), "400"),
        (
            "a length that overflows",
            post("content-length: 99999999999999999999999\r\n"),
            "400",
        ),
        (
            "a huge length",
            post("content-length: 9999999999999999\r\n"),
            "413",
        ),
        (
            "a huge chunk",
            post("transfer-encoding: chunked\r\n") + "fffffffffffffff0\r\n",
            "408",
        ),
        (
            "an invalid chunk",
            post("transfer-encoding: chunked\r\n") + "zz\r\n",
            "400",
        ),
        (
            "another version",
            head(&format!("POST {EVICTION_PATH} HTTP/9.9"), ""),
            "400",
        ),
    ];
    // The two requests that get 408 never send their bodies.
    let mut mismatches = Vec::new();
    for (name, request, expected) in table {
        let answer = send_raw(&server, request.as_bytes()).await;
        if !answer.starts_with(&format!("HTTP/1.1 {expected} ")) {
            mismatches.push(format!(
                "{name}: expected status {expected}, got {answer:?}"
            ));
        }
    }
    assert!(mismatches.is_empty(), "{mismatches:#?}");
    for noise in [
        &b"\x00\x01\x02\x03\r\n\r\n"[..],
        &vec![0xff; 100_000],
        b"\r\n\r\n\r\n\r\n garbage\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    ] {
        let answer = send_raw(&server, noise).await;
        assert!(
            answer.is_empty() || answer.starts_with("HTTP/1.1 400 "),
            "{answer:?}"
        );
    }
    assert_held(&mut server.http1().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_clients_are_closed_and_do_not_block_others() {
    /// Number of slow clients of each kind.
    const CROWD: usize = 60;
    let limit = Duration::from_millis(500);
    let options = Options {
        handshake_timeout: limit,
        head_timeout: limit,
        request_timeout: limit,
        ..quick()
    };
    let server = start_webhook(options).await;
    let mut slow_clients = JoinSet::new();
    let hello = [
        0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc, 0x03, 0x03,
    ];
    let body =
        format!("POST {EVICTION_PATH} HTTP/1.1\r\nhost: w\r\ncontent-length: 1000000\r\n\r\n");
    for _ in 0..CROWD {
        let stream = TcpStream::connect(server.address).await.unwrap();
        slow_clients.spawn(drip(stream, hello.to_vec()));
        slow_clients.spawn(drip(
            server.tls("http/1.1").await.unwrap(),
            b"POST /x HTTP/1.1\r\nx: ".to_vec(),
        ));
        slow_clients.spawn(drip(
            server.tls("http/1.1").await.unwrap(),
            body.clone().into_bytes(),
        ));
    }
    // Other clients are served while the slow clients are connected.
    assert_held(&mut server.http1().await).await;
    let all_closed = async { while slow_clients.join_next().await.is_some() {} };
    tokio::time::timeout(PATIENCE, all_closed)
        .await
        .expect("the server did not close every slow connection");
    eventually("the slow connections are closed", || {
        server.telemetry.open_connections() <= 1
    })
    .await;
    assert_eq!(server.telemetry.unserved_count("SlowBody"), CROWD as u64);
    assert_held(&mut server.http2().await).await;
}

/// Sends `prefix`, and then one byte every 50 ms until the peer closes the connection.
async fn drip(stream: impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin, prefix: Vec<u8>) {
    let (mut read, mut write) = tokio::io::split(stream);
    let send = async {
        let mut bytes = prefix.as_slice();
        while write.write_all(bytes).await.is_ok() && write.flush().await.is_ok() {
            tokio::time::sleep(Duration::from_millis(50)).await;
            bytes = b"x";
        }
    };
    let mut answer = Vec::new();
    tokio::select! {
        _ = read.read_to_end(&mut answer) => {}
        () = send => {}
    }
}

#[tokio::test]
async fn client_that_never_reads_is_closed() {
    let limit = Duration::from_millis(500);
    let server = start_webhook(Options {
        stall_timeout: limit,
        ..quick()
    })
    .await;
    // Use a small receive buffer, so that unread responses fill it quickly.
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    let stream = socket.connect(server.address).await.unwrap();
    let connector = server.authority.connector("http/1.1");
    let mut stream = connector
        .connect(ServerName::try_from(NAME).unwrap(), stream)
        .await
        .unwrap();
    let request = format!(
        "POST {EVICTION_PATH} HTTP/1.1\r\nhost: w\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{EVICTION}",
        EVICTION.len()
    );
    // Pipeline requests until the responses fill the socket buffers and the server closes the connection.
    let flood = async { while stream.write_all(request.as_bytes()).await.is_ok() {} };
    tokio::time::timeout(3 * PATIENCE, flood)
        .await
        .expect("the server never closed the connection");
    eventually("the connection is closed", || {
        server.telemetry.open_connections() == 0
    })
    .await;
    assert_held(&mut server.http1().await).await;
}

#[tokio::test]
async fn idle_connections_at_the_limit_do_not_block_new_clients() {
    /// The connection limit. The test opens twice as many idle connections.
    const MOST: usize = 20;
    /// Longer than a normal client takes between its handshake and its request, even on a busy machine.
    const SPARE_AFTER: Duration = Duration::from_millis(500);
    let options = Options {
        max_connections: MOST,
        reclaim_idle_after: SPARE_AFTER,
        ..quick()
    };
    let server = start_webhook(options).await;
    let [mut first, mut second] = server.clients().await;
    assert_held(&mut first).await;
    assert_held(&mut second).await;
    // Mix connections that stall in the handshake with connections that stall in the request head.
    let mut idle_clients = Vec::new();
    for number in 0..2 * MOST {
        if number % 2 == 0 {
            let connecting = TcpStream::connect(server.address).await.unwrap();
            idle_clients.push(tokio::spawn(drip(connecting, vec![0x16])));
        } else {
            let stream = server.tls("http/1.1").await.unwrap();
            idle_clients.push(tokio::spawn(drip(stream, b"POST /x HTTP/1.1\r\n".to_vec())));
        }
    }
    assert_held(&mut server.http1().await).await;
    assert_held(&mut server.http2().await).await;
    // Connections that have served a request are closed last.
    assert!(first.is_usable().await && second.is_usable().await);
    assert_held(&mut first).await;
    assert_held(&mut second).await;
}
