//! Tests of the server with real sockets and TLS.

#[allow(
    dead_code,
    reason = "the helpers are shared with other crates' tests, and not all are used here"
)]
mod child;
mod descriptors;
mod faults;
mod serving;
mod shutdown;
mod swap;

use crate as webhook_server;

include!("tests/stage.rs");
