//! Tests validation of mounted files and its error messages.

use jiff::SignedDuration;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

use super::*;
use crate::ca::{Ca, set_validity};

const NAME: &str = "w.ns.svc";
const DAY: SignedDuration = SignedDuration::from_hours(24);

pub(crate) fn day_one() -> Timestamp {
    "2026-03-01T10:00:00Z".parse().unwrap()
}

pub(crate) fn authority() -> Ca {
    Ca::generate("somebody's", day_one()).unwrap()
}

/// Returns the files of a new leaf for `name`, valid for ten days from `day_one`.
pub(crate) fn files(ca: &Ca, name: &str) -> TlsFiles {
    files_from(ca, name, day_one())
}

/// Returns the files of a new leaf for `name`, valid for ten days from `not_before`.
pub(crate) fn files_from(ca: &Ca, name: &str, not_before: Timestamp) -> TlsFiles {
    let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    set_validity(
        &mut params,
        Validity {
            not_before,
            not_after: not_before + 10 * DAY,
        },
    );
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, ca.issuer()).unwrap();
    TlsFiles {
        certificate: certificate.pem().into_bytes(),
        key: key.serialize_pem().into_bytes(),
        authorities: ca.certificate().to_pem().into_bytes(),
    }
}

/// Returns a self-signed certificate for `name` without key usages, valid for ten days from `not_before`.
pub(crate) fn self_signed(name: &str, not_before: Timestamp) -> rcgen::Certificate {
    self_signed_by(&KeyPair::generate().unwrap(), name, not_before, |_| {})
}

/// Like [`self_signed`], with a given key and a hook to change the parameters.
fn self_signed_by(
    key: &KeyPair,
    name: &str,
    not_before: Timestamp,
    change: impl FnOnce(&mut CertificateParams),
) -> rcgen::Certificate {
    let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    set_validity(
        &mut params,
        Validity {
            not_before,
            not_after: not_before + 10 * DAY,
        },
    );
    change(&mut params);
    params.self_signed(key).unwrap()
}

/// Returns a certificate that is neither a serving certificate nor a CA.
pub(crate) fn client_certificate() -> Certificate {
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(rcgen::DnType::CommonName, "a client");
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth];
    let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    Certificate::from_der(certificate.der().clone()).unwrap()
}

fn parse(files: &TlsFiles, now: Timestamp) -> Result<Pair, PairError> {
    Pair::parse(files, &[NAME.to_owned()], now)
}

#[test]
fn openssl_default_mistakes_suggest_the_missing_option() {
    use rcgen::KeyUsagePurpose::{DigitalSignature, KeyCertSign};
    for (usages, leaf_is_ca, expected) in [
        (vec![], IsCa::NoCa, None),
        (vec![DigitalSignature, KeyCertSign], IsCa::NoCa, None),
        (
            vec![DigitalSignature],
            IsCa::NoCa,
            Some("keyUsage=critical,keyCertSign"),
        ),
        (
            vec![],
            IsCa::Ca(BasicConstraints::Unconstrained),
            Some("basicConstraints=critical,CA:FALSE"),
        ),
    ] {
        let (ca_key, key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
        let mut ca = CertificateParams::default();
        (ca.is_ca, ca.key_usages) = (IsCa::Ca(BasicConstraints::Unconstrained), usages);
        let mut leaf = CertificateParams::new(vec![NAME.to_owned()]).unwrap();
        leaf.is_ca = leaf_is_ca;
        let files = TlsFiles {
            authorities: ca.self_signed(&ca_key).unwrap().pem().into_bytes(),
            certificate: leaf
                .signed_by(&key, &rcgen::Issuer::new(ca, ca_key))
                .unwrap()
                .pem()
                .into_bytes(),
            key: key.serialize_pem().into_bytes(),
        };
        let error = parse(&files, day_one())
            .err()
            .map(|error| error.to_string());
        assert_eq!(error.is_some(), expected.is_some(), "{error:?}");
        assert!(
            error
                .unwrap_or_default()
                .contains(expected.unwrap_or_default()),
            "{expected:?}"
        );
    }
}

#[test]
fn valid_pair_is_accepted() {
    let files = files(&authority(), NAME);
    let pair = parse(&files, day_one() + DAY).unwrap();
    assert_eq!(pair.validity().not_after, day_one() + 10 * DAY);
    assert_eq!(pair.chain().len(), 1);
}

#[test]
fn self_signed_pair_is_its_own_ca() {
    for is_ca in [IsCa::NoCa, IsCa::Ca(BasicConstraints::Unconstrained)] {
        let key = KeyPair::generate().unwrap();
        let certificate = self_signed_by(&key, NAME, day_one(), |params| params.is_ca = is_ca);
        let pem = certificate.pem().into_bytes();
        let files = TlsFiles {
            certificate: pem.clone(),
            key: key.serialize_pem().into_bytes(),
            authorities: pem,
        };
        parse(&files, day_one()).unwrap_or_else(|error| panic!("{is_ca:?}: {error}"));
    }
}

#[test]
fn leaf_chains_to_ca_through_intermediates() {
    let (root, intermediate_key) = (rcgen_ca("root", 100, None), KeyPair::generate().unwrap());
    let intermediate_ca = rcgen_ca("between", 100, Some((&root, intermediate_key)));
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec![NAME.to_owned()]).unwrap();
    set_validity(
        &mut params,
        Validity {
            not_before: day_one(),
            not_after: day_one() + 10 * DAY,
        },
    );
    let leaf = params.signed_by(&key, &intermediate_ca.1).unwrap().pem();
    let files = |certificate: String| TlsFiles {
        certificate: certificate.into_bytes(),
        key: key.serialize_pem().into_bytes(),
        authorities: root.0.clone().into_bytes(),
    };
    assert_eq!(
        parse(&files(format!("{leaf}{}", intermediate_ca.0)), day_one())
            .unwrap()
            .chain()
            .len(),
        2
    );
    let error = parse(&files(leaf), day_one()).unwrap_err();
    assert!(matches!(error, PairError::Untrusted(_)), "{error}");
}

type Authority = (String, rcgen::Issuer<'static, KeyPair>);

/// Returns a CA that is valid for `days`. It is self-signed unless `issuer_and_key` gives its issuer and private key.
fn rcgen_ca(name: &str, days: i32, issuer_and_key: Option<(&Authority, KeyPair)>) -> Authority {
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(rcgen::DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    set_validity(
        &mut params,
        Validity {
            not_before: day_one(),
            not_after: day_one() + days * DAY,
        },
    );
    match issuer_and_key {
        None => {
            let key = KeyPair::generate().unwrap();
            (
                params.self_signed(&key).unwrap().pem(),
                rcgen::Issuer::new(params, key),
            )
        }
        Some((issuer, key)) => (
            params.signed_by(&key, &issuer.1).unwrap().pem(),
            rcgen::Issuer::new(params, key),
        ),
    }
}

#[test]
fn chain_error_message_is_stable_over_time() {
    let root = rcgen_ca("root", 100, None);
    let intermediate_ca = rcgen_ca("between", 5, Some((&root, KeyPair::generate().unwrap())));
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec![NAME.to_owned()]).unwrap();
    set_validity(
        &mut params,
        Validity {
            not_before: day_one(),
            not_after: day_one() + 10 * DAY,
        },
    );
    let leaf = params.signed_by(&key, &intermediate_ca.1).unwrap().pem();
    let files = TlsFiles {
        certificate: format!("{leaf}{}", intermediate_ca.0).into_bytes(),
        key: key.serialize_pem().into_bytes(),
        authorities: root.0.into_bytes(),
    };
    parse(&files, day_one()).unwrap();
    let error_after_expiry = |seconds| {
        parse(
            &files,
            day_one() + 6 * DAY + SignedDuration::from_secs(seconds),
        )
        .unwrap_err()
    };
    assert_eq!(error_after_expiry(0), error_after_expiry(10));
    assert!(
        error_after_expiry(0)
            .to_string()
            .contains("in the chain expired at 2026-03-06T10:00:00Z"),
        "{}",
        error_after_expiry(0)
    );
}

#[test]
fn every_error_includes_file_and_fix() {
    let (ours, other) = (authority(), authority());
    let good = files(&ours, NAME);
    let truncate = |bytes: &[u8]| bytes[..bytes.len() / 2].to_vec();
    let modified = |change: &dyn Fn(&mut TlsFiles)| {
        let mut files = good.clone();
        change(&mut files);
        files
    };
    let foreign = files(&other, NAME);
    let ca_pem = |ca: &Ca| ca.certificate().to_pem().into_bytes();
    let table: Vec<(&str, TlsFiles, Timestamp, &str)> = vec![
        (
            "tls.crt is empty",
            modified(&|it| it.certificate.clear()),
            day_one(),
            "no CERTIFICATE block found",
        ),
        (
            "tls.crt is truncated",
            modified(&|it| it.certificate = truncate(&it.certificate)),
            day_one(),
            "tls.crt does not contain valid PEM",
        ),
        (
            "tls.key is empty",
            modified(&|it| it.key.clear()),
            day_one(),
            "tls.key does not contain a valid PEM private key",
        ),
        (
            "tls.key is truncated",
            modified(&|it| it.key = truncate(&it.key)),
            day_one(),
            "tls.key does not contain a valid PEM private key",
        ),
        (
            "tls.key contains a certificate",
            modified(&|it| it.key = it.certificate.clone()),
            day_one(),
            "tls.key does not contain",
        ),
        (
            "wrong tls.key",
            modified(&|it| it.key = foreign.key.clone()),
            day_one(),
            "tls.key does not match certificate",
        ),
        (
            "wrong SAN",
            files(&ours, "x.ns.svc"),
            day_one(),
            "not valid for w.ns.svc; reissue it with that DNS name",
        ),
        (
            "the certificate is not valid yet",
            good.clone(),
            day_one() - SignedDuration::from_hours(1),
            "is not yet valid (valid from 2026-03-01T10:00:00Z",
        ),
        (
            "the certificate has expired",
            good.clone(),
            day_one() + 11 * DAY,
            "to 2026-03-11T10:00:00Z); renew it",
        ),
        (
            "ca.crt contains another CA",
            modified(&|it| it.authorities = ca_pem(&other)),
            day_one(),
            "does not chain to a CA in ca.crt",
        ),
        (
            "ca.crt is empty",
            modified(&|it| it.authorities.clear()),
            day_one(),
            "ca.crt is missing or empty",
        ),
        (
            "ca.crt is not PEM",
            modified(&|it| it.authorities = b"garbage".to_vec()),
            day_one(),
            "does not chain to a CA in ca.crt",
        ),
    ];
    for (name, files, now, expected) in table {
        let error = parse(&files, now).expect_err(name).to_string();
        assert!(error.contains(expected), "{name}: {error}");
    }
    // The API server can call any of the names, so all are required.
    let names = [NAME.to_owned(), "w.other.svc".to_owned()];
    let error = Pair::parse(&good, &names, day_one()).unwrap_err();
    assert!(
        matches!(&error, PairError::MissingDnsName { name, .. } if name == "w.other.svc"),
        "{error}"
    );
}
