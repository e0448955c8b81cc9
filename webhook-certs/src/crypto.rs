//! The cryptography provider.

use std::sync::{Arc, LazyLock};

use rustls::crypto::CryptoProvider;

static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()));

/// The cryptography used everywhere in this package, named rather than taken from the process
/// default: that default panics where two providers are linked and none was installed.
pub fn provider() -> &'static Arc<CryptoProvider> {
    &PROVIDER
}
