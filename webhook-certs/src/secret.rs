//! The CA Secret: what it holds, how it is read and written.
//!
//! One Secret is the only durable state of a rotation. Its data map holds
//!
//! | key | what |
//! |---|---|
//! | `ca.crt` | the trusted bundle, PEM: the active authority, the next one, retiring ones |
//! | `tls.crt`, `tls.key` | the active signer |
//! | `next.crt`, `next.key` | the authority that is published and does not sign yet |
//! | `observed-at` | since when every live configuration was seen to hold the whole bundle, with this signer |
//!
//! Times are RFC 3339. Keys of other names are kept as they are. The three first rows have the
//! names of a `kubernetes.io/tls` Secret, so that ordinary tools can show them.
//!
//! People edit Secrets by hand. A damaged one is refused whole, with the key, the fault and the
//! remedy, and never half used: a bundle that lacks the signer would break every call at once.

use std::collections::BTreeMap;

use jiff::Timestamp;
use rcgen::KeyPair;

use crate::ca::Ca;
use crate::cert::Certificate;

/// The data map of a Kubernetes Secret, values already decoded from base64.
pub type SecretData = BTreeMap<String, Vec<u8>>;

const BUNDLE: &str = "ca.crt";
const ACTIVE: (&str, &str) = ("tls.crt", "tls.key");
const NEXT: (&str, &str) = ("next.crt", "next.key");
const OBSERVED_AT: &str = "observed-at";

/// What to do about a damaged Secret. Deleting it is safe, because a Secret that is made anew goes
/// on trusting the authorities that the live configurations trust.
const REMEDY: &str = "restore the Secret from a backup, or delete it: the controller makes a new \
                      one and replicas move over without failing calls";

/// Why a Secret cannot be used. Each text names the key, the fault and the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    /// A required key is absent or empty.
    #[error("the key {key} is missing; {}", REMEDY)]
    Missing {
        /// The absent key.
        key: &'static str,
    },
    /// One half of a pair stands alone.
    #[error("the key {present} is there but {missing} is missing; {}", REMEDY)]
    HalfPair {
        /// The key that is there.
        present: &'static str,
        /// The key that is not.
        missing: &'static str,
    },
    /// The value is not a PEM text of X.509 certificates.
    #[error("the key {key} does not hold PEM certificates ({detail}); {}", REMEDY)]
    NotCertificates {
        /// The key with the bad value.
        key: &'static str,
        /// The parser's reason.
        detail: String,
    },
    /// A signer's certificate must be exactly one.
    #[error("the key {key} holds {found} certificates where exactly one belongs; {}", REMEDY)]
    NotOne {
        /// The key with the bad value.
        key: &'static str,
        /// How many certificates it holds.
        found: usize,
    },
    /// A certificate that may not sign others.
    #[error("the certificate {subject:?} in {key} is not a certificate authority; {}", REMEDY)]
    NotAnAuthority {
        /// The key with the bad value.
        key: &'static str,
        /// The certificate's subject.
        subject: String,
    },
    /// The private key cannot be read.
    #[error("the key {key} does not hold a PEM private key ({detail}); {}", REMEDY)]
    NotAPrivateKey {
        /// The key with the bad value.
        key: &'static str,
        /// The parser's reason.
        detail: String,
    },
    /// The private key is not the certificate's.
    #[error("the private key in {key} does not belong to the certificate in {certificate}; {}", REMEDY)]
    KeyMismatch {
        /// Where the private key stands.
        key: &'static str,
        /// Where the certificate stands.
        certificate: &'static str,
    },
    /// The next authority is the active one.
    #[error("next.crt holds the same certificate as tls.crt; {}", REMEDY)]
    NextIsActive,
    /// The bundle lacks a signer.
    #[error("ca.crt does not hold the certificate in {key}, so nobody would trust what it signs; {}", REMEDY)]
    SignerNotTrusted {
        /// Whose certificate is not in the bundle.
        key: &'static str,
    },
    /// A time cannot be read.
    #[error(
        "the key {key} holds {value:?}, which is not an RFC 3339 time; remove the key: the \
         controller then counts from the moment it next looks"
    )]
    NotATime {
        /// The key with the bad value.
        key: &'static str,
        /// What it holds.
        value: String,
    },
}

/// A Secret that was read and found sound, or one that is to be written.
///
/// Always true of a value of this type: the bundle holds the active and the next authority.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CaSecret {
    pub(crate) active: Ca,
    pub(crate) next: Option<Ca>,
    pub(crate) bundle: Vec<Certificate>,
    pub(crate) observed_at: Option<Timestamp>,
    other: SecretData,
}

impl CaSecret {
    /// A first Secret: `active` signs, `kept` (authorities that are trusted already) retires.
    pub(crate) fn first(active: Ca, kept: Vec<Certificate>) -> Self {
        let mut bundle = vec![active.certificate().clone()];
        bundle.extend(kept);
        Self { active, next: None, bundle, observed_at: None, other: SecretData::new() }
    }

    /// Reads a Secret's data map.
    pub fn parse(data: &SecretData) -> Result<Self, SecretError> {
        let bundle = certificates(data, BUNDLE)?.ok_or(SecretError::Missing { key: BUNDLE })?;
        no_other_than(&bundle, BUNDLE, Certificate::can_anchor)?;
        let active = signer(data, ACTIVE)?.ok_or(SecretError::Missing { key: ACTIVE.0 })?;
        let next = signer(data, NEXT)?;
        if next.as_ref() == Some(&active) {
            return Err(SecretError::NextIsActive);
        }
        let signers = [(ACTIVE.0, Some(&active)), (NEXT.0, next.as_ref())];
        for (key, ca) in signers {
            if ca.is_some_and(|ca| !bundle.contains(ca.certificate())) {
                return Err(SecretError::SignerNotTrusted { key });
            }
        }
        let known = [BUNDLE, ACTIVE.0, ACTIVE.1, NEXT.0, NEXT.1, OBSERVED_AT];
        let other = data
            .iter()
            .filter(|(key, _)| !known.contains(&key.as_str()))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        Ok(Self { observed_at: time(data, OBSERVED_AT)?, active, next, bundle, other })
    }

    /// The whole data map, to be written as it is: with `create` where there was no Secret, else
    /// with an update that carries the `resourceVersion` that was read.
    pub fn to_data(&self) -> SecretData {
        let mut data = self.other.clone();
        data.insert(BUNDLE.into(), self.bundle_pem());
        for (keys, ca) in [(ACTIVE, Some(&self.active)), (NEXT, self.next.as_ref())] {
            if let Some(ca) = ca {
                data.insert(keys.0.into(), ca.certificate().to_pem().into_bytes());
                data.insert(keys.1.into(), ca.key_pem().into_bytes());
            }
        }
        if let Some(time) = self.observed_at {
            data.insert(OBSERVED_AT.into(), time.to_string().into_bytes());
        }
        data
    }

    /// The authority that signs leaves now.
    pub fn active(&self) -> &Ca {
        &self.active
    }

    /// The authority that is published and will sign next, if a rotation is under way.
    pub fn next(&self) -> Option<&Ca> {
        self.next.as_ref()
    }

    /// Trusted authorities that sign nothing any more.
    pub fn retiring(&self) -> impl Iterator<Item = &Certificate> {
        self.bundle.iter().filter(|&certificate| !self.is_signer(certificate))
    }

    /// What every live `caBundle` should hold, byte for byte: PEM, LF line ends.
    pub fn bundle_pem(&self) -> Vec<u8> {
        self.bundle.iter().map(Certificate::to_pem).collect::<String>().into_bytes()
    }

    pub(crate) fn is_signer(&self, certificate: &Certificate) -> bool {
        certificate == self.active.certificate()
            || self.next.as_ref().is_some_and(|next| next.certificate() == certificate)
    }
}

/// A present value; an empty one counts as absent, as `kubectl create secret` makes it so easily.
fn value<'a>(data: &'a SecretData, key: &str) -> Option<&'a [u8]> {
    data.get(key).map(Vec::as_slice).filter(|value| !value.is_empty())
}

fn certificates(data: &SecretData, key: &'static str) -> Result<Option<Vec<Certificate>>, SecretError> {
    let Some(pem) = value(data, key) else { return Ok(None) };
    let found = Certificate::all_from_pem(pem).map_err(|detail| SecretError::NotCertificates { key, detail })?;
    if found.is_empty() {
        let detail = "no CERTIFICATE block in it".to_owned();
        return Err(SecretError::NotCertificates { key, detail });
    }
    Ok(Some(found))
}

/// What is trusted may also be a server's certificate itself, taken over from where it was (`Step::Adopt`); what signs
/// may not.
fn no_other_than(
    certificates: &[Certificate],
    key: &'static str,
    fits: impl Fn(&Certificate) -> bool,
) -> Result<(), SecretError> {
    match certificates.iter().find(|certificate| !fits(certificate)) {
        Some(other) => Err(SecretError::NotAnAuthority { key, subject: other.subject.clone() }),
        None => Ok(()),
    }
}

fn signer(data: &SecretData, keys: (&'static str, &'static str)) -> Result<Option<Ca>, SecretError> {
    let (certificate_key, private_key) = keys;
    let (certificates, key) = match (certificates(data, certificate_key)?, value(data, private_key)) {
        (None, None) => return Ok(None),
        (Some(certificates), Some(key)) => (certificates, key),
        (Some(_), None) => {
            return Err(SecretError::HalfPair { present: certificate_key, missing: private_key });
        }
        (None, Some(_)) => {
            return Err(SecretError::HalfPair { present: private_key, missing: certificate_key });
        }
    };
    no_other_than(&certificates, certificate_key, |certificate| certificate.is_ca)?;
    let found = certificates.len();
    let Ok([certificate]) = <[Certificate; 1]>::try_from(certificates) else {
        return Err(SecretError::NotOne { key: certificate_key, found });
    };
    let unreadable = |detail: String| SecretError::NotAPrivateKey { key: private_key, detail };
    let text = str::from_utf8(key).map_err(|error| unreadable(error.to_string()))?;
    let key = KeyPair::from_pem(text).map_err(|error| unreadable(error.to_string()))?;
    if key.public_key_raw() != certificate.public_key {
        return Err(SecretError::KeyMismatch { key: private_key, certificate: certificate_key });
    }
    Ca::join(certificate, key)
        .map(Some)
        .map_err(|error| SecretError::NotCertificates { key: certificate_key, detail: error.to_string() })
}

fn time(data: &SecretData, key: &'static str) -> Result<Option<Timestamp>, SecretError> {
    let Some(bytes) = value(data, key) else { return Ok(None) };
    let text = String::from_utf8_lossy(bytes);
    match text.trim().parse() {
        Ok(time) => Ok(Some(time)),
        Err(_) => Err(SecretError::NotATime { key, value: text.into_owned() }),
    }
}

#[cfg(test)]
mod tests;
