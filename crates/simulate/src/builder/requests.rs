//! Computes a pod's effective resource requests (`k8s.io/component-helpers/resource`, `PodRequests`).

use std::borrow::Borrow;

use crate::objects::{Container, Pod, PodSpec, Resources};
use crate::quantity::Quantity;

/// Returns a pod's effective requests. During a resize, this is the maximum of the desired, allocated and actual values.
pub(crate) fn for_pod(pod: &Pod) -> Resources {
    let status = &pod.status;
    let statuses = || status.container_statuses.iter().chain(&status.init_container_statuses);
    let spec = aggregate_containers(&pod.spec, |container| Some(container.resources.requests.clone()));
    if statuses().all(|one| one.allocated_resources.is_none() && one.resources.is_none()) {
        return with_pod_level(spec, &pod.spec);
    }
    let resize = status.conditions.iter().find(|condition| condition.type_ == "PodResizePending");
    // An infeasible resize is never applied, so ignore the desired requests.
    let is_infeasible = resize.is_some_and(|condition| condition.reason == "Infeasible");
    let amounts = |container: &Container| {
        let container_status = statuses().find(|one| one.name == container.name);
        let allocated_requests = container_status.and_then(|one| one.allocated_resources.as_ref());
        let actual_requests = container_status.and_then(|one| one.resources.as_ref()).map(|one| &one.requests);
        (allocated_requests, actual_requests)
    };
    let desired = |container: &Container| (!is_infeasible).then(|| container.resources.requests.clone());
    let allocated = |container: &Container| amounts(container).0.cloned().or_else(|| desired(container));
    let actual = |container: &Container| amounts(container).1.cloned().or_else(|| allocated(container));
    let mut max_requests = if is_infeasible { Resources::new() } else { spec };
    raise_to(&mut max_requests, &aggregate_containers(&pod.spec, allocated));
    raise_to(&mut max_requests, &aggregate_containers(&pod.spec, actual));
    with_pod_level(max_requests, &pod.spec)
}

/// Returns the effective requests of a new pod, given its spec after admission.
pub(crate) fn for_spec(spec: &PodSpec) -> Resources {
    with_pod_level(aggregate_containers(spec, |container| Some(container.resources.requests.clone())), spec)
}

fn with_pod_level(mut requests: Resources, spec: &PodSpec) -> Resources {
    // Pod-level requests support only these resources.
    let is_pod_level = |name: &str| matches!(name, "cpu" | "memory") || name.starts_with("hugepages-");
    for (name, amount) in spec.resources.requests.iter().filter(|(name, _)| is_pod_level(name)) {
        requests.insert(name.clone(), *amount);
    }
    add(&mut requests, &spec.overhead);
    requests
}

fn aggregate_containers<R: Borrow<Resources>>(
    spec: &PodSpec,
    requests_of: impl Fn(&Container) -> Option<R>,
) -> Resources {
    let mut total = Resources::new();
    for needed in spec.containers.iter().filter_map(&requests_of) {
        add(&mut total, needed.borrow());
    }
    // An init container runs alongside the sidecars that precede it. The pod's request is the peak over all stages.
    let (mut sidecars, mut init_peak) = (Resources::new(), Resources::new());
    for container in &spec.init_containers {
        let needed = requests_of(container).map(|needed| needed.borrow().clone()).unwrap_or_default();
        if container.restart_policy == "Always" {
            add(&mut total, &needed);
            add(&mut sidecars, &needed);
            raise_to(&mut init_peak, &sidecars);
        } else {
            let mut together = sidecars.clone();
            add(&mut together, &needed);
            raise_to(&mut init_peak, &together);
        }
    }
    raise_to(&mut total, &init_peak);
    total
}

fn add(total: &mut Resources, more: &Resources) {
    for (name, amount) in more {
        *total.entry(name.clone()).or_insert(Quantity::ZERO) += *amount;
    }
}

fn raise_to(total: &mut Resources, to: &Resources) {
    for (name, amount) in to {
        let entry = total.entry(name.clone()).or_insert(*amount);
        *entry = (*entry).max(*amount);
    }
}

#[cfg(test)]
mod tests;
