use jiff::SignedDuration;
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyPair};

use super::*;
use crate::ca::{CA_LIFETIME, Ca, set_validity};
use crate::cert::Validity;
use crate::leaf::{Jitter, LEAF_LIFETIME, Leaf, LeafRequest};

const NAME: &str = "w.ns.svc";

fn day_one() -> Timestamp {
    "2026-03-01T10:00:00Z".parse().unwrap()
}

fn ca(now: Timestamp) -> Ca {
    Ca::generate("belay", now).unwrap()
}

/// A certificate that signed itself, from the first day for a week.
fn self_signed(change: impl FnOnce(&mut CertificateParams)) -> CertificateDer<'static> {
    let mut params = CertificateParams::new(vec![NAME.to_owned()]).unwrap();
    set_validity(&mut params, Validity { not_before: day_one(), not_after: day_one() + LEAF_LIFETIME });
    change(&mut params);
    params.self_signed(&KeyPair::generate().unwrap()).unwrap().into()
}

fn leaf(ca: &Ca, now: Timestamp) -> Leaf {
    let request = LeafRequest { dns_names: vec![NAME.into()], ips: vec![], jitter: Jitter::NONE };
    Leaf::sign(ca, &request, now).unwrap()
}

#[test]
fn a_leaf_verifies_against_any_bundle_that_holds_its_authority() {
    let (ours, other) = (ca(day_one()), ca(day_one()));
    let leaf = leaf(&ours, day_one());
    let (ours, other) = (ours.certificate().to_pem(), other.certificate().to_pem());
    let damaged = other.replacen('M', "!", 1);
    for bundle in [
        ours.clone(),
        format!("{other}{ours}"),
        format!("{ours}{other}"),
        format!("# a comment\n{}", ours.replace('\n', "\r\n")),
        format!("{damaged}{ours}"),
    ] {
        verify(leaf.chain(), bundle.as_bytes(), NAME, day_one()).expect(&bundle);
    }
}

/// A leaf and its authority, which `openssl x509 -req -signkey` of OpenSSL 3.0 has made.
#[test]
fn an_authority_of_version_1_is_one() {
    let certificates = Certificate::all_from_pem(include_bytes!("../../tests/version-1.pem")).unwrap();
    let [leaf, authority] = certificates.as_slice() else { panic!("{certificates:?}") };
    assert!(!authority.is_ca);
    verify(&[leaf.der().clone()], authority.to_pem().as_bytes(), NAME, leaf.validity.not_before).unwrap();
}

#[test]
fn what_a_caller_would_refuse_is_refused_with_the_reason() {
    let (ours, other) = (ca(day_one()), ca(day_one()));
    let leaf = leaf(&ours, day_one());
    let refused = |bundle: &str, name: &str, now| verify(leaf.chain(), bundle.as_bytes(), name, now).unwrap_err();
    let (ours, other) = (ours.certificate().to_pem(), other.certificate().to_pem());
    let after = |by: SignedDuration| day_one().checked_add(by).unwrap();
    let second = SignedDuration::from_secs(1);

    assert_eq!(refused("", NAME, day_one()), VerifyError::NoCertificate);
    assert_eq!(refused("Cg==", NAME, day_one()), VerifyError::NoCertificate);
    let another_leaf = Certificate::from_der(self_signed(|_| {})).unwrap().to_pem();
    assert_eq!(refused(&another_leaf, NAME, day_one()), VerifyError::NoAuthority);
    assert_eq!(refused(&ours, NAME, after(CA_LIFETIME + second)), VerifyError::NoAuthority);
    let text = |error: VerifyError| error.to_string();
    assert!(text(refused(&other, NAME, day_one())).contains("UnknownIssuer"));
    assert!(text(refused(&ours, "x.ns.svc", day_one())).contains("not valid for name"));
    assert!(text(refused(&ours, NAME, after(LEAF_LIFETIME + second))).contains("expired"));
    assert!(matches!(refused(&ours, "a b", day_one()), VerifyError::BadName { .. }));
    assert_eq!(verify(&[], ours.as_bytes(), NAME, day_one()), Err(VerifyError::NoLeaf));
}

#[test]
fn a_leaf_that_is_trusted_itself_needs_no_authority_and_may_be_one() {
    let usages = |usages: &[ExtendedKeyUsagePurpose]| {
        let usages = usages.to_vec();
        self_signed(|params| params.extended_key_usages = usages)
    };
    // As `openssl req -x509` makes it.
    let authority = || self_signed(|params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained));
    let (servers, clients) = (ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth);
    let (other, second) = (ca(day_one()).certificate().to_pem(), SignedDuration::from_secs(1));
    let over = day_one() + LEAF_LIFETIME + second;
    for (what, leaf, name, now, expected) in [
        ("without usages", usages(&[]), NAME, day_one(), Ok(())),
        ("for servers among others", usages(&[clients.clone(), servers]), NAME, day_one(), Ok(())),
        ("for anything", usages(&[ExtendedKeyUsagePurpose::Any]), NAME, day_one(), Ok(())),
        ("an authority", authority(), NAME, day_one(), Ok(())),
        ("signed by another", leaf(&ca(day_one()), day_one()).chain()[0].clone(), NAME, day_one(), Ok(())),
        ("for clients", usages(&[clients]), NAME, day_one(), Err("usages do not name servers")),
        ("too early", authority(), NAME, day_one() - second, Err("not valid now but from 2026-03-01T10:00:00Z")),
        ("too late", authority(), NAME, over, Err("to 2026-03-08T10:00:00Z")),
        ("for another name", authority(), "x.ns.svc", day_one(), Err("not valid for name")),
    ] {
        let itself = Certificate::from_der(leaf.clone()).unwrap().to_pem();
        for bundle in [itself.clone(), format!("{other}{itself}")] {
            let found = verify(std::slice::from_ref(&leaf), bundle.as_bytes(), name, now);
            match (found, expected) {
                (Ok(()), Ok(())) => {}
                (Err(error), Err(words)) => assert!(error.to_string().contains(words), "{what}: {error}"),
                (found, _) => panic!("{what}: {found:?}"),
            }
        }
    }
}
