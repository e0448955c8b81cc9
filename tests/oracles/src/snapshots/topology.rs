//! Features that relate pods to each other: topology spread, affinity and anti-affinity.

use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use super::Snapshot;
use super::draw::push;
use super::objects::{HOSTNAME, ZONE};

/// Adds a topology spread constraint to a random Deployment.
fn spread(
    snapshot: &mut Snapshot,
    chance: &mut SeededRng,
    hard: bool,
    customize: impl Fn(&mut Value, &mut SeededRng),
) {
    let app = snapshot.random_app(chance);
    let mut constraint = json!({
        "topologyKey": chance.choose(&[ZONE, ZONE, HOSTNAME]),
        "maxSkew": 1 + chance.below(3),
        "whenUnsatisfiable": if hard { "DoNotSchedule" } else { "ScheduleAnyway" },
        "labelSelector": {"matchLabels": {"app": app}},
    });
    customize(&mut constraint, chance);
    for pod in snapshot.pods_of(&app) {
        push(
            &mut pod["spec"]["topologySpreadConstraints"],
            constraint.clone(),
        );
    }
}

/// Adds `DoNotSchedule` spread constraints.
pub(super) fn hard_spread(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    if chance.one_in(2) {
        super::pools::full(snapshot, chance);
    }
    for _ in 0..=chance.below(2) {
        spread(snapshot, chance, true, |_, _| {});
    }
}

/// Adds `ScheduleAnyway` spread constraints.
pub(super) fn soft_spread(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for _ in 0..=chance.below(2) {
        spread(snapshot, chance, false, |_, _| {});
    }
}

/// Adds a spread constraint that uses one of the optional fields.
pub(super) fn spread_details(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    spread(snapshot, chance, true, |constraint, chance| {
        match chance.below(4) {
            0 => constraint["minDomains"] = chance.choose(&[2, 3, 4]).into(),
            1 => {
                constraint["matchLabelKeys"] = json!(["pod-template-hash"]);
                // Since Kubernetes 1.34, the API server also merges these keys into the selector.
                constraint["labelSelector"]["matchExpressions"] =
                    json!([{"key": "pod-template-hash", "operator": "In", "values": ["5d8f"]}]);
            }
            2 => constraint["nodeTaintsPolicy"] = "Honor".into(),
            _ => constraint["nodeAffinityPolicy"] = "Ignore".into(),
        }
    });
}

/// Returns a pod affinity term for a Deployment's pods, with a random namespace scope.
fn term(app: &str, chance: &mut SeededRng) -> Value {
    let mut term = json!({
        "topologyKey": chance.choose(&[ZONE, HOSTNAME]),
        "labelSelector": {"matchLabels": {"app": app}},
    });
    match chance.below(6) {
        0 => term["namespaces"] = json!(["shop", "other"]),
        1 => term["namespaces"] = json!(["other"]),
        2 => term["namespaceSelector"] = json!({}),
        3 => term["namespaceSelector"] = json!({"matchLabels": {"team": "shop"}}),
        _ => {}
    }
    term
}

fn add_namespaces(snapshot: &mut Snapshot) {
    if snapshot.of_kind("Namespace").next().is_none() {
        for name in ["shop", "other"] {
            let labels = json!({"team": name, "kubernetes.io/metadata.name": name});
            snapshot
                .add(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}}));
        }
    }
}

/// Adds required pod affinity from a Deployment to itself or to another Deployment.
pub(super) fn pod_affinity(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    add_namespaces(snapshot);
    if chance.one_in(2) {
        super::pools::full(snapshot, chance);
    }
    let app = snapshot.random_app(chance);
    let other = if chance.one_in(2) {
        app.clone()
    } else {
        snapshot.random_app(chance)
    };
    let term = term(&other, chance);
    for pod in snapshot.pods_of(&app) {
        push(
            &mut pod["spec"]["affinity"]["podAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"],
            term.clone(),
        );
    }
}

/// Adds required pod anti-affinity from a Deployment to itself or to another Deployment. In the first case, only one of
/// the Deployment's pods is kept on each node.
pub(super) fn pod_anti_affinity(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    add_namespaces(snapshot);
    if chance.one_in(2) {
        super::pools::full(snapshot, chance);
    }
    let app = snapshot.random_app(chance);
    let with_itself = chance.one_in(2);
    let other = if with_itself {
        app.clone()
    } else {
        snapshot.random_app(chance)
    };
    let mut term = term(&other, chance);
    if with_itself {
        term["topologyKey"] = HOSTNAME.into();
        let mut occupied_nodes: Vec<Value> = Vec::new();
        snapshot.objects.retain(|object| {
            if object["kind"] != "Pod" || object["metadata"]["labels"]["app"] != *app {
                return true;
            }
            let is_first_on_node = !occupied_nodes.contains(&object["spec"]["nodeName"]);
            occupied_nodes.push(object["spec"]["nodeName"].clone());
            is_first_on_node
        });
    }
    for pod in snapshot.pods_of(&app) {
        push(
            &mut pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"],
            term.clone(),
        );
    }
}

/// Adds preferred pod affinity or anti-affinity.
pub(super) fn preferred_pod_affinity(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    add_namespaces(snapshot);
    for _ in 0..=chance.below(2) {
        let (app, other) = (snapshot.random_app(chance), snapshot.random_app(chance));
        let preferred_term =
            json!({"weight": 1 + chance.below(100), "podAffinityTerm": term(&other, chance)});
        let kind = chance.choose(&["podAffinity", "podAntiAffinity"]);
        for pod in snapshot.pods_of(&app) {
            push(
                &mut pod["spec"]["affinity"][kind]["preferredDuringSchedulingIgnoredDuringExecution"],
                preferred_term.clone(),
            );
        }
    }
}
