//! How `template` and `fit` both name fresh nodes, devices, and what cannot be told.

use schemars::JsonSchema;
use serde::Serialize;

use crate::cluster::Cluster;
use crate::cluster::machine::Machine;
use crate::cluster::overhead::{DaemonOverhead, Outcome, Uncertainty};
use crate::devices::Allocation;
use crate::fresh::unpredictable::incomplete;
use crate::names::{Name, Names};
use crate::reason::Reason;

/// A device that a pod gets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AllocatedDevice {
    /// The claim, as the pod calls it; for an extended resource that resource's name.
    pub claim: String,
    /// The claim's request, as `main/medium` for the alternative that was taken.
    pub request: String,
    /// The driver.
    pub driver: String,
    /// The driver's pool.
    pub pool: String,
    /// The device.
    pub device: String,
    /// The pod only watches it, and takes it from nobody.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub admin_access: bool,
}

/// Something that cannot be told of a fresh node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Unpredictable {
    /// `NAMESPACE/NAME` of the pod, or of its DaemonSet; left out where it is about a pool of devices.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// The claim, as the pod calls it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claim: Option<String>,
    /// The pool of the fresh node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_pool: Option<String>,
    /// The word for it.
    #[schemars(with = "String")]
    pub reason: Reason,
    /// The same for people.
    pub message: String,
}

/// What the fresh nodes of a pool are called, counted from 1.
pub(crate) fn fresh_name(pool: &str, number: usize) -> String {
    format!("{pool} (new {number})")
}

/// The devices of a claim: live ones, or those of the fresh node of this name.
pub(crate) fn allocated(
    cluster: &Cluster,
    claim: Name,
    allocation: &Allocation,
    fresh: Option<(&Machine, &str)>,
) -> Vec<AllocatedDevice> {
    let inventory = fresh.map_or(&cluster.devices.inventory, |(machine, _)| &machine.inventory);
    let named = allocation.results().map(|result| {
        let device = inventory.device(result.device);
        AllocatedDevice {
            claim: cluster.text(claim).to_owned(),
            request: result.request.to_owned(),
            driver: device.driver.to_owned(),
            pool: fresh.map_or_else(|| device.pool.to_owned(), |(machine, node)| machine.pool_on(device.pool, node)),
            device: device.name.to_owned(),
            admin_access: result.admin_access,
        }
    });
    named.collect()
}

/// What cannot be told of a pod.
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

/// What cannot be told of the pods and the devices that come with a fresh node.
pub(crate) fn all_unpredictable(names: &Names, pool: Option<&str>, carried: &DaemonOverhead) -> Vec<Unpredictable> {
    let of_pods = carried.pods.iter().filter_map(|(daemon, outcome)| match outcome {
        Outcome::Unpredictable(uncertainty) => Some(unpredictable(names, daemon.full_name(names), pool, uncertainty)),
        Outcome::Runs(_) | Outcome::NoRoom(_) => None,
    });
    let of_pools = carried.machine.inventory.unusable_pools().map(|unusable| Unpredictable {
        pod: None,
        claim: None,
        node_pool: pool.map(str::to_owned),
        reason: Reason::IncompletePool,
        message: incomplete(unusable.driver, unusable.pool, unusable.why),
    });
    of_pods.chain(of_pools).collect()
}
