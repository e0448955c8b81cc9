//! Determines whether a failed device allocation on a new node is certain, or whether the outcome is unpredictable.

use belay_devices::{AllocationError, ClaimError, ClaimSpecId, DeviceId};
use belay_messages::{Reason, ReasonDetail};
use belay_objects::Kind;

use crate::model::claims::{Devices, PodClaims, SelectedDevices, Unallocated};
use crate::model::machine::{Machine, Origin, reference_pool_name};
use crate::model::overhead::Uncertainty;
use crate::names::Names;

/// The result of matching one request of a claim against a new node.
enum Finding {
    /// Node-local devices match, although there may be too few.
    Local,
    /// It is certain that no device matches.
    Nothing,
    Uncertainty(Reason, String),
}

impl Finding {
    fn unknown_devices(message: &str) -> Self {
        Self::Uncertainty(Reason::UnknownDevices, message.to_owned())
    }
}

/// A check of the claims that could not be allocated on a new node.
pub(crate) struct UncertaintyCheck<'a> {
    pub(crate) names: &'a Names,
    pub(crate) devices: &'a Devices,
    pub(crate) machine: &'a Machine,
}

impl UncertaintyCheck<'_> {
    /// Returns the reason why an allocation failure is uncertain, if there is one.
    pub(crate) fn uncertainty(
        &self,
        claims: &PodClaims,
        unallocated: &Unallocated,
        refusal: AllocationError,
    ) -> Option<Uncertainty> {
        let specs = unallocated.specs.iter().zip(&unallocated.places);
        let mut first = None;
        for (index, (spec, claim_index)) in specs.enumerate() {
            let claim = &claims.all[*claim_index];
            for finding in self.claim_findings(*spec, index, refusal) {
                match finding {
                    Finding::Local => {}
                    // The failure is certain, regardless of the other requests.
                    Finding::Nothing => return None,
                    Finding::Uncertainty(reason, problem) => {
                        first.get_or_insert_with(|| Uncertainty {
                            claim: claim.name,
                            why: ReasonDetail {
                                reason,
                                message: claim.describe(self.names, problem),
                            },
                        });
                    }
                }
            }
        }
        first
    }

    /// Returns the findings for the claim at `index` of the failed allocation.
    fn claim_findings(
        &self,
        spec: ClaimSpecId,
        index: usize,
        refusal: AllocationError,
    ) -> Vec<Finding> {
        if let Some(fault) = self.devices.catalog.fault(spec) {
            return vec![self.fault_finding(fault)];
        }
        if refusal.is_limit_reached() && refusal.claim() == index {
            let message = "device search stopped at its limit; a valid allocation may still exist";
            return vec![Finding::Uncertainty(Reason::SearchLimit, message.into())];
        }
        if refusal.is_for_all_nodes() {
            return Vec::new();
        }

        let on_new_node = self.machine.inventory.selected(&self.devices.catalog, spec);
        let live = self.devices.selects(spec);
        on_new_node
            .iter()
            .zip(&*live)
            .map(|(selected, live)| {
                self.request_finding(spec, selected.request, &selected.devices, live)
            })
            .collect()
    }

    fn fault_finding(&self, fault: &ClaimError) -> Finding {
        match fault {
            ClaimError::InvalidSelector { .. } => {
                Finding::Uncertainty(Reason::InvalidSelector, fault.to_string())
            }
            ClaimError::ClassNotFound { .. }
                if self.devices.unread.contains(&Kind::DeviceClass) =>
            {
                Finding::unknown_devices("the input contains no DeviceClasses")
            }
            _ => Finding::Nothing,
        }
    }

    /// Classifies one request of a claim. `new_node_devices` and `live` are the devices that the request selects on the
    /// new node and in the existing cluster.
    fn request_finding(
        &self,
        spec: ClaimSpecId,
        request: &str,
        new_node_devices: &[DeviceId],
        live: &SelectedDevices,
    ) -> Finding {
        let inventory = &self.machine.inventory;

        // An incomplete or invalid pool could have matching devices, if its driver publishes any here or elsewhere.
        let is_selected_driver = |driver: &str| {
            live.drivers.contains(driver)
                || new_node_devices
                    .iter()
                    .any(|device| inventory.device(*device).driver == driver)
        };
        if let Some(pool) = inventory
            .unusable_pools()
            .find(|pool| is_selected_driver(pool.driver))
        {
            let message = describe_unusable_pool(pool.driver, pool.pool, pool.why);
            return Finding::Uncertainty(Reason::IncompletePool, message);
        }

        if let Some(id) = live.non_local {
            let device = self.devices.inventory.device(id);
            let message = format!(
                "request {request} matches device {}/{}/{}, which is not node-local, so its availability on a new \
                 node is unknown",
                device.driver, device.pool, device.name
            );
            return Finding::Uncertainty(Reason::NonLocalDevice, message);
        }

        if !new_node_devices.is_empty() {
            return Finding::Local;
        }
        if let Some(message) = self.why_devices_are_unknown() {
            return Finding::unknown_devices(message);
        }

        match self.pinning_attribute(spec, live) {
            Some(name) => Finding::Uncertainty(
                Reason::PinnedDevice,
                format!(
                    "request {request} selects by attribute {name}, which differs on every node"
                ),
            ),
            None => Finding::Nothing,
        }
    }

    /// Returns why the input does not show the new node's devices, if it does not.
    fn why_devices_are_unknown(&self) -> Option<&'static str> {
        let lacks_slices =
            self.machine.slices.is_empty() && self.devices.unread.contains(&Kind::ResourceSlice);
        match &self.machine.origin {
            Origin::Node(..) if lacks_slices => Some("the input contains no ResourceSlices"),
            Origin::SavedNode {
                knows_devices: false,
                ..
            } => Some("--node-template contains no ResourceSlices"),
            Origin::Unknown => Some(
                "the devices of this instance type are unknown, because no existing node has the type; \
                 specify its resourceSlices in --instance-types",
            ),
            Origin::Node(..) | Origin::SavedNode { .. } | Origin::InstanceType => None,
        }
    }

    /// Returns an attribute that differs on every machine and that the claim's selectors mention. If the request
    /// matches none of the reference node's peers either, that attribute is not the cause.
    fn pinning_attribute(&self, spec: ClaimSpecId, live: &SelectedDevices) -> Option<&String> {
        if let Origin::Node(_, peers) = &self.machine.origin
            && !peers.iter().any(|node| live.nodes.contains(*node))
        {
            return None;
        }

        self.machine.identifying.iter().find(|name| {
            let mut expressions = self.devices.catalog.expressions(spec);
            expressions.any(|text| text.contains(name.as_str()))
        })
    }
}

/// Describes an unusable device pool of a new node.
pub(crate) fn describe_unusable_pool(
    driver: &str,
    pool: &str,
    why: impl std::fmt::Display,
) -> String {
    match reference_pool_name(pool) {
        "" => format!("the device pool of driver {driver} is {why}"),
        pool => format!("device pool {pool} of driver {driver} is {why}"),
    }
}
