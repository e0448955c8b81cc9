use super::*;
use crate::verify::verify;

fn day_one() -> Timestamp {
    "2026-03-01T10:00:00Z".parse().unwrap()
}

fn request() -> LeafRequest {
    LeafRequest {
        dns_names: vec!["w.ns.svc".into(), "w.ns.svc.cluster.local".into()],
        ips: vec!["127.0.0.1".parse().unwrap(), "::1".parse().unwrap()],
        jitter: Jitter::NONE,
    }
}

#[test]
fn leaf_is_backdated_lasts_a_week_and_renews_at_two_thirds() {
    let ca = Ca::generate("belay", day_one()).unwrap();
    let leaf = Leaf::sign(&ca, &request(), day_one()).unwrap();
    assert_eq!(
        leaf.validity().not_before,
        "2026-03-01T09:00:00Z".parse().unwrap()
    );
    assert_eq!(
        leaf.validity().not_after,
        "2026-03-08T10:00:00Z".parse().unwrap()
    );
    assert_eq!(leaf.renew_at(), "2026-03-06T01:40:00Z".parse().unwrap());
}

#[test]
fn leaf_is_valid_only_for_requested_names_and_ips() {
    let ca = Ca::generate("belay", day_one()).unwrap();
    let leaf = Leaf::sign(&ca, &request(), day_one()).unwrap();
    let bundle = ca.certificate().to_pem();
    for name in ["w.ns.svc", "w.ns.svc.cluster.local", "127.0.0.1", "::1"] {
        verify(leaf.chain(), bundle.as_bytes(), name, day_one()).unwrap();
    }
    for name in ["other.ns.svc", "127.0.0.2"] {
        verify(leaf.chain(), bundle.as_bytes(), name, day_one()).unwrap_err();
    }
}

#[test]
fn leaf_never_outlives_ca_and_expired_ca_cannot_sign() {
    let ca = Ca::generate("belay", day_one()).unwrap();
    let ca_expiry = ca.certificate().validity.not_after;
    let before_expiry = ca_expiry
        .checked_sub(SignedDuration::from_hours(24))
        .unwrap();
    let leaf = Leaf::sign(&ca, &request(), before_expiry).unwrap();
    assert_eq!(leaf.validity().not_after, ca_expiry);
    assert!(leaf.renew_at() > before_expiry && leaf.renew_at() < ca_expiry);

    let after_expiry = ca_expiry.checked_add(SignedDuration::from_secs(1)).unwrap();
    let error = Leaf::sign(&ca, &request(), after_expiry).unwrap_err();
    assert!(matches!(error, LeafError::SignerNotValid { .. }), "{error}");
}

#[test]
fn jitter_is_deterministic_and_advances_renewal_under_a_tenth() {
    let ca = Ca::generate("belay", day_one()).unwrap();
    let plain = Leaf::sign(&ca, &request(), day_one()).unwrap();
    let tenth = plain
        .validity()
        .not_after
        .duration_since(plain.validity().not_before)
        / 10;
    let mut offsets = std::collections::BTreeSet::new();
    for pod in 0..50 {
        let jitter = Jitter::from_name(&format!("belay-webhook-7d9f8b6c5-{pod:05x}"));
        assert_eq!(
            jitter,
            Jitter::from_name(&format!("belay-webhook-7d9f8b6c5-{pod:05x}"))
        );
        let leaf = Leaf::sign(
            &ca,
            &LeafRequest {
                jitter,
                ..request()
            },
            day_one(),
        )
        .unwrap();
        let early = plain.renew_at().duration_since(leaf.renew_at());
        assert!(early >= SignedDuration::ZERO && early < tenth, "{early}");
        offsets.insert(jitter.0);
    }
    assert!(
        offsets.len() > 25,
        "50 pods have only {} distinct renewal offsets",
        offsets.len()
    );
}

#[test]
fn invalid_dns_names_are_rejected() {
    let ca = Ca::generate("belay", day_one()).unwrap();
    let request_for = |dns_names: &[&str]| LeafRequest {
        dns_names: dns_names.iter().map(ToString::to_string).collect(),
        ips: vec![],
        jitter: Jitter::NONE,
    };
    for bad in ["", "w ns svc", "http://w.ns.svc", "w.ns.svc:443"] {
        let error = Leaf::sign(&ca, &request_for(&["w.ns.svc", bad]), day_one()).unwrap_err();
        assert!(
            error
                .to_string()
                .starts_with(&format!("{bad:?} is not a DNS name")),
            "{error}"
        );
    }
    let error = Leaf::sign(&ca, &request_for(&[]), day_one()).unwrap_err();
    assert!(matches!(error, LeafError::NoNames), "{error}");
}

#[test]
fn long_dns_name_omits_common_name() {
    let ca = Ca::generate("belay", day_one()).unwrap();
    let long = format!("{}.{}.svc", "w".repeat(60), "n".repeat(60));
    let request = LeafRequest {
        dns_names: vec![long.clone()],
        ips: vec![],
        jitter: Jitter::NONE,
    };
    let leaf = Leaf::sign(&ca, &request, day_one()).unwrap();
    verify(
        leaf.chain(),
        ca.certificate().to_pem().as_bytes(),
        &long,
        day_one(),
    )
    .unwrap();
}
