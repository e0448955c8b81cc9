use super::*;
use crate::differential::CI_SEEDS;

#[test]
fn first_fifteen_seeds_cover_every_trait() {
    let cases: Vec<Case> = (1..=15).map(Case::generate).collect();
    let workloads = || cases.iter().flat_map(|case| &case.workloads);
    let others = [
        Trait::NeedsDatabaseToStart,
        Trait::NeedsDatabaseToBeReady,
        Trait::HalfAvailable,
        Trait::MaxUnavailable(1),
    ];
    for wanted in OBSTACLES.into_iter().chain(others) {
        assert!(
            workloads().any(|it| it.has(wanted) && !it.has(Trait::Unprotected)),
            "{wanted:?}"
        );
    }
    assert!(workloads().any(|it| it.has(Trait::Pinned)));
    for concurrent in [1, 2] {
        assert!(
            cases.iter().any(|case| case.steps[0].len() == concurrent),
            "{concurrent} nodes at a time"
        );
    }
}

#[test]
fn generated_upgrade_drains_every_node_of_a_small_cluster() {
    for case in (1..=200).map(Case::generate) {
        assert!(
            (4..=6).contains(&case.nodes.len()) && (5..=10).contains(&case.workloads.len()),
            "{case:?}"
        );
        assert_eq!(
            case.steps.concat(),
            (0..case.nodes.len()).collect::<Vec<_>>(),
            "{case:?}"
        );
    }
}

#[test]
fn seeds_of_ci_have_a_pinned_database_on_the_node_of_its_client() {
    for case in CI_SEEDS.map(Case::generate) {
        let (database, client) = (&case.workloads[0], &case.workloads[1]);
        assert!(
            database.has(Trait::Pinned) && database.nodes == client.nodes,
            "{case:?}"
        );
    }
}
