//! Tests how a replica reacts to changes in its mounted files.

use jiff::SignedDuration;

use super::*;
use crate::ca::Ca;
use crate::pair::tests::{authority, day_one, files, files_from};
use crate::plan::{ConfigKind, Entry, SETTLE};

const NAME: &str = "w.ns.svc";

fn replica() -> MountedReplica {
    MountedReplica::new(vec![NAME.to_owned()])
}

/// Builds one webhook entry for each list of trusted CAs.
fn live(entries: &[&[&Ca]]) -> Vec<LiveCaBundle> {
    let entry = |index: usize, cas: &[&Ca]| LiveCaBundle {
        entry: Entry {
            kind: ConfigKind::Mutating,
            config: "belay".into(),
            webhook: format!("w{index}.belay.dev"),
        },
        ca_bundle: cas
            .iter()
            .map(|ca| ca.certificate().to_pem())
            .collect::<String>()
            .into_bytes(),
    };
    entries
        .iter()
        .enumerate()
        .map(|(index, cas)| entry(index, cas))
        .collect()
}

fn after(seconds: i64) -> Timestamp {
    day_one() + SignedDuration::from_secs(seconds)
}

#[test]
fn first_pair_is_served_immediately_and_ready_once_trusted() {
    let (ca, other) = (authority(), authority());
    let mut replica = replica();
    let error = replica.ready(&[], day_one()).unwrap_err();
    assert_eq!(error, NotReady::NoPair);
    let tick = replica
        .tick(&files(&ca, NAME), &live(&[&[&other]]), day_one())
        .unwrap();
    assert!(matches!(tick, Tick::Switched(_)));
    let error = replica
        .ready(&live(&[&[&ca], &[&other]]), day_one())
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("w1.belay.dev: the serving certificate failed verification"),
        "{error}"
    );
    replica
        .ready(&live(&[&[&ca], &[&other, &ca]]), day_one())
        .unwrap();
}

#[test]
fn new_pair_from_same_ca_is_served_after_settle_time() {
    let ca = authority();
    let (old, new, live) = (files(&ca, NAME), files(&ca, NAME), live(&[&[&ca]]));
    let mut replica = replica();
    replica.tick(&old, &live, day_one()).unwrap();
    assert!(matches!(
        replica.tick(&old, &live, after(10)),
        Ok(Tick::Unchanged)
    ));
    assert!(
        matches!(replica.tick(&new, &live, after(20)), Ok(Tick::Waiting { until }) if until == after(20) + SETTLE)
    );
    assert!(matches!(
        replica.tick(&new, &live, after(139)),
        Ok(Tick::Waiting { .. })
    ));
    assert!(matches!(
        replica.tick(&new, &live, after(140)),
        Ok(Tick::Switched(_))
    ));
}

#[test]
fn untrusted_pair_waits_and_rollback_resets_the_wait() {
    let (ca, next) = (authority(), authority());
    let (old, new) = (files(&ca, NAME), files(&next, NAME));
    let (before, both) = (
        live(&[&[&ca], &[&ca]]),
        live(&[&[&ca, &next], &[&ca, &next]]),
    );
    let mut replica = replica();
    replica.tick(&old, &before, day_one()).unwrap();
    for (now, live) in [
        (after(10), &before),
        (after(20), &both),
        (after(100), &live(&[&[&ca, &next], &[&ca]])),
    ] {
        assert!(matches!(
            replica.tick(&new, live, now),
            Ok(Tick::Waiting { .. })
        ));
    }
    assert!(
        matches!(replica.tick(&new, &both, after(110)), Ok(Tick::Waiting { until }) if until == after(110) + SETTLE)
    );
    // Rolling back to the old files discards the candidate.
    assert!(matches!(
        replica.tick(&old, &both, after(120)),
        Ok(Tick::Unchanged)
    ));
    assert!(
        matches!(
            replica.tick(&new, &both, after(240)),
            Ok(Tick::Waiting { .. })
        ),
        "the wait should restart"
    );
    assert!(matches!(
        replica.tick(&new, &both, after(360)),
        Ok(Tick::Switched(_))
    ));
}

#[test]
fn switch_is_immediate_if_old_pair_is_untrusted_or_expired() {
    let (ca, next) = (authority(), authority());
    let mut replica = replica();
    replica
        .tick(&files(&ca, NAME), &live(&[&[&ca]]), day_one())
        .unwrap();
    assert!(matches!(
        replica.tick(&files(&next, NAME), &live(&[&[&next]]), after(10)),
        Ok(Tick::Switched(_))
    ));

    // The served pair has expired after ten days, but its CA is still valid.
    let late = day_one() + SignedDuration::from_hours(11 * 24);
    let later = files_from(&ca, NAME, late);
    assert!(matches!(
        replica.tick(&later, &live(&[&[&ca, &next]]), late),
        Ok(Tick::Switched(_))
    ));
}

#[test]
fn invalid_pair_is_ignored_and_next_valid_pair_is_served() {
    let ca = authority();
    let live = live(&[&[&ca]]);
    let (old, new) = (files(&ca, NAME), files(&ca, NAME));
    let mixed = TlsFiles {
        key: old.key.clone(),
        ..new.clone()
    };
    let mut replica = replica();
    assert!(replica.tick(&mixed, &live, day_one()).is_err());
    assert_eq!(replica.ready(&live, day_one()), Err(NotReady::NoPair));
    replica.tick(&old, &live, day_one()).unwrap();
    let served = replica.served().unwrap().chain().to_vec();
    for bad in [mixed, TlsFiles::default(), files(&ca, "x.ns.svc")] {
        assert!(replica.tick(&bad, &live, after(10)).is_err());
        assert_eq!(replica.served().unwrap().chain(), served);
        replica.ready(&live, after(10)).unwrap();
    }
    assert!(matches!(
        replica.tick(&new, &live, after(20)),
        Ok(Tick::Waiting { .. })
    ));
    assert!(matches!(
        replica.tick(&new, &live, after(140)),
        Ok(Tick::Switched(_))
    ));
}
