//! Tests for which autoscaler governs a workload, and which workloads are reconciled because of a surge.

use std::collections::BTreeSet;

use ScalerKind::{HorizontalPodAutoscaler, ScaledObject};

use super::*;

fn key(name: &str) -> WorkloadKey {
    WorkloadKey::new("n", name)
}

/// The workload has no handover in progress.
const AT_REST: &str = "";

/// The workload has a handover in progress and no autoscaler.
const ITSELF: &str = "itself";

/// Returns the name of the autoscaler that governs a workload, or one of the constants above.
fn governing(index: &Index, name: &str) -> String {
    let asked = index.workload(&key(name), &DefaultPolicy::default(), |workload, _, holds| {
        assert!(holds.is_empty());
        let autoscaler = workload.and_then(|workload| workload.autoscaler);
        autoscaler.map_or(ITSELF, |autoscaler| &autoscaler.object.name).to_owned()
    });
    asked.unwrap_or_else(|| AT_REST.to_owned())
}

fn sink(index: &Index, scaler_kind: ScalerKind) -> AutoscalerSink {
    AutoscalerSink { index: index.clone(), scaler_kind }
}

#[test]
fn one_of_several_governs_whatever_order_they_come_in() {
    // In order of precedence.
    let all = [
        autoscaler(HorizontalPodAutoscaler, "y", Some("web"), true),
        autoscaler(ScaledObject, "y", Some("web"), false),
        autoscaler(ScaledObject, "z", Some("web"), false),
        autoscaler(HorizontalPodAutoscaler, "a", Some("web"), false),
        autoscaler(HorizontalPodAutoscaler, "b", Some("web"), false),
    ];
    for turned in 0..all.len() {
        let index = Index::default();
        // The Deployment's own surge keeps the workload tracked, whichever autoscaler governs it.
        put(&index, Object::Deployment(deployment("web", 0, true)));
        let mut coming = all.to_vec();
        coming.rotate_left(turned);
        for one in coming {
            put(&index, Object::Autoscaler(one));
        }
        for one in &all {
            assert_eq!(governing(&index, "web"), one.name.to_string(), "{turned}");
            take(&index, Object::Autoscaler(one.clone()));
        }
        assert_eq!(governing(&index, "web"), ITSELF, "{turned}");
    }
}

#[test]
fn a_surge_that_outlived_its_deployment_is_looked_at() {
    let (index, dirty) = Index::following(Vec::new());
    put(&index, Object::Deployment(deployment("web", 0, false)));
    for (name, target) in [("h", "web"), ("elsewhere", "")] {
        put(&index, Object::Autoscaler(autoscaler(HorizontalPodAutoscaler, name, Some(target), true)));
    }
    put(&index, Object::Autoscaler(autoscaler(HorizontalPodAutoscaler, "i", Some("never"), false)));
    let left = |name: &str| index.leftover(&key(name)).map(|autoscaler| autoscaler.object.name);
    assert_eq!((left("web"), left(""), left("never")), (None, Some("elsewhere".into()), None));
    dirty.take_workloads();
    take(&index, Object::Deployment(deployment("web", 0, false)));
    assert_eq!(dirty.take_workloads(), BTreeSet::from([key("web")]));
    assert_eq!(left("web"), Some("h".into()));
    assert_eq!(governing(&index, "web"), ITSELF, "the workload is still tracked");
}

#[test]
fn a_workload_with_a_surge_and_no_hold_is_looked_at_until_it_is_put_back() {
    let (index, dirty) = Index::following(Vec::new());
    for name in ["web", "shop", "idle"] {
        put(&index, Object::Deployment(deployment(name, 0, name == "web")));
    }
    put(&index, Object::Autoscaler(autoscaler(HorizontalPodAutoscaler, "h", Some("shop"), true)));
    put(&index, Object::Autoscaler(autoscaler(HorizontalPodAutoscaler, "i", Some("idle"), false)));
    dirty.take_workloads();
    index.enqueue_workloads_with_holds();
    assert_eq!(dirty.take_workloads(), BTreeSet::from([key("web"), key("shop")]));
    assert_eq!(governing(&index, "shop"), "h");
    assert_eq!(governing(&index, "idle"), AT_REST, "no handover is in progress");

    put(&index, Object::Deployment(deployment("web", 0, false)));
    put(&index, Object::Autoscaler(autoscaler(HorizontalPodAutoscaler, "h", Some("shop"), false)));
    assert_eq!(dirty.take_workloads(), BTreeSet::from([key("web"), key("shop")]), "changed workloads are enqueued");
    assert_eq!((governing(&index, "web"), governing(&index, "shop")), (AT_REST.into(), AT_REST.into()));
    index.enqueue_workloads_with_holds();
    assert_eq!(dirty.take_workloads(), BTreeSet::new());
}

#[test]
fn a_change_concerns_the_workload_and_a_new_version_only_one_that_is_being_handed_over() {
    let (index, dirty) = Index::following(Vec::new());
    put(&index, Object::Deployment(deployment("web", 0, false)));
    let versioned = |version: &str, surged: bool| {
        let mut one = autoscaler(HorizontalPodAutoscaler, "h", Some("web"), surged);
        one.view.as_mut().unwrap().object.resource_version = version.into();
        one
    };
    let touched = |one: Autoscaler| {
        dirty.take_workloads();
        dirty.take_policies();
        put(&index, Object::Autoscaler(one));
        (dirty.take_workloads().len(), dirty.take_policies().len())
    };
    assert_eq!(touched(versioned("1", false)), (1, 1), "an autoscaler affects whether a policy is supported");
    assert_eq!(touched(versioned("2", false)), (0, 0));
    assert_eq!(touched(versioned("3", true)), (1, 1));
    assert_eq!(touched(versioned("4", true)), (1, 0), "the next write needs its version");
    let mut other = versioned("5", true);
    other.view.as_mut().unwrap().target = "shop".into();
    assert_eq!(touched(other), (2, 1), "the old target and the new target");
    assert_eq!(governing(&index, "web"), AT_REST);
    assert_eq!(governing(&index, "shop"), ITSELF, "a surge is tracked even if the Deployment does not exist");
}

#[test]
fn a_new_list_of_one_kind_leaves_the_other_alone() {
    let index = Index::default();
    put(&index, Object::Deployment(deployment("web", 0, true)));
    let of = |scaler_kind: ScalerKind, name: &str| autoscaler(scaler_kind, name, Some("web"), false);
    sink(&index, ScaledObject).replace(vec![of(ScaledObject, "s")]);
    sink(&index, HorizontalPodAutoscaler)
        .replace(vec![of(HorizontalPodAutoscaler, "a"), of(HorizontalPodAutoscaler, "b")]);
    assert_eq!(governing(&index, "web"), "s");
    // KEDA is uninstalled.
    sink(&index, ScaledObject).replace(Vec::new());
    assert_eq!(governing(&index, "web"), "a");
    sink(&index, HorizontalPodAutoscaler).replace(vec![of(HorizontalPodAutoscaler, "b")]);
    assert_eq!(governing(&index, "web"), "b");
    // A previously listed autoscaler no longer targets a Deployment.
    sink(&index, HorizontalPodAutoscaler).replace(vec![autoscaler(HorizontalPodAutoscaler, "b", None, false)]);
    assert_eq!(governing(&index, "web"), ITSELF);
}

#[test]
fn a_new_list_of_deployments_keeps_the_surges_of_autoscalers_in_view() {
    let index = Index::default();
    put(&index, Object::Deployment(deployment("web", 0, true)));
    put(&index, Object::Autoscaler(autoscaler(ScaledObject, "s", Some("shop"), true)));
    IndexSink(index.clone()).replace(vec![deployment("shop", 0, false), deployment("web", 1, false)]);
    assert_eq!(governing(&index, "web"), AT_REST);
    assert_eq!(governing(&index, "shop"), "s");
}

#[test]
fn a_policy_is_told_which_autoscaler_governs_each_of_its_deployments() {
    let index = Index::default();
    put(&index, Object::Deployment(deployment("x", 0, false)));
    put(&index, Object::Policy(policy("x")));
    let governors = || {
        let of_policy = |state: &PolicyState<'_>| {
            let scaler_kind = |selected: &Selected<'_>| selected.autoscaler.map(|autoscaler| autoscaler.scaler_kind);
            state.deployments.iter().map(scaler_kind).collect::<Vec<_>>()
        };
        index.policies("n", &DefaultPolicy::default(), of_policy)
    };
    assert_eq!(governors(), [[None]]);
    for scaler_kind in GOVERNORS {
        put(&index, Object::Autoscaler(autoscaler(scaler_kind, "x", Some("x"), false)));
        assert_eq!(governors(), [[Some(scaler_kind)]]);
    }
}
