use belay_objects::{FitQuery, InputContext, InputSource, Options};
use serde_json::{Value, json};

use super::*;
use crate::builder::Builder;
use crate::drain::{DrainModel, Targets};
use crate::fit::fit;
use crate::testing::{Scene, now};

fn namespace(name: &str) -> Value {
    json!({"kind": "Namespace", "metadata": {"name": name}})
}

fn complete() -> Scene {
    Scene::default()
        .group_node("n1", "general", &json!({}))
        .pod("web-1", "n1", "1", &json!({}))
        .with(namespace("shop"))
        .with(namespace("default"))
        .with(json!({"kind": "PodDisruptionBudget", "metadata": {"name": "web", "namespace": "shop"}}))
}

fn builder(scene: &Scene, source: &InputSource) -> Builder {
    let mut builder = scene.builder();
    builder.set_context(InputContext {
        source: source.clone(),
        ..InputContext::default()
    });
    builder
}

fn failed(kind: Kind) -> InputSource {
    InputSource {
        failed_lists: vec![(kind, "it is forbidden".to_owned())],
        ..InputSource::default()
    }
}

#[test]
fn plan_fit_and_forecast_report_the_same_gaps() {
    let live = InputSource::default();
    let dump = InputSource {
        is_dump: true,
        ..InputSource::default()
    };
    let with_system = complete().with(namespace("kube-system"));
    let system_pod = json!({"metadata": {"namespace": "kube-system"}});
    let table = [
        (complete(), dump.clone(), None),
        (with_system.clone(), live.clone(), None),
        (
            with_system.clone().pod("dns-1", "n1", "1", &system_pod),
            dump.clone(),
            None,
        ),
        (
            with_system.clone(),
            dump.clone(),
            Some("only contains pods from shop"),
        ),
        (
            with_system.change("web-1", &system_pod),
            dump.clone(),
            Some("only contains pods from kube-system"),
        ),
        (
            complete().without(&["Namespace"]),
            dump.clone(),
            Some("only contains pods from shop"),
        ),
        (complete().without(&["Pod"]), live.clone(), Some("no Pods")),
        (
            complete().without(&["PodDisruptionBudget"]),
            failed(Kind::PodDisruptionBudget),
            Some("it is forbidden"),
        ),
        (
            complete()
                .pod("web-2", "n8", "1", &json!({}))
                .pod("web-3", "n9", "1", &json!({})),
            dump,
            Some("missing the nodes of 2 pods"),
        ),
        (
            complete().group_node("n2", "general", &json!({"status": null})),
            live,
            Some("allocatable for 1 node"),
        ),
    ];
    for (scene, source, expected) in table {
        let input = builder(&scene, &source);
        let cluster = input.clone().finish(now(), Options::default());
        let results = [
            assess(&cluster, Answer::Plan { evicts_pods: true })
                .warnings()
                .collect(),
            fit(
                input.clone(),
                now(),
                Options::default(),
                FitQuery::default(),
            )
            .unwrap()
            .warnings,
            DrainModel::new(input, now(), Options::default(), Targets::All, true)
                .unwrap()
                .warnings(),
        ];
        for mut warnings in results {
            warnings.retain(|warning| warning.reason == WarningReason::PartialInput);
            assert_eq!(
                warnings.len(),
                usize::from(expected.is_some()),
                "{expected:?}: {warnings:?}"
            );
            assert!(
                expected.is_none_or(|text| warnings[0].message.contains(text)),
                "{expected:?}: {warnings:?}"
            );
        }
    }
}

#[test]
fn only_a_failed_essential_list_or_a_damaged_file_is_known_to_be_incomplete() {
    let scene = complete().without(&["PodDisruptionBudget", "Namespace"]);
    let table = [
        (InputSource::default(), false),
        (failed(Kind::Event), false),
        (failed(Kind::PodDisruptionBudget), true),
        (
            InputSource {
                has_incomplete_file: true,
                ..InputSource::default()
            },
            true,
        ),
    ];
    for (source, expected) in table {
        let cluster = builder(&scene, &source).finish(now(), Options::default());
        assert_eq!(
            assess(&cluster, Answer::Forecast).is_known_incomplete,
            expected,
            "{source:?}"
        );
    }
}

#[test]
fn pods_of_a_manifest_do_not_hide_a_single_namespace() {
    let pod = serde_json::from_value(json!({"metadata": {"name": "new", "namespace": "billing"}}))
        .unwrap();
    let query = FitQuery {
        pods: vec![pod],
        has_manifests: true,
        ..FitQuery::default()
    };
    let report = complete().without(&["Namespace"]).fit_query(query);
    assert!(
        report
            .warnings
            .iter()
            .any(|warning| warning.message.contains("only contains pods from shop."))
    );
}
