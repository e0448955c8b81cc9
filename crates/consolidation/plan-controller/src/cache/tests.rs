use serde_json::json;

use super::*;

#[test]
fn unrelated_change_to_an_unreadable_object_does_not_cause_a_plan() {
    let (changes, count) = watch::channel(0);
    let objects = Objects::new(changes);
    for version in ["9", "10"] {
        let condition = json!({"type": "Ready", "status": "True", "lastTransitionTime": "9999-12-31T23:59:59Z"});
        let pool = json!({"metadata": {"name": "ci", "resourceVersion": version}, "status": {"conditions": [condition]}});
        let entry = entry(
            &objects,
            Kind::NodePool,
            &serde_json::from_value(pool).unwrap(),
        );
        assert!(entry.object().is_err());
        objects.sink(Kind::NodePool).apply(entry);
    }
    assert_eq!(*count.borrow(), 1);
}

#[test]
fn prices_expire_an_hour_after_the_last_scrape() {
    let (mut last, start) = (LastPrices::default(), Instant::now());
    let (prices, failure): (Scrape, Scrape) = (
        Ok(Some(KarpenterMetrics::default())),
        Err("timed out".to_owned()),
    );
    let table = [
        (0, &failure, &failure),
        (5, &prices, &prices),
        (10, &Ok(None), &prices),
        (65, &failure, &prices),
        (66, &failure, &failure),
    ];
    for (minute, scrape, expected) in table {
        assert_eq!(
            last.update(scrape.clone(), start + Duration::from_mins(minute)),
            *expected,
            "{minute}"
        );
    }
}
