use super::*;

fn clean_tally() -> Tally {
    Tally {
        planned: 2,
        drains: [(Target::Single, 1), (Target::Busy, 1)].into(),
        requests: 9,
        evictions: EvictionCounts { held: 1, ..EvictionCounts::default() },
        ..Tally::default()
    }
}

#[test]
fn run_is_clean_if_complete_and_without_violations() {
    assert!(clean_tally().is_clean());
    assert!(!Tally { planned: 3, ..clean_tally() }.is_clean(), "a drain is missing");
    assert!(!Tally { requests: 0, ..clean_tally() }.is_clean(), "no requests were sent");
    assert!(!Tally { evictions: EvictionCounts::default(), ..clean_tally() }.is_clean(), "nothing was held");
    let many = Tally {
        planned: MIN_DRAINS_WITH_FAULT,
        drains: [(Target::Single, MIN_DRAINS_WITH_FAULT)].into(),
        ..clean_tally()
    };
    assert!(!many.is_clean(), "no fault was injected");
    assert!(Tally { faults: [("leader", 1)].into(), ..many }.is_clean());
    for law in Invariant::ALL {
        let mut broken = clean_tally();
        broken.record_finding(&Finding::new(law, "web", String::new()));
        assert!(!broken.is_clean(), "{law}");
    }
}

#[test]
fn table_has_a_row_per_invariant_and_aligned_columns() {
    let mut tally = clean_tally();
    tally.record_finding(&Finding { times: 3, ..Finding::new(Invariant::LostRequest, "web", String::new()) });
    let table = tally.to_string();
    for law in Invariant::ALL {
        assert!(table.contains(&format!("| **{law}**")), "{table}");
    }
    assert!(table.lines().any(|line| line.starts_with("| **lost requests**") && line.contains("**3**")), "{table}");
    let widths: Vec<usize> = table.lines().map(|line| line.chars().count()).collect();
    assert!(widths.windows(2).all(|pair| pair[0] == pair[1]), "{table}");
}
