//! Generates external and backdated CAs, because tests cannot wait for a CA to age.

use anyhow::Context as _;
use belay_e2e::clock;
use jiff::{SignedDuration, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};
use webhook_certs::ca::CA_LIFETIME;
use webhook_certs::secret::SecretData;
use webhook_certs::{CaSecret, Step};

use crate::certificates::stage::NAME;

/// The remaining validity of a backdated CA. A leaf is valid from one hour before it is signed and never outlives
/// its CA. With less than 30 minutes left, a new leaf is already past two thirds of its lifetime, so a replica
/// renews it at every check.
const REMAINING_VALIDITY: SignedDuration = SignedDuration::from_mins(29);

/// A CA that Belay does not manage.
pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    /// Creates a self-signed CA that is valid at any time.
    pub(crate) fn new(name: &str) -> anyhow::Result<Self> {
        Self::with(name, |_| {})
    }

    fn with(name: &str, customize: impl FnOnce(&mut CertificateParams)) -> anyhow::Result<Self> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![
            KeyUsagePurpose::KeyCertSign,
            KeyUsagePurpose::DigitalSignature,
        ];
        customize(&mut params);
        Ok(Self(CertifiedIssuer::self_signed(
            params,
            KeyPair::generate()?,
        )?))
    }

    /// Returns the CA certificate.
    pub(crate) fn pem(&self) -> String {
        self.0.pem()
    }

    /// Returns Secret data with a new certificate and key for the webhook.
    pub(crate) fn pair(&self) -> anyhow::Result<SecretData> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::new(vec![NAME.to_owned()])?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        Ok(data(
            &params.signed_by(&key, &self.0)?.pem(),
            &key,
            &self.pem(),
        ))
    }

    /// Returns Secret data with the CA's certificate and key.
    pub(crate) fn secret_data(&self) -> SecretData {
        data(&self.pem(), self.0.key(), &self.pem())
    }
}

/// Returns Secret data with a self-signed webhook certificate, like one from cert-manager's self-signed issuer.
///
/// It is not marked as a CA, unlike one from `openssl req -x509`, which Go accepts but the test client rejects.
pub(crate) fn self_signed() -> anyhow::Result<SecretData> {
    let key = KeyPair::generate()?;
    let mut params = CertificateParams::new(vec![NAME.to_owned()])?;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let certificate = params.self_signed(&key)?.pem();
    Ok(data(&certificate, &key, &certificate))
}

fn data(certificate: &str, key: &KeyPair, ca_pem: &str) -> SecretData {
    let values = [
        ("ca.crt", ca_pem.to_owned()),
        ("tls.crt", certificate.to_owned()),
        ("tls.key", key.serialize_pem()),
    ];
    values
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value.into_bytes()))
        .collect()
}

/// Returns a CA Secret that is halfway through a one-hour lifetime. The CA is not due for rotation, but its leaves
/// are renewed continuously.
pub(crate) fn one_hour_ca() -> anyhow::Result<CaSecret> {
    let not_after = clock::now() + REMAINING_VALIDITY;
    let to_date_time = |time: Timestamp| {
        let seconds = u64::try_from(time.as_second()).unwrap_or_default();
        rcgen::date_time_ymd(1970, 1, 1) + std::time::Duration::from_secs(seconds)
    };
    let ca = Authority::with("one-hour CA", |params| {
        (params.not_before, params.not_after) = (
            to_date_time(not_after - SignedDuration::from_hours(1)),
            to_date_time(not_after),
        );
    })?;
    Ok(CaSecret::parse(&ca.secret_data())?)
}

/// Returns a CA Secret as if restored from a backup that is almost a year old. The CA is due for rotation, and the
/// Secret does not include the current CA.
pub(crate) fn year_old_ca() -> anyhow::Result<CaSecret> {
    let created_at = clock::now() + REMAINING_VALIDITY - CA_LIFETIME;
    let step = Step::Create { keep: Vec::new() };
    step.apply(None, "belay-ca", created_at)?
        .context("Step::Create returned no Secret")
}
