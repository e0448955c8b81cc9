use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use super::*;

fn new_ca() -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

#[test]
fn client_needs_a_trusted_issuer_and_an_allowed_name() {
    let (trusted, other) = (new_ca(), new_ca());
    let saved_on_windows = format!("\u{feff}{}", trusted.pem().replace('\n', "\r\n"));
    let auth = ClientAuth::new(saved_on_windows.as_bytes(), vec!["apiserver".to_owned()]).unwrap();
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_hours(500_000));
    for (issuer, name, expected) in [
        (&trusted, "apiserver", true),
        (&trusted, "system:node:a", false),
        (&other, "apiserver", false),
    ] {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        let certificate = params
            .signed_by(&KeyPair::generate().unwrap(), issuer)
            .unwrap();
        assert_eq!(
            auth.verify_client_cert(certificate.der(), &[], now).is_ok(),
            expected,
            "{name}"
        );
    }
}

#[test]
fn unusable_bundle_is_rejected() {
    for (bundle, expected) in [
        ("", ClientCaError::Empty),
        ("-----BEGIN CERTIFICATE-----\n", ClientCaError::Damaged),
        (
            "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
            ClientCaError::Damaged,
        ),
    ] {
        assert_eq!(
            ClientAuth::new(bundle.as_bytes(), Vec::new()).unwrap_err(),
            expected
        );
    }
}
