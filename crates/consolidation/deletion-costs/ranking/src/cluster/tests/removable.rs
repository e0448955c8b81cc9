//! Only removable nodes are ranked, and nodes that are being removed rank first.

use super::super::*;
use super::api::*;
use belay_testing::after;

/// Creates the Karpenter node `own`, and the emptier node `fixed` in a node group.
fn mixed_cluster(pools: &[&str]) -> Api {
    let pools = (!pools.is_empty()).then(|| pools.iter().copied().map(Into::into).collect());
    let mut api = Api::new(Options {
        pools,
        ..Options::default()
    })
    .with_nodes(&[("own", "a"), ("fixed", "a")]);
    api.node("own").pool = Some("general".into());
    api.node("fixed").pool = Some("system".into());
    api.node("fixed").topology = Arc::default();
    api.pools.insert("general".into(), false);
    api.with_set("web", &[("own", 9), ("fixed", 1)])
}

fn order(api: &Api, cluster: &mut Cluster) -> String {
    api.relist(cluster);
    cluster.reconcile(api.now);
    cluster.ranking().order().collect::<Vec<_>>().join(" ")
}

#[test]
fn node_group_alongside_karpenter_is_ranked_only_if_listed() {
    for (pools, expected) in [
        (&[][..], "own"),
        (&["sys*"], "fixed"),
        (&["*"], "fixed own"),
    ] {
        let api = mixed_cluster(pools);
        assert_eq!(order(&api, &mut api.cluster()), expected, "{pools:?}");
    }
}

#[test]
fn never_consolidated_pool_is_ranked_only_by_exact_name() {
    for (pools, expected) in [(&[][..], ""), (&["gen*"], ""), (&["general"], "own")] {
        let mut api = mixed_cluster(pools);
        api.pools.insert("general".into(), true);
        assert_eq!(order(&api, &mut api.cluster()), expected, "{pools:?}");
    }
}

#[test]
fn node_group_is_ranked_when_draining_or_without_karpenter() {
    let mutations: [fn(&mut Api); 2] = [
        |api| api.node("fixed").node.unschedulable = true,
        |api| api.pools.clear(),
    ];
    for mutate in mutations {
        let mut api = mixed_cluster(&[]);
        let mut cluster = api.cluster();
        assert_eq!(order(&api, &mut cluster), "own");
        mutate(&mut api);
        assert_eq!(order(&api, &mut cluster), "fixed own");
    }
}

#[test]
fn node_being_removed_is_ranked_despite_blocking_budget() {
    for (leaving, drifted, expected) in [
        (false, false, ""),
        (true, false, "own"),
        (false, true, "own"),
    ] {
        let mut api = mixed_cluster(&[]);
        api.budgets.insert(
            shop("web"),
            Budget {
                exhausted_since: Some(after(-900)),
                ..budget("web", ("app", "web"))
            },
        );
        api.node("own").leaving = leaving;
        api.node("own").drifted = drifted;
        assert_eq!(order(&api, &mut api.cluster()), expected);
    }
}
