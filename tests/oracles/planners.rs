//! Runs planners with known bugs, to check that the referee finds those bugs and reports nothing else.

use std::cell::RefCell;

use belay_testing::chance::Chance;
use serde_json::{Value, json};

use crate::chance::chance;
use crate::plan;
use crate::referee::{Referee, Verdict};
use belay_oracles::karpenter::Karpenter;
use belay_oracles::snapshots::{FEATURES, Feature, Recipe, Snapshot};

#[test]
fn karpenter_itself_is_right_but_for_volumes_that_are_local_or_gone() {
    const SNAPSHOTS: usize = 150;
    let mut chance = chance();
    let (mut karpenter, mut referee) = (Karpenter::start(), Referee::start());
    let (mut commands, mut refused) = (0, 0);
    for _ in 0..SNAPSHOTS {
        let recipe = Recipe::draw(&mut chance);
        let snapshot = recipe.snapshot();
        let answer = karpenter.decide(&snapshot, 1);
        commands += usize::from(answer.command.is_some());
        let has = |name| recipe.features.iter().any(|feature| feature.name == name);
        match referee.judge(&snapshot, &plan::of_karpenter(&snapshot, &answer)) {
            Verdict::Right => {}
            // Karpenter ignores the location of a local volume (volumetopology.go in Karpenter 1.15).
            Verdict::Refused(why) if why.contains("VolumeBinding") => refused += 1,
            // It also ignores a missing PersistentVolumeClaim.
            Verdict::Refused(why) if why.contains("VolumeRestrictions") && has("missing volumes") => refused += 1,
            other => panic!("{other:?}\n{recipe:?}\n{snapshot}"),
        }
    }
    println!("{commands} of {SNAPSHOTS} snapshots had a command; {refused} would have left a pod pending");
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
        for pool in snapshot.of_mut("NodePool") {
            pool["spec"]["disruption"]["budgets"] = json!([{"nodes": "100%"}]);
        }
    }),
    ("pod disruption budgets", |snapshot| snapshot.objects.retain(|object| object["kind"] != "PodDisruptionBudget")),
    ("zonal volumes", |snapshot| {
        for volume in snapshot.of_mut("PersistentVolume") {
            volume["spec"]["nodeAffinity"] = Value::Null;
        }
    }),
];

#[test]
fn a_planner_that_overlooks_something_is_told_by_a_small_cluster_with_it() {
    let karpenter = RefCell::new(Karpenter::start());
    let mut referee = Referee::start();
    for &(feature, overlook) in FAULTS {
        let planner = |snapshot: &Snapshot| {
            let mut seen = snapshot.clone();
            overlook(&mut seen);
            plan::of_karpenter(snapshot, &karpenter.borrow_mut().decide(&seen, 1))
        };
        let mut chance = chance();
        let others: Vec<&Feature> = FEATURES.iter().filter(|other| other.name != "local volumes").collect();
        let recipes = std::iter::repeat_with(|| {
            let mut features = vec![chance.of(&others)];
            features.extend(FEATURES.iter().filter(|one| one.name == feature));
            Recipe { seed: chance.number(), features }
        });
        let found = referee.hold(&planner, recipes.take(200), 1).1.pop().expect("the bug is found");
        let features: Vec<&str> = found.recipe.features.iter().map(|feature| feature.name).collect();
        assert_eq!(features, [feature]);
        assert!(found.snapshot.of("Node").count() <= 5, "{found}");
    }
}

/// Features that have no effect alone. Karpenter treats local, missing and single-pod volumes like any other volume,
/// there are no preferences to ignore, and terminating StatefulSet pods count like other pods.
const QUIET: [&str; 5] =
    ["local volumes", "missing volumes", "preferences ignored", "stateful sets", "volumes of one pod"];

#[test]
fn each_feature_changes_what_karpenter_does() {
    let mut karpenter = Karpenter::start();
    let mut quiet = Vec::new();
    for feature in FEATURES.iter().filter(|feature| !QUIET.contains(&feature.name)) {
        let mut chance = Chance::of_seed(1);
        let changes = (0..60).any(|_| {
            let mut recipe = Recipe { seed: chance.number(), features: vec![feature] };
            let with = karpenter.decide(&recipe.snapshot(), 1);
            recipe.features.clear();
            with.command != karpenter.decide(&recipe.snapshot(), 1).command
        });
        if !changes {
            quiet.push(feature.name);
        }
    }
    assert!(quiet.is_empty(), "these features have no effect: {quiet:?}");
}
