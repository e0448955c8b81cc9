use std::process::Command;

use super::*;

#[test]
fn stat_has_the_times_of_the_process_and_of_its_finished_children() {
    let stat = Stat::parse("9 (a) b) Z 7 9 9 0 -1 4194560 100 200 0 0 1 20 300 4000 20 0 1 0 5");
    assert_eq!(
        stat,
        Some(Stat {
            has_exited: true,
            parent: 7,
            ticks: 4321
        })
    );
}

#[test]
fn tree_includes_only_descendants() {
    let processes = [
        (1, 0, 1),
        (2, 1, 20),
        (3, 2, 300),
        (4, 3, 4000),
        (5, 1, 50_000),
    ];
    let processes = processes.map(|(pid, parent, ticks)| {
        (
            pid,
            Stat {
                has_exited: false,
                parent,
                ticks,
            },
        )
    });
    assert_eq!(tree_ticks(&processes.into(), 2), 4320);
}

#[test]
fn time_of_a_grandchild_is_measured() {
    // The inner shell runs until it has used ten ticks in user mode.
    let spin = "until read -r _ _ _ _ _ _ _ _ _ _ _ _ _ ticks _ < /proc/$$/stat && [ $ticks -ge 10 ]; do :; done";
    let mut child = Command::new("sh")
        .args(["-c", r#"sh -c "$0"; exit 3"#, spin])
        .spawn()
        .unwrap();
    let time = measure_until_exit(&child);
    assert_eq!(child.wait().unwrap().code(), Some(3));
    assert!(time >= TICK * 10, "{time:?}");
}

#[test]
fn low_priority_time_is_not_busy() {
    let ticks = MachineTicks::parse("cpu  1 20 300 4000 50000 2 3 4 0 0\ncpu0 1 2 3");
    assert_eq!(
        ticks,
        Some(MachineTicks {
            busy: 310,
            total: 54_330
        })
    );
}

#[test]
fn capacity_needs_a_whole_window_below_the_limit() {
    let (mut meter, start) = (Meter::default(), Instant::now());
    let is_available = |meter: &mut Meter, seconds: u64, busy| {
        meter.is_available_at(
            start + Duration::from_secs(seconds),
            MachineTicks {
                busy,
                total: seconds * 100,
            },
        )
    };
    for (seconds, busy, expected) in [
        (0, 0, false),
        (5, 0, false),
        (10, 500, true),
        (15, 750, false),
        (20, 750, true),
    ] {
        assert_eq!(
            is_available(&mut meter, seconds, busy),
            expected,
            "after {seconds} s"
        );
    }
    meter.job_started();
    assert!(!is_available(&mut meter, 21, 750));
}
