//! Tests that the cache keeps no entries for deleted objects, after any sequence of events.

mod autoscalers;
mod changes;
mod default_rules;
mod new_pods;
mod nodes;
mod stranded;
mod upgrades;

use belay_holds::view::{
    AutoscalerView, NodeView, ObjectRef, PodPhase, ScaleDownMark, ScalerKind, surge,
};
use jiff::Timestamp;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

use super::*;
use crate::project::autoscaler::Autoscaler;
use crate::subset::DeploymentSubset;
use crate::{project, testing};
use belay_client::watch::Sink;

#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a test case has fewer than 60 objects, so their size does not matter"
)]
enum Object {
    Pod(PodView),
    ReplicaSet(ReplicaSetView),
    Deployment(DeploymentView),
    Node(ObservedNode),
    Policy(Policy),
    Autoscaler(Autoscaler),
}

const NAMES: [&str; 2] = ["x", "y"];

fn names() -> impl Strategy<Value = &'static str> {
    select(NAMES.to_vec())
}

/// Returns a UID for an object. `generation` distinguishes objects that are deleted and recreated with the same name.
fn uid(kind: &str, name: &str, generation: u8) -> String {
    format!("{kind} {name} {generation}")
}

fn pod(name: &str, generation: u8, set: Option<(&str, u8)>) -> PodView {
    PodView {
        namespace: "n".into(),
        name: name.into(),
        uid: uid("pod", name, generation).as_str().into(),
        node: None,
        replica_set: set.map(|(name, generation)| uid("set", name, generation).as_str().into()),
        template_hash: None,
        phase: PodPhase::Running,
        ready_since: None,
        terminating: false,
        unschedulable: false,
        problem: None,
        unready_since: None,
        has_busy_hints: false,
        is_busy: false,
        owner: None,
        job: None,
        is_opted_out: false,
        scale_down_mark: ScaleDownMark::Free,
        startup: belay_holds::view::Startup::Unknown,
        created_at: jiff::Timestamp::UNIX_EPOCH,
        hold_mark: None,
        do_not_disrupt: None,
        shutdown: <_>::default(),
    }
}

fn node(name: &str, unschedulable: bool) -> ObservedNode {
    let view = NodeView {
        name: name.into(),
        unschedulable,
        ..NodeView::default()
    };
    ObservedNode {
        view,
        at: Timestamp::UNIX_EPOCH,
    }
}

fn replica_set(name: &str, generation: u8, deployment: Option<(&str, u8)>) -> ReplicaSetView {
    ReplicaSetView {
        namespace: "n".into(),
        name: name.into(),
        uid: uid("set", name, generation).as_str().into(),
        deployment: deployment
            .map(|(name, generation)| uid("deployment", name, generation).as_str().into()),
        revision: None,
        template_hash: None,
        slot: None,
        resource_version: "1".into(),
        replicas: 1,
        template_fingerprint: 0,
        may_delete_pods: false,
        unavailable_replicas: 0,
        failure: None,
    }
}

fn deployment(name: &str, generation: u8, surged: bool) -> DeploymentView {
    let mut meta =
        json!({"namespace": "n", "name": name, "uid": uid("deployment", name, generation)});
    if surged {
        meta["annotations"] =
            json!({ surge::SURGE_ANNOTATION: surge::render(&testing::surge(Some(3))) });
    }
    project::deployment(
        &serde_json::from_value::<DeploymentSubset>(json!({ "metadata": meta })).unwrap(),
    )
}

/// Returns an autoscaler for the Deployment `target`, or for no Deployment if `target` is `None`.
fn autoscaler(
    scaler_kind: ScalerKind,
    name: &str,
    target: Option<&str>,
    surged: bool,
) -> Autoscaler {
    let view = target.map(|target| AutoscalerView {
        scaler_kind,
        object: ObjectRef {
            namespace: "n".into(),
            name: name.into(),
            uid: uid("autoscaler", name, 0),
            resource_version: "1".into(),
        },
        target: target.into(),
        minimum: Some(3),
        generated_minimum: None,
        maximum: 9,
        paused: false,
        surge: surged.then(|| testing::surge(Some(3))),
    });
    Autoscaler {
        scaler_kind,
        namespace: "n".into(),
        name: name.into(),
        view,
        generated: None,
    }
}

const SCALER_KINDS: [ScalerKind; 2] = [
    ScalerKind::HorizontalPodAutoscaler,
    ScalerKind::ScaledObject,
];

fn policy(name: &str) -> Policy {
    let policy: api::HandoverPolicy = serde_json::from_value(json!({
        "apiVersion": "belay.dev/v1alpha1", "kind": "HandoverPolicy",
        "metadata": {"namespace": "n", "name": name}, "spec": {"targetRef": {"name": name}},
    }))
    .unwrap();
    Policy {
        view: project::policy(&policy),
        target: PolicyTarget::parse(Some(name), None),
        generation: 1,
        resource_version: "1".into(),
        uid: uid("policy", name, 0),
        status: None,
    }
}

fn objects() -> impl Strategy<Value = Object> {
    let identities = || (names(), 0..2_u8);
    prop_oneof![
        3 => (identities(), proptest::option::of(identities()), proptest::option::of(names())).prop_map(|((name, generation), set, node)| {
            Object::Pod(PodView { node: node.map(Into::into), ..pod(name, generation, set) })
        }),
        3 => (identities(), proptest::option::of(identities()))
            .prop_map(|((name, generation), owner)| Object::ReplicaSet(replica_set(name, generation, owner))),
        2 => (identities(), any::<bool>())
            .prop_map(|((name, generation), surged)| Object::Deployment(deployment(name, generation, surged))),
        2 => (select(SCALER_KINDS.to_vec()), names(), proptest::option::of(names()), any::<bool>()).prop_map(
            |(scaler_kind, name, target, surged)| Object::Autoscaler(autoscaler(scaler_kind, name, target, surged))
        ),
        1 => (names(), any::<bool>()).prop_map(|(name, unschedulable)| {
            Object::Node(node(name, unschedulable))
        }),
        1 => names().prop_map(|name| Object::Policy(policy(name))),
    ]
}

fn put(index: &Index, object: Object) {
    let mut sink = IndexSink(index.clone());
    match object {
        Object::Pod(one) => sink.apply(one),
        Object::ReplicaSet(one) => sink.apply(one),
        Object::Deployment(one) => sink.apply(one),
        Object::Node(one) => sink.apply(one),
        Object::Policy(one) => sink.apply(one),
        Object::Autoscaler(one) => AutoscalerSink {
            index: index.clone(),
            scaler_kind: one.scaler_kind,
        }
        .apply(one),
    }
}

/// Deletes the object with this name. The object in a delete event can differ from the cached one.
fn take(index: &Index, object: Object) {
    let mut sink = IndexSink(index.clone());
    match object {
        Object::Pod(one) => sink.delete(one),
        Object::ReplicaSet(one) => sink.delete(one),
        Object::Deployment(one) => sink.delete(one),
        Object::Node(one) => sink.delete(one),
        Object::Policy(one) => sink.delete(one),
        Object::Autoscaler(one) => AutoscalerSink {
            index: index.clone(),
            scaler_kind: one.scaler_kind,
        }
        .delete(one),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn deleting_all_objects_empties_cache(changes in proptest::collection::vec((any::<bool>(), objects()), 1..60)) {
        let index = Index::default();
        for (is_applied, object) in changes {
            if is_applied { put(&index, object) } else { take(&index, object) }
        }
        for name in NAMES {
            let final_states = [
                Object::Pod(pod(name, 9, None)),
                Object::ReplicaSet(replica_set(name, 9, None)),
                Object::Deployment(deployment(name, 9, false)),
                Object::Node(node(name, false)),
                Object::Policy(policy(name)),
            ];
            for object in final_states {
                take(&index, object);
            }
            for scaler_kind in SCALER_KINDS {
                take(&index, Object::Autoscaler(autoscaler(scaler_kind, name, Some(name), false)));
            }
        }
        prop_assert!(index.is_empty(), "the cache still has entries for deleted objects");
    }
}
