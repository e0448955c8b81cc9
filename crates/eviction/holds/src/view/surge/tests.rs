use super::*;

#[test]
fn record_round_trips_and_invalid_record_is_none() {
    let record = SurgeRecord {
        workload: "uid".into(),
        original: None,
        base: 3,
        floor: 2,
        surge: 1,
        awaited: vec!["another".into()],
        released: vec!["victim".into()],
        since: Timestamp::UNIX_EPOCH,
        revision: Some(2),
        renewed: true,
    };
    assert_eq!(parse(Some(&render(&record))), Some(record.clone()));
    assert_eq!((record.raised(), record.field_value()), (4, Some(4)));
    assert_eq!(
        SurgeRecord {
            surge: 0,
            ..record.clone()
        }
        .field_value(),
        None
    );
    assert_eq!(parse(Some("{not json")), None);
    assert_eq!(parse(None), None);
    let corruptions: [fn(&mut SurgeRecord); 6] = [
        |record| record.original = Some(-9),
        |record| record.original = Some(50_000),
        |record| record.base = -1,
        |record| record.floor = 0,
        |record| record.floor = 4,
        |record| record.surge = -1,
    ];
    for (index, corrupt) in corruptions.into_iter().enumerate() {
        let mut record = record.clone();
        corrupt(&mut record);
        assert_eq!(parse(Some(&render(&record))), None, "{index}");
    }
}

#[test]
fn surge_is_raised_renewed_and_restored() {
    let raised = RaisedField::Replicas
        .parse_label(Some("replicas.3.3.1.0"), "uid", None)
        .unwrap()
        .grown(2, Vec::new());
    let renewed = raised.renewed(Some(5), 5, 4);
    let lowered_by = |record: &SurgeRecord, less| record.lowered(less, Vec::new(), Vec::new());
    let table = [
        (&raised, Some(5)),
        (&lowered_by(&raised, 1), Some(4)),
        (&lowered_by(&raised, 2), Some(3)),
        (&renewed, Some(7)),
        (&renewed.cleared(), Some(5)),
    ];
    for (record, field_value) in table {
        assert_eq!(record.field_value(), field_value);
    }

    assert!(raised.is_raised() && !raised.renewed);
    assert!(renewed.is_raised() && renewed.renewed);
    assert!(!lowered_by(&raised, 2).is_raised() && !renewed.cleared().is_raised());
}
