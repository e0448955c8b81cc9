//! Tests for adding and removing Evictions and holds.

use belay_holds::lifecycle::{EvictionView, ResponderStatus, State};
use belay_holds::view::hold::{
    HoldReason, HoldSpec, HoldStatus, HoldTrigger, HoldView, WorkloadRef, hold_name,
};

use super::*;

/// Returns an Eviction of this pod. `is_responder` specifies whether Belay is one of its responders.
fn eviction(name: &str, pod: &str, generation: u8, is_responder: bool) -> EvictionView {
    EvictionView {
        object: ObjectRef {
            namespace: "n".into(),
            name: name.into(),
            uid: uid("eviction", name, 0),
            resource_version: "1".into(),
        },
        pod: pod.into(),
        pod_uid: uid("pod", pod, generation),
        requesters: String::new(),
        state: is_responder.then_some(State::Active),
        reported: ResponderStatus::default(),
        failed: false,
        evicted: false,
    }
}

pub(super) fn hold(
    victim: &str,
    generation: u8,
    reason: HoldReason,
    trigger: HoldTrigger,
) -> HoldView {
    let victim_uid = uid("pod", victim, generation);
    HoldView {
        namespace: "n".into(),
        name: hold_name(reason, victim, &victim_uid),
        uid: uid("hold", victim, generation),
        resource_version: "1".into(),
        spec: HoldSpec {
            victim_name: victim.into(),
            victim_uid,
            victim_node: String::new(),
            victim_hash: String::new(),
            reason,
            workload: WorkloadRef::deployment("d", "u"),
            evictor: String::new(),
            tainted_by: None,
            trigger,
            requested_at: Timestamp::UNIX_EPOCH,
            deadline: Timestamp::UNIX_EPOCH,
            grace_period_seconds: None,
        },
        status: HoldStatus::default(),
        created_at: jiff::Timestamp::UNIX_EPOCH,
    }
}

#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a test case has fewer than 60 changes, so their size does not matter"
)]
enum Change {
    Eviction(EvictionView),
    Hold(HoldView),
}

fn changes() -> impl Strategy<Value = Change> {
    let reasons = select(HoldReason::ALL.to_vec());
    let triggers = select(vec![HoldTrigger::Eviction, HoldTrigger::EvictionRequest]);
    prop_oneof![
        (names(), names(), 0..2_u8, any::<bool>()).prop_map(
            |(name, pod, generation, is_responder)| Change::Eviction(eviction(
                name,
                pod,
                generation,
                is_responder
            ))
        ),
        (names(), 0..2_u8, reasons, triggers).prop_map(|(victim, generation, reason, trigger)| {
            Change::Hold(hold(victim, generation, reason, trigger))
        }),
    ]
}

fn change(index: &Index, is_applied: bool, change: Change) {
    let mut sink = IndexSink(index.clone());
    match (is_applied, change) {
        (true, Change::Eviction(view)) => sink.apply(view),
        (false, Change::Eviction(view)) => sink.delete(view),
        (true, Change::Hold(view)) => sink.apply(view),
        (false, Change::Hold(view)) => sink.delete(view),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn deleting_evictions_and_holds_empties_cache(events in proptest::collection::vec((any::<bool>(), changes()), 1..60)) {
        let index = Index::default();
        for (is_applied, event) in &events {
            change(&index, *is_applied, event.clone());
        }
        for (_, event) in events {
            change(&index, false, event);
        }
        prop_assert!(index.is_empty(), "the cache still has entries for deleted objects");
    }
}

#[test]
fn query_finds_pod_holds_and_holds_from_earlier_evictions() {
    let index = Index::default();
    let handover = hold("x", 0, HoldReason::Handover, HoldTrigger::Eviction);
    let busy = hold("x", 0, HoldReason::Busy, HoldTrigger::Eviction);
    let leftover = hold("x", 1, HoldReason::Handover, HoldTrigger::EvictionRequest);
    let unrelated = [
        hold("x", 2, HoldReason::Handover, HoldTrigger::Eviction),
        hold("y", 0, HoldReason::Handover, HoldTrigger::EvictionRequest),
    ];
    for view in unrelated.iter().chain([&handover, &busy, &leftover]) {
        change(&index, true, Change::Hold(view.clone()));
    }
    for (name, is_responder) in [("e", true), ("f", false)] {
        change(
            &index,
            true,
            Change::Eviction(eviction(name, "x", 0, is_responder)),
        );
    }
    index.with_evictions(&PodKey::new("n", "x"), |known| {
        let evictions: Vec<_> = known
            .evictions
            .iter()
            .map(|one| one.object.name.as_str())
            .collect();
        assert_eq!(
            evictions,
            ["e"],
            "Evictions for other responders are not cached"
        );
        let mut expected = [&handover, &busy, &leftover];
        expected.sort_by_key(|hold| &hold.name);
        assert_eq!(known.holds, expected);
    });
}

#[test]
fn eviction_or_hold_change_enqueues_pod() {
    let (index, dirty) = Index::with_dirty_tracking(Vec::new());
    let enqueued = || {
        dirty
            .take_requests()
            .into_iter()
            .map(|key| key.name.to_string())
            .collect::<Vec<_>>()
    };
    let by_drain = Change::Hold(hold("y", 0, HoldReason::Handover, HoldTrigger::Eviction));
    change(&index, true, by_drain.clone());
    assert_eq!(enqueued(), Vec::<String>::new(), "the pod has no Eviction");
    change(&index, true, Change::Eviction(eviction("e", "x", 0, false)));
    assert_eq!(enqueued(), Vec::<String>::new(), "Belay is not a responder");
    change(&index, true, Change::Eviction(eviction("e", "y", 0, true)));
    assert_eq!(enqueued(), ["y"]);
    change(&index, true, by_drain);
    assert_eq!(enqueued(), ["y"]);
    let by_request = Change::Hold(hold(
        "x",
        0,
        HoldReason::Handover,
        HoldTrigger::EvictionRequest,
    ));
    change(&index, true, by_request.clone());
    assert_eq!(
        enqueued(),
        ["x"],
        "a hold that an Eviction triggered enqueues its pod, even without the Eviction"
    );
    IndexSink(index.clone()).replace(Vec::<EvictionView>::new());
    assert_eq!(
        enqueued(),
        ["x", "y"],
        "an empty re-list enqueues every pod with an Eviction or a hold from one"
    );
    index.enqueue_eviction_requests();
    assert_eq!(enqueued(), ["x"]);
    change(&index, false, by_request);
    assert_eq!(enqueued(), ["x"]);
    assert_eq!(dirty.take_requests().len(), 0);
}
