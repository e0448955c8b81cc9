//! The server on real sockets, with real TLS.

#[allow(dead_code, reason = "not every word is needed here that others' tests need")]
mod child;
mod descriptors;
mod faults;
mod serving;
mod shutdown;
mod swap;

use crate as webhook_server;

include!("tests/stage.rs");
