//! Tests which leaf a replica serves in each situation. `tests/rotation` covers complete histories.

use jiff::SignedDuration;

use super::*;
use crate::cert::saturating_add;
use crate::leaf::Jitter;
use crate::plan::{ConfigKind, Entry, SETTLE, Step};

fn day_one() -> Timestamp {
    "2026-03-01T10:00:00Z".parse().unwrap()
}

fn after(seconds: i64) -> Timestamp {
    saturating_add(day_one(), SignedDuration::from_secs(seconds))
}

const DAY: i64 = 24 * 3600;

fn secret_trusting(keep: &CaSecret) -> CaSecret {
    let step = Step::Create {
        keep: keep.bundle.clone(),
    };
    step.apply(None, "belay", day_one()).unwrap().unwrap()
}

fn first_secret() -> CaSecret {
    Step::Create { keep: vec![] }
        .apply(None, "belay", day_one())
        .unwrap()
        .unwrap()
}

fn replica() -> Replica {
    let dns_names = vec!["w.ns.svc".into()];
    Replica::new(LeafRequest {
        dns_names,
        ips: vec![],
        jitter: Jitter::NONE,
    })
}

fn live(bundles: &[Vec<u8>]) -> Vec<LiveCaBundle> {
    let entry = |index| Entry {
        kind: ConfigKind::Validating,
        config: "belay".into(),
        webhook: format!("w{index}.belay.dev"),
    };
    bundles
        .iter()
        .enumerate()
        .map(|(index, ca_bundle)| LiveCaBundle {
            entry: entry(index),
            ca_bundle: ca_bundle.clone(),
        })
        .collect()
}

fn switched(tick: &Result<Tick, LeafError>) -> bool {
    matches!(tick, Ok(Tick::Switched(_)))
}

/// Returns a replica that serves a leaf from the first Secret, that Secret, and a second one that trusts it.
fn serving() -> (Replica, CaSecret, CaSecret) {
    let first = first_secret();
    let mut replica = replica();
    assert!(switched(&replica.tick(
        Some(&first),
        &live(&[first.bundle_pem()]),
        day_one()
    )));
    let second = secret_trusting(&first);
    (replica, first, second)
}

#[test]
fn first_leaf_is_served_immediately_and_ready_once_trusted() {
    let secret = first_secret();
    let mut replica = replica();
    let blank = live(&[secret.bundle_pem(), vec![]]);
    assert_eq!(replica.ready(&blank, day_one()), Err(NotReady::NoLeaf));
    assert!(switched(&replica.tick(Some(&secret), &blank, day_one())));
    let text = replica.ready(&blank, day_one()).unwrap_err().to_string();
    assert_eq!(
        text,
        "ValidatingWebhookConfiguration belay, webhook w1.belay.dev: caBundle contains no certificate; waiting for \
         the Belay controller or cert-manager's cainjector to inject it"
    );
    replica
        .ready(
            &live(&[secret.bundle_pem(), secret.bundle_pem()]),
            day_one(),
        )
        .unwrap();
    replica.ready(&[], day_one()).unwrap();
}

#[test]
fn leaf_is_renewed_at_two_thirds_of_its_lifetime() {
    let (mut replica, first, _) = serving();
    let live = live(&[first.bundle_pem()]);
    let renew_at = replica.served().unwrap().renew_at();
    let just_before = renew_at.checked_sub(SignedDuration::from_secs(1)).unwrap();
    assert!(!switched(&replica.tick(Some(&first), &live, just_before)));
    assert!(switched(&replica.tick(Some(&first), &live, renew_at)));
    assert!(!switched(&replica.tick(Some(&first), &live, renew_at)));
}

#[test]
fn new_ca_is_used_after_all_bundles_settle() {
    let (mut replica, first, second) = serving();
    let (old, both) = (first.bundle_pem(), second.bundle_pem());
    let tick = replica.tick(Some(&second), &live(&[both.clone(), old]), after(0));
    assert!(matches!(tick, Ok(Tick::Waiting { .. })), "{tick:?}");

    let all = live(&[both.clone(), both]);
    let tick = replica.tick(Some(&second), &all, after(10));
    assert!(
        matches!(tick, Ok(Tick::Waiting { until }) if until == saturating_add(after(10), SETTLE)),
        "{tick:?}"
    );
    assert!(!switched(&replica.tick(Some(&second), &all, after(129))));
    assert!(switched(&replica.tick(Some(&second), &all, after(130))));
    assert_eq!(
        replica.served().unwrap().signer(),
        second.active().certificate()
    );
}

#[test]
fn bundle_losing_new_ca_restarts_settle_time() {
    let (mut replica, first, second) = serving();
    let (old, both) = (live(&[first.bundle_pem()]), live(&[second.bundle_pem()]));
    assert!(!switched(&replica.tick(Some(&second), &both, after(0))));
    assert!(!switched(&replica.tick(Some(&second), &old, after(60))));
    assert!(!switched(&replica.tick(Some(&second), &both, after(120))));
    assert!(!switched(&replica.tick(Some(&second), &both, after(239))));
    assert!(switched(&replica.tick(Some(&second), &both, after(240))));
}

#[test]
fn switch_is_immediate_if_served_leaf_is_rejected() {
    let new_only = {
        let (mut replica, _, second) = serving();
        let bundle = live(&[second.active().certificate().to_pem().into_bytes()]);
        replica.tick(Some(&second), &bundle, after(0))
    };
    let expired = {
        let (mut replica, _, second) = serving();
        replica.tick(Some(&second), &live(&[b"garbage".to_vec()]), after(8 * DAY))
    };
    assert!(
        switched(&new_only) && switched(&expired),
        "{new_only:?} {expired:?}"
    );
}

#[test]
fn old_ca_renews_leaf_while_new_ca_is_untrusted() {
    let (mut replica, first, second) = serving();
    let old = live(&[first.bundle_pem()]);
    for day in 0..30 {
        replica.tick(Some(&second), &old, after(day * DAY)).unwrap();
        replica.ready(&old, after(day * DAY)).unwrap();
    }
    assert_eq!(
        replica.served().unwrap().signer(),
        first.active().certificate()
    );
}

#[test]
fn last_known_ca_keeps_signing_without_secret() {
    let (mut replica, first, _) = serving();
    let bundle = live(&[first.bundle_pem()]);
    for day in 0..30 {
        replica.tick(None, &bundle, after(day * DAY)).unwrap();
        replica.ready(&bundle, after(day * DAY)).unwrap();
    }
    assert!(matches!(
        self::replica().tick(None, &bundle, day_one()),
        Ok(Tick::Unchanged)
    ));
}

#[test]
fn expired_ca_is_an_error_and_leaf_is_still_served() {
    let (mut replica, first, _) = serving();
    let error = replica
        .tick(Some(&first), &[], after(400 * DAY))
        .unwrap_err();
    assert!(matches!(error, LeafError::SignerNotValid { .. }), "{error}");
    assert!(replica.served().is_some());
}

#[test]
fn replica_recovers_when_clock_is_set_back() {
    let (mut replica, _, second) = serving();
    // A leaf dated tomorrow is replaced, and a wait that started tomorrow restarts now.
    let both = live(&[second.bundle_pem()]);
    assert!(!switched(&replica.tick(Some(&second), &both, after(DAY))));
    assert!(!switched(&replica.tick(Some(&second), &both, after(10))));
    assert!(switched(&replica.tick(Some(&second), &both, after(130))));
    assert_eq!(
        replica.served().unwrap().validity().not_before,
        after(10 - 3600)
    );
}
