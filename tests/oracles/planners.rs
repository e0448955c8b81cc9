//! Runs planners with known bugs, to check that the referee finds those bugs and reports nothing else.

use std::cell::RefCell;

use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use crate::chance::chance;
use crate::plan;
use crate::referee::{Referee, Verdict};
use belay_oracles::karpenter::Karpenter;
use belay_oracles::snapshots::{FEATURES, Feature, Recipe, Snapshot};

#[test]
fn karpenter_passes_except_for_local_or_missing_volumes() {
    const SNAPSHOTS: usize = 150;
    let mut chance = chance();
    let (mut karpenter, mut referee) = (Karpenter::start(), Referee::start());
    let (mut commands, mut refused) = (0, 0);
    for _ in 0..SNAPSHOTS {
        let recipe = Recipe::draw(&mut chance);
        let snapshot = recipe.snapshot();
        let answer = karpenter.decide(&snapshot, 1);
        commands += usize::from(answer.command.is_some());
        let has_feature = |name| recipe.features.iter().any(|feature| feature.name == name);
        match referee.judge(&snapshot, &plan::from_karpenter(&snapshot, &answer)) {
            Verdict::Right => {}
            // Karpenter ignores the location of a local volume (volumetopology.go in Karpenter 1.15).
            Verdict::Refused(reason) if reason.contains("VolumeBinding") => refused += 1,
            // It also ignores a missing PersistentVolumeClaim.
            Verdict::Refused(reason)
                if reason.contains("VolumeRestrictions") && has_feature("missing volumes") =>
            {
                refused += 1;
            }
            other => panic!("{other:?}\n{recipe:?}\n{snapshot}"),
        }
    }
    println!(
        "{commands} of {SNAPSHOTS} snapshots had a command; {refused} would have left a pod pending"
    );
    assert!(commands * 3 > SNAPSHOTS, "{commands} commands");
    assert!((1..SNAPSHOTS / 10).contains(&refused), "{refused} refused");
}

/// A feature, and a change that hides it from the planner.
type Fault = (&'static str, fn(&mut Snapshot));

const FAULTS: &[Fault] = &[
    ("taints", |snapshot| {
        for object in &mut snapshot.objects {
            object["spec"]["taints"] = Value::Null;
        }
    }),
    ("budgets", |snapshot| {
        for pool in snapshot.of_kind_mut("NodePool") {
            pool["spec"]["disruption"]["budgets"] = json!([{"nodes": "100%"}]);
        }
    }),
    ("pod disruption budgets", |snapshot| {
        snapshot
            .objects
            .retain(|object| object["kind"] != "PodDisruptionBudget");
    }),
    ("zonal volumes", |snapshot| {
        for volume in snapshot.of_kind_mut("PersistentVolume") {
            volume["spec"]["nodeAffinity"] = Value::Null;
        }
    }),
];

#[test]
fn planner_bug_is_found_and_shrunk_to_small_cluster() {
    let karpenter = RefCell::new(Karpenter::start());
    let mut referee = Referee::start();
    for &(feature, hide_feature) in FAULTS {
        let planner = |snapshot: &Snapshot| {
            let mut visible = snapshot.clone();
            hide_feature(&mut visible);
            plan::from_karpenter(snapshot, &karpenter.borrow_mut().decide(&visible, 1))
        };
        let mut chance = chance();
        let others: Vec<&Feature> = FEATURES
            .iter()
            .filter(|other| other.name != "local volumes")
            .collect();
        let recipes = std::iter::repeat_with(|| {
            let mut features = vec![chance.choose(&others)];
            features.extend(
                FEATURES
                    .iter()
                    .filter(|candidate| candidate.name == feature),
            );
            Recipe {
                seed: chance.next_u64(),
                features,
            }
        });
        let disagreement = referee
            .check_planner(&planner, recipes.take(200), 1)
            .1
            .pop()
            .expect("the bug is found");
        let features: Vec<&str> = disagreement
            .recipe
            .features
            .iter()
            .map(|feature| feature.name)
            .collect();
        assert_eq!(features, [feature]);
        assert!(
            disagreement.snapshot.of_kind("Node").count() <= 5,
            "{disagreement}"
        );
    }
}

/// Features that have no effect alone. Karpenter treats local, missing and single-pod volumes like any other volume,
/// there are no preferences to ignore, and terminating StatefulSet pods count like other pods.
const NO_EFFECT_ALONE: [&str; 5] = [
    "local volumes",
    "missing volumes",
    "preferences ignored",
    "stateful sets",
    "volumes of one pod",
];

#[test]
fn each_feature_affects_karpenter_decision() {
    let mut karpenter = Karpenter::start();
    let mut ineffective = Vec::new();
    for feature in FEATURES
        .iter()
        .filter(|feature| !NO_EFFECT_ALONE.contains(&feature.name))
    {
        let mut chance = SeededRng::from_seed(1);
        let changes_decision = (0..60).any(|_| {
            let mut recipe = Recipe {
                seed: chance.next_u64(),
                features: vec![feature],
            };
            let with_feature = karpenter.decide(&recipe.snapshot(), 1);
            recipe.features.clear();
            with_feature.command != karpenter.decide(&recipe.snapshot(), 1).command
        });
        if !changes_decision {
            ineffective.push(feature.name);
        }
    }
    assert!(
        ineffective.is_empty(),
        "these features have no effect: {ineffective:?}"
    );
}
