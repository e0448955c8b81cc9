use super::*;

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

fn read(status: &EvictionHoldStatus) -> (Option<Timestamp>, Option<Timestamp>) {
    let read = to_status(status);
    (read.write_rejected_at, read.node_removal_canceled_at)
}

#[test]
fn conditions_round_trip() {
    for (rejected, canceled) in [
        (None, None),
        (Some(at(5)), None),
        (None, Some(at(7))),
        (Some(at(5)), Some(at(7))),
    ] {
        let status = HoldStatus {
            write_rejected_at: rejected,
            node_removal_canceled_at: canceled,
            ..HoldStatus::default()
        };
        let conditions = from_status(&status);
        assert!(
            conditions
                .iter()
                .all(|condition| !condition.reason.is_empty()),
            "{conditions:?}"
        );
        let stored = EvictionHoldStatus {
            phase: Some(HoldPhase::Active),
            conditions,
            ..EvictionHoldStatus::default()
        };
        assert_eq!(read(&stored), (rejected, canceled));
    }
}

#[test]
fn reason_to_wait_round_trips() {
    for expected in WaitReason::ALL
        .map(|reason| {
            Some(HoldWait {
                reason,
                since: at(5),
            })
        })
        .into_iter()
        .chain([None])
    {
        let conditions = from_status(&HoldStatus {
            wait: expected,
            ..HoldStatus::default()
        });
        assert_eq!(
            wait(&EvictionHoldStatus {
                conditions,
                ..EvictionHoldStatus::default()
            }),
            expected
        );
    }
}
