//! Tests for which autoscaler governs a workload, and which workloads are reconciled because of a surge.

use std::collections::BTreeSet;

use ScalerKind::{HorizontalPodAutoscaler, ScaledObject};
use belay_config::DefaultPolicy;

use super::*;

fn key(name: &str) -> WorkloadKey {
    WorkloadKey::new("n", name)
}

/// The workload has no handover in progress.
const NO_HANDOVER: &str = "";

/// The workload has a handover in progress and no autoscaler.
const NO_AUTOSCALER: &str = "itself";

/// Returns the name of the autoscaler that governs a workload, or one of the constants above.
fn governing(index: &Index, name: &str) -> String {
    let governor = index.with_workload(
        &key(name),
        &DefaultPolicy::default(),
        |workload, _, holds| {
            assert!(holds.is_empty());
            let autoscaler = workload.and_then(|workload| workload.autoscaler);
            autoscaler
                .map_or(NO_AUTOSCALER, |autoscaler| &autoscaler.object.name)
                .to_owned()
        },
    );
    governor.unwrap_or_else(|| NO_HANDOVER.to_owned())
}

fn sink(index: &Index, scaler_kind: ScalerKind) -> AutoscalerSink {
    AutoscalerSink {
        index: index.clone(),
        scaler_kind,
    }
}

#[test]
fn governing_autoscaler_is_independent_of_event_order() {
    // In order of precedence.
    let autoscalers = [
        autoscaler(HorizontalPodAutoscaler, "y", Some("web"), true),
        autoscaler(ScaledObject, "y", Some("web"), false),
        autoscaler(ScaledObject, "z", Some("web"), false),
        autoscaler(HorizontalPodAutoscaler, "a", Some("web"), false),
        autoscaler(HorizontalPodAutoscaler, "b", Some("web"), false),
    ];
    for rotation in 0..autoscalers.len() {
        let index = Index::default();
        // The Deployment's own surge keeps the workload tracked, whichever autoscaler governs it.
        put(&index, Object::Deployment(deployment("web", 0, true)));
        let mut events = autoscalers.to_vec();
        events.rotate_left(rotation);
        for event in events {
            put(&index, Object::Autoscaler(event));
        }
        for expected in &autoscalers {
            assert_eq!(
                governing(&index, "web"),
                expected.name.to_string(),
                "{rotation}"
            );
            take(&index, Object::Autoscaler(expected.clone()));
        }
        assert_eq!(governing(&index, "web"), NO_AUTOSCALER, "{rotation}");
    }
}

#[test]
fn surge_that_outlives_deployment_is_enqueued() {
    let (index, dirty) = Index::with_dirty_tracking(Vec::new());
    put(&index, Object::Deployment(deployment("web", 0, false)));
    for (name, target) in [("h", "web"), ("elsewhere", "")] {
        put(
            &index,
            Object::Autoscaler(autoscaler(
                HorizontalPodAutoscaler,
                name,
                Some(target),
                true,
            )),
        );
    }
    put(
        &index,
        Object::Autoscaler(autoscaler(
            HorizontalPodAutoscaler,
            "i",
            Some("never"),
            false,
        )),
    );
    let orphaned = |name: &str| {
        index
            .orphaned_autoscaler(&key(name))
            .map(|autoscaler| autoscaler.object.name)
    };
    assert_eq!(
        (orphaned("web"), orphaned(""), orphaned("never")),
        (None, Some("elsewhere".into()), None)
    );
    dirty.take_workloads();
    take(&index, Object::Deployment(deployment("web", 0, false)));
    assert_eq!(dirty.take_workloads(), BTreeSet::from([key("web")]));
    assert_eq!(orphaned("web"), Some("h".into()));
    assert_eq!(
        governing(&index, "web"),
        NO_AUTOSCALER,
        "the workload is still tracked"
    );
}

#[test]
fn surge_without_hold_is_tracked_until_reverted() {
    let (index, dirty) = Index::with_dirty_tracking(Vec::new());
    for name in ["web", "shop", "idle"] {
        put(
            &index,
            Object::Deployment(deployment(name, 0, name == "web")),
        );
    }
    put(
        &index,
        Object::Autoscaler(autoscaler(HorizontalPodAutoscaler, "h", Some("shop"), true)),
    );
    put(
        &index,
        Object::Autoscaler(autoscaler(
            HorizontalPodAutoscaler,
            "i",
            Some("idle"),
            false,
        )),
    );
    dirty.take_workloads();
    index.enqueue_workloads_with_holds();
    assert_eq!(
        dirty.take_workloads(),
        BTreeSet::from([key("web"), key("shop")])
    );
    assert_eq!(governing(&index, "shop"), "h");
    assert_eq!(
        governing(&index, "idle"),
        NO_HANDOVER,
        "no handover is in progress"
    );

    put(&index, Object::Deployment(deployment("web", 0, false)));
    put(
        &index,
        Object::Autoscaler(autoscaler(
            HorizontalPodAutoscaler,
            "h",
            Some("shop"),
            false,
        )),
    );
    assert_eq!(
        dirty.take_workloads(),
        BTreeSet::from([key("web"), key("shop")]),
        "changed workloads are enqueued"
    );
    assert_eq!(
        (governing(&index, "web"), governing(&index, "shop")),
        (NO_HANDOVER.into(), NO_HANDOVER.into())
    );
    index.enqueue_workloads_with_holds();
    assert_eq!(dirty.take_workloads(), BTreeSet::new());
}

#[test]
fn new_resource_version_enqueues_workload_only_during_handover() {
    let (index, dirty) = Index::with_dirty_tracking(Vec::new());
    put(&index, Object::Deployment(deployment("web", 0, false)));
    let versioned = |version: &str, surged: bool| {
        let mut hpa = autoscaler(HorizontalPodAutoscaler, "h", Some("web"), surged);
        hpa.view.as_mut().unwrap().object.resource_version = version.into();
        hpa
    };
    let enqueued_counts = |changed: Autoscaler| {
        dirty.take_workloads();
        dirty.take_policies();
        put(&index, Object::Autoscaler(changed));
        (dirty.take_workloads().len(), dirty.take_policies().len())
    };
    assert_eq!(
        enqueued_counts(versioned("1", false)),
        (1, 1),
        "an autoscaler affects whether a policy is supported"
    );
    assert_eq!(enqueued_counts(versioned("2", false)), (0, 0));
    assert_eq!(enqueued_counts(versioned("3", true)), (1, 1));
    assert_eq!(
        enqueued_counts(versioned("4", true)),
        (1, 0),
        "reverting the surge needs the autoscaler's new resourceVersion"
    );
    let mut retargeted = versioned("5", true);
    retargeted.view.as_mut().unwrap().target = "shop".into();
    assert_eq!(
        enqueued_counts(retargeted),
        (2, 1),
        "both the old target and the new target are enqueued"
    );
    assert_eq!(governing(&index, "web"), NO_HANDOVER);
    assert_eq!(
        governing(&index, "shop"),
        NO_AUTOSCALER,
        "a surge is tracked even if the Deployment does not exist"
    );
}

#[test]
fn relist_of_one_kind_keeps_other_kind() {
    let index = Index::default();
    put(&index, Object::Deployment(deployment("web", 0, true)));
    let web_autoscaler =
        |scaler_kind: ScalerKind, name: &str| autoscaler(scaler_kind, name, Some("web"), false);
    sink(&index, ScaledObject).replace(vec![web_autoscaler(ScaledObject, "s")]);
    sink(&index, HorizontalPodAutoscaler).replace(vec![
        web_autoscaler(HorizontalPodAutoscaler, "a"),
        web_autoscaler(HorizontalPodAutoscaler, "b"),
    ]);
    assert_eq!(governing(&index, "web"), "s");
    // KEDA is uninstalled.
    sink(&index, ScaledObject).replace(Vec::new());
    assert_eq!(governing(&index, "web"), "a");
    sink(&index, HorizontalPodAutoscaler)
        .replace(vec![web_autoscaler(HorizontalPodAutoscaler, "b")]);
    assert_eq!(governing(&index, "web"), "b");
    // A previously listed autoscaler no longer targets a Deployment.
    sink(&index, HorizontalPodAutoscaler).replace(vec![autoscaler(
        HorizontalPodAutoscaler,
        "b",
        None,
        false,
    )]);
    assert_eq!(governing(&index, "web"), NO_AUTOSCALER);
}

#[test]
fn deployment_relist_keeps_autoscaler_surges() {
    let index = Index::default();
    put(&index, Object::Deployment(deployment("web", 0, true)));
    put(
        &index,
        Object::Autoscaler(autoscaler(ScaledObject, "s", Some("shop"), true)),
    );
    IndexSink(index.clone()).replace(vec![
        deployment("shop", 0, false),
        deployment("web", 1, false),
    ]);
    assert_eq!(governing(&index, "web"), NO_HANDOVER);
    assert_eq!(governing(&index, "shop"), "s");
}

#[test]
fn policy_state_includes_each_deployments_autoscaler() {
    let index = Index::default();
    put(&index, Object::Deployment(deployment("x", 0, false)));
    put(&index, Object::Policy(policy("x")));
    let governors = || {
        let scaler_kinds = |state: &PolicyState<'_>| {
            let scaler_kind = |selected: &SelectedWorkload<'_>| {
                selected.autoscaler.map(|autoscaler| autoscaler.scaler_kind)
            };
            state
                .deployments
                .iter()
                .map(scaler_kind)
                .collect::<Vec<_>>()
        };
        index.map_policies("n", &DefaultPolicy::default(), scaler_kinds)
    };
    assert_eq!(governors(), [[None]]);
    for scaler_kind in SCALER_KINDS {
        put(
            &index,
            Object::Autoscaler(autoscaler(scaler_kind, "x", Some("x"), false)),
        );
        assert_eq!(governors(), [[Some(scaler_kind)]]);
    }
}
