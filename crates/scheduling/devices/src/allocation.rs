//! The devices allocated to one claim.

use std::sync::Arc;

use belay_objects::{AllocationResult, Expression, NodeSelector, NodeTerm, Quantity};

use super::node_access::NodeAccess;
use super::{DeviceId, Inventory};

/// The devices allocated to one claim from one inventory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allocation {
    pub(super) entries: Vec<AllocationEntry>,
    /// The node that the allocation was computed for. `None` if it was read from an existing claim.
    pub(super) node: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AllocationEntry {
    pub(super) request: Arc<str>,
    pub(super) device: DeviceId,
    pub(super) admin_access: bool,
    /// The amount consumed of each of the device's capacities. `None` if the device is allocated exclusively.
    pub(super) share: Option<Box<[Quantity]>>,
}

/// A device allocated to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allocated<'a> {
    /// The request name, such as `gpu`, or `main/medium` for a subrequest.
    pub request: &'a str,
    pub device: DeviceId,
    /// Whether this is admin access, which leaves the device available to other claims.
    pub admin_access: bool,
}

/// The nodes that can access the devices of an allocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reach {
    Everywhere,
    Node(u32),
    Selector(NodeSelector),
}

impl Allocation {
    /// Returns the allocated devices in request order.
    pub fn results(&self) -> impl Iterator<Item = Allocated<'_>> {
        self.entries.iter().map(|entry| Allocated {
            request: &entry.request,
            device: entry.device,
            admin_access: entry.admin_access,
        })
    }
}

impl Inventory {
    /// Converts the allocation of an existing claim. Skips devices that are not in the inventory.
    pub fn allocation(&self, live: &AllocationResult) -> Allocation {
        let mut entries = Vec::new();
        for result in &live.devices.results {
            let Some(device) = self.find(&result.driver, &result.pool, &result.device) else {
                continue;
            };

            let is_share = result.share_id.is_some() && self.has_shares;
            let share = is_share.then(|| {
                self.get(device)
                    .capacity
                    .iter()
                    .map(|(name, _)| result.consumed_capacity.get(name))
                    .map(|amount| amount.copied().unwrap_or_default())
                    .collect()
            });
            entries.push(AllocationEntry {
                request: result.request.as_str().into(),
                device,
                admin_access: result.admin_access,
                share,
            });
        }

        Allocation {
            entries,
            node: None,
        }
    }

    /// Returns the `nodeSelector` of an allocation from [`Self::allocate`].
    pub fn reach(&self, allocation: &Allocation) -> Reach {
        let mut combined = NodeTerm::default();
        for entry in &allocation.entries {
            let device = self.get(entry.device);
            let terms = match device.access {
                NodeAccess::Selected(index) => {
                    &*self.selections[index as usize].selector.node_selector_terms
                }
                _ => &[],
            };

            // The API allows one term per slice. With several, the matching term is unknown, so bind to the node.
            let is_bound = device.binds_to_node
                || matches!(device.access, NodeAccess::Local(_))
                || terms.len() > 1;
            if is_bound && let Some(node) = allocation.node {
                return Reach::Node(node);
            }

            if let [term] = terms {
                extend_unique(&mut combined.match_expressions, &term.match_expressions);
                extend_unique(&mut combined.match_fields, &term.match_fields);
            }
        }

        if combined == NodeTerm::default() {
            return Reach::Everywhere;
        }
        Reach::Selector(NodeSelector {
            node_selector_terms: vec![combined],
        })
    }
}

fn extend_unique(target: &mut Vec<Expression>, more: &[Expression]) {
    for expression in more {
        if !target.contains(expression) {
            target.push(expression.clone());
        }
    }
}
