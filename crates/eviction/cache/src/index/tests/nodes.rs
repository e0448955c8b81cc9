//! Tests for nodes that are being removed, and the workloads they affect.

use belay_busy_rules::reconcile::NodeDrain;
use belay_config::DefaultPolicy;
use belay_holds::node_removal::Signals;
use belay_holds::policy::{Settings, Trigger};
use jiff::{SignedDuration, Timestamp};

use super::*;
use crate::project::node_claim::{Launch, NodeClaim};
use crate::project::termination::Termination;

const START: Timestamp = Timestamp::UNIX_EPOCH;

fn later(seconds: i64) -> Timestamp {
    START + SignedDuration::from_secs(seconds)
}

/// Returns a node with this taint, observed `seconds` after the start.
fn tainted(name: &str, taint: &str, seconds: i64) -> ObservedNode {
    let mut node = node(name, false);
    node.view.taints.push(taint.into());
    node.view.excluding_taints.push(taint.into());
    ObservedNode {
        at: later(seconds),
        ..node
    }
}

fn untainted(name: &str) -> ObservedNode {
    node(name, false)
}

/// Returns a cache with workloads `x` and `y`, which have one pod each, on nodes `a` and `b`.
fn two_workloads() -> (Index, Dirty) {
    let (index, dirty) = Index::with_dirty_tracking(Vec::new());
    for (name, node) in [("x", "a"), ("y", "b")] {
        put(&index, Object::Deployment(deployment(name, 0, false)));
        put(
            &index,
            Object::ReplicaSet(replica_set(name, 0, Some((name, 0)))),
        );
        put(
            &index,
            Object::Pod(PodView {
                node: Some(node.into()),
                ..pod(name, 0, Some((name, 0)))
            }),
        );
    }
    dirty.take_workloads();
    (index, dirty)
}

fn take_enqueued(dirty: &Dirty) -> Vec<String> {
    dirty
        .take_workloads()
        .iter()
        .map(ToString::to_string)
        .collect()
}

fn starts_on_node_removal() -> DefaultPolicy {
    let settings = Settings {
        trigger: Trigger::OnNodeRemoval,
        ..Settings::default()
    };
    DefaultPolicy {
        namespaces: vec!["*".into()],
        exclude: Vec::new(),
        settings,
    }
}

/// Returns the removal state of the node of `x`: its start time, whether it is soft, and whether it affects placement.
fn removal_state(index: &Index, default: &DefaultPolicy) -> Option<(Timestamp, bool, bool)> {
    index.with_workload(&WorkloadKey::new("n", "x"), default, |workload, _, _| {
        let workload = workload.unwrap();
        let (node, removal) = workload.node_removals.first_key_value().unwrap();
        (
            removal.since,
            removal.soft,
            workload.leaving_nodes.contains(node),
        )
    })
}

#[test]
fn node_removal_enqueues_only_workloads_on_that_node() {
    let (index, dirty) = two_workloads();
    let mut sink = IndexSink(index.clone());
    sink.apply(untainted("a"));
    assert_eq!(
        take_enqueued(&dirty),
        [""; 0],
        "a node without a removal signal affects no workload"
    );
    sink.apply(tainted("a", "karpenter.sh/disrupted", 0));
    assert_eq!(take_enqueued(&dirty), ["n/x"]);
    sink.apply(tainted("a", "karpenter.sh/disrupted", 9));
    assert_eq!(
        take_enqueued(&dirty),
        [""; 0],
        "an unchanged signal enqueues no workload"
    );
    sink.apply(untainted("a"));
    assert_eq!(take_enqueued(&dirty), ["n/x"]);
}

#[test]
fn workload_is_tracked_while_node_removal_can_start_handover() {
    let (index, _) = two_workloads();
    let mut sink = IndexSink(index.clone());
    assert_eq!(
        removal_state(&index, &starts_on_node_removal()),
        None,
        "no node is being removed"
    );
    sink.apply(tainted("b", "karpenter.sh/disrupted", 0));
    assert_eq!(
        removal_state(&index, &starts_on_node_removal()),
        None,
        "another node is being removed"
    );
    sink.apply(tainted("a", "karpenter.sh/disrupted", 5));
    assert_eq!(
        removal_state(&index, &starts_on_node_removal()),
        Some((later(5), false, true))
    );
    let starts_on_eviction = DefaultPolicy {
        settings: Settings::default(),
        ..starts_on_node_removal()
    };
    assert_eq!(
        removal_state(&index, &starts_on_eviction),
        None,
        "node removal does not start an OnEviction handover"
    );
    sink.apply(tainted("a", "DeletionCandidateOfClusterAutoscaler", 7));
    assert_eq!(
        removal_state(&index, &starts_on_node_removal()),
        Some((later(7), true, false)),
        "a soft signal does not affect placement"
    );
}

#[test]
fn removal_start_time_survives_relist() {
    let (index, _) = two_workloads();
    let mut sink = IndexSink(index.clone());
    sink.replace(vec![
        tainted("a", "karpenter.sh/disrupted", 0),
        untainted("b"),
    ]);
    sink.replace(vec![
        tainted("a", "karpenter.sh/disrupted", 60),
        untainted("b"),
    ]);
    assert_eq!(
        removal_state(&index, &starts_on_node_removal()),
        Some((later(0), false, true))
    );
    sink.replace(vec![untainted("a"), untainted("b")]);
    assert_eq!(removal_state(&index, &starts_on_node_removal()), None);
    sink.replace(vec![
        tainted("a", "karpenter.sh/disrupted", 90),
        untainted("b"),
    ]);
    assert_eq!(
        removal_state(&index, &starts_on_node_removal()),
        Some((later(90), false, true)),
        "a new removal started"
    );
    sink.replace(vec![untainted("b")]);
    assert_eq!(
        removal_state(&index, &starts_on_node_removal()),
        None,
        "the node is gone"
    );
}

#[test]
fn new_leader_enqueues_workloads_on_nodes_being_removed() {
    let (index, dirty) = two_workloads();
    IndexSink(index.clone()).apply(tainted("b", "karpenter.sh/disrupted", 0));
    take_enqueued(&dirty);
    index.enqueue_workloads_with_holds();
    assert_eq!(take_enqueued(&dirty), ["n/y"]);
    IndexSink(index).apply(policy("p"));
    assert_eq!(
        take_enqueued(&dirty),
        ["n/y"],
        "a policy can start handovers"
    );
}

#[test]
fn policy_deletion_enqueues_workloads_on_nodes_being_removed() {
    let (index, dirty) = two_workloads();
    let mut sink = IndexSink(index);
    sink.apply(policy("y"));
    sink.apply(tainted("b", "karpenter.sh/disrupted", 0));
    take_enqueued(&dirty);

    sink.delete(policy("y"));
    assert_eq!(
        take_enqueued(&dirty),
        ["n/y"],
        "the policy that applies now can start handovers"
    );
}

#[test]
fn set_signals_reevaluates_cached_nodes() {
    let (index, dirty) = two_workloads();
    let mut sink = IndexSink(index.clone());
    sink.apply(tainted("a", "example.com/going", 0));
    assert_eq!(
        (
            take_enqueued(&dirty).len(),
            removal_state(&index, &starts_on_node_removal())
        ),
        (0, None)
    );
    let custom_signals = Signals {
        taints: vec![("example.com/going".into(), None)],
        ..Signals::default()
    };
    index.set_signals(&custom_signals, later(30));
    assert_eq!(
        removal_state(&index, &starts_on_node_removal()),
        Some((later(30), false, true))
    );
    assert_eq!(take_enqueued(&dirty), ["n/x"]);
    index.set_signals(&Signals::default(), later(40));
    assert_eq!(removal_state(&index, &starts_on_node_removal()), None);
}

#[test]
fn replacement_pod_query_lists_nodes_being_removed() {
    let (index, _) = two_workloads();
    let mut sink = IndexSink(index.clone());
    sink.apply(tainted("b", "karpenter.sh/disrupted", 0));
    let hold = json!({
        "metadata": {"namespace": "n", "name": "x-hold"},
        "spec": {
            "victim": {"name": "x", "uid": "p", "node": "a"},
            "workload": {"kind": "Deployment", "name": "x", "uid": "u"},
            "reason": "Handover", "requestedAt": START, "deadline": START,
        },
    });
    sink.apply(project::hold(&serde_json::from_value(hold).unwrap()));

    let nodes_to_avoid =
        |pod| index.nodes_to_avoid("n", "x", &serde_json::from_value(pod).unwrap());
    let tolerant = serde_json::json!({"spec": {"tolerations": [{"operator": "Exists"}]}});
    assert_eq!(nodes_to_avoid(tolerant), ["a", "b"]);
    assert_eq!(nodes_to_avoid(serde_json::json!({"spec": {}})), ["a"]);
}

#[test]
fn drain_state_follows_node_and_is_unknown_until_listed() {
    let (index, _) = two_workloads();
    let current_state = || index.state.read().nodes.drain_state(Some("a"));
    assert_eq!(current_state(), NodeDrain::Unknown);
    for (node, expected) in [
        (untainted("a"), NodeDrain::None),
        (node("a", true), NodeDrain::Cordoned),
        (tainted("a", "medik8s.io/drain", 0), NodeDrain::Cordoned),
        (
            tainted("a", "DeletionCandidateOfClusterAutoscaler", 0),
            NodeDrain::None,
        ),
        (
            tainted("a", "karpenter.sh/disrupted", 0),
            NodeDrain::Removing,
        ),
    ] {
        IndexSink(index.clone()).replace(vec![node.clone()]);
        assert_eq!(current_state(), expected, "{node:?}");
    }
}

#[test]
fn termination_sets_the_deadline_of_a_node_with_a_signal_until_it_is_deleted() {
    let (index, dirty) = two_workloads();
    let deadline = || {
        index
            .state
            .read()
            .node_removals
            .get("a")
            .and_then(NodeRemoval::until)
    };
    let termination = |seconds| {
        Some(Termination {
            name: "it".into(),
            node: "a".into(),
            at: later(seconds),
        })
    };
    let [mut events, mut claims] = [TerminationSource::SpotEvent, TerminationSource::NodeClaim]
        .map(|source| TerminationSink {
            index: index.clone(),
            source,
        });
    claims.apply(termination(300));
    assert_eq!(deadline(), None);
    IndexSink(index.clone()).apply(tainted("a", "karpenter.sh/disrupted", 0));
    assert_eq!(
        (deadline(), take_enqueued(&dirty)),
        (Some(later(270)), vec!["n/x".to_owned()])
    );
    events.replace(vec![termination(120), None]);
    assert_eq!(
        (deadline(), take_enqueued(&dirty)),
        (Some(later(90)), vec!["n/x".to_owned()])
    );
    events.replace(Vec::new());
    assert_eq!(deadline(), Some(later(270)));
    claims.delete(termination(300));
    assert_eq!(deadline(), None);
}

#[test]
fn launch_counts_until_it_ends_or_its_node_claim_is_deleted() {
    let index = Index::default();
    let claim = |until: Option<i64>| NodeClaim {
        name: "c".into(),
        launch: until.map(|until| Launch {
            period: START..later(until),
            node: Arc::default(),
        }),
        termination: None,
    };
    let launching = || [59, 60].map(|seconds| !index.launches(later(seconds)).is_empty());
    let mut sink = NodeClaimSink(index.clone());
    sink.replace(vec![claim(Some(900))]);
    assert_eq!(launching(), [true, true]);
    sink.apply(claim(Some(60)));
    assert_eq!(launching(), [true, false]);
    sink.apply(claim(None));
    assert_eq!(launching(), [false, false]);
    sink.apply(claim(Some(900)));
    sink.delete(claim(Some(900)));
    assert!(index.is_empty());
}

#[test]
fn node_claim_can_withdraw_its_deadline() {
    let index = Index::default();
    let claim = |at: Option<Timestamp>| NodeClaim {
        name: "c".into(),
        launch: None,
        termination: at.map(|at| crate::project::termination::Termination {
            name: "c".into(),
            node: "n".into(),
            at,
        }),
    };
    let mut sink = NodeClaimSink(index.clone());
    sink.apply(claim(Some(later(600))));
    assert!(!index.is_empty());
    sink.apply(claim(None));
    assert!(index.is_empty());
}

#[test]
fn node_is_unavailable_until_the_scheduler_could_use_it() {
    let healthy = NodeView {
        name: "node-1".into(),
        ..NodeView::default()
    };
    let tainted = |key: &str| NodeView {
        taints: vec![key.into()],
        ..healthy.clone()
    };
    for (view, expected) in [
        (
            NodeView {
                unschedulable: true,
                ..healthy.clone()
            },
            1,
        ),
        (tainted(belay_kube_rules::taints::NOT_READY), 1),
        (tainted("dedicated"), 0),
    ] {
        let index = Index::new(Vec::new());
        let count = |second| index.unavailable_nodes(later(second)).len();
        IndexSink(index.clone()).apply(ObservedNode { view, at: START });
        assert_eq!(count(100), expected);
        IndexSink(index.clone()).apply(ObservedNode {
            view: healthy.clone(),
            at: later(100),
        });
        assert_eq!([129, 130].map(count), [expected, 0]);
    }
}

#[test]
fn workload_has_no_schedulable_node_only_if_all_that_it_could_use_are_cordoned() {
    struct Case {
        name: &'static str,
        nodes: Vec<ObservedNode>,
        expected: bool,
    }
    let control_plane = |name| tainted(name, "node-role.kubernetes.io/control-plane", 0);
    let table = [
        Case {
            name: "another worker",
            nodes: vec![node("a", true), untainted("b")],
            expected: true,
        },
        Case {
            name: "a taint that the pods may tolerate",
            nodes: vec![node("a", true), tainted("b", "example.com/gpu", 0)],
            expected: true,
        },
        Case {
            name: "only the control plane is left",
            nodes: vec![node("a", true), node("b", true), control_plane("c")],
            expected: false,
        },
        Case {
            name: "the pod runs on the control plane",
            nodes: vec![control_plane("a"), control_plane("c")],
            expected: true,
        },
    ];

    for case in table {
        let (index, _) = two_workloads();
        IndexSink(index.clone()).replace(case.nodes);

        let state = index.state.read();
        let deployments = state.deployments.values().flat_map(|named| named.values());
        let mut workloads = deployments.map(|deployment| state.workload(deployment));
        let on_first_node = workloads.find(|it| it.deployment.name == "x").unwrap();
        assert_eq!(
            on_first_node.has_schedulable_node, case.expected,
            "{}",
            case.name
        );
    }
}
