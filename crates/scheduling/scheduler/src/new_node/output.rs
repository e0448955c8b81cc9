//! Output shared by `template` and `fit`: names of new nodes, allocated devices and unpredictable results.

use belay_devices::Allocation;
use belay_messages::Reason;
use schemars::JsonSchema;
use serde::Serialize;

use crate::model::Cluster;
use crate::model::machine::Machine;
use crate::model::overhead::{DaemonOverhead, Outcome, Uncertainty};
use crate::names::{Name, Names};
use crate::new_node::unpredictable::describe_unusable_pool;

/// A device allocated to a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AllocatedDevice {
    /// Name of the claim in the pod's `spec.resourceClaims`, or the name of the extended resource.
    pub claim: String,
    /// Name of the request in the claim. A subrequest has the form `main/medium`.
    pub request: String,
    /// Name of the DRA driver that publishes the device.
    pub driver: String,
    /// Name of the device pool.
    pub pool: String,
    /// Name of the device in its pool.
    pub device: String,
    /// Whether the pod has admin access, which leaves the device available to other pods.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub admin_access: bool,
}

/// A result that Belay cannot predict for a new node.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Unpredictable {
    /// `NAMESPACE/NAME` of the pod or its DaemonSet. Omitted if the entry is about a device pool.
    pub pod: Option<String>,
    /// Name of the claim in the pod's `spec.resourceClaims`.
    pub claim: Option<String>,
    /// Name of the new node's pool.
    pub node_pool: Option<String>,
    /// Machine-readable reason why the result cannot be predicted.
    #[schemars(with = "String")]
    pub reason: Reason,
    /// Human-readable explanation of the reason.
    pub message: String,
}

/// Returns the display name of a pool's new node. Numbers start at 1.
pub fn new_node_name(pool: &str, number: usize) -> String {
    format!("{pool} (new {number})")
}

/// Lists a claim's allocated devices. They belong to `new_node` if it is set, and otherwise to the existing cluster.
pub(crate) fn allocated(
    cluster: &Cluster,
    claim: Name,
    allocation: &Allocation,
    new_node: Option<(&Machine, &str)>,
) -> Vec<AllocatedDevice> {
    let inventory = match new_node {
        Some((machine, _)) => &machine.inventory,
        None => &cluster.devices.inventory,
    };

    let mut devices = Vec::new();
    for result in allocation.results() {
        let device = inventory.device(result.device);
        let pool = match new_node {
            Some((machine, node)) => machine.pool_on(device.pool, node),
            None => device.pool.to_owned(),
        };
        devices.push(AllocatedDevice {
            claim: cluster.text(claim).to_owned(),
            request: result.request.to_owned(),
            driver: device.driver.to_owned(),
            pool,
            device: device.name.to_owned(),
            admin_access: result.admin_access,
        });
    }
    devices
}

/// Builds the entry for a pod whose allocation is unpredictable.
pub(crate) fn unpredictable(
    names: &Names,
    pod: String,
    pool: Option<&str>,
    uncertainty: &Uncertainty,
) -> Unpredictable {
    Unpredictable {
        pod: Some(pod),
        claim: Some(names.text(uncertainty.claim).to_owned()),
        node_pool: pool.map(str::to_owned),
        reason: uncertainty.why.reason,
        message: uncertainty.why.message.clone(),
    }
}

/// Returns the unpredictable results for a new node's DaemonSet pods, static pods and device pools.
pub(crate) fn all_unpredictable(
    names: &Names,
    pool: Option<&str>,
    overhead: &DaemonOverhead,
) -> Vec<Unpredictable> {
    let mut entries = Vec::new();

    for (daemon, outcome) in &overhead.pods {
        if let Outcome::Unpredictable(uncertainty) = outcome {
            let pod = daemon.full_name(names);
            entries.push(unpredictable(names, pod, pool, uncertainty));
        }
    }

    for unusable in overhead.machine.inventory.unusable_pools() {
        entries.push(Unpredictable {
            pod: None,
            claim: None,
            node_pool: pool.map(str::to_owned),
            reason: Reason::IncompletePool,
            message: describe_unusable_pool(unusable.driver, unusable.pool, unusable.why),
        });
    }

    entries
}
