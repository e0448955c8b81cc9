//! The choice between node groups. `tests/oracles/autoscaler.rs` compares it with Cluster Autoscaler.

use std::collections::BTreeMap;

use belay_objects::{AutoscalerGroup, InputContext};

use super::*;

/// Creates full groups whose nodes have 2, 8 and 32 CPUs, and 10 pending pods that request 1.5 CPUs each.
fn groups(args: &[String]) -> Scene {
    let scene = [("small", 2), ("medium", 8), ("large", 32)]
        .into_iter()
        .fold(Scene::default(), |scene, (name, cpu)| {
            let size = json!({"cpu": cpu.to_string()});
            let node = json!({"status": {"capacity": size, "allocatable": size}});
            scene.group_node(name, name, &node).pod(
                &format!("filler-{name}"),
                name,
                &cpu.to_string(),
                &json!({}),
            )
        });
    let autoscaler = spec(json!({"containers": [{"name": "cluster-autoscaler", "args": args}]}));
    scene
        .pod("autoscaler-1", "small", "0", &autoscaler)
        .pending("web", 10, "1500m", &json!({}))
}

fn run(scene: &Scene, preferred: Option<&str>, change: impl Fn(&mut AutoscalerGroup)) -> FitReport {
    let mut groups = ["small", "medium", "large"].map(|name| AutoscalerGroup {
        name: name.into(),
        max_size: Some(20),
        ..Default::default()
    });
    groups.iter_mut().for_each(change);
    let mut builder = scene.builder();
    builder.set_context(InputContext {
        autoscaler_status: Some(AutoscalerGroup::to_status(&groups)),
        group_priorities: preferred.map(|name| BTreeMap::from([(name.to_owned(), 10)])),
        ..InputContext::default()
    });
    fit(builder, now(), Options::default(), FitQuery::default()).unwrap()
}

#[test]
fn expander_chooses_the_group_and_doubt_is_reported() {
    let cases = [
        (Some("least-waste"), None, ("medium", 2), None),
        (Some("least-nodes"), None, ("large", 1), None),
        (Some("most-pods,least-nodes"), None, ("large", 1), None),
        (
            Some("priority,least-waste"),
            Some("small"),
            ("small", 10),
            None,
        ),
        (
            Some("priority,least-nodes"),
            Some("other"),
            ("large", 1),
            None,
        ),
        (
            Some("priority"),
            None,
            ("medium", 2),
            Some("cluster-autoscaler-priority-expander"),
        ),
        (Some("most-pods"), None, ("medium", 2), Some("at random")),
        (Some("price"), None, ("large", 1), Some("provider's prices")),
        (
            Some("grpc,least-nodes"),
            None,
            ("large", 1),
            Some("external service"),
        ),
        (
            Some("$(EXPANDER)"),
            None,
            ("medium", 2),
            Some("assumes least-waste"),
        ),
        (None, None, ("medium", 2), Some("10 nodes to small")),
    ];
    for (expanders, preferred, expected, doubt) in cases {
        let report = run(
            &groups(
                expanders
                    .map(|value| format!("--expander={value}"))
                    .as_slice(),
            ),
            preferred,
            |_| {},
        );
        assert_eq!(fresh(&report), [expected], "{expanders:?}");
        let warning = report
            .warnings
            .iter()
            .find(|warning| warning.message.contains("another group"));
        assert_eq!(
            warning.is_some(),
            doubt.is_some(),
            "{expanders:?}: {warning:?}"
        );
        assert!(
            warning
                .zip(doubt)
                .is_none_or(|(warning, text)| warning.message.contains(text)),
            "{warning:?}"
        );
    }
}

#[test]
fn group_in_backoff_is_skipped() {
    let report = run(&groups(&[]), None, |group| {
        group.backoff = (group.name == "medium").then(String::new);
    });
    assert_eq!(fresh(&report), [("small", 10)]);
}

#[test]
fn next_group_takes_the_pods_beyond_a_maximum() {
    let report = run(&groups(&[]), None, |group| {
        group.max_size = Some(if group.name == "medium" { 2 } else { 20 });
    });
    assert_eq!(fresh(&report), [("medium", 1), ("small", 5)]);
}

#[test]
fn higher_priority_gets_the_last_node() {
    let urgent = spec(json!({"priority": 9, "preemptionPolicy": "Never"}));
    let scene = groups(&[]).pending("urgent", 1, "1", &urgent);
    let report = run(&scene, None, |group| {
        group.max_size = Some(1 + usize::from(group.name == "small"));
    });
    assert_eq!(places(&report)[..2], ["small (new 1)", "-"]);
}

#[test]
fn skipped_group_with_a_higher_priority_is_named() {
    let scene = groups(&["--expander=priority,least-waste".to_owned()]);
    let report = run(&scene, Some("large"), |group| {
        group.backoff = (group.name == "large").then(String::new);
    });
    assert!(
        format!("{:?}", report.warnings).contains("prefers node group large to medium"),
        "{:?}",
        report.warnings
    );
}

#[test]
fn higher_priority_wins_between_pods_that_exclude_each_other() {
    let term = json!({"labelSelector": {"matchLabels": {"app": "web"}}, "topologyKey": "topology.kubernetes.io/zone"});
    let affinity =
        json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}});
    let urgent = spec(json!({"priority": 9, "preemptionPolicy": "Never", "affinity": affinity}));
    let report = run(
        &groups(&[]).pending("urgent", 1, "1", &urgent),
        None,
        |_| {},
    );
    assert_eq!(
        report
            .pods
            .iter()
            .filter(|pod| pod.fits)
            .filter_map(|pod| pod.name.as_deref())
            .collect::<Vec<_>>(),
        ["urgent-1"]
    );
}
