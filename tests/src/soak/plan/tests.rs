use std::collections::BTreeSet;

use strum::IntoEnumIterator as _;

use super::*;

#[test]
fn plan_is_determined_by_its_seed() {
    assert_eq!(scenes(7, 95), scenes(7, 95));
    assert_ne!(scenes(7, 95), scenes(8, 95));
    let faults = |seed| Faults::from_seed(seed).take(50).collect::<Vec<_>>();
    assert_eq!(faults(7), faults(7));
    assert_ne!(faults(7), faults(8));
}

#[test]
fn plan_has_the_requested_drains_and_extends_shorter_plans() {
    for drains in [0, 1, 4, 5, 6, 1000] {
        let count: usize = scenes(1, drains)
            .iter()
            .map(|scene| scene.drains.len())
            .sum();
        assert_eq!(count, drains);
    }
    let (short, long) = (scenes(1, 20), scenes(1, 1000));
    assert_eq!(short, long[..4]);
}

#[test]
fn a_long_plan_has_every_target_and_every_fault() {
    let scenes = scenes(1, 200);
    let targets: BTreeSet<_> = scenes
        .iter()
        .flat_map(|scene| &scene.drains)
        .map(|drain| drain.target)
        .collect();
    assert_eq!(targets, Target::iter().collect());
    let setbacks: BTreeSet<_> = scenes
        .iter()
        .flat_map(|scene| &scene.drains)
        .filter_map(|drain| drain.setback)
        .collect();
    assert_eq!(setbacks.len(), 6, "{setbacks:?}");
    let has_late_drain = |scene: &&Scene| {
        scene
            .drains
            .iter()
            .any(|drain| drain.target == Target::Late)
    };
    assert!(
        scenes.iter().filter(has_late_drain).all(|scene| scene.late),
        "a drain targets a workload that does not exist"
    );
    let faults: BTreeSet<_> = Faults::from_seed(1)
        .take(200)
        .map(|fault| fault.kind.label())
        .collect();
    assert_eq!(faults.len(), 10, "{faults:?}");
}
