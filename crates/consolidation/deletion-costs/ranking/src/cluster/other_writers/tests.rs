use super::*;
use belay_testing::{START, after};

const PERIOD: SignedDuration = SignedDuration::from_mins(10);

fn foreign_write<'a>(pod: &'a str, set: &'a str) -> ForeignWrite<'a> {
    ForeignWrite {
        pod,
        node: Some("n1"),
        set,
        replaced_ours: true,
    }
}

fn record_writes(
    other_writers: &mut OtherWriters,
    writes: &[ForeignWrite<'_>],
    seconds: i64,
) -> Vec<Scope> {
    let pause_changes = writes
        .iter()
        .flat_map(|write| other_writers.note(*write, PERIOD, after(seconds)));
    pause_changes.map(|change| change.scope).collect()
}

/// Records the writes, with the last one 20 seconds after the others.
fn record_in_two_bursts(
    other_writers: &mut OtherWriters,
    writes: &[ForeignWrite<'_>],
    seconds: i64,
) -> Vec<Scope> {
    let (last, first) = writes.split_last().expect("there is at least one write");
    assert_eq!(record_writes(other_writers, first, seconds - 20), []);
    record_writes(other_writers, std::slice::from_ref(last), seconds)
}

#[test]
fn single_burst_is_a_manual_edit_regardless_of_size() {
    let names: Vec<String> = (0..300).map(|index| format!("pod-{index}")).collect();
    // Period, seconds between writes, and the number of writes after which a controller is detected.
    let ten_minutes = SignedDuration::from_mins(10);
    let table = [
        (ten_minutes, 0.0, None),
        (ten_minutes, 0.2, None),
        (ten_minutes, 1.0, Some(61)),
        (ten_minutes, 9.0, Some(8)),
        (ten_minutes, 10.0, Some(3)),
        (ten_minutes, 60.0, Some(3)),
        (SignedDuration::from_secs(1), 0.25, Some(3)),
        (SignedDuration::from_secs(1), 0.001, None),
    ];
    for (period, gap, expected) in table {
        let mut other_writers = OtherWriters::default();
        let detected_at = names.iter().enumerate().position(|(index, pod)| {
            let now = START + SignedDuration::from_secs_f64(index as f64 * gap);
            other_writers.expire(period, now);
            !other_writers
                .note(foreign_write(pod, "web"), period, now)
                .is_empty()
        });
        assert_eq!(
            detected_at.map(|index| index + 1),
            expected,
            "{period:?}, {gap}"
        );
    }
}

#[test]
fn single_burst_across_workloads_pauses_the_node() {
    let writes = [
        foreign_write("a", "web"),
        foreign_write("b", "web"),
        foreign_write("c", "api"),
    ];
    assert_eq!(
        record_writes(&mut OtherWriters::default(), &writes, 0),
        [Scope::Node("n1".into())]
    );
}

#[test]
fn rewrite_of_foreign_value_counts_as_second_burst() {
    let three_writes = [
        foreign_write("a", "web"),
        foreign_write("b", "web"),
        foreign_write("c", "web"),
    ];
    let rewrite = |pod| ForeignWrite {
        replaced_ours: false,
        ..foreign_write(pod, "web")
    };
    let mut other_writers = OtherWriters::default();
    assert_eq!(record_writes(&mut other_writers, &three_writes, 0), []);
    assert_eq!(
        record_writes(&mut other_writers, &[rewrite("a")], 9),
        [],
        "a write after 9 seconds is in the same burst"
    );
    assert_eq!(
        record_writes(&mut other_writers, &[rewrite("a")], 60),
        [Scope::Set("web".into())]
    );
    // Two edits far apart.
    let mut other_writers = OtherWriters::default();
    assert_eq!(record_writes(&mut other_writers, &three_writes, 0), []);
    other_writers.expire(PERIOD, after(600));
    assert_eq!(record_writes(&mut other_writers, &[rewrite("a")], 600), []);
    assert!(other_writers.writes.is_empty());
}

#[test]
fn clock_set_back_does_not_extend_pause() {
    let mut other_writers = OtherWriters::default();
    let three_writes = [
        foreign_write("a", "web"),
        foreign_write("b", "web"),
        foreign_write("c", "web"),
    ];
    assert_eq!(
        record_in_two_bursts(&mut other_writers, &three_writes, 50_000).len(),
        1
    );
    assert_eq!(other_writers.expire(PERIOD, after(0)), []);
    assert_eq!(other_writers.next_expiry(), Some(after(600)));
    assert_eq!(other_writers.expire(PERIOD, after(600)).len(), 1);
    // An expired pause is not remembered for longer either.
    other_writers.expire(PERIOD, after(-50_000));
    other_writers.expire(PERIOD, after(-50_000 + 1200));
    assert!(other_writers.pauses.is_empty());
    // Writes far in the future are ignored, but those timestamped slightly ahead by another thread count.
    for (ahead, expected) in [(50_000, 0), (1, 1)] {
        let mut other_writers = OtherWriters::default();
        assert_eq!(
            record_writes(&mut other_writers, &three_writes[..2], ahead),
            []
        );
        assert_eq!(other_writers.expire(PERIOD, after(0)), []);
        assert_eq!(record_writes(&mut other_writers, &three_writes[2..], 0), []);
        assert_eq!(
            record_writes(&mut other_writers, &three_writes[2..], 60).len(),
            expected,
            "{ahead}"
        );
    }
}

#[test]
fn three_pods_indicate_a_controller_but_two_do_not() {
    let node = Scope::Node("n1".into());
    let table: &[(&str, &[ForeignWrite<'_>], Vec<Scope>)] = &[
        (
            "two pods",
            &[foreign_write("a", "web"), foreign_write("b", "api")],
            vec![],
        ),
        (
            "one pod written five times",
            &[foreign_write("a", "web"); 5],
            vec![],
        ),
        (
            "three pods of one set pause the set",
            &[
                foreign_write("a", "web"),
                foreign_write("b", "web"),
                foreign_write("c", "web"),
            ],
            vec![Scope::Set("web".into())],
        ),
        (
            "three pods of several sets pause the node",
            &[
                foreign_write("a", "web"),
                foreign_write("b", "web"),
                foreign_write("c", "api"),
            ],
            vec![node.clone()],
        ),
        (
            "foreign values that were never Belay's",
            &[
                ForeignWrite {
                    replaced_ours: false,
                    ..foreign_write("a", "web")
                },
                ForeignWrite {
                    replaced_ours: false,
                    ..foreign_write("b", "web")
                },
                ForeignWrite {
                    replaced_ours: false,
                    ..foreign_write("c", "api")
                },
            ],
            vec![],
        ),
    ];
    for (name, writes, expected) in table {
        assert_eq!(
            record_in_two_bursts(&mut OtherWriters::default(), writes, 0),
            *expected,
            "{name}"
        );
    }
}

#[test]
fn edits_far_apart_do_not_add_up() {
    let mut other_writers = OtherWriters::default();
    for (index, pod) in ["a", "b", "c", "d"].into_iter().enumerate() {
        assert!(
            record_writes(
                &mut other_writers,
                &[foreign_write(pod, "web")],
                index as i64 * 400
            )
            .is_empty(),
            "{pod}"
        );
    }
}

#[test]
fn pause_expires_after_last_write_and_doubles() {
    let mut other_writers = OtherWriters::default();
    let web = Scope::Set("web".into());
    let three_writes = [
        foreign_write("a", "web"),
        foreign_write("b", "web"),
        foreign_write("c", "web"),
    ];
    assert_eq!(
        record_in_two_bursts(&mut other_writers, &three_writes, 0),
        std::slice::from_ref(&web)
    );
    assert_eq!(other_writers.count(), (0, 1));
    // The other controller writes again, this time not over Belay's value.
    record_writes(
        &mut other_writers,
        &[ForeignWrite {
            replaced_ours: false,
            ..foreign_write("d", "web")
        }],
        300,
    );
    assert!(other_writers.expire(PERIOD, after(600)).is_empty());
    assert_eq!(other_writers.next_expiry(), Some(after(900)));
    assert_eq!(
        other_writers.expire(PERIOD, after(900)),
        [PauseChange {
            scope: web.clone(),
            until: None
        }]
    );
    assert!(
        !other_writers.is_paused(&web) && other_writers.expire(PERIOD, after(901)).is_empty(),
        "reported once"
    );
    // The other controller is still active, so the pause doubles.
    assert_eq!(
        record_in_two_bursts(&mut other_writers, &three_writes, 1000),
        std::slice::from_ref(&web)
    );
    assert!(other_writers.expire(PERIOD, after(2199)).is_empty());
    assert_eq!(other_writers.expire(PERIOD, after(2200)).len(), 1);
    // After a quiet time as long as the next pause, the scope is forgotten.
    other_writers.expire(PERIOD, after(2200 + 2400));
    assert!(other_writers.pauses.is_empty() && other_writers.writes.is_empty());
}

#[test]
fn pause_length_is_capped() {
    let mut other_writers = OtherWriters::default();
    let mut now = START;
    for _ in 0..20 {
        for pod in ["a", "b", "c"] {
            now += BURST_GAP;
            other_writers.note(foreign_write(pod, "web"), PERIOD, now);
        }
        let until = other_writers.next_expiry().expect("Belay is paused");
        assert!(until.duration_since(now) <= SignedDuration::from_hours(11));
        now = until;
        assert_eq!(other_writers.expire(PERIOD, now).len(), 1);
    }
}
