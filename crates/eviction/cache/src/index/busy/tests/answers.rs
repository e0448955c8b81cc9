//! Tests for the results of pod queries.

use super::*;

#[test]
fn first_matching_rule_governs_pod() {
    let cluster = Cluster::new();
    cluster.pods(PLAIN).apply(pod("w", "p-1", 0));
    assert_eq!(cluster.query("ci", "w").governed, Some("plain p-1".into()));
    cluster.pods(MEMBER).apply(pod("w", "p-1", 0));
    assert_eq!(
        cluster.query("ci", "w").governed,
        Some("member p-1".into()),
        "rule order decides, not event order"
    );
    cluster.pods(MEMBER).delete(pod("w", "p-1", 0));
    assert_eq!(
        cluster.query("ci", "w").governed,
        Some("plain p-1".into()),
        "only the later rule selects the pod now"
    );
    cluster.pods(PLAIN).delete(pod("w", "p-1", 0));
    assert_eq!(cluster.query("ci", "w"), QueryResult::default());
    assert_eq!(cluster.query("other", "w"), QueryResult::default());
    assert!(cluster.index.is_empty());
}

#[test]
fn owner_is_matched_by_uid() {
    let cluster = Cluster::new();
    cluster
        .pods(RUNNER)
        .apply(controlled(pod("w", "p-1", 0), runner(), "r", "r-1"));
    assert_eq!(
        cluster.query("ci", "w").owner,
        None,
        "the owner is not cached yet"
    );
    cluster.owners(runner()).apply(owner("ci", "r", "r-1"));
    assert_eq!(cluster.query("ci", "w").owner, Some("r-1".into()));
    cluster.owners(runner()).apply(owner("ci", "r", "r-2"));
    assert_eq!(
        cluster.query("ci", "w").owner,
        None,
        "a recreated owner does not own the old pod"
    );
    cluster
        .pods(RUNNER)
        .apply(controlled(pod("w", "p-2", 5), runner(), "r", "r-2"));
    assert_eq!(
        cluster.query("ci", "w").owner,
        Some("r-2".into()),
        "the recreated owner owns the recreated pod"
    );
    cluster.owners(runner()).delete(owner("ci", "r", "r-2"));
    assert_eq!(cluster.query("ci", "w").owner, None);
}

#[test]
fn owner_of_other_kind_or_namespace_is_ignored() {
    let cluster = Cluster::new();
    cluster
        .pods(RUNNER)
        .apply(controlled(pod("w", "p-1", 0), pool(), "r", "r-1"));
    cluster.owners(pool()).apply(owner("ci", "r", "r-1"));
    assert_eq!(
        cluster.query("ci", "w").owner,
        None,
        "the rule reads a Runner"
    );
    cluster
        .pods(RUNNER)
        .apply(controlled(pod("w", "p-1", 0), runner(), "r", "r-1"));
    cluster.owners(runner()).apply(owner("other", "r", "r-1"));
    assert_eq!(cluster.query("ci", "w").owner, None);
}

#[test]
fn indirect_owner_is_found_through_intermediate_owner() {
    let cluster = Cluster::new();
    cluster
        .pods(MEMBER)
        .apply(controlled(pod("w", "p-1", 0), set(), "s", "s-1"));
    cluster.owners(pool()).apply(owner("", "p", "pool-1"));
    assert_eq!(
        cluster.query("ci", "w").owner,
        None,
        "the intermediate owner is not cached yet"
    );
    let set_controlled_by = |uid: &str| Owner {
        controller: Some(ControllerRef {
            kind: pool(),
            name: "p".into(),
            uid: uid.into(),
        }),
        ..owner("ci", "s", "s-1")
    };
    cluster.owners(set()).apply(set_controlled_by("pool-1"));
    assert_eq!(cluster.query("ci", "w").owner, Some("pool-1".into()));
    cluster.owners(set()).apply(set_controlled_by("pool-0"));
    assert_eq!(
        cluster.query("ci", "w").owner,
        None,
        "the intermediate owner has another controller now"
    );
    cluster.owners(set()).apply(owner("ci", "s", "s-1"));
    assert_eq!(
        cluster.query("ci", "w").owner,
        None,
        "the intermediate owner no longer has a controller"
    );
}

#[test]
fn cluster_scoped_owner_is_found_from_any_namespace() {
    let cluster = Cluster::new();
    cluster.owners(pool()).apply(owner("", "p", "pool-1"));
    cluster
        .pods(WORKER)
        .apply(controlled(pod("w", "p-1", 0), pool(), "p", "pool-1"));
    let elsewhere = BusyPod {
        namespace: "other".into(),
        ..pod("w", "p-2", 0)
    };
    cluster
        .pods(WORKER)
        .apply(controlled(elsewhere, pool(), "p", "pool-1"));
    assert_eq!(cluster.query("ci", "w").owner, Some("pool-1".into()));
    assert_eq!(cluster.query("other", "w").owner, Some("pool-1".into()));
}

#[test]
fn owner_is_found_for_uncached_new_pod() {
    let cluster = Cluster::new();
    cluster.owners(runner()).apply(owner("ci", "r", "r-1"));
    let rule = &cluster.index.rules()[RUNNER];
    let finds_owner = |pod: BusyPod| {
        cluster
            .index
            .owner_of_new_pod(rule, &pod, |lookup| matches!(lookup, OwnerLookup::Owner(_)))
    };
    assert!(
        finds_owner(controlled(pod("", "", 0), runner(), "r", "r-1")),
        "a new pod needs no name or UID to find its owner"
    );
    assert!(!finds_owner(controlled(
        pod("", "", 0),
        runner(),
        "r",
        "r-0"
    )));
}

#[test]
fn linked_pod_counts_only_while_active_for_the_same_pod() {
    let table = [
        (
            "created after the pod",
            linked("job", "w", 10),
            quoted(["job"]),
        ),
        (
            "created in the same second",
            linked("job", "w", 0),
            quoted(["job"]),
        ),
        (
            "older, so linked to an earlier pod with that name",
            linked("job", "w", -1),
            quoted([]),
        ),
        (
            "finished",
            LinkedPod {
                finished: true,
                ..linked("job", "w", 10)
            },
            quoted([]),
        ),
        ("linked to another pod", linked("job", "v", 10), quoted([])),
        (
            "in another namespace",
            LinkedPod {
                namespace: "other".into(),
                ..linked("job", "w", 10)
            },
            quoted([]),
        ),
        ("the pod itself", linked("w", "w", 10), quoted([])),
    ];
    for (name, linked_pod, expected) in table {
        let cluster = Cluster::new();
        cluster.pods(RUNNER).apply(pod("w", "p-1", 0));
        cluster.linked("job-of").apply(linked_pod.clone());
        cluster.linked("task-of").apply(linked("task", "w", 10));
        assert_eq!(cluster.query("ci", "w").linked, expected, "{name}");
        cluster.linked("job-of").delete(linked_pod);
        assert_eq!(
            cluster.query("ci", "w").linked,
            quoted([]),
            "{name}, after the linked pod is deleted"
        );
    }
}

#[test]
fn relabeled_linked_pod_moves_to_new_target() {
    let cluster = Cluster::new();
    for (name, uid) in [("v", "p-1"), ("w", "p-2")] {
        cluster.pods(RUNNER).apply(pod(name, uid, 0));
    }
    cluster.linked("job-of").apply(linked("job", "v", 10));
    cluster.take_enqueued();
    cluster.linked("job-of").apply(linked("job", "w", 10));
    assert_eq!(cluster.query("ci", "v").linked, quoted([]));
    assert_eq!(cluster.query("ci", "w").linked, quoted(["job"]));
    assert_eq!(cluster.take_enqueued(), ["ci/v", "ci/w"]);
    // The cached link is removed, regardless of the deleted object's final state.
    cluster.linked("job-of").delete(linked("job", "v", 10));
    assert_eq!(cluster.query("ci", "w").linked, quoted([]));
    assert_eq!(cluster.take_enqueued(), ["ci/w"]);
}

#[test]
fn busy_and_handover_holds_are_indexed_separately() {
    let cluster = Cluster::new();
    cluster
        .views()
        .apply(hold("own-busy", HoldReason::Busy, "own", "web"));
    cluster
        .views()
        .apply(hold("own-retire", HoldReason::Retire, "own", "web"));
    let handovers = |cluster: &Cluster| {
        let key = WorkloadKey::new("ci", "web");
        let names = |holds: Vec<(&HoldView, Option<&PodView>)>| {
            holds
                .iter()
                .map(|(hold, _)| hold.name.clone())
                .collect::<Vec<_>>()
        };
        cluster.index.with_workload(
            &key,
            &belay_config::DefaultPolicy::default(),
            |_, _, holds| names(holds),
        )
    };
    assert_eq!(
        handovers(&cluster),
        None,
        "a workload of that name has no handover"
    );
    assert!(cluster.dirty.take_workloads().is_empty());
    cluster
        .views()
        .apply(hold("own-1", HoldReason::Handover, "own", "web"));
    assert_eq!(handovers(&cluster), Some(vec!["own-1".into()]));
    assert_eq!(
        cluster.query("ci", "own").holds,
        ["own-busy".into(), "own-retire".into()].into()
    );
    cluster
        .views()
        .replace(vec![hold("own-1", HoldReason::Handover, "own", "web")]);
    assert_eq!(handovers(&cluster), Some(vec!["own-1".into()]));
    assert!(cluster.query("ci", "own").holds.is_empty());
}

#[test]
fn hold_replaced_under_same_name_is_removed() {
    let cluster = Cluster::new();
    cluster
        .views()
        .apply(hold("one", HoldReason::Busy, "v", "r"));
    cluster
        .views()
        .apply(hold("one", HoldReason::Retire, "w", "r"));
    assert!(cluster.query("ci", "v").holds.is_empty());
    assert_eq!(cluster.query("ci", "w").holds, ["one".into()].into());
    assert_eq!(cluster.take_enqueued(), ["ci/v", "ci/w"]);
    // The deleted object's final state differs from the cached one.
    cluster
        .views()
        .delete(hold("one", HoldReason::Handover, "v", "r"));
    assert!(cluster.index.is_empty());
}

#[test]
fn hold_is_found_by_reason_and_full_uid() {
    let busy = hold("own-p1-busy", HoldReason::Busy, "own", "r");
    let holds = [&busy];
    let found_name = |reason, uid: &str| {
        find_hold(&holds, reason, &pod("own", uid, 0)).map(|hold| hold.name.as_str())
    };
    assert_eq!(found_name(HoldReason::Busy, "p-1"), Some("own-p1-busy"));
    assert_eq!(found_name(HoldReason::Retire, "p-1"), None);
    assert_eq!(
        found_name(HoldReason::Busy, "p-1-and-more"),
        None,
        "the hold belongs to another pod with the same name"
    );
}

#[test]
fn pods_with_hints_are_indexed_by_name() {
    let cluster = Cluster::new();
    cluster.views().apply(view("w", true));
    assert!(cluster.index.has_busy_hints(&PodKey::new("ci", "w")));
    assert!(!cluster.index.has_busy_hints(&PodKey::new("other", "w")));
    cluster.views().apply(view("w", false));
    assert!(!cluster.index.has_busy_hints(&PodKey::new("ci", "w")));
}

#[test]
fn owners_and_linked_pods_keep_fields_that_rules_read() {
    let cluster = Cluster::new();
    let object = json!({"status": {"busy": true, "more": 1}, "spec": {}});
    assert_eq!(
        cluster.owners(pool()).fields().read.project(&object),
        json!({"status": {"busy": true}})
    );
    assert_eq!(
        cluster.owners(set()).fields().read.project(&object),
        json!({}),
        "no rule reads an intermediate owner"
    );
    assert_eq!(
        cluster.linked("job-of").fields().project(&object),
        json!({"status": {"busy": true}})
    );
    assert_eq!(
        cluster.linked("task-of").fields().project(&object),
        json!({}),
        "the rule only counts linked pods"
    );
}

#[test]
fn pod_is_active_until_terminating_or_finished() {
    let table = [
        ("running", view("w", false), Some("p-1")),
        (
            "pending",
            PodView {
                phase: PodPhase::Pending,
                ..view("w", false)
            },
            Some("p-1"),
        ),
        (
            "terminating",
            PodView {
                terminating: true,
                ..view("w", false)
            },
            None,
        ),
        (
            "succeeded",
            PodView {
                phase: PodPhase::Succeeded,
                ..view("w", false)
            },
            None,
        ),
        (
            "failed",
            PodView {
                phase: PodPhase::Failed,
                ..view("w", false)
            },
            None,
        ),
    ];
    for (name, view, expected) in table {
        let cluster = Cluster::new();
        cluster.views().apply(view);
        assert_eq!(
            cluster.query("ci", "w").active_uid.as_deref(),
            expected,
            "{name}"
        );
    }
}

#[test]
fn siblings_are_counted_only_if_rule_deletes_owner() {
    let cluster = Cluster::new();
    let owned_pod = |name: &str, uid: &str| controlled(pod(name, uid, 0), runner(), "r", "r-1");
    cluster.pods(RUNNER).apply(owned_pod("v", "p-1"));
    assert_eq!(cluster.siblings("ci", "v"), 0);
    cluster.pods(PLAIN).apply(owned_pod("w", "p-2"));
    assert_eq!(
        cluster.siblings("ci", "v"),
        1,
        "a sibling is counted even if another rule governs it"
    );
    cluster.pods(PLAIN).apply(BusyPod {
        phase: PodPhase::Failed,
        ..owned_pod("w", "p-2")
    });
    assert_eq!(
        cluster.siblings("ci", "v"),
        0,
        "a finished pod is not counted"
    );
    cluster
        .pods(RUNNER)
        .apply(controlled(pod("w", "p-3", 0), runner(), "r", "r-2"));
    assert_eq!(
        cluster.siblings("ci", "v"),
        0,
        "a pod of another owner with the same name is not counted"
    );
    cluster.pods(PLAIN).apply(owned_pod("x", "p-4"));
    assert_eq!(
        cluster.siblings("ci", "x"),
        0,
        "siblings are not counted if the pod's rule deletes no owner"
    );
}
