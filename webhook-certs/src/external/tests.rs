//! Tests the desired `caBundle` for externally managed CAs.

use jiff::SignedDuration;

use super::*;
use crate::ca::Ca;
use crate::pair::tests::{client_certificate, self_signed};
use crate::plan::ConfigKind;

fn day_one() -> Timestamp {
    "2026-03-01T10:00:00Z".parse().unwrap()
}

fn after(minutes: i64) -> Timestamp {
    day_one() + SignedDuration::from_mins(minutes)
}

fn ca() -> Certificate {
    Ca::generate("somebody's", day_one())
        .unwrap()
        .certificate()
        .clone()
}

fn pem(certificates: &[&Certificate]) -> Vec<u8> {
    certificates
        .iter()
        .map(|certificate| certificate.to_pem())
        .collect::<String>()
        .into_bytes()
}

fn live(bundles: &[Vec<u8>]) -> Vec<LiveCaBundle> {
    let entry = |index| Entry {
        kind: ConfigKind::Mutating,
        config: "belay".into(),
        webhook: format!("w{index}.belay.dev"),
    };
    let bundles = bundles.iter().enumerate();
    bundles
        .map(|(index, bundle)| LiveCaBundle {
            entry: entry(index),
            ca_bundle: bundle.clone(),
        })
        .collect()
}

/// Returns the desired bundle of a process that has just started.
fn desired_at_startup(given: &[Certificate], bundles: &[Vec<u8>]) -> DesiredBundle {
    let live = live(bundles);
    ExternalCa::new(given, &live, day_one()).desired_bundle(given, &live, day_one())
}

#[test]
fn only_outdated_bundles_are_patched() {
    let given = [ca()];
    let bundle = pem(&[&given[0]]);
    let wanted = desired_at_startup(&given, &[bundle.clone(), vec![]]);
    assert_eq!(
        (wanted.ca_bundle, wanted.targets.len(), wanted.until),
        (bundle.clone(), 1, None)
    );
    assert!(desired_at_startup(&given, &[bundle]).targets.is_empty());
}

#[test]
fn removed_ca_stays_trusted_for_ten_minutes() {
    let (old, new) = (ca(), ca());
    let (given, both) = ([new.clone()], pem(&[&new, &old]));
    let before = live(&[pem(&[&old]), pem(&[&old])]);
    let mut external_ca = ExternalCa::new(
        std::slice::from_ref(&old),
        &before,
        day_one() - SignedDuration::from_hours(5),
    );
    let wanted = external_ca.desired_bundle(&given, &before, day_one());
    assert_eq!(
        (&wanted.ca_bundle, wanted.targets.len(), wanted.until),
        (&both, 2, Some(after(10)))
    );
    let during = live(&[both.clone(), both]);
    assert!(
        external_ca
            .desired_bundle(&given, &during, after(9))
            .targets
            .is_empty()
    );
    let wanted = external_ca.desired_bundle(&given, &during, after(10));
    assert_eq!(
        (wanted.ca_bundle, wanted.targets.len(), wanted.until),
        (pem(&[&new]), 2, None)
    );
    // A restart starts the grace period again.
    let wanted =
        ExternalCa::new(&given, &during, after(10)).desired_bundle(&given, &during, after(10));
    assert_eq!(wanted.until, Some(after(20)));
}

#[test]
fn grace_period_applies_to_bundles_with_many_cas() {
    let (many, new) = ((0..20).map(|_| ca()).collect::<Vec<_>>(), ca());
    let bundle = pem(&many.iter().collect::<Vec<_>>());
    let others = [&many[1..], std::slice::from_ref(&new)].concat();
    let started_before_change =
        ExternalCa::new(&many, &live(std::slice::from_ref(&bundle)), day_one());
    let started_after_change =
        ExternalCa::new(&others, &live(std::slice::from_ref(&bundle)), day_one());
    for mut external_ca in [started_before_change, started_after_change] {
        let wanted =
            external_ca.desired_bundle(&others, &live(std::slice::from_ref(&bundle)), day_one());
        let kept = pem(&others.iter().chain([&many[0]]).collect::<Vec<_>>());
        assert_eq!((wanted.ca_bundle, wanted.until), (kept, Some(after(10))));
        // Replace all CAs together.
        let wanted = external_ca.desired_bundle(
            std::slice::from_ref(&new),
            &live(std::slice::from_ref(&bundle)),
            after(1),
        );
        assert_eq!(Certificate::readable_from_pem(&wanted.ca_bundle).len(), 21);
    }
}

#[test]
fn startup_retains_only_cas_that_every_entry_trusts() {
    let (given, old, foreign) = ([ca()], ca(), ca());
    let expired = Ca::generate("old", day_one() - SignedDuration::from_hours(400 * 24)).unwrap();
    let new_only = pem(&[&given[0]]);
    for (case, bundles, expected) in [
        (
            "all entries trust the old CA",
            vec![pem(&[&old]), pem(&[&old])],
            pem(&[&given[0], &old]),
        ),
        (
            "one entry is new and empty",
            vec![pem(&[&old]), vec![], pem(&[&old])],
            pem(&[&given[0], &old]),
        ),
        (
            "one bundle is not PEM",
            vec![b"garbage".to_vec(), pem(&[&old])],
            pem(&[&given[0], &old]),
        ),
        (
            "only one entry has the new CA",
            vec![pem(&[&given[0], &old]), pem(&[&old])],
            pem(&[&given[0], &old]),
        ),
        (
            "one entry has a foreign CA",
            vec![pem(&[&given[0]]), pem(&[&given[0], &foreign])],
            new_only.clone(),
        ),
        (
            "a foreign CA is next to the old CA",
            vec![pem(&[&old, &foreign]), pem(&[&old])],
            pem(&[&given[0], &old]),
        ),
        (
            "the trusted CA has expired",
            vec![pem(&[expired.certificate()])],
            new_only.clone(),
        ),
        (
            "the bundle has only a client certificate",
            vec![pem(&[&client_certificate()])],
            new_only.clone(),
        ),
        ("there are no entries", vec![], new_only),
    ] {
        assert_eq!(
            desired_at_startup(&given, &bundles).ca_bundle,
            expected,
            "{case}"
        );
    }
}

#[test]
fn edit_to_all_entries_after_startup_is_reverted() {
    let (given, foreign) = ([ca()], ca());
    let bundle = pem(&[&given[0]]);
    let mut external_ca = ExternalCa::new(&given, &live(std::slice::from_ref(&bundle)), day_one());
    for edited in [pem(&[&foreign]), pem(&[&given[0], &foreign])] {
        let wanted = external_ca.desired_bundle(&given, &live(&[edited.clone(), edited]), after(1));
        assert_eq!(
            (&wanted.ca_bundle, wanted.targets.len(), wanted.until),
            (&bundle, 2, None)
        );
    }
}

#[test]
fn edit_does_not_shorten_grace_period() {
    let (old, new) = (ca(), ca());
    let given = [new.clone()];
    let before = live(&[pem(&[&old]), pem(&[&old])]);
    let mut external_ca = ExternalCa::new(std::slice::from_ref(&old), &before, day_one());
    external_ca.desired_bundle(&given, &before, day_one());
    let wanted = external_ca.desired_bundle(&given, &live(&[vec![], pem(&[&new])]), after(1));
    assert_eq!(
        (wanted.ca_bundle, wanted.until),
        (pem(&[&new, &old]), Some(after(10)))
    );
}

#[test]
fn grace_period_restarts_when_restored_ca_is_removed_again() {
    let (old, new) = (ca(), ca());
    let (new_only, both) = ([new.clone()], [new.clone(), old.clone()]);
    let bundles = live(&[pem(&[&new, &old])]);
    let mut external_ca = ExternalCa::new(&new_only, &bundles, day_one());
    assert_eq!(
        external_ca
            .desired_bundle(&new_only, &bundles, day_one())
            .until,
        Some(after(10))
    );
    let wanted = external_ca.desired_bundle(&both, &bundles, after(9));
    assert_eq!((wanted.ca_bundle, wanted.until), (pem(&[&new, &old]), None));
    assert_eq!(
        external_ca
            .desired_bundle(&new_only, &bundles, after(12))
            .until,
        Some(after(22))
    );
    // It also restarts if the clock is set back.
    assert_eq!(
        external_ca
            .desired_bundle(&new_only, &bundles, after(2))
            .until,
        Some(after(12))
    );
    // An expired CA is dropped immediately.
    let late = after(366 * 24 * 60);
    assert_eq!(
        external_ca.desired_bundle(&new_only, &bundles, late).until,
        None
    );
}

#[test]
fn unusable_ca_crt_is_rejected() {
    let (client, good) = (pem(&[&client_certificate()]), pem(&[&ca()]));
    for (name, text, now, expected) in [
        (
            "empty",
            &b""[..],
            day_one(),
            "contains no currently valid CA",
        ),
        (
            "client certificate",
            &client[..],
            day_one(),
            "contains no currently valid CA",
        ),
        (
            "expired",
            &good[..],
            after(366 * 24 * 60),
            "contains no currently valid CA",
        ),
        (
            "truncated",
            &good[..good.len() / 2],
            day_one(),
            "does not contain valid PEM certificates",
        ),
    ] {
        let error = parse_cas(text, now).expect_err(name).to_string();
        assert!(error.contains(expected), "{name}: {error}");
    }
    let self_signed_pem = self_signed("w.ns.svc", day_one()).pem();
    for good in [&good, self_signed_pem.as_bytes()] {
        assert_eq!(parse_cas(good, day_one()).unwrap().len(), 1);
    }
}
