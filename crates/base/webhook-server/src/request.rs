//! Handles one request: reads the body within the limits, calls the router, and always produces a response.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use futures::future::poll_immediate;
use http::header::{CONNECTION, CONTENT_TYPE};
use http::{HeaderValue, Request, StatusCode, Uri, Version};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use tokio::sync::SemaphorePermit;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};
use tower::ServiceExt as _;

use super::Shared;
use super::head_timer::Activity;

/// How much of an oversized body to read and discard, as a multiple of the body limit. Closing the connection while the
/// client is still sending resets it, and the 413 response is lost.
const DISCARD_FACTOR: usize = 4;

/// Maximum size of a small body. Reviews of pods are about 8 kB, and reviews of evictions about 1 kB.
const SMALL_BODY: usize = 32 << 10;

/// The reason why the router did not respond to a fully read request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnservedReason {
    /// Too many requests were in flight when it arrived.
    Overloaded,
    /// The handler panicked.
    Panicked,
    /// The handler took too long, and was dropped.
    TimedOut,
}

impl UnservedReason {
    /// Returns the value of the metric's `reason` label.
    pub fn name(self) -> &'static str {
        match self {
            Self::Overloaded => "Overloaded",
            Self::Panicked => "Panicked",
            Self::TimedOut => "TimedOut",
        }
    }
}

/// A fully read request to which the router did not respond.
#[derive(Clone, Copy, Debug)]
pub struct Unserved<'a> {
    pub reason: UnservedReason,
    pub uri: &'a Uri,
    pub content_type: Option<&'a HeaderValue>,
    pub body: &'a Bytes,
}

/// The reason why a body could not be read.
enum BodyError {
    TooLarge,
    BudgetExhausted,
    Slow,
    Broken,
}

/// Returns the response of the router or the fallback. Responds with 413 if the body is too large, 408 if it is too slow,
/// 400 if it is truncated, and 503 if there is no memory for it.
pub(super) async fn answer(
    shared: &Shared,
    activity: &Activity,
    request: Request<Incoming>,
) -> Response {
    let _active = activity.begin();
    let has_connection_header = request.version() <= Version::HTTP_11;

    let mut response = respond(shared, request).await;
    if has_connection_header && shared.shutting_down.load(Ordering::Relaxed) {
        response
            .headers_mut()
            .insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

async fn respond(shared: &Shared, request: Request<Incoming>) -> Response {
    let deadline = Instant::now() + shared.options.request_timeout;
    // Held until the response is built. An error means that the in-flight limit is exceeded.
    let permit = shared.in_flight.try_acquire();
    let (parts, incoming) = request.into_parts();

    let may_wait = parts.version <= Version::HTTP_11;
    let body_deadline = deadline + shared.options.late_body_grace;
    let read = with_deadline(
        body_deadline,
        pin!(read_body(shared, incoming, permit.is_ok(), may_wait)),
    )
    .await;
    let (body, _reservation) = match read {
        Ok(Ok(read)) => read,
        Ok(Err(error)) => return reject_body(shared, &error),
        Err(_elapsed) => return reject_body(shared, &BodyError::Slow),
    };

    // The router consumes the request, so keep what the fallback needs.
    let uri = parts.uri.clone();
    let content_type = parts.headers.get(CONTENT_TYPE).cloned();
    let unserved = |reason| Unserved {
        reason,
        uri: &uri,
        content_type: content_type.as_ref(),
        body: &body,
    };
    if permit.is_err() {
        return fall_back(shared, unserved(UnservedReason::Overloaded));
    }

    let request = Request::from_parts(parts, Body::from(body.clone()));
    let handled = async { shared.router.clone().oneshot(request).await };
    let answered = with_deadline(deadline, pin!(AssertUnwindSafe(handled).catch_unwind())).await;
    match answered {
        Ok(Ok(Ok(response))) => response,
        Ok(Ok(Err(never))) => match never {},
        Ok(Err(_panic)) => fall_back(shared, unserved(UnservedReason::Panicked)),
        Err(_elapsed) => fall_back(shared, unserved(UnservedReason::TimedOut)),
    }
}

/// Counts a request to which the router did not respond, and returns the fallback's response.
fn fall_back(shared: &Shared, unserved: Unserved<'_>) -> Response {
    shared.telemetry.unserved(unserved.reason.name());
    let Some(fallback) = &shared.fallback else {
        return default_fallback(shared, unserved.reason);
    };

    match catch_unwind(AssertUnwindSafe(|| fallback(unserved))) {
        Ok(response) => response,
        Err(_panic) => text_response(shared, StatusCode::INTERNAL_SERVER_ERROR, "internal error"),
    }
}

/// Works like [`timeout_at`], but sets no timer if the future is immediately ready, as most bodies and responses are.
async fn with_deadline<T>(
    deadline: Instant,
    mut work: Pin<&mut impl Future<Output = T>>,
) -> Result<T, Elapsed> {
    match poll_immediate(work.as_mut()).await {
        Some(done) => Ok(done),
        None => timeout_at(deadline, work).await,
    }
}

/// A memory reservation for one body.
enum BodyMemory<'a> {
    /// A small body within the in-flight limit. That limit already bounds its memory, so a large body never delays an
    /// ordinary review.
    Exempt,
    /// A share of the body budget, which is returned on drop.
    Reserved { _share: SemaphorePermit<'a> },
}

impl<'a> BodyMemory<'a> {
    /// Reserves `expected` bytes, or the body limit if the size is unknown. Reserving incrementally could deadlock, with
    /// each body holding a part and waiting for the rest. Returns `None` if the budget is exhausted and `may_wait` is false.
    async fn reserve(
        shared: &'a Shared,
        expected: Option<usize>,
        is_in_flight: bool,
        may_wait: bool,
    ) -> Option<Self> {
        if is_in_flight && expected.is_some_and(|bytes| bytes <= SMALL_BODY) {
            return Some(Self::Exempt);
        }

        let bytes = expected.unwrap_or(shared.options.body_limit);
        let permits = kibibytes(bytes).min(kibibytes(shared.options.body_budget));
        let share = if may_wait {
            shared.body_budget.acquire_many(permits).await.ok()?
        } else {
            shared.body_budget.try_acquire_many(permits).ok()?
        };
        Some(Self::Reserved { _share: share })
    }
}

/// Reads a complete body and returns it with its memory reservation.
///
/// If the body needs a share of the budget and too little is left, an HTTP/1.1 request waits, and backpressure affects
/// only its own connection. HTTP/2 requests on one connection share a flow-control window, so an unread body would
/// block the requests that it is waiting for. Such an HTTP/2 body is therefore discarded.
async fn read_body(
    shared: &Shared,
    mut incoming: Incoming,
    is_in_flight: bool,
    may_wait: bool,
) -> Result<(Bytes, BodyMemory<'_>), BodyError> {
    let limit = shared.options.body_limit;
    let discard_limit = limit.saturating_mul(DISCARD_FACTOR);
    let expected = incoming
        .size_hint()
        .exact()
        .map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
    if expected.is_some_and(|bytes| bytes > discard_limit) {
        return Err(BodyError::TooLarge);
    }

    // Without a reservation, the body is read and discarded.
    let reservation = match expected {
        Some(bytes) if bytes > limit => None,
        _ => BodyMemory::reserve(shared, expected, is_in_flight, may_wait).await,
    };

    let mut size = 0_usize;
    let mut body = BodyBuffer::default();
    while let Some(frame) = incoming.frame().await {
        let frame = frame.map_err(|_| BodyError::Broken)?;
        let Ok(data) = frame.into_data() else {
            continue;
        };
        size += data.len();
        if size > discard_limit {
            return Err(BodyError::TooLarge);
        }
        if reservation.is_some() && size <= limit {
            body.push(data, expected.unwrap_or(limit));
        }
    }

    if size > limit {
        return Err(BodyError::TooLarge);
    }
    let reservation = reservation.ok_or(BodyError::BudgetExhausted)?;
    Ok((body.into_bytes(), reservation))
}

/// A buffer for an incoming body. Most bodies arrive in one chunk and are never copied.
#[derive(Default)]
struct BodyBuffer {
    first: Bytes,
    joined: Option<BytesMut>,
}

impl BodyBuffer {
    fn push(&mut self, data: Bytes, expected: usize) {
        if self.first.is_empty() {
            self.first = data;
            return;
        }

        let joined = self.joined.get_or_insert_with(|| {
            let mut joined = BytesMut::with_capacity(expected);
            joined.extend_from_slice(&self.first);
            joined
        });
        joined.extend_from_slice(&data);
    }

    fn into_bytes(self) -> Bytes {
        self.joined.map_or(self.first, BytesMut::freeze)
    }
}

/// Converts bytes to KiB, rounding up. The budget is counted in KiB because the semaphore takes a `u32`.
pub(super) fn kibibytes(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX)
}

fn reject_body(shared: &Shared, error: &BodyError) -> Response {
    let (reason, status, text) = match error {
        BodyError::TooLarge => (
            "TooLarge",
            StatusCode::PAYLOAD_TOO_LARGE,
            "the body is too large",
        ),
        BodyError::BudgetExhausted => (
            "NoRoom",
            StatusCode::SERVICE_UNAVAILABLE,
            "too many concurrent requests with large bodies",
        ),
        BodyError::Slow => (
            "SlowBody",
            StatusCode::REQUEST_TIMEOUT,
            "timed out reading the body",
        ),
        BodyError::Broken => (
            "BrokenBody",
            StatusCode::BAD_REQUEST,
            "the body is incomplete or malformed",
        ),
    };

    shared.telemetry.unserved(reason);
    text_response(shared, status, text)
}

/// Returns the response to use if no fallback is set.
fn default_fallback(shared: &Shared, reason: UnservedReason) -> Response {
    let (status, text) = match reason {
        UnservedReason::Overloaded => (
            StatusCode::SERVICE_UNAVAILABLE,
            "too many concurrent requests",
        ),
        UnservedReason::Panicked => (StatusCode::INTERNAL_SERVER_ERROR, "internal error"),
        UnservedReason::TimedOut => (StatusCode::SERVICE_UNAVAILABLE, "the handler timed out"),
    };
    text_response(shared, status, text)
}

fn text_response(shared: &Shared, status: StatusCode, text: &'static str) -> Response {
    (status, format!("{}: {text}\n", shared.options.name)).into_response()
}
