use strum::IntoEnumIterator as _;

use super::*;

fn clean_tally() -> Tally {
    Tally {
        planned: 2,
        drains: [(Target::Single, 1), (Target::Busy, 1)].into(),
        requests: 9,
        evictions: EvictionCounts {
            held: 1,
            ..EvictionCounts::default()
        },
        ..Tally::default()
    }
}

#[test]
fn run_is_clean_if_complete_and_without_violations() {
    assert!(clean_tally().is_clean());
    assert!(
        !Tally {
            planned: 3,
            ..clean_tally()
        }
        .is_clean(),
        "a drain is missing"
    );
    assert!(
        !Tally {
            requests: 0,
            ..clean_tally()
        }
        .is_clean(),
        "no requests were sent"
    );
    assert!(
        !Tally {
            evictions: EvictionCounts::default(),
            ..clean_tally()
        }
        .is_clean(),
        "nothing was held"
    );
    let long_run = Tally {
        planned: MIN_DRAINS_WITH_FAULT,
        drains: [(Target::Single, MIN_DRAINS_WITH_FAULT)].into(),
        ..clean_tally()
    };
    assert!(!long_run.is_clean(), "no fault was injected");
    assert!(
        Tally {
            faults: [("leader", 1)].into(),
            ..long_run
        }
        .is_clean()
    );
    for invariant in Invariant::iter() {
        let mut violated = clean_tally();
        violated.record_finding(&Finding::new(invariant, "web", String::new()));
        assert!(!violated.is_clean(), "{invariant}");
    }
}

#[test]
fn table_has_a_row_per_invariant_and_aligned_columns() {
    let mut tally = clean_tally();
    tally.record_finding(&Finding {
        times: 3,
        ..Finding::new(Invariant::LostRequest, "web", String::new())
    });
    let table = tally.to_string();
    for invariant in Invariant::iter() {
        assert!(table.contains(&format!("| **{invariant}**")), "{table}");
    }
    assert!(
        table
            .lines()
            .any(|line| line.starts_with("| **lost requests**") && line.contains("**3**")),
        "{table}"
    );
    let widths: Vec<usize> = table.lines().map(|line| line.chars().count()).collect();
    assert!(widths.windows(2).all(|pair| pair[0] == pair[1]), "{table}");
}
