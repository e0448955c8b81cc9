//! Ranks that follow the consolidation plan.

use jiff::SignedDuration;

use super::super::*;
use super::api::*;
use crate::cost::PodHold;

/// Creates three nodes, of which `full` would be emptied last. All values are written.
fn three() -> (Api, Cluster) {
    let api = Api::new(Options::default()).with_nodes(&[("full", "a"), ("half", "a"), ("spare", "a")]);
    let mut api = api.with_set("web", &[("full", 20), ("half", 10), ("spare", 2)]);
    let mut cluster = api.cluster();
    api.settle(&mut cluster);
    (api, cluster)
}

/// Publishes one plan per minute, cycling through `winners`. Returns the number of writes.
fn plans(api: &mut Api, cluster: &mut Cluster, minutes: usize, winners: &[&[&str]]) -> usize {
    let each = winners.iter().cycle().take(minutes).map(|nodes| {
        cluster.put_plan(&nodes.iter().map(|node| (*node).into()).collect::<Vec<_>>(), api.now);
        api.now += SignedDuration::from_mins(1);
        cluster.reconcile(api.now);
        let writes = cluster.pending_writes().len();
        api.settle(cluster);
        writes
    });
    each.sum()
}

fn order(cluster: &Cluster) -> Vec<&str> {
    cluster.ranking().order().collect()
}

#[test]
fn the_node_that_plans_stick_to_empties_first_until_they_have_given_it_up() {
    let (mut api, mut cluster) = three();
    assert_eq!(plans(&mut api, &mut cluster, 5, &[&["full"]]), 0);
    assert_eq!(plans(&mut api, &mut cluster, 6, &[&["full"]]), 20, "its own pods, once");
    assert_eq!(order(&cluster), ["full", "spare", "half"]);
    assert_eq!(plans(&mut api, &mut cluster, 5, &[&[]]), 0);
    assert_eq!(plans(&mut api, &mut cluster, 6, &[&[]]), 20);
    assert_eq!(order(&cluster), ["spare", "half", "full"]);
}

#[test]
fn a_plan_that_wavers_costs_no_write() {
    let (mut api, mut cluster) = three();
    let wavering: [&[&str]; 4] = [&["full"], &["full"], &["half"], &[]];
    assert_eq!(plans(&mut api, &mut cluster, 60, &wavering), 0);
    plans(&mut api, &mut cluster, 11, &[&["full"]]);
    assert_eq!(plans(&mut api, &mut cluster, 60, &wavering), 0, "nor once its node is first");
}

#[test]
fn a_process_that_begins_keeps_the_order_that_the_plan_has_made() {
    let (mut api, mut cluster) = three();
    plans(&mut api, &mut cluster, 11, &[&["full"]]);
    let mut next = api.cluster();
    assert_eq!(plans(&mut api, &mut next, 20, &[&["full"]]), 0);
    assert_eq!(order(&next)[0], "full");
}

#[test]
fn a_pod_that_must_stay_keeps_a_planned_node_without_a_rank() {
    let (mut api, mut cluster) = three();
    let runner = api.run("web", "full");
    api.change(&runner, |known| known.pod.hold = Some(PodHold::DoNotDisrupt));
    api.tell_pod(&mut cluster, &runner);
    plans(&mut api, &mut cluster, 11, &[&["full"]]);
    assert_eq!(order(&cluster), ["spare", "half"]);
}
