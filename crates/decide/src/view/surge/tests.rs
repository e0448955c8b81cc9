use super::*;

#[test]
fn a_record_survives_the_annotation_and_a_damaged_one_reads_as_none() {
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
    assert_eq!((record.raised(), record.number()), (4, Some(4)));
    assert_eq!(SurgeRecord { surge: 0, ..record.clone() }.number(), None);
    assert_eq!(parse(Some("{not json")), None);
    assert_eq!(parse(None), None);
    let wrong: [fn(&mut SurgeRecord); 6] = [
        |record| record.original = Some(-9),
        |record| record.original = Some(50_000),
        |record| record.base = -1,
        |record| record.floor = 0,
        |record| record.floor = 4,
        |record| record.surge = -1,
    ];
    for (number, bend) in wrong.into_iter().enumerate() {
        let mut record = record.clone();
        bend(&mut record);
        assert_eq!(parse(Some(&render(&record))), None, "{number}");
    }
}

#[test]
fn a_surge_is_raised_renewed_once_and_put_back_with_its_last_replica() {
    let raised = RaisedField::Replicas.read(Some("replicas.3.3.1.0"), "uid", None).unwrap().grown(2, Vec::new());
    let renewed = raised.renewed(Some(5), 5, 4);
    let less = |record: &SurgeRecord, less| record.lowered(less, Vec::new(), Vec::new());
    let table = [
        (&raised, Stage::RaisedField, Some(5)),
        (&less(&raised, 1), Stage::RaisedField, Some(4)),
        (&less(&raised, 2), Stage::PutBack, Some(3)),
        (&renewed, Stage::Renewed, Some(7)),
        (&renewed.void(), Stage::PutBack, Some(5)),
    ];
    for (record, stage, number) in table {
        assert_eq!((record.stage(), record.number()), (stage, number));
    }
}
