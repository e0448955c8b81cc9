use super::*;

#[test]
fn thresholds_are_reached_after_the_time_they_stand_for() {
    let probe =
        Probe { period_seconds: Some(1), failure_threshold: Some(2), success_threshold: Some(2), ..Probe::default() };
    let mut tally = Tally::new(&probe);
    let quick: Vec<Option<bool>> = (0..20).map(|_| tally.note(false)).collect();
    assert_eq!(quick.iter().filter(|verdict| verdict.is_none()).count(), 19, "20 quick ones are two periods");
    assert_eq!(quick.last(), Some(&Some(false)));
    assert_eq!(tally.pause(), FIRST_PERIOD);
    let answers = [true, true, false, true, false, false, false, true, true];
    let verdicts = answers.map(|good| tally.note(good));
    let no = Some(false);
    assert_eq!(verdicts, [None, Some(true), None, None, None, no, no, None, Some(true)]);
    assert_eq!(tally.pause(), Duration::from_secs(1));
}
