//! Compares the target with the optimum that an exhaustive search finds in small clusters.

use belay_objects::Quantity;
use belay_plan::{HourlyPrice, PlanOptions};
use belay_scheduler::scheduler::Search;
use belay_scheduler::testing::Scene;
use proptest::prelude::*;
use serde_json::json;

use super::{pool, run, run_with};
use crate::testing::runner;

/// Prices are integers with this many units per dollar, which is the precision of the report.
const UNITS_PER_DOLLAR: f64 = 10_000.0;

struct Machine {
    name: &'static str,
    cores: i64,
    gibibytes: i64,
    price: i64,
}

/// Each type is the cheapest for some set of pods.
static MACHINES: [Machine; 3] = [
    Machine {
        name: "m2",
        cores: 2,
        gibibytes: 8,
        price: 960,
    },
    Machine {
        name: "c4",
        cores: 4,
        gibibytes: 8,
        price: 1_530,
    },
    Machine {
        name: "m8",
        cores: 8,
        gibibytes: 32,
        price: 3_400,
    },
];

#[derive(Clone, Copy, Debug)]
struct Pod {
    millicores: i64,
    mebibytes: i64,
}

/// A set of pods is a bit mask of indexes into `pods`.
#[derive(Debug)]
struct Case {
    pods: Vec<Pod>,
    /// Each node's index into [`MACHINES`], and its set of pods.
    nodes: Vec<(usize, usize)>,
}

/// Returns all subsets of a set, including the empty set and the set itself.
fn subsets(set: usize) -> impl Iterator<Item = usize> {
    std::iter::successors(Some(set), move |subset| {
        subset.checked_sub(1).map(|smaller| smaller & set)
    })
}

impl Case {
    /// Places each pod on the first node with capacity, starting at its preferred node. Skips pods that do not fit.
    fn new(machines: &[usize], pods: &[(usize, Pod)]) -> Self {
        let mut case = Self {
            pods: Vec::new(),
            nodes: machines.iter().map(|machine| (*machine, 0)).collect(),
        };
        for (preferred, pod) in pods {
            let bit: usize = 1 << case.pods.len();
            case.pods.push(*pod);
            let mut order = (0..machines.len()).map(|offset| (preferred + offset) % machines.len());
            match order
                .find(|node| case.fits(case.nodes[*node].1 | bit, &MACHINES[machines[*node]]))
            {
                Some(node) => case.nodes[node].1 |= bit,
                None => case.pods.truncate(case.pods.len() - 1),
            }
        }
        case
    }

    fn members(&self, set: usize) -> impl Iterator<Item = (usize, &Pod)> {
        self.pods
            .iter()
            .enumerate()
            .filter(move |(index, _)| set & (1 << *index) != 0)
    }

    fn fits(&self, set: usize, machine: &Machine) -> bool {
        self.members(set)
            .map(|(_, pod)| pod.millicores)
            .sum::<i64>()
            <= machine.cores * 1_000
            && self.members(set).map(|(_, pod)| pod.mebibytes).sum::<i64>()
                <= machine.gibibytes * 1_024
    }

    /// Returns the lowest cost of any cluster in which each remaining node still runs its own pods.
    fn optimum(&self) -> i64 {
        let all: usize = (1 << self.pods.len()) - 1;
        let fits: Vec<Vec<bool>> = MACHINES
            .iter()
            .map(|machine| (0..=all).map(|set| self.fits(set, machine)).collect())
            .collect();
        // The lowest cost of running exactly each set of pods, at first on new nodes only.
        let mut cheapest = vec![i64::MAX / 2; all + 1];
        cheapest[0] = 0;
        for set in 1..=all {
            for on_node in subsets(set).filter(|subset| *subset != 0) {
                for (machine, _) in MACHINES.iter().zip(&fits).filter(|(_, fits)| fits[on_node]) {
                    cheapest[set] = cheapest[set].min(cheapest[set ^ on_node] + machine.price);
                }
            }
        }
        // An existing node is either removed, or runs its own pods and possibly others.
        for &(machine, own) in &self.nodes {
            let without_node = cheapest.clone();
            for on_node in subsets(all ^ own)
                .map(|added| added | own)
                .filter(|set| fits[machine][*set])
            {
                for elsewhere in subsets(all ^ on_node) {
                    let set = on_node | elsewhere;
                    cheapest[set] =
                        cheapest[set].min(without_node[elsewhere] + MACHINES[machine].price);
                }
            }
        }
        cheapest[all]
    }

    fn scene(&self) -> Scene {
        let mut scene = pool(&json!({}), 0, "1");
        for machine in &MACHINES {
            scene = scene.offer(
                machine.name,
                machine.cores,
                machine.price as f64 / UNITS_PER_DOLLAR,
                &["a"],
            );
            let offered = scene.types.last_mut().unwrap();
            offered.capacity.insert(
                "memory".to_owned(),
                Quantity::from_units(machine.gibibytes << 30),
            );
            offered.allocatable = Some(offered.capacity.clone());
        }
        for (number, &(machine, own)) in self.nodes.iter().enumerate() {
            let (node, machine) = (format!("n{number}"), &MACHINES[machine]);
            let size = json!({"cpu": machine.cores.to_string(), "memory": format!("{}Gi", machine.gibibytes)});
            let overrides = json!({
                "metadata": {"labels": {"node.kubernetes.io/instance-type": machine.name}},
                "status": {"capacity": size, "allocatable": size},
            });
            scene = scene.node(&node, "a", &overrides);
            for (index, pod) in self.members(own) {
                let requests = json!({"cpu": format!("{}m", pod.millicores), "memory": format!("{}Mi", pod.mebibytes)});
                let spec = json!({"spec": {"containers": [{"name": "main", "resources": {"requests": requests}}]}});
                scene = scene.pod(&format!("web-{index}"), &node, "0", &spec);
            }
        }
        scene
    }
}

/// Generates 2 to 8 nodes with 1 to 10 pods. Each pod fits on an empty node of any type.
fn cases() -> impl Strategy<Value = Case> {
    let pod = (1..=20_i64, 1..=24_i64).prop_map(|(cpu, memory)| Pod {
        millicores: cpu * 100,
        mebibytes: memory * 256,
    });
    let machines = prop::collection::vec(0..MACHINES.len(), 2..=8);
    (machines, prop::collection::vec((0..8_usize, pod), 1..=10))
        .prop_map(|(machines, pods)| Case::new(&machines, &pods))
}

fn units(dollars: HourlyPrice) -> i64 {
    (dollars.as_f64() * UNITS_PER_DOLLAR).round() as i64
}

#[test]
fn exhaustive_search_uses_free_capacity_and_several_new_nodes() {
    let on = |node: usize, millicores: i64| {
        (
            node,
            Pod {
                millicores,
                mebibytes: 1_024,
            },
        )
    };
    assert_eq!(
        Case::new(&[0, 0], &[on(0, 1_000), on(1, 1_000)]).optimum(),
        960
    );
    assert_eq!(
        Case::new(&[2, 2], &[on(0, 2_000), on(0, 2_000), on(1, 2_000)]).optimum(),
        1_530 + 960
    );
}

proptest! {
    #![proptest_config(runner(60))]

    #[test]
    fn target_is_optimal_except_for_the_cost_of_moves(case in cases()) {
        let (scene, optimum) = (case.scene(), case.optimum());
        let target = run(&scene).target;
        let (current, after) = (units(target.cost_per_hour.now), units(target.cost_per_hour.after));
        prop_assert_eq!(current, case.nodes.iter().map(|(machine, _)| MACHINES[*machine].price).sum::<i64>());
        let bound = target.lower_bound_per_hour.map(units);
        prop_assert!(bound.is_some_and(|bound| bound <= optimum), "optimum {optimum}: {target:#?}");
        // A move costs 1% of the average cost of a pod, so moving every pod costs 1% of the current cost.
        prop_assert!((optimum..=optimum + current / 100).contains(&after), "optimum {optimum}: {target:#?}");
        let prefixes = run_with(&scene, &PlanOptions { search: Search::Prefixes, ..PlanOptions::default() }).target;
        prop_assert!(after <= units(prefixes.cost_per_hour.after), "{target:#?}\n{prefixes:#?}");
    }
}
