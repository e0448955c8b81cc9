//! The cryptography provider.

use std::sync::{Arc, LazyLock};

use rustls::crypto::CryptoProvider;

static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()));

/// Returns the provider that this crate uses. The process default is avoided because it panics if two
/// providers are linked and neither was installed.
pub fn provider() -> &'static Arc<CryptoProvider> {
    &PROVIDER
}
