//! Retries reads as client-go does (`rest/with_retry.go`).

use std::error::Error;
use std::io;
use std::time::Duration;

use http::header::RETRY_AFTER;
use http::{Method, Request, Response, StatusCode};
use kube::client::Body;
use tokio::time::Sleep;
use tower::BoxError;
use tower::retry::Policy;

/// The same limit as in client-go (`rest/request.go`).
const MAX_RETRIES: u32 = 10;

/// Limit for the sum of the waits of one request. Priority and fairness requests waits of up to 32 seconds.
const MAX_TOTAL_WAIT: Duration = Duration::from_mins(1);

/// The wait if `Retry-After` is missing or is not a number of seconds.
const DEFAULT_WAIT: Duration = Duration::from_secs(1);

/// Repeats a GET request after a 429 response, a 5xx response with `Retry-After`, or a lost connection.
///
/// Other methods are never repeated: a 429 response to an eviction is its result. kube's policy repeats every method
/// and does not limit `Retry-After`.
#[derive(Clone, Debug, Default)]
pub(super) struct RetriedReads {
    retries: u32,
    waited: Duration,
}

impl<B> Policy<Request<Body>, Response<B>, BoxError> for RetriedReads {
    type Future = Sleep;

    fn retry(
        &mut self,
        _: &mut Request<Body>,
        result: &mut Result<Response<B>, BoxError>,
    ) -> Option<Sleep> {
        let retry_after = match result {
            Ok(response) if response.status() == StatusCode::TOO_MANY_REQUESTS => {
                response.headers().get(RETRY_AFTER)
            }
            Ok(response) if response.status().is_server_error() => {
                match response.headers().get(RETRY_AFTER) {
                    None => return None,
                    header => header,
                }
            }
            Err(error) if is_connection_lost(&**error) => None,
            _ => return None,
        };

        let remaining = MAX_TOTAL_WAIT.saturating_sub(self.waited);
        if self.retries == MAX_RETRIES || remaining.is_zero() {
            return None;
        }

        let seconds = retry_after.and_then(|value| value.to_str().ok()?.parse().ok());
        let wait = seconds
            .map_or(DEFAULT_WAIT, Duration::from_secs)
            .min(remaining);
        self.retries += 1;
        self.waited += wait;
        Some(tokio::time::sleep(wait))
    }

    fn clone_request(&mut self, request: &Request<Body>) -> Option<Request<Body>> {
        if request.method() != Method::GET {
            return None;
        }

        let mut copy = Request::new(request.body().try_clone()?);
        copy.uri_mut().clone_from(request.uri());
        copy.headers_mut().clone_from(request.headers());
        Some(copy)
    }
}

pub(super) fn is_connection_lost(error: &(dyn Error + 'static)) -> bool {
    std::iter::successors(Some(error), |error| (*error).source()).any(is_reset_or_truncation)
}

fn is_reset_or_truncation(cause: &(dyn Error + 'static)) -> bool {
    if let Some(error) = cause.downcast_ref::<io::Error>() {
        return matches!(
            error.kind(),
            io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof
        );
    }
    cause
        .downcast_ref()
        .is_some_and(hyper::Error::is_incomplete_message)
}

#[cfg(test)]
mod tests;
