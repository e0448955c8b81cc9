//! Splits the distance between the cost of Belay's pool and a lower bound into its causes.
//!
//! The bound is the cheapest mix of fractional nodes. By linear programming duality, that is the value of all requests at
//! the best unit prices at which no node is worth more than it costs. A node wastes its price minus the value of its pods.

use std::collections::BTreeMap;
use std::time::Duration;

use belay_e2e::karpenter::node_claims;
use belay_e2e::world::eventually;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::{Api, ResourceExt as _};
use serde_json::Value;

use crate::instance_types::InstanceType;
use crate::stage::{RETRY_TIMEOUT, Stage};
use crate::workloads::{Workload, total_requests};

/// A node that Karpenter launches later than this after a change of the load is for an evicted pod.
const SCALE_UP_WINDOW: Duration = Duration::from_secs(20);

/// Totals in USD.
#[derive(Default)]
pub(crate) struct Waste {
    pub(crate) bound: f64,
    pub(crate) by_cause: BTreeMap<&'static str, f64>,
    /// What the plan's target would have saved while no command ran and no node waited. It is part of `by_cause`.
    pub(crate) unexecuted: f64,
    /// Why each NodeClaim was launched.
    origins: BTreeMap<String, &'static str>,
}

impl Waste {
    /// Adds the current state of Belay's pool for this many hours.
    pub(crate) async fn sample(
        &mut self,
        stage: &Stage,
        workloads: &[Workload],
        since_change: Duration,
        hours: f64,
    ) -> anyhow::Result<()> {
        let (ns, requests) = (&stage.namespaces[1], total_requests(workloads));
        let api = |resource| Api::<DynamicObject>::all_with(ns.client(), &resource);
        let plans = api(ApiResource::from_gvk(&GroupVersionKind::gvk(
            "belay.dev",
            "v1alpha1",
            "ConsolidationPlan",
        )));
        let in_pool = ListParams::default().labels(&format!("karpenter.sh/nodepool={}", ns.name()));
        let read = async || {
            anyhow::Ok((
                api(node_claims()).list(&in_pool).await?,
                ns.api::<Pod>().list(&ListParams::default()).await?,
                plans.get("cluster").await?,
            ))
        };
        let (claims, pods, plan) =
            eventually("the state of Belay's pool", RETRY_TIMEOUT, read).await?;
        let prices = unit_prices(&stage.types, requests);
        self.bound += value(prices, requests) * hours;
        let is_consolidatable = |claim: &DynamicObject| {
            items(&claim.data["status"]["conditions"])
                .any(|one| one["type"] == "Consolidatable" && one["status"] == "True")
        };
        if plan.data["status"]["execution"].is_null() && claims.iter().all(is_consolidatable) {
            self.unexecuted +=
                target_savings(stage, &plan.data["status"]["target"], &claims.items) * hours;
        }
        for claim in claims {
            let (status, labels) = (&claim.data["status"], claim.labels());
            let is_replacement = labels.contains_key("belay.dev/replacement");
            let origin =
                *self
                    .origins
                    .entry(claim.name_any())
                    .or_insert_with_key(|name| match name {
                        _ if is_replacement => "nodes that Belay launched",
                        _ if name.starts_with("initial-") => "initial nodes",
                        _ if since_change < SCALE_UP_WINDOW => {
                            "nodes that Karpenter launched for new pods"
                        }
                        _ => "unplanned nodes",
                    });
            let is_leaving = claim.metadata.deletion_timestamp.is_some()
                || items(&plan.data["status"]["execution"]["nodes"])
                    .any(|node| *node == status["nodeName"]);
            let cause = if is_replacement || is_leaving {
                "nodes in a running command"
            } else if is_consolidatable(&claim) {
                origin
            } else {
                "nodes that wait for consolidateAfter"
            };
            let Some(launched) = stage
                .types
                .iter()
                .find(|one| labels.get("node.kubernetes.io/instance-type") == Some(&one.name))
            else {
                continue;
            };
            let on_node = pods.iter().filter(|pod| {
                pod.metadata.deletion_timestamp.is_none()
                    && pod
                        .spec
                        .iter()
                        .flat_map(|spec| &spec.node_name)
                        .any(|node| status["nodeName"] == *node)
            });
            let running = on_node.filter_map(|pod| {
                workloads
                    .iter()
                    .find(|one| pod.labels().get("app") == Some(&one.name))
            });
            let used: f64 = running
                .map(|workload| value(prices, workload.requests()))
                .sum();
            *self.by_cause.entry(cause).or_default() += (launched.price - used) * hours;
        }
        Ok(())
    }
}

/// Returns the hourly savings of the target in Belay's pool, which has these NodeClaims. A step can cover both pools.
fn target_savings(stage: &Stage, target: &Value, claims: &[DynamicObject]) -> f64 {
    let price = |name: &str| {
        stage
            .types
            .iter()
            .find(|one| one.name == name)
            .map(|one| one.price)
    };
    let listed =
        |field: &'static str| items(&target["steps"]).flat_map(move |step| items(&step[field]));
    let removed = claims
        .iter()
        .filter(|claim| listed("nodes").any(|node| *node == claim.data["status"]["nodeName"]));
    let launched = listed("newNodes").filter(|node| node["nodePool"] == stage.namespaces[1].name());
    let before: f64 = removed
        .filter_map(|claim| price(claim.labels().get("node.kubernetes.io/instance-type")?))
        .sum();
    let after: f64 = launched
        .filter_map(|node| price(node["instanceTypes"][0].as_str()?))
        .sum();
    // An outdated target can replace nodes that no longer exist.
    (before - after).max(0.0)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn value(prices: [f64; 2], amounts: [f64; 2]) -> f64 {
    prices[0] * amounts[0] + prices[1] * amounts[1]
}

/// The optimum is where one resource is free, or where two types are worth exactly their prices.
fn unit_prices(types: &[InstanceType], requests: [f64; 2]) -> [f64; 2] {
    let pairs = types
        .iter()
        .flat_map(|one| types.iter().map(move |other| (one, other)));
    let corners = pairs.flat_map(|(one, other)| {
        let ([cpu, memory], [other_cpu, other_memory]) = (one.allocatable(), other.allocatable());
        let crossing = [
            one.price * other_memory - other.price * memory,
            cpu * other.price - other_cpu * one.price,
        ];
        [
            [one.price / cpu, 0.0],
            [0.0, one.price / memory],
            crossing.map(|part| part / (cpu * other_memory - other_cpu * memory)),
        ]
    });
    let is_feasible = |prices: &[f64; 2]| {
        prices.iter().all(|price| *price >= 0.0)
            && types
                .iter()
                .all(|one| value(*prices, one.allocatable()) <= one.price + 1e-9)
    };
    corners
        .filter(is_feasible)
        .max_by(|one, other| value(*one, requests).total_cmp(&value(*other, requests)))
        .unwrap_or_default()
}
