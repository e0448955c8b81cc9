//! Tests for the pause that follows a rejected pod.

use belay_client::clock::Clock;
use belay_config::DefaultPolicy;
use jiff::SignedDuration;

use super::*;

fn default_policy(pre_stop_seconds: Option<u32>) -> DefaultPolicy {
    let mut policy = DefaultPolicy {
        namespaces: vec!["*".to_owned()],
        ..DefaultPolicy::default()
    };
    policy.settings.pre_stop_seconds = pre_stop_seconds;
    policy
}

#[test]
fn omitted_sleep_is_reported_from_the_end_of_a_rejection_to_the_end_of_its_pause() {
    let (index, dirty) = Index::with_dirty_tracking(Vec::new());
    let with_sleep = default_policy(Some(5));
    let set = replica_set("x", 0, Some(("x", 0)));
    let failing = ReplicaSetView {
        failure: Some("may not specify more than 1 handler type".into()),
        ..set.clone()
    };

    put(&index, Object::Deployment(deployment("x", 0, false)));
    put(&index, Object::ReplicaSet(failing.clone()));
    put(&index, Object::ReplicaSet(failing));
    assert_eq!(index.omitted_sleeps("n", &with_sleep, Clock::wall()), []);

    dirty.take_policies();
    put(&index, Object::ReplicaSet(set));
    assert!(dirty.take_policies().contains("n"));

    let now = Clock::wall();
    let omitted = index.omitted_sleeps("n", &with_sleep, now);
    assert!(
        matches!(&omitted[..], [(_, note)] if note.ends_with("more than 1 handler type")),
        "{omitted:?}"
    );
    assert!(index.has_rejected_pods("n", "x", now));
    assert_eq!(index.omitted_sleeps("other", &with_sleep, now), []);
    assert_eq!(index.omitted_sleeps("n", &default_policy(None), now), []);

    let later = now + SignedDuration::from_mins(10);
    assert_eq!(index.omitted_sleeps("n", &with_sleep, later), []);
    assert!(!index.has_rejected_pods("n", "x", later));
}
