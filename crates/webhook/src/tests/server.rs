//! The webhook as the program serves it, under what no API server would send.

#![allow(
    dead_code,
    unused_imports,
    reason = "the words are those of the server's own tests, and not every word is needed here"
)]

mod attack;
#[path = "../../../webhook-server/src/tests/child.rs"]
mod child;
mod frames;
mod hostile;

use super::{EVICTION, Webhook};
use crate as webhook;
use belay_cluster::testing;

include!("../../../webhook-server/src/tests/stage.rs");

/// The webhook itself, as the program serves it, with a pod in its cache whose eviction it holds: the one of the
/// recorded review.
async fn start_webhook(options: Options) -> Running {
    let webhook = Webhook::of(&testing::config(""));
    webhook.fill();
    let router = webhook::router(Arc::clone(&webhook.handlers));
    start_with(router, options, |server| server.fallback(webhook::unserved)).await
}

/// Asks for the eviction, which is held: the webhook works.
async fn is_held(client: &mut Client) {
    let got = client.post(webhook::EVICTION_PATH, EVICTION).await.unwrap();
    let answer: serde_json::Value = serde_json::from_str(&got.text).unwrap();
    assert_eq!((got.status, &answer["response"]["status"]["code"]), (StatusCode::OK, &429.into()), "{answer}");
}
