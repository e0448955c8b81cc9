//! Searches that time out. The tests count sets instead of seconds.

use belay_plan::LaneResult;

use super::*;

fn plan_with(scene: &Scene, options: &PlanOptions, sets: usize) -> Plan {
    let mut remaining_sets = 0..sets;
    plan(&scene.cluster(), options, &mut || {
        remaining_sets.next().is_some()
    })
}

/// Creates pools with these node counts. Each node has one pod that requests `cpu`.
fn pools(sizes: [usize; 3], cpu: &str) -> Scene {
    let mut scene = Scene::default();
    for (pool, size) in ["a", "b", "c"].into_iter().zip(sizes) {
        scene = scene.pool(pool, &json!({}));
        for node in (0..size).map(|number| format!("{pool}{number}")) {
            scene = scene.node(&node, pool, &json!({})).pod(
                &format!("web-{node}"),
                &node,
                cpu,
                &json!({}),
            );
        }
    }
    scene
}

#[test]
fn timeout_after_first_lane_leaves_second_not_visited() {
    for (cpu, first) in [("1", LaneResult::Found), ("4", LaneResult::Unfinished)] {
        let plan = plan_with(&pools([2, 2, 0], cpu), &by_pool(), 1);
        let results: Vec<LaneResult> = plan.lanes.iter().map(|lane| lane.result).collect();
        assert_eq!(results, [first, LaneResult::NotVisited]);
        assert_eq!(
            (plan.exhausted, plan.next_lane.as_deref()),
            (false, Some("NodePool/b"))
        );
        assert_diagnosis_contains(&plan, "Not searched: NodePool/b.");
    }
}

#[test]
fn successive_timed_out_plans_rotate_through_lanes() {
    for sizes in [[2, 2, 2], [1, 2, 1]] {
        let (mut options, mut visited) = (by_pool(), Vec::new());
        for _ in 0..4 {
            let plan = plan_with(&pools(sizes, "1"), &options, 1);
            visited.extend(
                plan.lanes
                    .into_iter()
                    .filter(|lane| lane.sets > 0)
                    .map(|lane| lane.name),
            );
            options.first_lane = plan.next_lane;
        }
        assert_eq!(
            visited,
            ["NodePool/a", "NodePool/b", "NodePool/c", "NodePool/a"],
            "{sizes:?}"
        );
    }
}

#[test]
fn timeout_is_reported_only_if_a_set_is_skipped() {
    let (scene, options) = (three_nodes(), PlanOptions::default());
    let sets = scene.plan(&options).lanes[0].sets;
    assert!(plan_with(&scene, &options, sets).exhausted);
    let timed_out = plan_with(&scene, &options, sets - 1);
    assert_eq!(
        (timed_out.exhausted, timed_out.lanes[0].result),
        (false, LaneResult::Found)
    );
    assert_diagnosis_contains(&timed_out, "The search timed out");
}

/// Otherwise the controller would write the status after each search that times out.
#[test]
fn diagnosis_does_not_depend_on_the_number_of_simulations() {
    let scene = pools([8, 0, 0], "4");
    let [shorter, longer] = [2, 3].map(|sets| plan_with(&scene, &PlanOptions::default(), sets));
    assert_diagnosis_contains(&longer, "The search timed out");
    assert_eq!(shorter.diagnosis, longer.diagnosis);
}
