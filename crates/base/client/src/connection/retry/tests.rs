use std::sync::atomic::{AtomicU32, Ordering};

use tokio::time::Instant;
use tower::ServiceExt as _;
use tower::retry::Retry;

use super::*;

#[tokio::test(start_paused = true)]
async fn throttled_reads_are_retried_within_limits() {
    // The server fails the first `failures` requests. Expected: the final status, the requests and the seconds waited.
    for (method, status, retry_after, failures, expected) in [
        ("GET", 429, Some("7"), 2, (200, 3, 14)),
        ("GET", 429, None, 2, (200, 3, 2)),
        ("GET", 429, Some("-1"), 1, (200, 2, 1)),
        ("GET", 429, Some("0"), 99, (429, 11, 0)),
        ("GET", 429, Some("1"), 99, (429, 11, 10)),
        ("GET", 429, Some("32"), 99, (429, 3, 60)),
        ("GET", 429, Some("18446744073709551615"), 1, (200, 2, 60)),
        ("GET", 503, Some("1"), 1, (200, 2, 1)),
        ("GET", 503, None, 1, (503, 1, 0)),
        ("POST", 429, Some("1"), 1, (429, 1, 0)),
        ("PATCH", 429, Some("1"), 1, (429, 1, 0)),
    ] {
        let requests = AtomicU32::new(0);
        let server = tower::service_fn(|request: Request<Body>| {
            assert_eq!(request.uri(), "/api/v1/pods?continue=2");
            assert_eq!(request.headers()["accept"], "application/json");
            let mut response = Response::builder();
            if requests.fetch_add(1, Ordering::Relaxed) < failures {
                response = response.status(status);
            }
            if let Some(value) = retry_after {
                response = response.header(RETRY_AFTER, value);
            }
            std::future::ready(Ok::<_, BoxError>(response.body(()).unwrap()))
        });
        let request = Request::builder()
            .method(method)
            .uri("/api/v1/pods?continue=2");
        let request = request
            .header("accept", "application/json")
            .body(Body::empty())
            .unwrap();
        let started = Instant::now();
        let response = Retry::new(RetriedReads::default(), server)
            .oneshot(request)
            .await
            .unwrap();
        let actual = (
            response.status().as_u16(),
            requests.load(Ordering::Relaxed),
            started.elapsed().as_secs(),
        );
        assert_eq!(actual, expected, "{method} {status} {retry_after:?}");
    }
}

#[tokio::test]
async fn lost_connection_is_retried_but_not_a_refused_one() {
    for (kind, is_retried) in [
        (io::ErrorKind::ConnectionReset, true),
        (io::ErrorKind::UnexpectedEof, true),
        (io::ErrorKind::ConnectionRefused, false),
        (io::ErrorKind::TimedOut, false),
    ] {
        let mut result = Err::<Response<()>, _>(io::Error::from(kind).into());
        let wait = RetriedReads::default().retry(&mut Request::new(Body::empty()), &mut result);
        assert_eq!(wait.is_some(), is_retried, "{kind}");
    }
}
