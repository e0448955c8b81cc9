//! `--node-pool` selects what Belay plans for. Karpenter still searches the nodes of all pools together.

use super::*;

/// Creates the pools `web` and `batch`, with one node for each of these requests.
fn two_pools(web: &[&str], batch: &[&str]) -> Scene {
    let mut scene = pool(&json!({}), 0, "1")
        .without(&["NodePool"])
        .offer("m4", 4, 0.1, &["a"]);
    for (pool, requests) in [("web", web), ("batch", batch)] {
        scene = scene.pool(pool, &json!({}));
        for (number, cpu) in requests.iter().enumerate() {
            let name = format!("{pool}-{number}");
            scene = scene.node(&name, pool, &json!({})).pod(
                &format!("{name}-pod"),
                &name,
                cpu,
                &json!({}),
            );
        }
    }
    scene
}

/// Returns for each node of `web` whether Karpenter is predicted to remove it.
fn predictions(scene: &Scene, node_pools: &[&str]) -> Vec<Option<bool>> {
    let options = PlanOptions {
        node_pools: node_pools.iter().map(|name| (*name).to_owned()).collect(),
        ..PlanOptions::default()
    };
    let nodes = run_with(scene, &options).nodes.into_iter();
    nodes
        .filter(|node| node.name.starts_with("web"))
        .map(|node| node.autoscaler.map(|verdict| verdict.removes))
        .collect()
}

#[test]
fn filter_keeps_a_prediction_that_depends_on_the_number_of_candidates() {
    // Among three candidates, the binary search starts with two, which are not cheaper to replace. Among five, it starts
    // with three. A second pod makes the nodes of `batch` the last candidates.
    let scene = two_pools(&["2400m"; 3], &["1900m"; 2])
        .pod("batch-0-second", "batch-0", "1900m", &json!({}))
        .pod("batch-1-second", "batch-1", "1900m", &json!({}))
        .offer("m8", 8, 0.2, &["a"]);

    assert_eq!(predictions(&scene, &[]), [Some(true); 3]);
    assert_eq!(predictions(&scene, &["web"]), [Some(true); 3]);
}

#[test]
fn filter_keeps_the_prediction_of_a_replacement_across_pools() {
    let scene = two_pools(&["2400m"], &["2400m"]).offer("m6", 6, 0.15, &["a"]);

    assert_eq!(predictions(&scene, &[]), [Some(true)]);
    assert_eq!(predictions(&scene, &["web"]), [Some(true)]);
}
