use super::*;

fn record(victim: &str) -> HandoverRecord {
    HandoverRecord {
        victim: victim.into(),
        requested_at: Timestamp::UNIX_EPOCH,
        deadline: Timestamp::UNIX_EPOCH,
        restarted_at: Timestamp::UNIX_EPOCH,
        from: None,
        to: "a".into(),
        revision: None,
        second_try: false,
        rolled_back: false,
    }
}

#[test]
fn slots_alternate_between_two_values() {
    let mut slot = None;
    let mut slots = Vec::new();
    for _ in 0..4 {
        slot = Some(next_slot(slot));
        slots.extend(slot);
    }
    assert_eq!(slots, ["a", "b", "a", "b"]);
    assert_eq!(next_slot(Some("written by hand")), "a");
}

#[test]
fn records_round_trip_and_invalid_json_is_empty() {
    let records = vec![
        record("one"),
        HandoverRecord {
            rolled_back: true,
            from: Some("b".into()),
            ..record("two")
        },
    ];
    assert_eq!(parse(Some(&render(&records))), records);
    assert_eq!(parse(Some("{not json")), []);
    assert_eq!(parse(None), []);
}

#[test]
fn records_are_unique_per_pod_and_limited_to_the_newest() {
    let mut records = Vec::new();
    for index in 0..25 {
        records = with_record(&records, record(&format!("victim-{index}")));
        records = with_record(&records, record(&format!("victim-{index}")));
    }
    assert_eq!(records.len(), MAX_RECORDS);
    assert_eq!(
        records.first().map(|record| record.victim.as_str()),
        Some("victim-15")
    );
    assert_eq!(
        records.last().map(|record| record.victim.as_str()),
        Some("victim-24")
    );
}
