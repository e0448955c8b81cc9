mod drain;
mod world;

use belay_kube_rules::labels::REPLACEMENT;
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::*;
use world::{Fault, NEW_NODES, SOURCES, Shape, World};

/// A write number that is never reached.
const NEVER: usize = 0;

const FAULTS: [Fault; 20] = [
    Fault::None,
    Fault::ApiServerUnavailable,
    Fault::NeverLaunched,
    Fault::NeverInitialized,
    Fault::NoCapacity,
    Fault::NoCapacityForLastNode,
    Fault::DriverNeverStarts,
    Fault::EvictionsDenied,
    Fault::ReplacementPodUnschedulable,
    Fault::PodLandsOnSource,
    Fault::BudgetCloses,
    Fault::DriftUsesBudget,
    Fault::ReplacementPodIsLate,
    Fault::PodLandsOnReplacementAndBudgetCloses,
    Fault::PlanDeleted,
    Fault::ModeChanged,
    Fault::TaintRemoved,
    Fault::AnnotatedAndNeverInitialized,
    Fault::DeletionRefused,
    Fault::SourceRecreated,
];

#[test]
fn command_removes_nodes_and_keeps_replacement() {
    for (replaces, remaining_nodes) in [(false, vec![]), (true, vec!["new"])] {
        let world = World::run(replaces, Fault::None, NEVER, NEVER);
        assert_eq!(world.nodes(), remaining_nodes);
        assert_eq!(
            world.events,
            ["ConsolidationStarted", "ConsolidationCompleted"]
        );
    }
}

/// [`World`] also asserts that no node is deleted while a pod has no place, and that nothing is disrupted in a freeze.
#[test]
fn command_leaves_nothing_behind_after_any_crash_or_fault() {
    for (new_nodes, steers) in [(0, false), (1, false), (0, true), (2, true)] {
        let (shape, replaces) = (Shape { new_nodes, steers }, new_nodes > 0);
        let writes = World::run(shape, Fault::None, NEVER, NEVER).writes;
        for (fault, fault_after) in FAULTS
            .into_iter()
            .flat_map(|fault| (1..=writes).map(move |after| (fault, after)))
        {
            for crash_after in 1..=World::run(shape, fault, fault_after, NEVER).writes {
                let world = World::run(shape, fault, fault_after, crash_after);
                let (api, case) = (
                    &world.api,
                    format!(
                        "{shape:?}: {fault:?} after write {fault_after}, crash after {crash_after}"
                    ),
                );
                assert_eq!(
                    (world.next(None), &api.execution),
                    (Next::Idle, &None),
                    "{case}"
                );
                assert!(
                    api.nodes
                        .iter()
                        .all(|node| !node.is_tainted && !node.is_replacement && !node.is_excluded),
                    "{case}: {api:?}"
                );
                assert!(
                    api.claims
                        .iter()
                        .all(|claim| !claim.is_replacement && claim.is_initialized),
                    "{case}: {api:?}"
                );
                assert!(
                    world.created <= new_nodes && world.withdrawn.len() <= 1,
                    "{case}"
                );
                // Without the record, nothing shows which nominations are Belay's.
                let is_nominated = api.pods.iter().any(|pod| !pod.nominated_node.is_empty());
                assert!(
                    !is_nominated || fault == Fault::PlanDeleted,
                    "{case}: {api:?}"
                );
                let nodes = world.nodes();
                let any_source_removed = SOURCES.iter().any(|source| !nodes.contains(source));
                assert!(
                    !(replaces && any_source_removed) || nodes.contains(&"new"),
                    "{case}: the replacement is missing"
                );
                assert!(
                    fault != Fault::SourceRecreated || fault_after > 4 || nodes.contains(&"n2"),
                    "{case}"
                );
            }
        }
    }
}

#[test]
fn next_leader_resumes_unless_replacement_was_never_created() {
    for (replaces, undoing_crash_points) in [(false, vec![]), (true, vec![4])] {
        let writes = World::run(replaces, Fault::None, NEVER, NEVER).writes;
        let is_undone = |crash_after: &usize| {
            World::run(replaces, Fault::None, NEVER, *crash_after)
                .nodes()
                .contains(&"n2")
        };
        assert_eq!(
            (1..=writes).filter(is_undone).collect::<Vec<_>>(),
            undoing_crash_points
        );
    }
}

#[test]
fn fault_during_launch_keeps_nodes_and_is_reported_once() {
    // The NodeClaim is created by the fifth write, after the record, two taints and the record again.
    const CREATED: usize = 5;
    let table = [
        (Fault::NeverLaunched, Reason::ReplacementFailed),
        (Fault::NeverInitialized, Reason::ReplacementFailed),
        (Fault::NoCapacity, Reason::ReplacementFailed),
        (Fault::DriverNeverStarts, Reason::ReplacementFailed),
        (Fault::PodLandsOnSource, Reason::NoPlace),
        (Fault::BudgetCloses, Reason::NoBudget),
        (Fault::ModeChanged, Reason::ModeChanged),
        (Fault::TaintRemoved, Reason::TaintRemoved),
        (Fault::AnnotatedAndNeverInitialized, Reason::NoCandidate),
        (Fault::DeletionRefused, Reason::WriteRefused),
        (Fault::SourceRecreated, Reason::NoCandidate),
    ];
    for (fault, reason) in table {
        let world = World::run(true, fault, CREATED, NEVER);
        assert_eq!(
            (world.nodes(), &*world.withdrawn),
            (SOURCES.to_vec(), &[reason][..]),
            "{fault:?}"
        );
        assert_eq!(
            world.events,
            ["ConsolidationStarted", "ConsolidationWithdrawn"],
            "{fault:?}"
        );
    }
    let used = World::run(
        true,
        Fault::PodLandsOnReplacementAndBudgetCloses,
        CREATED,
        NEVER,
    );
    assert_eq!(
        used.nodes(),
        ["n1", "n2", "new"],
        "a replacement that has a pod is kept"
    );
}

#[test]
fn steered_command_with_several_new_nodes_completes_or_is_undone() {
    let table = [
        (Fault::None, &[][..], &NEW_NODES[..], NEW_NODES),
        (
            Fault::NoCapacityForLastNode,
            &[Reason::ReplacementFailed],
            &SOURCES,
            SOURCES,
        ),
        (
            Fault::ReplacementPodUnschedulable,
            &[Reason::NoPlace],
            &SOURCES,
            ["elsewhere"; 2],
        ),
        (Fault::ReplacementPodIsLate, &[], &NEW_NODES, NEW_NODES),
        // Karpenter drains the nodes after the timeout. The simulated Karpenter does not move pods.
        (Fault::EvictionsDenied, &[], &NEW_NODES, SOURCES),
    ];
    for (fault, withdrawn, nodes, pod_nodes) in table {
        let world = World::run(
            Shape {
                new_nodes: 2,
                steers: true,
            },
            fault,
            NEVER,
            NEVER,
        );
        assert_eq!(
            (&*world.withdrawn, &*world.nodes()),
            (withdrawn, nodes),
            "{fault:?}"
        );
        assert_eq!(
            world
                .api
                .pods
                .iter()
                .map(|pod| &*pod.node)
                .collect::<Vec<_>>(),
            pod_nodes,
            "{fault:?}"
        );
    }
}

#[test]
fn cleanup_does_not_modify_objects_of_other_commands() {
    let tainted = |name: &str| NodeView {
        name: name.into(),
        provider_id: name.into(),
        is_tainted: true,
        ..NodeView::default()
    };
    let launched = NodeView {
        is_tainted: false,
        is_replacement: true,
        ..tainted("new")
    };
    let other = Execution {
        step: Step::Launching,
        ..finished_execution("a", None)
    };
    let mut own = Execution {
        step: Step::Withdrawing,
        replacements: Vec::new(),
        ..finished_execution("b", None)
    };
    own.sources[0].node = "n2".into();
    let mut state = ObservedState {
        plan: Some(world::object("cluster")),
        execution: Some(own),
        others: vec![other.clone()],
        nodes: vec![tainted("n1"), tainted("n2"), launched],
        claims: vec![NodeClaimView {
            is_replacement: true,
            ..world::claim("new", "new")
        }],
        ..ObservedState::default()
    };
    let decide = |observed: &ObservedState| {
        next(&Input {
            observed,
            executes: true,
            steers: true,
            refusal: None,
            verdict: None,
            now: Timestamp::UNIX_EPOCH,
        })
    };
    let record = Action::Record {
        plan: world::object("cluster"),
        execution: None,
        others: vec![other.clone()],
    };
    assert_eq!(record.recorded(), Some(vec![other]));
    assert_eq!(
        decide(&state),
        Next::Write(vec![Action::Untaint { node: "n2".into() }, record])
    );
    (state.execution, state.nodes[1].is_tainted) = (None, false);
    assert_eq!(decide(&state), Next::Idle);
}

#[test]
fn new_leader_revalidates_partly_deleted_command() {
    // The sixth write deletes the first of two NodeClaims, after the record, two taints and the record twice more.
    const HALF: usize = 6;
    assert_eq!(
        World::run(false, Fault::BudgetCloses, HALF, HALF).nodes(),
        ["n2"]
    );
    assert_eq!(
        World::run(false, Fault::ApiServerUnavailable, HALF, NEVER).withdrawn,
        [Reason::TimedOut]
    );
}

#[test]
fn concurrent_undo_keeps_replacement_once_deletion_starts() {
    let node = |name: &str| NodeView {
        name: name.into(),
        provider_id: name.into(),
        ..NodeView::default()
    };
    let old = NodeClaimView {
        object: world::object("c1"),
        ..world::claim("n1", "n1")
    };
    let new = NodeClaimView {
        is_replacement: true,
        ..world::claim("new", "new")
    };
    let undo_actions = |step| {
        let mut execution = Execution {
            step,
            ..finished_execution("a", None)
        };
        execution.sources[0].uid.clone_from(&old.object.uid);
        let (nodes, claims) = (
            vec![node("n1"), node("new")],
            vec![old.clone(), new.clone()],
        );
        let state = ObservedState {
            plan: Some(world::object("cluster")),
            execution: Some(execution),
            nodes,
            claims,
            ..ObservedState::default()
        };
        let input = Input {
            observed: &state,
            executes: false,
            steers: false,
            refusal: None,
            verdict: None,
            now: Timestamp::UNIX_EPOCH,
        };
        let Next::Write(actions) = next(&input) else {
            panic!("expected writes that undo the command")
        };
        actions
    };
    // Before `Deleting`, the undo starts by writing the record. That changes the plan's resource version, so a leader
    // that is still running the command fails on its next write of the record.
    assert!(matches!(
        &undo_actions(Step::Launching)[..],
        [
            Action::Record {
                execution: Some(_),
                ..
            },
            Action::Event(_)
        ]
    ));
    let cleanup = undo_actions(Step::Deleting);
    assert!(
        cleanup.contains(&Action::UnlabelNodeClaim("new".into())),
        "{cleanup:?}"
    );
    assert!(
        !cleanup
            .iter()
            .any(|action| matches!(action, Action::DeleteReplacement(_))),
        "{cleanup:?}"
    );
}

fn finished_execution(pool: &str, withdrawal: Option<Reason>) -> Execution {
    Execution {
        sources: vec![Source {
            node: "n1".into(),
            node_claim: "c1".into(),
            uid: "u1".into(),
        }],
        node_pools: vec![pool.to_owned()],
        replacements: vec![world::replacement(pool, "new")],
        withdrawal: withdrawal.map(|reason| reason.because("")),
        ..Execution::new(Step::Deleting, Timestamp::UNIX_EPOCH)
    }
}

#[test]
fn pools_take_turns() {
    let (mut rotation, pools) = (PoolRotation::default(), ["a", "b", "c"].map(str::to_owned));
    let order = |rotation: &PoolRotation| {
        rotation
            .order(&pools)
            .iter()
            .map(|set| set.concat())
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(order(&rotation), "abc");
    for (pool, expected) in [
        ("b", "ac b abc"),
        ("a", "c b a abc"),
        ("c", "b a c abc"),
        ("b", "a c b abc"),
    ] {
        rotation.record_finished(&finished_execution(pool, None), &[], Timestamp::UNIX_EPOCH);
        assert_eq!(order(&rotation), expected);
    }
    rotation.record_turn(&["a".into(), "c".into()]);
    assert_eq!(
        order(&rotation),
        "b a c abc",
        "the pool that a search did not reach goes first"
    );
}

#[test]
fn pool_waits_for_a_limited_time_and_remembers_recent_evictions() {
    let (mut pacing, at) = (Pacing::default(), |seconds| {
        Timestamp::UNIX_EPOCH + SignedDuration::from_secs(seconds)
    });
    pacing.record_settling(&["a".into()], at(0));
    pacing.record_settling(&["a".into()], at(60));
    assert_eq!(
        [89, 90].map(|second| pacing.has_waited_enough("a", at(second))),
        [false, true]
    );
    assert_eq!(
        [89, 90].map(|second| pacing.is_waiting(at(second))),
        [true, false]
    );
    let completed = Execution {
        moves: vec![world::pod_move("p", "n"); 3],
        ..finished_execution("a", None)
    };
    pacing.record_finished(&completed, false, at(100));
    pacing.record_finished(
        &Execution {
            step: Step::Withdrawing,
            ..completed.clone()
        },
        false,
        at(200),
    );
    pacing.record_finished(&completed, false, at(300));
    assert!(
        !pacing.has_waited_enough("a", at(300)),
        "the next command waits again"
    );
    assert_eq!(
        [300, 1900, 2100].map(|second| pacing.recent_evictions(at(second)).remove("a")),
        [Some(6), Some(3), None]
    );
}

#[test]
fn evictions_count_only_after_the_load_has_changed() {
    let at = |seconds| Timestamp::UNIX_EPOCH + SignedDuration::from_secs(seconds);
    let completed = Execution {
        moves: vec![world::pod_move("p", "n"); 3],
        ..finished_execution("a", None)
    };
    // The pods and costs after the first command. Before it, 100 pods cost 10.
    let table = [
        ("steady", [(100, 9.0), (110, 9.0)], None),
        ("an empty node is removed", [(100, 9.0), (100, 8.0)], None),
        ("slow scale-down", [(94, 9.0), (88, 9.0)], Some(3)),
        ("brief scale-up", [(111, 9.0), (100, 9.0)], Some(3)),
        (
            "Karpenter launches a node",
            [(100, 9.0), (100, 9.5)],
            Some(3),
        ),
    ];
    for (name, loads, expected) in table {
        let mut pacing = Pacing::default();
        pacing.record_load("a", 100, 10.0, at(0));
        pacing.record_finished(&completed, false, at(10));
        for (pods, cost) in loads {
            pacing.record_load("a", pods, cost, at(20));
        }
        pacing.record_finished(&completed, false, at(30));
        assert_eq!(
            pacing.recent_evictions(at(30)).remove("a"),
            expected,
            "{name}"
        );
    }
}

#[test]
fn evictions_of_a_failed_command_count_although_the_load_is_steady() {
    let at = |seconds| Timestamp::UNIX_EPOCH + SignedDuration::from_secs(seconds);
    for (withdrawal, has_unplanned_nodes, expected) in [
        (None, false, None),
        (None, true, Some(1)),
        (Some(Reason::NoPlace), false, Some(1)),
    ] {
        let execution = Execution {
            moves: vec![world::pod_move("p", "n")],
            ..finished_execution("a", withdrawal)
        };
        let mut pacing = Pacing::default();
        pacing.record_load("a", 100, 10.0, at(0));
        pacing.record_finished(&execution, has_unplanned_nodes, at(10));
        pacing.record_load("a", 100, 10.0, at(20));
        assert_eq!(
            pacing.recent_evictions(at(20)).remove("a"),
            expected,
            "{withdrawal:?}"
        );
    }
}

#[test]
fn withdrawn_command_backs_off_exponentially() {
    let (mut rotation, at_minute) = (PoolRotation::default(), |minutes| {
        Timestamp::UNIX_EPOCH + SignedDuration::from_mins(minutes)
    });
    rotation.record_finished(
        &finished_execution("a", Some(Reason::NoBudget)),
        &[],
        at_minute(0),
    );
    assert_eq!(
        [1, 2].map(|minute| rotation.claims_in_backoff(at_minute(minute)).len()),
        [1, 0]
    );
    assert!(rotation.replacements_in_backoff(at_minute(1)).is_empty());
    rotation.record_finished(
        &finished_execution("a", Some(Reason::ReplacementFailed)),
        &[],
        at_minute(2),
    );
    assert_eq!(
        [5, 6].map(|minute| rotation.claims_in_backoff(at_minute(minute)).len()),
        [1, 0]
    );
    assert_eq!(rotation.replacements_in_backoff(at_minute(3)), ["a"]);
}

#[test]
fn node_created_during_drain_gets_doubled_backoff() {
    let (mut rotation, at_minute) = (PoolRotation::default(), |minutes| {
        Timestamp::UNIX_EPOCH + SignedDuration::from_mins(minutes)
    });
    let mut command = finished_execution("a", None);
    for (now, until, unplanned_claim) in [(0, 2, "c2"), (2, 6, "c3"), (6, 14, "c4")] {
        rotation.record_finished(&command, &[unplanned_claim.to_owned()], at_minute(now));
        assert_eq!(
            rotation.claims_in_backoff(at_minute(until - 1)),
            [unplanned_claim]
        );
        assert!(rotation.claims_in_backoff(at_minute(until)).is_empty());
        assert_eq!(
            rotation.replacements_in_backoff(at_minute(until - 1)),
            ["a"]
        );
        command.sources[0].node_claim = unplanned_claim.to_owned();
    }
}

#[test]
fn pool_backs_off_when_karpenter_removes_its_replacement() {
    let (mut rotation, at_minute) = (PoolRotation::default(), |minutes| {
        Timestamp::UNIX_EPOCH + SignedDuration::from_mins(minutes)
    });
    for (now, until) in [(0, 2), (2, 6), (6, 14)] {
        rotation.record_finished(&finished_execution("a", None), &[], at_minute(now));
        assert!(
            rotation
                .back_off_from_undone(|_| false, at_minute(now))
                .is_empty()
        );
        assert_eq!(
            [1, 0],
            [0; 2].map(|_| rotation
                .back_off_from_undone(|_| true, at_minute(now))
                .len())
        );
        assert_eq!(
            [until - 1, until]
                .map(|minute| rotation.replacements_in_backoff(at_minute(minute)).len()),
            [1, 0]
        );
    }
    rotation.record_finished(&finished_execution("a", None), &[], at_minute(20));
    assert!(
        rotation
            .back_off_from_undone(|_| true, at_minute(80))
            .is_empty(),
        "a removal after an hour causes no backoff"
    );
}

#[test]
fn replacement_name_fits_in_label_value() {
    let now: Timestamp = "2026-12-24T12:00:00Z".parse().unwrap();
    for (pool, length) in [
        ("a".to_owned(), 13),
        ("a".repeat(63), 63),
        (format!("{}.b", "a".repeat(50)), 62),
    ] {
        let replacements = NEW_NODES.map(|name| world::replacement(&pool, name)).into();
        let command = NewCommand {
            replacements,
            moves: vec![world::pod_move("p", "new-2")],
            ..NewCommand::default()
        };
        let execution = &begin(&world::object("cluster"), &[], command, now)[0]
            .recorded()
            .unwrap()[0];
        let [first, second] = [0, 1].map(|index| &execution.replacements[index].node_claim);
        assert_eq!((first.len(), &execution.moves[0].to), (length, second));
        assert_ne!(first, second);
    }
}

#[test]
fn replacement_uses_pool_template_and_do_not_disrupt() {
    let hashes =
        json!({"karpenter.sh/nodepool-hash": "7", "karpenter.sh/nodepool-hash-version": "v3"});
    let mut pool = json!({
        "metadata": {"name": "a", "uid": "u", "annotations": hashes},
        "spec": {"template": {"metadata": {"labels": {"team": "x"}}, "spec": {
            "nodeClassRef": {"group": "g", "kind": "Class", "name": "c"}, "requirements": ["all"],
            "taints": [{"key": "t"}], "expireAfter": "1h", "terminationGracePeriod": "2h",
        }}},
    });
    let needs = NodeClaimRequirements {
        requirements: json!(["few"]),
        requests: [("cpu".into(), "1".into())].into(),
        ..NodeClaimRequirements::default()
    };
    let claim = node_claim(&pool, &json!(null), "a-1", &needs).unwrap();
    let meta = json!({
        "name": "a-1",
        "labels": {"team": "x", "karpenter.sh/nodepool": "a", "g/class": "c", REPLACEMENT: "do-not-disrupt"},
        "annotations": {"karpenter.sh/nodepool-hash": "7", "karpenter.sh/nodepool-hash-version": "v3",
            "karpenter.sh/do-not-disrupt": "true"},
        "ownerReferences": [{"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "name": "a", "uid": "u",
            "blockOwnerDeletion": true}],
    });
    let spec = json!({
        "nodeClassRef": {"group": "g", "kind": "Class", "name": "c"}, "requirements": ["few"],
        "taints": [{"key": "t"}], "expireAfter": "1h", "terminationGracePeriod": "2h", "resources": {"requests": {"cpu": "1"}},
    });
    assert_eq!((&claim["metadata"], &claim["spec"]), (&meta, &spec));

    pool["spec"]["template"]["metadata"]["annotations"] =
        json!({"karpenter.sh/do-not-disrupt": "true"});
    let claim = node_claim(&pool, &json!(null), "a-1", &needs).unwrap();
    assert!(!added_do_not_disrupt(
        claim["metadata"]["labels"][REPLACEMENT].as_str().unwrap()
    ));
    pool["metadata"]["annotations"] = json!({});
    assert!(
        node_claim(&pool, &json!(null), "a-1", &needs)
            .unwrap_err()
            .message
            .contains("nodepool-hash")
    );
}

#[test]
fn replacement_gets_the_providers_default_termination_grace_period() {
    let hashes =
        json!({"karpenter.sh/nodepool-hash": "7", "karpenter.sh/nodepool-hash-version": "v3"});
    // The NodeClass group, the source's NodePool, the template's value, and the expected value.
    let table = [
        ("g", "a", None, json!("12h")),
        ("g", "a", Some("1h"), json!("1h")),
        ("g", "b", None, json!(null)),
        ("eks.amazonaws.com", "b", None, json!("24h")),
    ];
    for (group, source_pool, in_template, expected) in table {
        let mut spec = json!({"nodeClassRef": {"group": group}});
        if let Some(period) = in_template {
            spec["terminationGracePeriod"] = json!(period);
        }
        let pool = json!({"metadata": {"name": "a", "annotations": hashes}, "spec": {"template": {"spec": spec}}});
        let labels = json!({"karpenter.sh/nodepool": source_pool});
        let source =
            json!({"metadata": {"labels": labels}, "spec": {"terminationGracePeriod": "12h"}});
        let claim = node_claim(&pool, &source, "a-1", &NodeClaimRequirements::default()).unwrap();
        assert_eq!(
            claim["spec"]["terminationGracePeriod"], expected,
            "{group} {source_pool} {in_template:?}"
        );
    }
}
