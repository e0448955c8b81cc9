//! Whether an API server would accept what is served: readiness asks this, and a replica asks it
//! before it switches to a new leaf.
//!
//! The caller of a webhook is Go's `crypto/tls`. Where it and rustls differ, this follows Go: the
//! bundle is read as `x509.CertPool.AppendCertsFromPEM` reads it (what cannot be read is skipped),
//! an authority outside its own validity, or one that may not sign certificates, anchors nothing (Go's
//! `Certificate.isValid` checks roots too; webpki does not), and a leaf that stands in the bundle
//! itself needs no authority and may be one (Go's `Certificate.Verify`: `opts.Roots.contains(c)`;
//! webpki knows no such leaf). That is how self-signed certificates are trusted.

use std::sync::Arc;

use jiff::Timestamp;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, RootCertStore};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use crate::cert::Certificate;
use crate::crypto::provider;

/// Why a caller would not accept the certificate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// The bundle holds no certificate at all.
    #[error("its caBundle holds no certificate yet; the controller, or cert-manager's cainjector, fills it in")]
    NoCertificate,
    /// The bundle holds text, but no usable authority.
    #[error(
        "its caBundle holds no certificate authority that is valid now; the controller, or cert-manager's cainjector, repairs it"
    )]
    NoAuthority,
    /// The name cannot be asked for.
    #[error("{name:?} is not a DNS name or address; set certs.dnsNames")]
    BadName {
        /// The refused name.
        name: String,
    },
    /// There is no leaf to check.
    #[error("no serving certificate was signed yet")]
    NoLeaf,
    /// The chain does not verify. The text does not change with time.
    #[error("the serving certificate does not verify against its caBundle: {reason}")]
    Refused {
        /// The reason, mostly in rustls' words.
        reason: String,
    },
}

/// Whether `chain` (the leaf first) verifies for `name` (a DNS name or an address) at `now` for a
/// client that trusts exactly `ca_bundle` (PEM).
pub fn verify(chain: &[CertificateDer<'_>], ca_bundle: &[u8], name: &str, now: Timestamp) -> Result<(), VerifyError> {
    let (leaf, intermediates) = chain.split_first().ok_or(VerifyError::NoLeaf)?;
    let server_name = ServerName::try_from(name).map_err(|_| VerifyError::BadName { name: name.to_owned() })?;
    let certificates = Certificate::readable_from_pem(ca_bundle);
    if certificates.is_empty() {
        return Err(VerifyError::NoCertificate);
    }
    if let Some(itself) = certificates.iter().find(|certificate| certificate.der() == leaf) {
        return verify_itself(itself, &server_name, now);
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(
        certificates
            .iter()
            .filter(|certificate| certificate.is_anchor && certificate.validity.contains(now))
            .map(|certificate| certificate.der().clone()),
    );
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider()))
        .build()
        .map_err(|_| VerifyError::NoAuthority)?;
    let seconds = u64::try_from(now.as_second()).unwrap_or(0);
    let at = UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds));
    verifier
        .verify_server_cert(leaf, intermediates, &server_name, &[], at)
        .map(drop)
        .map_err(|error| VerifyError::Refused { reason: without_the_time(&error) })
}

/// rustls' reason, but for the moment at which it was asked: what does not change is told in the same words.
fn without_the_time(error: &rustls::Error) -> String {
    let at = |time: &UnixTime| Timestamp::from_second(time.as_secs().cast_signed()).unwrap_or(Timestamp::MAX);
    match error {
        rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
            format!("a certificate of its chain expired at {}", at(not_after))
        }
        rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. }) => {
            format!("a certificate of its chain is not valid before {}", at(not_before))
        }
        other => other.to_string(),
    }
}

/// Whether a leaf that is trusted itself is accepted: it is valid now, for the name and for servers.
fn verify_itself(leaf: &Certificate, name: &ServerName<'_>, now: Timestamp) -> Result<(), VerifyError> {
    let refused = |reason: String| Err(VerifyError::Refused { reason });
    if !leaf.validity.contains(now) {
        return refused(format!("it is not valid now but {}", leaf.validity));
    }
    if !leaf.allows_server_auth {
        return refused("its extended key usages do not name servers".to_owned());
    }
    ParsedCertificate::try_from(leaf.der())
        .and_then(|parsed| verify_server_name(&parsed, name))
        .or_else(|error| refused(error.to_string()))
}

#[cfg(test)]
mod tests;
