//! A CA: a self-signed certificate and its key.
//!
//! Every generated CA has a new key and a unique name, so a leaf identifies its issuer even while a rotation has
//! several CAs in the bundle.

use std::fmt;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyIdMethod,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};

use crate::cert::{Certificate, Validity};

/// Lifetime of a CA. Renewal after two thirds of a year leaves four months to fix a controller that is
/// down or lacks write permission.
pub const CA_LIFETIME: SignedDuration = SignedDuration::from_hours(365 * 24);

/// Bytes of the key's digest that become the subject key id: RFC 7093 section 2 method 1 takes 160
/// bits of SHA-256.
const KEY_ID_BYTES: usize = 20;

/// Number of key ID bytes in the common name, enough to distinguish the few CAs of a cluster.
const NAME_BYTES: usize = 4;

/// A failure to generate a certificate or key.
#[derive(Debug, thiserror::Error)]
#[error(
    "failed to generate {what}: {source}; nothing was changed and the operation will be retried"
)]
pub struct GenerateError {
    /// The kind of certificate that was being generated.
    pub(crate) what: &'static str,
    #[source]
    pub(crate) source: rcgen::Error,
}

impl GenerateError {
    pub(crate) fn new(what: &'static str) -> impl FnOnce(rcgen::Error) -> Self {
        move |source| Self { what, source }
    }
}

/// A CA with its signing key. Cheap to clone.
#[derive(Clone)]
pub struct Ca {
    certificate: Certificate,
    issuer: Arc<Issuer<'static, KeyPair>>,
}

impl fmt::Debug for Ca {
    /// Omits the private key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ca")
            .field("subject", &self.certificate.subject)
            .field("validity", &self.certificate.validity)
            .finish_non_exhaustive()
    }
}

impl PartialEq for Ca {
    fn eq(&self, other: &Self) -> bool {
        self.certificate == other.certificate
    }
}

impl Eq for Ca {}

impl Ca {
    /// Generates a CA: P-256, valid from one hour before `now` until [`CA_LIFETIME`] after it, path length 0.
    /// The common name is `name` plus eight hex digits of the key ID, to distinguish it from the cluster's other CAs.
    pub fn generate(name: &str, now: Timestamp) -> Result<Self, GenerateError> {
        let fail = || GenerateError::new("a CA certificate");
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(fail())?;

        let mut params = CertificateParams::default();
        let mut key_id = params.key_identifier(&key);
        key_id.truncate(KEY_ID_BYTES);
        let mut subject = DistinguishedName::new();
        let common_name = format!("{name} {}", hex(&key_id, NAME_BYTES));
        subject.push(DnType::CommonName, common_name);

        params.distinguished_name = subject;
        params.key_identifier_method = KeyIdMethod::PreSpecified(key_id);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![
            KeyUsagePurpose::KeyCertSign,
            KeyUsagePurpose::DigitalSignature,
        ];
        set_validity(&mut params, Validity::starting(now, CA_LIFETIME));

        let signed = params.self_signed(&key).map_err(fail())?;
        let certificate = Certificate::from_der(signed.der().clone())
            .map_err(|_| fail()(rcgen::Error::CouldNotParseCertificate))?;
        Ok(Self {
            certificate,
            issuer: Arc::new(Issuer::new(params, key)),
        })
    }

    /// Builds a CA from a certificate and its key. The caller must check that they match.
    pub(crate) fn from_parts(certificate: Certificate, key: KeyPair) -> Result<Self, rcgen::Error> {
        let issuer = Issuer::from_ca_cert_der(certificate.der(), key)?;
        Ok(Self {
            certificate,
            issuer: Arc::new(issuer),
        })
    }

    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Returns the key as a PKCS#8 PEM block.
    pub(crate) fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    pub(crate) fn issuer(&self) -> &Issuer<'static, KeyPair> {
        &self.issuer
    }
}

/// Sets the validity period in `params`, using the only date constructor that rcgen exports.
pub(crate) fn set_validity(params: &mut CertificateParams, validity: Validity) {
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let to_date_time = |time: Timestamp| {
        // A time before the epoch can only come from a clock that was never set. Clamp it to the epoch.
        epoch + std::time::Duration::from_secs(u64::try_from(time.as_second()).unwrap_or(0))
    };
    params.not_before = to_date_time(validity.not_before);
    params.not_after = to_date_time(validity.not_after);
}

/// Formats the first `count` bytes as lowercase hex.
fn hex(bytes: &[u8], count: usize) -> String {
    use fmt::Write as _;

    let mut text = String::new();
    for byte in bytes.iter().take(count) {
        // Writing to a String cannot fail.
        let _ = write!(text, "{byte:02x}");
    }
    text
}

#[cfg(test)]
mod tests;
