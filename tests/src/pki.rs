//! Generates a test cluster's certificates and keys, and writes them to its private work directory.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CertifiedKey, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, SanType,
};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::PrivateKeyDer;

/// Paths of a certificate and its key, both in PEM format.
#[derive(Debug, Clone)]
pub struct CertPair {
    pub certificate: PathBuf,
    /// The private key, in PKCS#8.
    pub key: PathBuf,
}

/// The certificate authorities of one cluster.
#[derive(Debug)]
pub struct Pki {
    dir: PathBuf,
    ca: CertifiedIssuer<'static, KeyPair>,
}

impl Pki {
    /// Generates the CA and the ServiceAccount signing keys, and writes them to `dir`.
    ///
    /// # Errors
    /// If the directory is not writable.
    pub fn create(dir: &Path) -> anyhow::Result<Self> {
        std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let ca = new_ca("belay-test-cluster")?;
        let pki = Self {
            dir: dir.to_owned(),
            ca,
        };
        write(&pki.ca_file(), &pki.ca.pem())?;
        // This CA signs nothing. The controller-manager and the scheduler look it up to trust an aggregating front
        // proxy, and log an error every few seconds if it is missing.
        write(
            &pki.front_proxy_ca_file(),
            &new_ca("belay-test-front-proxy")?.pem(),
        )?;
        let service_account_key = KeyPair::generate()?;
        write(
            &pki.service_account_key_file(),
            &service_account_key.serialize_pem(),
        )?;
        write(
            &pki.service_account_public_key_file(),
            &service_account_key.public_key_pem(),
        )?;
        Ok(pki)
    }

    /// Returns the path of the CA certificate, which signs both server and client certificates.
    pub fn ca_file(&self) -> PathBuf {
        self.dir.join("ca.crt")
    }

    /// Returns the path of the CA certificate that the API server trusts for front proxies.
    pub fn front_proxy_ca_file(&self) -> PathBuf {
        self.dir.join("front-proxy-ca.crt")
    }

    /// Returns the path of the private key that signs ServiceAccount tokens.
    pub fn service_account_key_file(&self) -> PathBuf {
        self.dir.join("service-accounts.key")
    }

    /// Returns the path of the public key that verifies tokens. The API server cannot derive it from a PKCS#8 private
    /// key.
    pub fn service_account_public_key_file(&self) -> PathBuf {
        self.dir.join("service-accounts.pub")
    }

    /// Issues a client certificate for a user and an optional group.
    ///
    /// # Errors
    /// If the directory is not writable.
    pub fn client(&self, file: &str, user: &str, group: Option<&str>) -> anyhow::Result<CertPair> {
        let mut params = client_params(user);
        if let Some(group) = group {
            params
                .distinguished_name
                .push(DnType::OrganizationName, group);
        }
        self.issue(file, params)
    }

    /// Issues a client certificate for a user that expires at this time.
    ///
    /// # Errors
    /// If the directory is not writable.
    pub fn expiring_client(
        &self,
        file: &str,
        user: &str,
        expires: jiff::Timestamp,
    ) -> anyhow::Result<CertPair> {
        let mut params = client_params(user);
        params.not_after = rcgen::date_time_ymd(1970, 1, 1) + expires.as_duration().unsigned_abs();
        self.issue(file, params)
    }

    /// Issues a server certificate for these addresses and names.
    ///
    /// # Errors
    /// If a name is not a DNS name or the directory is not writable.
    pub fn server(
        &self,
        file: &str,
        addresses: &[Ipv4Addr],
        names: &[&str],
    ) -> anyhow::Result<CertPair> {
        let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        let mut params = CertificateParams::new(names)?;
        params.subject_alt_names.extend(
            addresses
                .iter()
                .map(|&address| SanType::IpAddress(IpAddr::V4(address))),
        );
        params.distinguished_name.push(DnType::CommonName, file);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        self.issue(file, params)
    }

    fn issue(&self, file: &str, mut params: CertificateParams) -> anyhow::Result<CertPair> {
        let key = KeyPair::generate()?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        let certificate = params.signed_by(&key, &self.ca)?;
        let pair = CertPair {
            certificate: self.dir.join(format!("{file}.crt")),
            key: self.dir.join(format!("{file}.key")),
        };
        write(&pair.certificate, &certificate.pem())?;
        write(&pair.key, &key.serialize_pem())?;
        Ok(pair)
    }
}

fn client_params(user: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, user);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params
}

fn new_ca(name: &str) -> anyhow::Result<CertifiedIssuer<'static, KeyPair>> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::DigitalSignature,
    ];
    Ok(CertifiedIssuer::self_signed(params, KeyPair::generate()?)?)
}

fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

/// Returns the TLS configuration of a server that the harness runs with this certificate.
pub(crate) fn server_config(
    certified: &CertifiedKey<KeyPair>,
) -> Result<ServerConfig, rustls::Error> {
    let key = PrivateKeyDer::Pkcs8(certified.signing_key.serialize_der().into());
    ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![certified.cert.der().clone()], key)
}
