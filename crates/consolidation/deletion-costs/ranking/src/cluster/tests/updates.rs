//! Individual updates: NodeClaims, NodePools, Deployments, pod ownership and irrelevant changes.

use jiff::SignedDuration;

use super::super::*;
use super::api::*;
use crate::testing::{ZONE, spread_constraint};
use crate::{Group, Protection, RankingHistory, Verdict};
use belay_testing::after;

type Mutation<'a> = &'a dyn Fn(&mut Api);

type Change<'a> = (&'a str, Mutation<'a>);

fn group_of(cluster: &Cluster, node: &str) -> Option<Group> {
    match cluster.ranking().verdict(node)? {
        Verdict::Ranked(ranked) => Some(ranked.group),
        Verdict::Waiting { group, .. } => Some(*group),
        Verdict::Protected(_) => None,
    }
}

fn claim(name: &str, node: Option<&str>, leaving: bool, drifted: bool) -> Claim {
    Claim {
        name: name.into(),
        node: node.map(Into::into),
        leaving,
        drifted,
    }
}

#[test]
fn node_reflects_all_node_claims_with_its_name() {
    let (api, mut cluster) = one_node();
    let mut group = |change: &dyn Fn(&mut Cluster)| {
        change(&mut cluster);
        cluster.reconcile(api.now);
        group_of(&cluster, "a1").expect("the node is not protected")
    };
    let put = |claim: Claim| move |cluster: &mut Cluster| cluster.put_claim(claim.clone());
    let remove = |name: &'static str| move |cluster: &mut Cluster| cluster.remove_claim(name);
    assert_eq!(
        group(&put(claim("one", None, true, true))),
        Group::Normal,
        "the NodeClaim has no node yet"
    );
    assert_eq!(
        group(&put(claim("one", Some("a1"), false, true))),
        Group::Drifted
    );
    assert_eq!(
        group(&put(claim("one", Some("a1"), true, true))),
        Group::Draining
    );
    assert_eq!(
        group(&put(claim("two", Some("a1"), false, false))),
        Group::Draining,
        "the first is still deleting"
    );
    assert_eq!(
        group(&put(claim("two", Some("a1"), false, true))),
        Group::Draining
    );
    assert_eq!(
        group(&remove("one")),
        Group::Drifted,
        "the drifted NodeClaim remains"
    );
    assert_eq!(
        group(&put(claim("two", Some("b1"), false, true))),
        Group::Normal,
        "the NodeClaim is for another node"
    );
    assert_eq!(
        group(&put(claim("two", Some("a1"), false, true))),
        Group::Drifted
    );
    assert_eq!(group(&put(claim("two", None, false, true))), Group::Normal);
    assert_eq!(group(&remove("two")), Group::Normal);
}

#[test]
fn node_claim_applies_even_if_observed_before_node() {
    let (api, mut cluster) = one_node();
    cluster.remove_node("a1");
    cluster.put_claim(claim("one", Some("a1"), false, true));
    cluster.put_node(api.nodes["a1"].clone());
    cluster.reconcile(api.now);
    assert_eq!(group_of(&cluster, "a1"), Some(Group::Drifted));
    // The node's own state is combined with the NodeClaim's.
    cluster.put_node(NodeFacts {
        leaving: true,
        ..api.nodes["a1"].clone()
    });
    cluster.reconcile(api.now);
    assert_eq!(group_of(&cluster, "a1"), Some(Group::Draining));
}

#[test]
fn never_consolidated_pool_protects_only_its_nodes() {
    let mut api = Api::new(Options::default()).with_nodes(&[("a1", "a"), ("a2", "a"), ("a3", "a")]);
    api.node("a1").pool = Some("still".into());
    api.node("a2").pool = Some("still".into());
    api.node("a2").keep = Some(KeepReason::DoNotDisrupt);
    let mut cluster = api.cluster();
    let verdicts = |cluster: &mut Cluster| {
        cluster.reconcile(after(0));
        let keep_reason = |node| match cluster.ranking().verdict(node) {
            Some(Verdict::Protected(Protection::Node(keep))) => Some(*keep),
            _ => None,
        };
        ["a1", "a2", "a3"].map(keep_reason)
    };
    let (off, annotated) = (
        Some(KeepReason::ConsolidationOff),
        Some(KeepReason::DoNotDisrupt),
    );
    assert_eq!(verdicts(&mut cluster), [None, annotated, None]);
    cluster.put_pool("still", true);
    assert_eq!(
        verdicts(&mut cluster),
        [off, annotated, None],
        "the node's annotation takes precedence"
    );
    cluster.put_pool("other", true);
    cluster.retain_pools(&HashSet::from(["still".into()]));
    assert_eq!(verdicts(&mut cluster), [off, annotated, None]);
    cluster.retain_pools(&HashSet::from(["other".into()]));
    assert_eq!(verdicts(&mut cluster), [None, annotated, None]);
}

#[test]
fn pods_of_detached_set_are_not_related_pods() {
    let mut api = Api::new(Options::default()).with_nodes(&[("a1", "a"), ("a2", "a")]);
    api = api
        .with_set("old", &[("a1", 1)])
        .with_set("new", &[("a1", 1), ("a2", 1)]);
    for known in api.sets.values_mut() {
        known.deployment = Some("web-deployment".into());
    }
    let mut cluster = api.cluster();
    let first_batch = |cluster: &Cluster| -> Vec<String> {
        let batches = cluster.removal_order("new-set", after(0));
        batches[0].iter().map(|pod| pod.name.to_string()).collect()
    };
    // This pod shares its node with another pod of the same workload.
    assert_eq!(first_batch(&cluster), ["new-002"]);
    for deployment in [None, Some("another-deployment".into())] {
        api.sets.get_mut("old-set").unwrap().deployment = deployment;
        api.sync(&mut cluster, &Object::Set("old-set".into()));
        assert_eq!(
            first_batch(&cluster).len(),
            2,
            "the two pods should tie without the related pod"
        );
    }
    api.sets.get_mut("old-set").unwrap().deployment = Some("web-deployment".into());
    api.sync(&mut cluster, &Object::Set("old-set".into()));
    assert_eq!(
        first_batch(&cluster),
        ["new-002"],
        "the reattached ReplicaSet's pod should be related again"
    );
    cluster.remove_set("old-set");
    assert_eq!(first_batch(&cluster).len(), 2);
}

#[test]
fn related_pods_are_counted_once_across_sets() {
    let mut api = Api::new(Options::default()).with_nodes(&[("a1", "a"), ("a2", "a")]);
    api = api
        .with_set("new", &[("a1", 1), ("a2", 2)])
        .with_set("old", &[("a1", 2)]);
    for known in api.sets.values_mut() {
        known.deployment = Some("web-deployment".into());
    }
    // The Deployment has three pods on `a1` and two on `a2`.
    let cluster = api.cluster();
    let batches = cluster.removal_order("new-set", after(0));
    assert_eq!(
        batches[0].iter().map(|pod| &*pod.name).collect::<Vec<_>>(),
        ["new-001"]
    );
}

#[test]
fn removal_order_uses_current_values() {
    let mut api = Api::new(Options::default()).with_nodes(&[("a1", "a"), ("a2", "a")]);
    api = api.with_set("web", &[("a1", 2), ("a2", 1)]);
    let mut cluster = api.cluster();
    let names = |cluster: &Cluster, now| -> Vec<Vec<String>> {
        let batches = cluster.removal_order("web-set", now).into_iter();
        batches
            .map(|batch| batch.iter().map(|pod| pod.name.to_string()).collect())
            .collect()
    };
    let mut default_order = names(&cluster, api.now);
    default_order[0].sort();
    assert_eq!(default_order, [vec!["web-001", "web-002"], vec!["web-003"]]);
    annotate(api.pod(&shop("web-003")), Some("-5"), None);
    annotate(api.pod(&shop("web-001")), Some("5"), None);
    api.sync_all(&mut cluster);
    assert_eq!(
        names(&cluster, api.now),
        [["web-003"], ["web-002"], ["web-001"]]
    );
    assert_eq!(
        cluster.removal_order("nobody-set", api.now),
        Vec::<Vec<&CostPod>>::new()
    );
}

#[test]
fn irrelevant_changes_do_not_trigger_ranking() {
    let mut api = Api::new(Options::default()).with_nodes(&[("a1", "a"), ("b1", "b")]);
    api = api.with_set("web", &[("a1", 2), ("b1", 1)]);
    api.budgets
        .insert(shop("web"), budget("web", ("app", "web")));
    let mut cluster = api.cluster();
    api.settle(&mut cluster);
    let changes: [Change<'_>; 7] = [
        ("no change", &|_| {}),
        ("a new resource version", &|api| {
            api.change(&shop("web-001"), |_| {});
        }),
        ("labels that no budget selects by", &|api| {
            api.change(&shop("web-001"), |known| {
                known.labels = labels(&[("app", "web"), ("x", "y")]);
            });
        }),
        ("a restart", &|api| {
            api.change(&shop("web-001"), |known| known.pod.restarts += 1);
        }),
        ("time passes within the settle period", &|api| {
            api.now += SignedDuration::from_secs(200);
        }),
        ("a new replica count", &|api| api.set("web").replicas += 1),
        ("an unchanged PodDisruptionBudget", &|api| {
            let again = budget("web", ("app", "web"));
            api.budgets.insert(shop("web"), again);
        }),
    ];
    for (name, change) in changes {
        change(&mut api);
        api.sync_all(&mut cluster);
        assert_eq!(
            cluster.reconcile(api.now),
            ReconcileOutcome::default(),
            "{name}"
        );
    }
    // A relevant change does trigger a ranking.
    api.node("a1").node.unschedulable = true;
    api.sync_all(&mut cluster);
    let ranked = cluster
        .reconcile(api.now)
        .ranked
        .expect("a cordon triggers a ranking");
    assert!(ranked.new_order || ranked.changed_nodes == 0, "{ranked:?}");
    assert_eq!(group_of(&cluster, "a1"), Some(Group::Draining));
    // A new five-minute period triggers one full reconcile.
    api.now = after(300);
    assert_eq!(cluster.next_reconcile(after(200)), api.now);
    assert!(cluster.reconcile(api.now).ranked.is_some());
    assert_eq!(cluster.reconcile(api.now), ReconcileOutcome::default());
}

#[test]
fn next_reconcile_is_at_next_settle_boundary() {
    let (_, cluster) = one_node();
    for (seconds, due) in [
        (0, 300),
        (1, 300),
        (299, 300),
        (300, 600),
        (-1, 0),
        (-300, 0),
    ] {
        assert_eq!(
            cluster.next_reconcile(after(seconds)),
            after(due),
            "{seconds}"
        );
    }
    let short = Options {
        settle: SignedDuration::from_millis(5),
        ..Options::default()
    };
    assert_eq!(
        Cluster::new(short, PAUSE_PERIOD).next_reconcile(after(7)),
        after(8),
        "the minimum period is 1 second"
    );
    assert_eq!(cluster.next_reconcile(Timestamp::MAX), Timestamp::MAX);
}

#[test]
fn pods_of_unknown_set_keep_their_values() {
    let mut api = Api::new(Options::default()).with_nodes(&[("a1", "a"), ("b1", "b")]);
    api = api.with_set("web", &[("a1", 1), ("b1", 1)]);
    let mut cluster = api.cluster();
    api.settle(&mut cluster);
    let set = api.sets.remove("web-set").expect("the ReplicaSet exists");
    // A new process that has not observed the ReplicaSet yet.
    let mut restarted = api.cluster();
    restarted.reconcile(api.now);
    assert_eq!(
        restarted.pending_writes(),
        BTreeSet::new(),
        "the pods should keep their values"
    );
    api.node("a1").keep = Some(KeepReason::DoNotDisrupt);
    for cluster in [&mut cluster, &mut restarted] {
        api.relist(cluster);
        cluster.reconcile(api.now);
        assert_eq!(
            cluster.pending_writes(),
            BTreeSet::new(),
            "a pod should keep its value if its node changes"
        );
        cluster.put_set(set.clone());
        cluster.reconcile(api.now);
        assert_eq!(cluster.pending_writes(), BTreeSet::from([shop("web-001")]));
    }
}

#[test]
fn pod_value_follows_its_current_owner() {
    let mut api = Api::new(Options::default()).with_nodes(&[("a1", "a"), ("a2", "a"), ("b1", "b")]);
    api = api
        .with_set("web", &[("a1", 1), ("b1", 1)])
        .with_set("api", &[("a1", 1), ("b1", 1)]);
    api.set("api").constraints = vec![spread_constraint(ZONE, 1)];
    let mut cluster = api.cluster();
    api.settle(&mut cluster);
    let name = shop("web-001");
    let mut owned_by = |set: Option<&str>| {
        api.change(&name, |known| known.pod.set = set.map(Into::into));
        api.sync_pod(&mut cluster, &name);
        cluster.reconcile(api.now);
        let (pass, names) = api.compute_from_scratch(
            &cluster,
            &BTreeSet::new(),
            RankingHistory {
                last: Some(cluster.ranking()),
                freed: None,
            },
        );
        for (index, name) in names.iter().enumerate() {
            assert_eq!(
                desired_of(&cluster, name),
                pass.desired[index],
                "{name:?} of {set:?}"
            );
        }
        desired_of(&cluster, &name)
    };
    let rank = owned_by(Some("web-set"));
    assert_eq!(owned_by(None), None);
    let tiered = owned_by(Some("api-set"));
    assert!(tiered < rank, "{tiered:?} and {rank:?}");
    assert_eq!(owned_by(Some("web-set")), rank);
}

#[test]
fn only_ranks_mode_reports_no_pods() {
    let mut api = Api::new(Options::default()).with_nodes(&[("a1", "a"), ("b1", "b")]);
    api = api.with_set("web", &[("a1", 1), ("b1", 1)]);
    let mut full_cluster = api.cluster();
    full_cluster.reconcile(api.now);
    let mut ranks_only = Cluster::new(api.options.clone(), PAUSE_PERIOD).only_ranks();
    api.sync_all(&mut ranks_only);
    let outcome = ranks_only.reconcile(api.now);
    assert!(outcome.ranked.is_some() && outcome.pods.is_empty());
    assert!(ranks_only.dirty.sets.is_empty() && ranks_only.dirty.pods.is_empty());
    assert_eq!(ranks_only.ranking(), full_cluster.ranking());
    let name = api.create("web");
    api.sync_pod(&mut ranks_only, &name);
    let unbound_pod = &api.pods[&name].pod;
    let rank = full_cluster.ranking().rank_of("a1");
    assert!(rank.is_some());
    assert_eq!(ranks_only.value_at_bind(unbound_pod, "a1", api.now), rank);
}

#[test]
fn queries_reflect_updates() {
    let mut api = Api::new(Options::default()).with_nodes(&[("a1", "a"), ("b1", "b")]);
    api = api
        .with_set("web", &[("a1", 2)])
        .with_set("api", &[("a1", 1), ("b1", 1)]);
    api.node("b1").keep = Some(KeepReason::DoNotDisrupt);
    let mut cluster = api.cluster();
    cluster.reconcile(api.now);
    assert_eq!(
        cluster.sets_on("a1"),
        BTreeSet::from(["api-set", "web-set"])
    );
    assert_eq!(cluster.sets_on("b1"), BTreeSet::from(["api-set"]));
    assert_eq!(cluster.node("b1"), Some(&api.nodes["b1"]));
    assert_eq!(cluster.set("web-set"), Some(&api.sets["web-set"].set));
    let pods: Vec<_> = cluster
        .pods_of("web-set")
        .into_iter()
        .map(|(known, value)| (&*known.pod.name, value))
        .collect();
    let rank = cluster.ranking().rank_of("a1");
    assert_eq!(pods, [("web-001", rank), ("web-002", rank)]);
    assert_eq!(
        cluster
            .pending_write("shop", "web-001")
            .map(|(_, value)| value),
        Some(rank)
    );
    assert_eq!(cluster.pending_write("shop", "web-009"), None);
    assert_eq!(cluster.pending_write("far", "web-001"), None);
    // A pod can get a value on a ranked node, or on any node if its ReplicaSet is spread.
    let may_have_values = |cluster: &Cluster| {
        [("web-set", "a1"), ("web-set", "b1"), ("x-set", "a1")]
            .map(|(set, node)| cluster.may_have_value(set, node))
    };
    assert_eq!(may_have_values(&cluster), [true, false, false]);
    api.set("web").constraints = vec![spread_constraint(ZONE, 1)];
    api.sync_all(&mut cluster);
    assert_eq!(may_have_values(&cluster), [true, true, false]);
    api.set("web").replicas = 1;
    api.sync_all(&mut cluster);
    assert_eq!(may_have_values(&cluster), [false, false, false]);
    api.options.span_zones = true;
    api.set("web").constraints.clear();
    api.set("web").replicas = 2;
    let mut spanning = api.cluster();
    spanning.reconcile(api.now);
    assert_eq!(may_have_values(&spanning), [true, true, false]);
}

#[test]
fn assumed_binding_lasts_30s_in_either_clock_direction() {
    let (mut api, mut cluster) = one_node();
    let name = api.create("web");
    cluster.assume(&api.pods[&name].pod, "a1", None, api.now);
    for (seconds, expected) in [
        (-3600, false),
        (-30, false),
        (-1, true),
        (0, true),
        (29, true),
        (30, false),
    ] {
        let is_unexpired = cluster
            .assumed_pods
            .values()
            .any(|assumed| assumed.is_unexpired(after(seconds)));
        assert_eq!(is_unexpired, expected, "{seconds}");
    }
}

#[test]
fn changes_between_reconcile_steps_are_not_lost() {
    // More nodes and ReplicaSets than one step processes.
    let names: Vec<String> = (0..70).map(|index| format!("n{index:02}")).collect();
    let nodes: Vec<(&str, &str)> = names.iter().map(|name| (&**name, "a")).collect();
    let mut api = Api::new(Options {
        max_nodes: 10,
        ..Options::default()
    })
    .with_nodes(&nodes);
    for (index, name) in names.iter().enumerate() {
        api = api.with_set(
            &format!("s{}", index % 20),
            &[(name, 1 + index % 3), (&names[0], 1)],
        );
    }
    let mut initial = api.cluster();
    initial.reconcile(api.now);
    // Force a full reconcile.
    api.now = after(600);
    let late = api.run("s3", "n07");
    api.node("n50").node.unschedulable = true;
    let change = |cluster: &mut Cluster| {
        api.sync_pod(cluster, &late);
        cluster.put_node(api.nodes["n50"].clone());
    };
    let mut steps = 0;
    loop {
        let (mut sequential, mut interleaved) = (initial.clone(), initial.clone());
        sequential.reconcile(api.now);
        change(&mut sequential);
        sequential.reconcile(api.now);
        let mut progress = ReconcileProgress::default();
        let done = (0..steps).any(|_| interleaved.reconcile_step(&mut progress, api.now).is_some());
        change(&mut interleaved);
        while !done && interleaved.reconcile_step(&mut progress, api.now).is_none() {}
        interleaved.reconcile(api.now);
        assert_eq!(
            group_of(&interleaved, "n50"),
            Some(Group::Draining),
            "after {steps} steps"
        );
        assert_eq!(
            (sequential.ranking(), sequential.pending_writes()),
            (interleaved.ranking(), interleaved.pending_writes()),
            "after {steps} steps"
        );
        if done {
            break;
        }
        steps += 1;
    }
    assert!(
        steps > 4,
        "expected several steps for nodes and ReplicaSets, got {steps}"
    );
}
