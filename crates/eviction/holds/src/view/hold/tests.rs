use super::HoldReason::{Busy, Handover, Retire};
use super::*;

#[test]
fn hold_name_is_valid_and_differs_by_uid() {
    let handover_name = hold_name(Handover, "web-7d9f", "371e4411-cf51-4018-ae12-4ddcc4b2a6c5");
    assert_eq!(handover_name, "web-7d9f-371e4411");
    assert_eq!(
        hold_name(Busy, "web-7d9f", "371e4411-cf51"),
        "web-7d9f-371e4411-busy"
    );
    assert_ne!(
        handover_name,
        hold_name(Handover, "web-7d9f", "471e4411-cf51-4018-ae12-4ddcc4b2a6c5")
    );
    let long = hold_name(Retire, &"x".repeat(253), "371e4411-cf51");
    assert_eq!(long.len(), 253);
    let dotted = format!("{}.{}", "x".repeat(MAX_NAME_PREFIX - 1), "y".repeat(16));
    assert!(
        !hold_name(Handover, &dotted, "371e4411").contains(".-"),
        "no label of a name may end in a dot"
    );
}

#[test]
fn phases_only_go_forward() {
    assert!(
        Phase::Pending < Phase::Active
            && Phase::Active < Phase::Released
            && Phase::Released < Phase::Completed
    );
    assert!(
        !Phase::Active.is_released()
            && Phase::Released.is_released()
            && Phase::Completed.is_released()
    );
}
