//! `POST /validate/canary`: confirms to the self-probe that the API server reached this replica.
//!
//! The handler never denies a request, reads the cache or counts an eviction. Its webhook entry matches only dry runs,
//! and any other request would get the same response.

use std::collections::BTreeMap;

use belay_decide::probe::{ANNOTATION, STALE_CACHE, echo};
use serde::Deserialize;

use super::Handlers;
use super::review::{AdmissionResponse, Request};

/// The fields of an Eviction that the handler reads.
#[derive(Debug, Default, Deserialize)]
struct ProbeEviction {
    #[serde(default)]
    metadata: Meta,
}

#[derive(Debug, Default, Deserialize)]
struct Meta {
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

/// Echoes a probe's nonce in a warning, and allows any other request without a warning. A replica with a failing
/// watch responds with the error instead, which fails the probe.
pub fn answer(handlers: &Handlers, request: &Request<'_>) -> AdmissionResponse {
    let eviction: ProbeEviction = request
        .object
        .and_then(|object| serde_json::from_str(object.get()).ok())
        .unwrap_or_default();
    let nonce_annotation = eviction.metadata.annotations.get(ANNOTATION);
    let echo = nonce_annotation.and_then(|nonce| echo(nonce, &handlers.replica));
    let outdated = |error| {
        format!(
            "belay: the cache of {} {STALE_CACHE}: {error}",
            handlers.replica
        )
    };
    let warning = echo.map(|echo| handlers.stale_error().map_or(echo, outdated));
    AdmissionResponse {
        warnings: warning.into_iter().collect(),
        ..AdmissionResponse::default()
    }
}
