//! What a pod takes of a node's resources (`k8s.io/component-helpers/resource`, `PodRequests`).

use std::borrow::Borrow;

use crate::Quantity;
use crate::objects::{Container, Pod, PodSpec, Resources};

/// What a pod takes of its node now: while it is resized, the most of what it asks for, was granted and has.
pub(crate) fn of_pod(pod: &Pod) -> Resources {
    let status = &pod.status;
    let statuses = || status.container_statuses.iter().chain(&status.init_container_statuses);
    let spec = of_containers(&pod.spec, |container| Some(container.resources.requests.clone()));
    if statuses().all(|one| one.allocated_resources.is_none() && one.resources.is_none()) {
        return with_pod_level(spec, &pod.spec);
    }
    let resize = status.conditions.iter().find(|condition| condition.type_ == "PodResizePending");
    // What can never be granted does not count.
    let is_infeasible = resize.is_some_and(|condition| condition.reason == "Infeasible");
    let amounts = |container: &Container| {
        let own = statuses().find(|one| one.name == container.name);
        let granted = own.and_then(|one| one.allocated_resources.as_ref());
        let has = own.and_then(|one| one.resources.as_ref()).map(|one| &one.requests);
        (granted, has)
    };
    let asked = |container: &Container| (!is_infeasible).then(|| container.resources.requests.clone());
    let granted = |container: &Container| amounts(container).0.cloned().or_else(|| asked(container));
    let has = |container: &Container| amounts(container).1.cloned().or_else(|| granted(container));
    let mut most = if is_infeasible { Resources::new() } else { spec };
    raise(&mut most, &of_containers(&pod.spec, granted));
    raise(&mut most, &of_containers(&pod.spec, has));
    with_pod_level(most, &pod.spec)
}

/// What a new pod of this spec takes, once it is admitted.
pub(crate) fn of_spec(spec: &PodSpec) -> Resources {
    with_pod_level(of_containers(spec, |container| Some(container.resources.requests.clone())), spec)
}

fn with_pod_level(mut requests: Resources, spec: &PodSpec) -> Resources {
    // Of the whole pod there are no others.
    let of_pods = |name: &str| matches!(name, "cpu" | "memory") || name.starts_with("hugepages-");
    for (name, amount) in spec.resources.requests.iter().filter(|(name, _)| of_pods(name)) {
        requests.insert(name.clone(), *amount);
    }
    add(&mut requests, &spec.overhead);
    requests
}

fn of_containers<R: Borrow<Resources>>(spec: &PodSpec, of: impl Fn(&Container) -> Option<R>) -> Resources {
    let mut total = Resources::new();
    for needed in spec.containers.iter().filter_map(&of) {
        add(&mut total, needed.borrow());
    }
    // An init container runs beside the sidecars before it; the pod needs the most that it ever needs.
    let (mut sidecars, mut most) = (Resources::new(), Resources::new());
    for container in &spec.init_containers {
        let needed = of(container).map(|needed| needed.borrow().clone()).unwrap_or_default();
        if container.restart_policy == "Always" {
            add(&mut total, &needed);
            add(&mut sidecars, &needed);
            raise(&mut most, &sidecars);
        } else {
            let mut together = sidecars.clone();
            add(&mut together, &needed);
            raise(&mut most, &together);
        }
    }
    raise(&mut total, &most);
    total
}

fn add(total: &mut Resources, more: &Resources) {
    for (name, amount) in more {
        *total.entry(name.clone()).or_insert(Quantity::ZERO) += *amount;
    }
}

fn raise(total: &mut Resources, to: &Resources) {
    for (name, amount) in to {
        let entry = total.entry(name.clone()).or_insert(*amount);
        *entry = (*entry).max(*amount);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn taken(spec: &Value, status: &Value) -> String {
        let pod: Pod =
            serde_json::from_value(json!({"metadata": {"name": "a"}, "spec": spec, "status": status})).unwrap();
        let taken = of_pod(&pod);
        taken.iter().map(|(name, amount)| format!("{name}={amount}")).collect::<Vec<_>>().join(" ")
    }

    fn container(name: &str, cpu: &str) -> Value {
        json!({"name": name, "resources": {"requests": {"cpu": cpu}}})
    }

    fn sidecar(name: &str, cpu: &str) -> Value {
        json!({"name": name, "restartPolicy": "Always", "resources": {"requests": {"cpu": cpu}}})
    }

    #[test]
    fn a_pod_takes_the_most_that_it_ever_needs_at_once() {
        let two = json!([container("a", "1"), container("b", "500m")]);
        let table = [
            (json!({"containers": two}), "cpu=1500m"),
            (json!({"containers": two, "initContainers": [container("i", "2")]}), "cpu=2"),
            (json!({"containers": two, "initContainers": [sidecar("s", "1"), container("i", "1")]}), "cpu=2500m"),
            (json!({"containers": two, "initContainers": [sidecar("s", "1"), container("i", "2")]}), "cpu=3"),
            (json!({"containers": two, "initContainers": [container("i", "2"), sidecar("s", "1")]}), "cpu=2500m"),
            (json!({"containers": two, "overhead": {"cpu": "250m", "memory": "1k"}}), "cpu=1750m memory=1000"),
            (json!({"containers": two, "resources": {"requests": {"cpu": "1", "x/y": 1}}}), "cpu=1"),
        ];
        for (spec, expected) in table {
            assert_eq!(taken(&spec, &json!({})), expected, "{spec}");
        }
    }

    #[test]
    fn while_it_is_resized_a_pod_takes_what_it_has_and_what_it_asks_for() {
        let spec = json!({"containers": [container("a", "1")]});
        let status = |allocated: &str, has: &str, reason: &str| {
            json!({
                "containerStatuses": [{"name": "a", "allocatedResources": {"cpu": allocated},
                    "resources": {"requests": {"cpu": has}}}],
                "conditions": [{"type": "PodResizePending", "status": "True", "reason": reason}],
            })
        };
        for (status, expected) in [
            (status("2", "3", "Deferred"), "cpu=3"),
            (status("500m", "500m", "Deferred"), "cpu=1"),
            (status("500m", "500m", "Infeasible"), "cpu=500m"),
        ] {
            assert_eq!(taken(&spec, &status), expected, "{status}");
        }
    }
}
