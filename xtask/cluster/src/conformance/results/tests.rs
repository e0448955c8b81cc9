use super::*;

#[test]
fn handovers_have_limits_and_baseline_must_show_an_outage() {
    for (handover, has_pre_stop, failed, passes) in [
        (Some("Restart"), false, 2, true),
        (Some("Restart"), false, 3, false),
        (Some("Scale"), true, 0, true),
        (Some("Scale"), true, 1, false),
        (None, false, 200, true),
        (None, false, 2, false),
        (None, true, 0, true),
        (None, true, 100, true),
    ] {
        let (case, counts) = (
            Case {
                handover,
                has_pre_stop,
            },
            Counts { total: 500, failed },
        );
        let hold_outcome = handover.map(|_| "HandedOver".to_owned());
        let mut measurement = Measurement {
            case,
            counts,
            rate: 50.0,
            drain_time: Duration::ZERO,
            hold_outcome,
        };
        assert_eq!(
            measurement.failure().is_none(),
            passes,
            "{case}: {failed} failed"
        );
        measurement.hold_outcome = Some("Expired".to_owned());
        assert!(measurement.failure().is_some(), "{case}: the hold expired");
    }
}
