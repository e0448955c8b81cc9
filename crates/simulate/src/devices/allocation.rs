//! What one claim holds.

use std::sync::Arc;

use super::places::Place;
use super::{DeviceId, Inventory};
use crate::objects::{AllocationResult, Expression, NodeSelector, NodeTerm};
use crate::quantity::Quantity;

/// The devices of one claim, in one inventory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allocation {
    pub(super) holds: Vec<Hold>,
    /// For which it was made; absent for that of a live claim.
    pub(super) node: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hold {
    pub(super) request: Arc<str>,
    pub(super) device: DeviceId,
    pub(super) admin_access: bool,
    /// What it takes of each of the device's capacities; absent where it has the whole device.
    pub(super) share: Option<Box<[Quantity]>>,
}

/// A device that a request was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allocated<'a> {
    /// `gpu`, or `main/medium` for an alternative.
    pub request: &'a str,
    /// The device.
    pub device: DeviceId,
    /// It takes nothing from others.
    pub admin_access: bool,
}

/// From which nodes the devices of an allocation can be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reach {
    /// All.
    Everywhere,
    /// This one.
    Node(u32),
    /// Those that this matches.
    Selector(NodeSelector),
}

impl Allocation {
    /// In the order of the requests.
    pub fn results(&self) -> impl Iterator<Item = Allocated<'_>> {
        let holds = self.holds.iter();
        holds.map(|hold| Allocated { request: &hold.request, device: hold.device, admin_access: hold.admin_access })
    }
}

impl Inventory {
    /// What a live claim holds. Devices that the inventory does not have are passed over.
    pub fn allocation(&self, live: &AllocationResult) -> Allocation {
        let holds = live.devices.results.iter().filter_map(|result| {
            let device = self.find(&result.driver, &result.pool, &result.device)?;
            let amounts = self.get(device).capacity.iter().map(|(name, _)| result.consumed_capacity.get(name));
            let is_share = result.share_id.is_some() && self.has_shares;
            let share = is_share.then(|| amounts.map(|amount| amount.copied().unwrap_or_default()).collect());
            Some(Hold { request: result.request.as_str().into(), device, admin_access: result.admin_access, share })
        });
        Allocation { holds: holds.collect(), node: None }
    }

    /// The `nodeSelector` of an allocation that [`Self::allocate`] made.
    pub fn reach(&self, allocation: &Allocation) -> Reach {
        let mut all = NodeTerm::default();
        for device in allocation.holds.iter().map(|hold| self.get(hold.device)) {
            let terms = match device.place {
                Place::Selected(number) => &*self.selections[number as usize].selector.node_selector_terms,
                _ => &[],
            };
            // The API allows a slice one term. Of several it is not kept which one matched, so the node is all that is sure.
            let is_bound = device.binds_to_node || matches!(device.place, Place::Local(_)) || terms.len() > 1;
            if let Some(node) = allocation.node.filter(|_| is_bound) {
                return Reach::Node(node);
            }
            if let [term] = terms {
                add_new(&mut all.match_expressions, &term.match_expressions);
                add_new(&mut all.match_fields, &term.match_fields);
            }
        }
        if all == NodeTerm::default() {
            return Reach::Everywhere;
        }
        Reach::Selector(NodeSelector { node_selector_terms: vec![all] })
    }
}

fn add_new(all: &mut Vec<Expression>, more: &[Expression]) {
    for expression in more {
        if !all.contains(expression) {
            all.push(expression.clone());
        }
    }
}
