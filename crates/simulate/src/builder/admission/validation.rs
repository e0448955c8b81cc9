//! Validates the requests and limits of a pod (`pkg/apis/core/validation/validation.go`,
//! `validateResourceRequirements` and `validatePodResourceConsistency`).

use belay_objects::quantity::format_amount;
use belay_objects::{ContainerResources, PodSpec, Quantity};

use super::containers;
use crate::builder::requests::{container_totals, is_extended, is_pod_level};

const HUGE_PAGES: &str = "hugepages-";

/// Returns why the pod's resources are invalid, if they are.
pub(super) fn problem(spec: &PodSpec) -> Option<String> {
    let in_container = containers(spec).find_map(|container| {
        let problem = resources_problem(&container.resources, is_container_resource)?;
        Some(format!("container {}: {problem}", container.name))
    });
    in_container.or_else(|| {
        let problem =
            resources_problem(&spec.resources, is_pod_level).or_else(|| below_containers(spec))?;
        Some(format!("spec.resources: {problem}"))
    })
}

fn is_container_resource(name: &str) -> bool {
    is_pod_level(name) || name == "ephemeral-storage" || name.contains('/')
}

fn resources_problem(
    resources: &ContainerResources,
    is_supported: fn(&str) -> bool,
) -> Option<String> {
    let ContainerResources { requests, limits } = resources;
    for (field, amounts) in [("request", requests), ("limit", limits)] {
        for (name, amount) in amounts {
            if !is_supported(name) {
                return Some(format!(
                    "{name} is not a supported resource name; check its spelling and its domain"
                ));
            }
            if let Some(problem) = amount_problem(name, *amount) {
                return Some(format!(
                    "the {name} {field} of {} {problem}",
                    format_amount(name, *amount)
                ));
            }
        }
    }
    let names = || requests.keys().chain(limits.keys());
    if names().any(|name| name.starts_with(HUGE_PAGES))
        && !names().any(|name| name == "cpu" || name == "memory")
    {
        return Some("huge pages require a request or limit for cpu or memory".to_owned());
    }
    requests.iter().find_map(|(name, request)| {
        let must_equal_limit = is_extended(name) || name.starts_with(HUGE_PAGES);
        let problem = match limits.get(name) {
            None if must_equal_limit => "needs an equal limit".to_owned(),
            Some(limit) if must_equal_limit && limit != request => {
                format!("must equal the limit of {}", format_amount(name, *limit))
            }
            Some(limit) if limit < request => {
                format!("exceeds the limit of {}", format_amount(name, *limit))
            }
            _ => return None,
        };
        Some(format!(
            "the {name} request of {} {problem}",
            format_amount(name, *request)
        ))
    })
}

fn amount_problem(name: &str, amount: Quantity) -> Option<&'static str> {
    let page_size = name
        .strip_prefix(HUGE_PAGES)
        .and_then(|size| Quantity::parse(size).ok());
    if amount < Quantity::ZERO {
        Some("is negative")
    } else if is_extended(name) && amount.milli() % 1000 != 0 {
        Some("is not a whole number")
    } else if page_size.is_some_and(|size| size.units() > 0 && amount.units() % size.units() != 0) {
        Some("is not a multiple of the page size")
    } else {
        None
    }
}

/// Checks that the pod-level resources cover those of the containers.
fn below_containers(spec: &PodSpec) -> Option<String> {
    let ContainerResources { requests, limits } = &spec.resources;
    if requests.is_empty() && limits.is_empty() {
        return None;
    }
    let by_requests = container_totals(spec).requests.into_iter().find_map(|(name, total)| {
        let (field, amount) = match requests.get(&name) {
            Some(request) => ("request", *request),
            None => ("limit", *limits.get(&name)?),
        };
        (amount < total).then(|| {
            let [amount, total] = [amount, total].map(|amount| format_amount(&name, amount));
            format!("the {name} {field} of {amount} is below the containers' total request of {total}")
        })
    });
    by_requests.or_else(|| {
        limits.iter().find_map(|(name, limit)| {
            let mut all = spec.containers.iter();
            let larger = all.find(|container| {
                container
                    .resources
                    .limits
                    .get(name)
                    .is_some_and(|own| own > limit)
            })?;
            let limit = format_amount(name, *limit);
            Some(format!(
                "the {name} limit of {limit} is below the limit of container {}",
                larger.name
            ))
        })
    })
}
