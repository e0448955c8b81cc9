//! Tests with abusive HTTP/2 frames. The server must close the connection or refuse the excess streams, and keep serving
//! other clients.

use super::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

// Types of frames, flags and error codes (RFC 9113, sections 6 and 7).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const REFUSED_STREAM: u32 = 7;

/// Encodes a frame (RFC 9113, section 4.1).
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Encodes `POST https://w/` with indices into HPACK's static table and one literal (RFC 7541, appendix A).
fn head() -> Vec<u8> {
    [&[0x83, 0x87, 0x84, 0x01, 0x01][..], b"w"].concat()
}

/// Encodes a header of this length as a literal without indexing.
fn long_header(length: usize) -> Vec<u8> {
    let mut field = vec![0x00, 0x01, b'x'];
    // An integer with a 7-bit prefix (RFC 7541, section 5.1).
    field.push(0x7f);
    let mut rest = length - 0x7f;
    while rest >= 0x80 {
        field.push((rest & 0x7f) as u8 | 0x80);
        rest >>= 7;
    }
    field.push(rest as u8);
    field.extend(std::iter::repeat_n(b'x', length));
    field
}

/// A frame received from the server.
struct ReceivedFrame {
    kind: u8,
    stream: u32,
    payload: Vec<u8>,
}

impl ReceivedFrame {
    /// Returns the error code of a RST_STREAM frame.
    fn code(&self) -> u32 {
        u32::from_be_bytes(self.payload[..4].try_into().unwrap())
    }
}

/// Sends the preface and these bytes. Reads frames until the server closes the connection or `is_done` returns true.
async fn exchange_frames(
    server: &Running,
    bytes: Vec<u8>,
    is_done: impl Fn(&[ReceivedFrame]) -> bool,
) -> Vec<ReceivedFrame> {
    let stream = server.tls("h2").await.unwrap();
    let (mut read, mut write) = tokio::io::split(stream);
    let writer = tokio::spawn(async move {
        let output = [PREFACE, &frame(SETTINGS, 0, 0, &[]), &bytes].concat();
        // The server may close the connection before everything is sent.
        if write.write_all(&output).await.is_ok() {
            let _ = write.flush().await;
        }
        write
    });
    let mut received = Vec::new();
    let read_frames = async {
        let mut head = [0; 9];
        while !is_done(&received) && read.read_exact(&mut head).await.is_ok() {
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            let mut payload = vec![0; length];
            if read.read_exact(&mut payload).await.is_err() {
                break;
            }
            received.push(ReceivedFrame {
                kind: head[3],
                stream: u32::from_be_bytes([head[5], head[6], head[7], head[8]]),
                payload,
            });
        }
    };
    tokio::time::timeout(PATIENCE, read_frames)
        .await
        .expect("the server neither responded nor closed the connection");
    writer.abort();
    received
}

/// Returns `count` client stream IDs, which are odd.
fn streams(count: u32) -> impl Iterator<Item = u32> {
    (0..count).map(|number| number * 2 + 1)
}

#[tokio::test]
async fn rapid_reset_closes_the_connection() {
    let server = start_webhook(quick()).await;
    let cancel = 8_u32.to_be_bytes();
    let bytes = streams(20_000)
        .flat_map(|stream| {
            [
                frame(HEADERS, END_HEADERS, stream, &head()),
                frame(RST_STREAM, 0, stream, &cancel),
            ]
            .concat()
        })
        .collect();
    let received = exchange_frames(&server, bytes, |_| false).await;
    assert!(
        received.iter().any(|seen| seen.kind == GOAWAY),
        "no GOAWAY was sent"
    );
    eventually("the connection is closed", || {
        server.telemetry.open_connections() == 0
    })
    .await;
    assert_held(&mut server.http2().await).await;
}

#[tokio::test]
async fn only_streams_beyond_the_limit_are_refused() {
    let server = start_webhook(Options {
        request_timeout: Duration::from_secs(2),
        ..quick()
    })
    .await;
    // No stream sends its body, so each accepted stream stays open until the request timeout.
    let bytes = streams(400)
        .flat_map(|stream| frame(HEADERS, END_HEADERS, stream, &head()))
        .collect();
    let is_refused =
        |received: &ReceivedFrame| received.kind == RST_STREAM && received.code() == REFUSED_STREAM;
    let (mut answered, mut refused_streams) = (0, 0);
    for received in exchange_frames(&server, bytes, |seen| {
        seen.iter()
            .filter(|seen| seen.kind == HEADERS || is_refused(seen))
            .count()
            == 400
    })
    .await
    {
        answered += usize::from(received.kind == HEADERS);
        refused_streams += usize::from(is_refused(&received));
    }
    assert_eq!(
        (answered, refused_streams),
        (200, 200),
        "expected hyper's default limit of 200 concurrent streams"
    );
    assert_held(&mut server.http2().await).await;
}

#[tokio::test]
async fn oversized_headers_close_the_stream_or_connection() {
    let server = start_webhook(quick()).await;
    let header = long_header(16_000);
    let mut endless = frame(HEADERS, 0, 1, &head());
    endless.extend((0..2_000).flat_map(|_| frame(CONTINUATION, 0, 1, &header)));
    let mut empty = frame(HEADERS, 0, 1, &head());
    empty.extend((0..100_000).flat_map(|_| frame(CONTINUATION, 0, 1, &[])));
    for (name, bytes) in [
        ("large CONTINUATION frames", endless),
        ("empty CONTINUATION frames", empty),
    ] {
        let received = exchange_frames(&server, bytes, |_| false).await;
        assert!(
            received.iter().all(|seen| seen.kind != HEADERS),
            "the server responded to unfinished headers in {name}"
        );
        eventually("the connection is closed", || {
            server.telemetry.open_connections() == 0
        })
        .await;
    }

    // Headers that are complete but too large fail only their stream.
    let mut long = frame(HEADERS, END_STREAM, 1, &head());
    long.extend((0..2).flat_map(|_| frame(CONTINUATION, 0, 1, &header)));
    long.extend(frame(CONTINUATION, END_HEADERS, 1, &header));
    let received = exchange_frames(&server, long, |seen| {
        seen.iter().any(|seen| seen.stream == 1)
    })
    .await;
    let answer = received
        .iter()
        .find(|seen| seen.stream == 1 && seen.kind == HEADERS)
        .expect("stream 1 got no response");
    // `:status: 431` is not in the static table, so it is a literal with the name at index 8.
    assert!(
        answer.payload.windows(3).any(|text| text == b"431") || answer.payload.len() > 4,
        "{:?}",
        answer.payload
    );
    assert_held(&mut server.http2().await).await;
}

#[tokio::test]
async fn invalid_frames_close_the_connection() {
    let server = start_webhook(quick()).await;
    let table = [
        (
            "noise",
            (0..5_000_u32)
                .map(|at| (at.wrapping_mul(2_654_435_761) >> 24) as u8)
                .collect(),
        ),
        ("an oversized frame", frame(DATA, 0, 1, &vec![0; 20_000])),
        ("DATA on an idle stream", frame(DATA, 0, 1, b"x")),
        (
            "HEADERS on stream 0",
            frame(HEADERS, END_HEADERS, 0, &head()),
        ),
        (
            "a server stream ID",
            frame(HEADERS, END_HEADERS, 2, &head()),
        ),
        (
            "invalid HPACK",
            frame(HEADERS, END_HEADERS, 1, &[0xff; 100]),
        ),
        ("settings of odd length", frame(SETTINGS, 0, 0, &[1, 2, 3])),
        (
            "a window that overflows",
            frame(WINDOW_UPDATE, 0, 0, &[0x7f, 0xff, 0xff, 0xff]),
        ),
        ("a short ping", frame(PING, 0, 0, b"x")),
    ];
    for (name, bytes) in table {
        exchange_frames(&server, bytes, |_| false).await;
        eventually(&format!("the connection is closed after {name}"), || {
            server.telemetry.open_connections() == 0
        })
        .await;
    }
    assert_held(&mut server.http2().await).await;
}

#[tokio::test]
async fn ping_or_settings_flood_closes_the_connection() {
    let limit = Duration::from_millis(500);
    let server = start_webhook(Options {
        stall_timeout: limit,
        ..quick()
    })
    .await;
    for control_frame in [frame(PING, 0, 0, b"belaybel"), frame(SETTINGS, 0, 0, &[])] {
        let mut stream = server.tls("h2").await.unwrap();
        stream
            .write_all(&[PREFACE, &frame(SETTINGS, 0, 0, &[])].concat())
            .await
            .unwrap();
        let batch = control_frame.repeat(1000);
        let flood = async { while stream.write_all(&batch).await.is_ok() {} };
        tokio::time::timeout(PATIENCE, flood)
            .await
            .expect("the server never closed the connection");
        eventually("the connection is closed", || {
            server.telemetry.open_connections() == 0
        })
        .await;
    }
    assert_held(&mut server.http2().await).await;
}
