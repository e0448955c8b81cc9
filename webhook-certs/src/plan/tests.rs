//! Tests the step that the planner returns in each situation.

use jiff::{SignedDuration, Timestamp};

use super::*;
use crate::ca::CA_LIFETIME;

fn day_one() -> Timestamp {
    "2026-03-01T10:00:00Z".parse().unwrap()
}

fn days(count: i64) -> SignedDuration {
    SignedDuration::from_hours(24 * count)
}

fn minutes(count: i64) -> SignedDuration {
    SignedDuration::from_mins(count)
}

fn entry(kind: ConfigKind, webhook: &str) -> Entry {
    Entry {
        kind,
        config: "belay".into(),
        webhook: webhook.into(),
    }
}

/// Builds three entries in two configurations. `bundle` returns the `caBundle` for each index.
fn live_with(bundle: impl Fn(usize) -> Vec<u8>) -> Vec<LiveCaBundle> {
    [
        entry(ConfigKind::Validating, "eviction.belay.dev"),
        entry(ConfigKind::Mutating, "pods.belay.dev"),
        entry(ConfigKind::Mutating, "bindings.belay.dev"),
    ]
    .into_iter()
    .enumerate()
    .map(|(index, entry)| LiveCaBundle {
        entry,
        ca_bundle: bundle(index),
    })
    .collect()
}

fn live(secret: &CaSecret) -> Vec<LiveCaBundle> {
    live_with(|_| secret.bundle_pem())
}

fn created(now: Timestamp) -> CaSecret {
    let step = Step::Create { keep: vec![] };
    step.apply(None, "belay", now).unwrap().unwrap()
}

/// Asserts that the planner returns `expected` when all bundles are in sync, and applies that step.
fn expect_and_apply(secret: &CaSecret, expected: &Step, now: Timestamp) -> CaSecret {
    assert_eq!(&plan(Some(secret), &live(secret), now), expected);
    expected.apply(Some(secret), "belay", now).unwrap().unwrap()
}

#[test]
fn missing_secret_is_created_then_bundles_are_patched() {
    let blank = live_with(|_| vec![]);
    let step = plan(None, &blank, day_one());
    assert_eq!(step, Step::Create { keep: vec![] });

    let secret = step.apply(None, "belay", day_one()).unwrap().unwrap();
    let targets = blank.iter().map(|live| live.entry.clone()).collect();
    let ca_bundle = secret.bundle_pem();
    assert_eq!(
        plan(Some(&secret), &blank, day_one()),
        Step::PatchBundles { ca_bundle, targets }
    );

    let until = secret.active().certificate().validity.renew_at();
    let wait = Step::Wait {
        until,
        reason: WaitReason::Renewal,
    };
    assert_eq!(plan(Some(&secret), &live(&secret), day_one()), wait);
}

#[test]
fn rotation_publishes_settles_activates_and_retires() {
    let secret = created(day_one());
    let first = secret.active().clone();
    let due = first.certificate().validity.renew_at();
    assert!(due < saturating_add(day_one(), CA_LIFETIME));

    let published = expect_and_apply(&secret, &Step::Publish, due);
    assert_eq!(
        published.active(),
        &first,
        "the next CA should not sign yet"
    );
    assert_eq!(published.bundle.len(), 2);
    let next = published.next().unwrap().clone();

    // The rotation does not continue until the last entry has the new bundle.
    let lagging = live_with(|index| {
        if index == 2 {
            secret.bundle_pem()
        } else {
            published.bundle_pem()
        }
    });
    let targets = vec![lagging[2].entry.clone()];
    let ca_bundle = published.bundle_pem();
    assert_eq!(
        plan(Some(&published), &lagging, due),
        Step::PatchBundles { ca_bundle, targets }
    );

    let in_sync_at = saturating_add(due, minutes(5));
    let observed = expect_and_apply(&published, &Step::Record(BundleStatus::InSync), in_sync_at);
    let settled = saturating_add(in_sync_at, SETTLE);
    let wait = Step::Wait {
        until: settled,
        reason: WaitReason::Settled,
    };
    let just_before = settled.checked_sub(SignedDuration::from_secs(1)).unwrap();
    assert_eq!(plan(Some(&observed), &live(&observed), just_before), wait);

    let activated = expect_and_apply(&observed, &Step::Activate, settled);
    assert_eq!(activated.active(), &next);
    assert_eq!(
        activated.bundle, observed.bundle,
        "activation should not change the bundle"
    );

    let retire = saturating_add(settled, LEAF_LIFETIME);
    let wait = Step::Wait {
        until: retire,
        reason: WaitReason::Retirement,
    };
    assert_eq!(
        plan(
            Some(&activated),
            &live(&activated),
            saturating_add(settled, days(6))
        ),
        wait
    );
    let retired = expect_and_apply(&activated, &Step::Retire, retire);
    assert_eq!(retired.bundle, vec![next.certificate().clone()]);
    let ca_bundle = retired.bundle_pem();
    let step = plan(Some(&retired), &live(&activated), retire);
    assert!(
        matches!(&step, Step::PatchBundles { ca_bundle: to, .. } if *to == ca_bundle),
        "{step:?}"
    );
    let wait = Step::Wait {
        until: next.certificate().validity.renew_at(),
        reason: WaitReason::Renewal,
    };
    assert_eq!(plan(Some(&retired), &live(&retired), retire), wait);
}

#[test]
fn any_external_bundle_edit_is_reverted() {
    let secret = created(day_one());
    let other = created(day_one());
    let mut spaced = secret.bundle_pem();
    spaced.push(b'\n');
    for (case, edit) in [
        ("the bundle is empty", vec![]),
        ("the bundle is not PEM", b"not a bundle".to_vec()),
        ("the CA is replaced", other.bundle_pem()),
        (
            "another CA is appended",
            [secret.bundle_pem(), other.bundle_pem()].concat(),
        ),
        ("a newline is appended", spaced),
    ] {
        let edited = live_with(|index| {
            if index == 1 {
                edit.clone()
            } else {
                secret.bundle_pem()
            }
        });
        let expected = Step::PatchBundles {
            ca_bundle: secret.bundle_pem(),
            targets: vec![edited[1].entry.clone()],
        };
        assert_eq!(plan(Some(&secret), &edited, day_one()), expected, "{case}");
    }
}

#[test]
fn foreign_ca_is_adopted_for_one_leaf_lifetime() {
    let (secret, other) = (created(day_one()), created(day_one()));
    let foreign_bundles = live_with(|index| {
        if index == 1 {
            vec![]
        } else {
            other.bundle_pem()
        }
    });
    let keep = other.bundle.clone();
    let step = plan(Some(&secret), &foreign_bundles, day_one());
    assert_eq!(step, Step::Adopt { keep });

    let adopted = step
        .apply(Some(&secret), "belay", day_one())
        .unwrap()
        .unwrap();
    assert_eq!(adopted.active(), secret.active());
    let both = [secret.bundle_pem(), other.bundle_pem()].concat();
    let patch = plan(Some(&adopted), &foreign_bundles, day_one());
    assert!(
        matches!(&patch, Step::PatchBundles { ca_bundle, .. } if *ca_bundle == both),
        "{patch:?}"
    );
    let observed = expect_and_apply(&adopted, &Step::Record(BundleStatus::InSync), day_one());
    let retired = expect_and_apply(
        &observed,
        &Step::Retire,
        saturating_add(day_one(), LEAF_LIFETIME),
    );
    assert_eq!(retired.bundle, secret.bundle);
}

#[test]
fn unusable_or_excess_cas_are_not_adopted() {
    let secret = created(day_one());
    let expired = created(day_one().checked_sub(days(400)).unwrap());
    let mut full = secret.clone();
    full.bundle
        .extend((0..MAX_ADOPTED_CAS).map(|_| created(day_one()).active().certificate().clone()));
    let other = created(day_one()).bundle_pem();
    for (case, secret, bundle) in [
        ("the bundle is empty", &secret, vec![]),
        ("the bundle is not PEM", &secret, b"not a bundle".to_vec()),
        ("the foreign CA has expired", &secret, expired.bundle_pem()),
        (
            "the Secret already has MAX_ADOPTED_CAS retiring CAs",
            &full,
            other,
        ),
    ] {
        let step = plan(Some(secret), &live_with(|_| bundle.clone()), day_one());
        assert!(
            matches!(step, Step::PatchBundles { .. }),
            "{case}: {step:?}"
        );
    }
}

#[test]
fn external_edit_restarts_settle_time() {
    let secret = created(day_one());
    let due = secret.active().certificate().validity.renew_at();
    let observed = expect_and_apply(
        &expect_and_apply(&secret, &Step::Publish, due),
        &Step::Record(BundleStatus::InSync),
        due,
    );
    let edited = live_with(|index| {
        if index == 0 {
            vec![]
        } else {
            observed.bundle_pem()
        }
    });

    let soon = saturating_add(due, minutes(1));
    let step = plan(Some(&observed), &edited, soon);
    assert_eq!(step, Step::Record(BundleStatus::OutOfSync));
    let recorded = step.apply(Some(&observed), "belay", soon).unwrap().unwrap();
    assert!(matches!(
        plan(Some(&recorded), &edited, soon),
        Step::PatchBundles { .. }
    ));

    // The bundles are repaired. If the first timestamp had been kept, the next CA would be activated here.
    let repaired_at = saturating_add(due, SETTLE);
    let in_sync_again =
        expect_and_apply(&recorded, &Step::Record(BundleStatus::InSync), repaired_at);
    let wait = Step::Wait {
        until: saturating_add(repaired_at, SETTLE),
        reason: WaitReason::Settled,
    };
    assert_eq!(
        plan(Some(&in_sync_again), &live(&in_sync_again), repaired_at),
        wait
    );
}

#[test]
fn deleted_secret_is_recreated_and_keeps_trusted_cas() {
    let lost = created(day_one());
    let now = saturating_add(day_one(), days(3));
    let expired = created(day_one().checked_sub(days(400)).unwrap());
    let live = live_with(|index| match index {
        0 => lost.bundle_pem(),
        1 => [lost.bundle_pem(), expired.bundle_pem()].concat(),
        _ => b"garbage".to_vec(),
    });

    let step = plan(None, &live, now);
    let keep = vec![lost.active().certificate().clone()];
    assert_eq!(step, Step::Create { keep: keep.clone() });
    let secret = step.apply(None, "belay", now).unwrap().unwrap();
    assert_ne!(secret.active(), lost.active());
    assert!(secret.retiring().eq(&keep));

    // Replicas cannot switch until the bundles contain the new CA, so the wait starts only then.
    let step = plan(Some(&secret), &live, saturating_add(now, days(30)));
    assert!(matches!(step, Step::PatchBundles { .. }), "{step:?}");
    let patched = saturating_add(now, days(30));
    let observed = expect_and_apply(&secret, &Step::Record(BundleStatus::InSync), patched);
    let wait = Step::Wait {
        until: saturating_add(patched, LEAF_LIFETIME),
        reason: WaitReason::Retirement,
    };
    assert_eq!(plan(Some(&observed), &self::live(&observed), patched), wait);
    let retired = expect_and_apply(
        &observed,
        &Step::Retire,
        saturating_add(patched, LEAF_LIFETIME),
    );
    assert_eq!(retired.bundle, vec![secret.active().certificate().clone()]);
}

#[test]
fn bundle_without_new_ca_delays_retirement() {
    let secret = created(day_one());
    let due = secret.active().certificate().validity.renew_at();
    let observed = expect_and_apply(
        &expect_and_apply(&secret, &Step::Publish, due),
        &Step::Record(BundleStatus::InSync),
        due,
    );
    let settled = saturating_add(due, SETTLE);
    let activated = expect_and_apply(&observed, &Step::Activate, settled);
    // One entry is reverted to the old bundle for ten days, so replicas keep using the old CA.
    let edited = live_with(|index| {
        if index == 0 {
            secret.bundle_pem()
        } else {
            activated.bundle_pem()
        }
    });
    let late = saturating_add(settled, days(10));
    let step = plan(Some(&activated), &edited, late);
    assert_eq!(step, Step::Record(BundleStatus::OutOfSync));
    let recorded = step
        .apply(Some(&activated), "belay", late)
        .unwrap()
        .unwrap();
    assert!(matches!(
        plan(Some(&recorded), &edited, late),
        Step::PatchBundles { .. }
    ));
    let in_sync_again = expect_and_apply(&recorded, &Step::Record(BundleStatus::InSync), late);
    expect_and_apply(
        &in_sync_again,
        &Step::Retire,
        saturating_add(late, LEAF_LIFETIME),
    );
}

#[test]
fn large_foreign_bundle_does_not_fill_secret() {
    let foreign_cas: Vec<u8> = (0..MAX_ADOPTED_CAS + 3)
        .flat_map(|_| created(day_one()).bundle_pem())
        .collect();
    let Step::Create { keep } = plan(None, &live_with(|_| foreign_cas.clone()), day_one()) else {
        panic!("expected Step::Create");
    };
    assert_eq!(keep.len(), MAX_ADOPTED_CAS);
}

#[test]
fn large_foreign_bundle_does_not_hide_active_ca() {
    let secret = created(day_one());
    let foreign_cas: Vec<u8> = (0..MAX_ADOPTED_CAS + 3)
        .flat_map(|_| created(day_one()).bundle_pem())
        .collect();
    let both = [foreign_cas, secret.bundle_pem()].concat();
    let step = plan(Some(&secret), &live_with(|_| both.clone()), day_one());
    assert!(
        matches!(&step, Step::PatchBundles { ca_bundle, .. } if *ca_bundle == secret.bundle_pem()),
        "{step:?}"
    );
}

#[test]
fn invalid_ca_is_replaced_without_settle_time() {
    let secret = created(day_one());
    let validity = secret.active().certificate().validity;
    for (case, now) in [
        (
            "the CA expired while no controller ran",
            saturating_add(validity.not_after, days(30)),
        ),
        (
            "the CA was generated with a fast clock",
            validity.not_before.checked_sub(days(30)).unwrap(),
        ),
    ] {
        let published = expect_and_apply(&secret, &Step::Publish, now);
        // The new CA is activated as soon as it is trusted, but not before.
        let step = plan(Some(&published), &live(&secret), now);
        assert!(
            matches!(step, Step::PatchBundles { .. }),
            "{case}: {step:?}"
        );
        expect_and_apply(&published, &Step::Activate, now);
    }
}

#[test]
fn stale_next_ca_is_replaced() {
    let secret = created(day_one());
    let due = secret.active().certificate().validity.renew_at();
    let published = expect_and_apply(&secret, &Step::Publish, due);
    let unused = published.next().unwrap().clone();
    for now in [
        unused.certificate().validity.renew_at(),
        unused
            .certificate()
            .validity
            .not_before
            .checked_sub(minutes(1))
            .unwrap(),
    ] {
        let republished = expect_and_apply(&published, &Step::Publish, now);
        assert_ne!(republished.next(), Some(&unused));
        assert!(
            !republished.bundle.contains(unused.certificate()),
            "the unused CA should be removed from the bundle"
        );
        assert!(republished.bundle.contains(secret.active().certificate()));
    }
}

#[test]
fn missing_or_future_timestamp_is_reset_to_now() {
    let secret = created(day_one());
    let due = secret.active().certificate().validity.renew_at();
    let observed = expect_and_apply(
        &expect_and_apply(&secret, &Step::Publish, due),
        &Step::Record(BundleStatus::InSync),
        due,
    );

    let clock_set_back = due.checked_sub(minutes(10)).unwrap();
    let observed = expect_and_apply(
        &observed,
        &Step::Record(BundleStatus::InSync),
        clock_set_back,
    );
    let activated = expect_and_apply(&observed, &Step::Activate, due);
    expect_and_apply(
        &activated,
        &Step::Record(BundleStatus::InSync),
        clock_set_back,
    );

    let mut data = activated.to_data();
    data.remove("observed-at");
    let without_timestamp = CaSecret::parse(&data).unwrap();
    let restored = expect_and_apply(&without_timestamp, &Step::Record(BundleStatus::InSync), due);
    assert_eq!(restored, activated);
}

#[test]
fn outdated_step_is_rejected() {
    let secret = created(day_one());
    for (step, secret) in [
        (Step::Create { keep: vec![] }, Some(&secret)),
        (Step::Publish, None),
        (Step::Retire, None),
        (Step::Record(BundleStatus::InSync), None),
        (Step::Activate, Some(&secret)),
    ] {
        let error = step.apply(secret, "belay", day_one()).unwrap_err();
        assert!(
            error
                .to_string()
                .starts_with(&format!("rotation step {} no longer applies", step.name())),
            "{error}"
        );
    }
    let wait = Step::Wait {
        until: day_one(),
        reason: WaitReason::Renewal,
    };
    assert!(wait.apply(None, "belay", day_one()).unwrap().is_none());
}

#[test]
fn rotation_proceeds_without_webhook_configurations() {
    let secret = created(day_one());
    let due = secret.active().certificate().validity.renew_at();
    let published = expect_and_apply(&secret, &Step::Publish, due);
    assert_eq!(
        plan(Some(&published), &[], due),
        Step::Record(BundleStatus::InSync)
    );
}
