//! Converts an error response to a `Status`, if it is not one.
//!
//! kube uses the whole body as the message, and a proxy's page can repeat the `Authorization` header. kube also drops
//! `Retry-After`, which priority and fairness sends with a body of plain text.

use http::Response;
use http::header::{CONTENT_LENGTH, RETRY_AFTER};
use http::response::Parts;
use http_body_util::{BodyExt as _, Either, Full};
use hyper::body::{Body, Bytes};
use serde_json::{Value, json};
use tower::BoxError;

/// The longest body, and the longest word in it, that a message quotes.
const MAX_QUOTED_BYTES: usize = 200;
const MAX_WORD_BYTES: usize = 15;

pub(super) async fn to_status<B: Body<Error: Into<BoxError>>>(
    response: Response<B>,
) -> Result<Response<Either<B, Full<Bytes>>>, BoxError> {
    let code = response.status();
    if !code.is_client_error() && !code.is_server_error() {
        return Ok(response.map(Either::Left));
    }

    let (mut head, body) = response.into_parts();
    let mut body = body.collect().await.map_err(Into::into)?.to_bytes();
    let is_status =
        serde_json::from_slice::<Value>(&body).is_ok_and(|json| json["kind"] == "Status");
    if !is_status {
        let status = status_for(&head, &body);
        head.headers.remove(CONTENT_LENGTH);
        body = status.to_string().into();
    }

    Ok(Response::from_parts(head, Either::Right(body.into())))
}

/// Returns the `Status` that replaces the body of an error response.
fn status_for(head: &Parts, body: &[u8]) -> Value {
    let code = head.status;
    let message = match str::from_utf8(body.trim_ascii()) {
        Ok(text) if is_short_prose(text) => text.to_owned(),
        _ => format!("the API server or a proxy responded with {code}"),
    };
    let mut status = json!({
        "kind": "Status",
        "status": "Failure",
        "code": code.as_u16(),
        "message": message,
    });

    if let Some(value) = head.headers.get(RETRY_AFTER)
        && let Ok(text) = value.to_str()
        && let Ok(seconds) = text.parse::<u32>()
    {
        status["details"] = json!({"retryAfterSeconds": seconds});
    }
    status
}

/// Returns whether the text is one line of ordinary words, such as `404 page not found`.
fn is_short_prose(text: &str) -> bool {
    text.len() <= MAX_QUOTED_BYTES
        && text
            .split(' ')
            .all(|word| is_ordinary_word(word.trim_end_matches([',', '.', ':'])))
}

/// Returns whether a word is unlikely to be part of a credential.
fn is_ordinary_word(word: &str) -> bool {
    let is_short = (1..=MAX_WORD_BYTES).contains(&word.len());
    let is_alphabetic = word.bytes().all(|byte| byte.is_ascii_alphabetic());
    let is_number = word.parse::<u16>().is_ok();
    let is_auth_scheme = word.eq_ignore_ascii_case("bearer") || word.eq_ignore_ascii_case("basic");
    is_short && (is_alphabetic || is_number) && !is_auth_scheme
}
