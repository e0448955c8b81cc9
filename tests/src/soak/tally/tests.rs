use super::*;

fn whole() -> Tally {
    Tally {
        planned: 2,
        drains: [(Target::Single, 1), (Target::Busy, 1)].into(),
        requests: 9,
        evictions: Evictions { held: 1, ..Evictions::default() },
        ..Tally::default()
    }
}

#[test]
fn a_run_is_clean_when_all_was_done_and_nothing_broken() {
    assert!(whole().is_clean());
    assert!(!Tally { planned: 3, ..whole() }.is_clean(), "a drain is missing");
    assert!(!Tally { requests: 0, ..whole() }.is_clean(), "no requests were sent");
    assert!(!Tally { evictions: Evictions::default(), ..whole() }.is_clean(), "nothing was held");
    let many = Tally { planned: STRUCK, drains: [(Target::Single, STRUCK)].into(), ..whole() };
    assert!(!many.is_clean(), "no fault was injected");
    assert!(Tally { faults: [("leader", 1)].into(), ..many }.is_clean());
    for law in Law::ALL {
        let mut broken = whole();
        broken.found(&Finding::of(law, "web", String::new()));
        assert!(!broken.is_clean(), "{law}");
    }
}

#[test]
fn the_table_has_a_row_for_each_law_and_even_columns() {
    let mut tally = whole();
    tally.found(&Finding { times: 3, ..Finding::of(Law::LostRequest, "web", String::new()) });
    let table = tally.to_string();
    for law in Law::ALL {
        assert!(table.contains(&format!("| **{law}**")), "{table}");
    }
    assert!(table.lines().any(|line| line.starts_with("| **lost requests**") && line.contains("**3**")), "{table}");
    let widths: Vec<usize> = table.lines().map(|line| line.chars().count()).collect();
    assert!(widths.windows(2).all(|pair| pair[0] == pair[1]), "{table}");
}
