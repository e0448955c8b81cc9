//! Compressed responses, which shorten the CLI's lists on a slow link.
//!
//! A compressed body is buffered, so this is not for watches.

use std::io::Read as _;

use flate2::read::MultiGzDecoder;
use http::Response;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use http_body_util::{BodyExt as _, Either, Full};
use hyper::body::{Bytes, Incoming};
use tower::BoxError;

/// A page has 500 objects, and etcd limits each to 1.5 MiB.
pub(super) const MAX_RESPONSE_BYTES: u64 = 1 << 30;

/// Decompresses a response if it is compressed. Fails if it expands to more than `limit` bytes.
pub(super) async fn decompress(
    response: Response<Incoming>,
    limit: u64,
) -> Result<Response<Either<Incoming, Full<Bytes>>>, BoxError> {
    let is_compressed = response
        .headers()
        .get(CONTENT_ENCODING)
        .is_some_and(|encoding| encoding.as_bytes().eq_ignore_ascii_case(b"gzip"));
    if !is_compressed {
        return Ok(response.map(Either::Left));
    }

    let (mut head, body) = response.into_parts();
    head.headers.remove(CONTENT_ENCODING);
    head.headers.remove(CONTENT_LENGTH);
    let compressed = body.collect().await?.to_bytes();

    let plain = inflate(&compressed, limit).map_err(super::ClientError::Decompression)?;
    Ok(Response::from_parts(head, Either::Right(plain.into())))
}

fn inflate(compressed: &[u8], limit: u64) -> Result<Vec<u8>, String> {
    let mut plain = Vec::new();
    let length = MultiGzDecoder::new(compressed)
        .take(limit + 1)
        .read_to_end(&mut plain)
        .map_err(|error| error.to_string())?;

    if length as u64 > limit {
        return Err(format!("it exceeds {limit} bytes"));
    }
    Ok(plain)
}
