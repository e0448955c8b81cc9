use super::*;

#[test]
fn initial_period_does_not_shorten_the_failure_threshold() {
    let probe = Probe {
        period_seconds: Some(1),
        failure_threshold: Some(2),
        success_threshold: Some(2),
        ..Probe::default()
    };
    let mut tally = Tally::new(&probe);
    let initial_verdicts: Vec<Option<bool>> = (0..20).map(|_| tally.record(false)).collect();
    assert_eq!(
        initial_verdicts
            .iter()
            .filter(|verdict| verdict.is_none())
            .count(),
        19,
        "two periods are 20 initial probes"
    );
    assert_eq!(initial_verdicts.last(), Some(&Some(false)));
    assert_eq!(tally.pause(), INITIAL_PERIOD);
    let outcomes = [true, true, false, true, false, false, false, true, true];
    let verdicts = outcomes.map(|succeeded| tally.record(succeeded));
    let failed = Some(false);
    assert_eq!(
        verdicts,
        [
            None,
            Some(true),
            None,
            None,
            None,
            failed,
            failed,
            None,
            Some(true)
        ]
    );
    assert_eq!(tally.pause(), Duration::from_secs(1));
}
