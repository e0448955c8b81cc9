//! Whether a fresh node that has no devices for a pod's claims really has none, or nobody can tell.

use crate::cluster::claims::{Devices, PodClaims, Selects, Unallocated};
use crate::cluster::machine::{Machine, Origin, pool_of_model};
use crate::cluster::overhead::Uncertainty;
use crate::devices::{DeviceId, Fault, Refusal, Spec};
use crate::names::Names;
use crate::objects::Kind;
use crate::reason::{Reason, Why};

/// What one request of a claim finds on a fresh node.
enum Finding {
    /// Devices of the node's own, which may be too few.
    Local,
    /// None, for sure.
    Nothing,
    Uncertainty(Reason, String),
}

/// Judges the claims that a fresh node has refused.
pub(crate) struct UncertaintyCheck<'a> {
    pub(crate) names: &'a Names,
    pub(crate) devices: &'a Devices,
    pub(crate) machine: &'a Machine,
}

impl UncertaintyCheck<'_> {
    /// What keeps the refusal from being sure, if anything does.
    pub(crate) fn uncertainty(
        &self,
        claims: &PodClaims,
        unallocated: &Unallocated,
        refusal: Refusal,
    ) -> Option<Uncertainty> {
        let mut first = None;
        for (number, (spec, place)) in unallocated.specs.iter().zip(&unallocated.places).enumerate() {
            let claim = &claims.all[*place];
            let findings = match self.devices.catalog.fault(*spec) {
                Some(fault @ Fault::InvalidSelector { .. }) => {
                    vec![Finding::Uncertainty(Reason::InvalidSelector, fault.to_string())]
                }
                Some(Fault::ClassNotFound { .. }) if self.devices.unread.contains(&Kind::DeviceClass) => {
                    vec![Finding::Uncertainty(Reason::UnknownDevices, "no DeviceClass was read".into())]
                }
                Some(_) => vec![Finding::Nothing],
                None if refusal.is_given_up() && refusal.claim() == number => {
                    vec![Finding::Uncertainty(
                        Reason::SearchLimit,
                        "there are more ways to give out the devices than are tried".into(),
                    )]
                }
                None if refusal.is_for_all_nodes() => continue,
                None => self.findings(*spec),
            };
            for finding in findings {
                match finding {
                    Finding::Local => {}
                    // However the rest would turn out.
                    Finding::Nothing => return None,
                    Finding::Uncertainty(reason, what) => {
                        let why = Why { reason, message: claim.describe(self.names, what) };
                        first = first.or(Some(Uncertainty { claim: claim.name, why }));
                    }
                }
            }
        }
        first
    }

    fn findings(&self, spec: Spec) -> Vec<Finding> {
        let (own, live) = (self.machine.inventory.selected(&self.devices.catalog, spec), self.devices.selects(spec));
        own.iter().zip(&*live).map(|(own, live)| self.finding(spec, own.request, &own.devices, live)).collect()
    }

    fn finding(&self, spec: Spec, request: &str, own: &[DeviceId], live: &Selects) -> Finding {
        // In the slices that are missing there may be what other nodes have of that driver.
        let is_asked = |driver: &str| {
            live.drivers.contains(driver)
                || own.iter().any(|device| self.machine.inventory.device(*device).driver == driver)
        };
        let unusable = self.machine.inventory.unusable_pools().find(|pool| is_asked(pool.driver));
        if let Some(pool) = unusable {
            return Finding::Uncertainty(Reason::IncompletePool, incomplete(pool.driver, pool.pool, pool.why));
        }
        if let Some(device) = live.non_local.map(|device| self.devices.inventory.device(device)) {
            let (driver, pool, name) = (device.driver, device.pool, device.name);
            let what = format!("the request {request} selects {driver}/{pool}/{name}, which no node brings with it");
            return Finding::Uncertainty(Reason::NonLocalDevice, what);
        }
        if !own.is_empty() {
            return Finding::Local;
        }
        let is_of_its_kind = match &self.machine.origin {
            Origin::Node(..)
                if self.machine.slices.is_empty() && self.devices.unread.contains(&Kind::ResourceSlice) =>
            {
                return Finding::Uncertainty(Reason::UnknownDevices, "no ResourceSlice was read".into());
            }
            Origin::Node(_, peers) => peers.iter().any(|node| live.nodes.contains(*node)),
            Origin::InstanceType => true,
            Origin::Unknown => {
                let what =
                    "no node tells which devices such a machine brings; give its resourceSlices in --instance-types";
                return Finding::Uncertainty(Reason::UnknownDevices, what.to_owned());
            }
        };
        let is_read = |name: &&String| self.devices.catalog.expressions(spec).any(|text| text.contains(&**name));
        match self.machine.identifying.iter().find(is_read).filter(|_| is_of_its_kind) {
            Some(name) => Finding::Uncertainty(
                Reason::PinnedDevice,
                format!("the request {request} selects by the attribute {name}, which is different on each machine"),
            ),
            None => Finding::Nothing,
        }
    }
}

/// Says what is wrong with a pool of a fresh node.
pub(crate) fn incomplete(driver: &str, pool: &str, why: impl std::fmt::Display) -> String {
    match pool_of_model(pool) {
        "" => format!("the pool of {driver} is {why}"),
        pool => format!("the pool {pool} of {driver} is {why}"),
    }
}
