//! Predicts the devices of a new node. A [`Machine`] is that set of devices. It is copied from an existing node (the
//! reference node) or taken from a configured instance type.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use belay_devices::{Catalog, Inventory};
use belay_objects::{Device, DeviceAttribute, ResourceSliceSpec};

use crate::ids::NodeId;

/// The suffix of a new node's resource pool names, and the name of the node itself.
///
/// Real pool names cannot contain a space, so no DeviceTaintRule selects these pools. A space also sorts before every
/// valid character, which preserves the pool order that allocation depends on.
const NEW_NODE_SUFFIX: &str = " (new)";

/// Attributes whose names contain one of these words are always treated as unique to a machine.
const IDENTIFYING: [&str; 6] = ["uuid", "guid", "serial", "macaddress", "hwaddr", "wwn"];

/// The minimum number of devices that must all differ in any other attribute before it is treated as unique. Two
/// different values could just be two hardware models.
const MIN_DEVICES_TO_COMPARE: usize = 3;

/// The devices of a new node, with none allocated.
#[derive(Debug)]
pub(crate) struct Machine {
    /// Contains a single node, [`Machine::NODE`].
    pub(crate) inventory: Inventory,
    pub(crate) slices: Vec<ResourceSliceSpec>,
    pub(crate) origin: Origin,
    /// Attributes that have unique values on each machine, without their domain prefix.
    pub(crate) identifying: BTreeSet<String>,
}

/// The source of a machine's predicted devices.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The name of the reference node, and the peers that it was compared with.
    Node(String, Vec<NodeId>),
    /// A node from `--node-template`, and whether those files have any ResourceSlices.
    SavedNode { name: String, knows_devices: bool },
    /// The configured instance type.
    InstanceType,
    /// No source. The machine is assumed to have no devices.
    Unknown,
}

impl Machine {
    /// The index of the new node in its inventory.
    pub(crate) const NODE: u32 = 0;

    /// Copies the devices of a reference node, and [adjusts](adjust_to_peers) each one to the node's peers. `nodes[0]`
    /// has the reference node's slices, and the other entries have those of the peers. If `nodes` is empty, the machine
    /// has no devices.
    pub(crate) fn from_reference_node(
        catalog: &mut Catalog,
        origin: Origin,
        nodes: &[Vec<ResourceSliceSpec>],
    ) -> Self {
        let (mut slices, peers) = match nodes {
            [reference, peers @ ..] => (reference.clone(), peers),
            [] => (Vec::new(), nodes),
        };

        let mut next_position_by_driver: HashMap<String, usize> = HashMap::new();
        for slice in &mut slices {
            for device in &mut slice.devices {
                let position = next_position_by_driver
                    .entry(slice.driver.clone())
                    .or_default();
                let peer_devices: Vec<Option<&Device>> = peers
                    .iter()
                    .map(|peer| counterpart(peer, &slice.driver, &device.name, *position))
                    .collect();
                *position += 1;
                adjust_to_peers(device, &peer_devices);
            }
        }

        Self::new(catalog, origin, slices, identifying_attributes(nodes))
    }

    /// Creates a machine from the ResourceSlices configured for an instance type.
    pub(crate) fn from_instance_type(
        catalog: &mut Catalog,
        configured: &[ResourceSliceSpec],
    ) -> Self {
        let slices = with_slice_counts(configured);
        let identifying = identifying_attributes(std::slice::from_ref(&slices));
        Self::new(catalog, Origin::InstanceType, slices, identifying)
    }

    fn new(
        catalog: &mut Catalog,
        origin: Origin,
        mut slices: Vec<ResourceSliceSpec>,
        identifying: BTreeSet<String>,
    ) -> Self {
        for slice in &mut slices {
            move_to_new_node(slice);
            for device in &mut slice.devices {
                device
                    .attributes
                    .update(|name| identifying.contains(attribute_id(name)), make_unique);
            }
        }

        let all_slices: Vec<&ResourceSliceSpec> = slices.iter().collect();
        let inventory =
            Inventory::new(catalog, &all_slices, &[(NEW_NODE_SUFFIX, &BTreeMap::new())]);
        Self {
            inventory,
            slices,
            origin,
            identifying,
        }
    }

    /// Returns the name of a resource pool on the new node `node`. Drivers name pools after their node.
    pub(crate) fn pool_on(&self, pool: &str, node: &str) -> String {
        let pool = reference_pool_name(pool);
        if pool.is_empty() {
            return node.to_owned();
        }

        match &self.origin {
            Origin::Node(reference, _)
            | Origin::SavedNode {
                name: reference, ..
            } if pool.contains(reference) => pool.replacen(reference, node, 1),
            _ => format!("{node}/{pool}"),
        }
    }
}

/// Completes an inferred device from a peer that publishes it, and removes the taints that not all peers have.
fn adjust_to_peers(device: &mut Device, peer_devices: &[Option<&Device>]) {
    // An inferred device is known only from its allocation, but a peer may publish the same device.
    let is_published = |other: &Device| other.name == device.name && other.inferred_by.is_none();
    let mut counterparts = peer_devices.iter().flatten();
    if device.inferred_by.is_some()
        && let Some(&published) = counterparts.find(|other| is_published(other))
    {
        *device = Device {
            inferred_by: device.inferred_by.take(),
            ..published.clone()
        };
    }

    // A taint is treated as a fault of this device, which a new node does not get, unless there are peers and all of
    // them have it.
    let is_on_all_peers = |taint: &_| {
        peer_devices
            .iter()
            .all(|peer| peer.is_some_and(|peer| peer.taints.contains(taint)))
    };
    device
        .taints
        .retain(|taint| !peer_devices.is_empty() && is_on_all_peers(taint));
}

/// Makes a slice and its devices local to the new node.
fn move_to_new_node(slice: &mut ResourceSliceSpec) {
    NEW_NODE_SUFFIX.clone_into(&mut slice.node_name);
    slice.node_selector = None;
    slice.all_nodes = false;
    slice.per_device_node_selection = false;
    slice.pool.name.push_str(NEW_NODE_SUFFIX);

    for device in &mut slice.devices {
        device.node_name = String::new();
        device.node_selector = None;
        device.all_nodes = false;
    }
}

/// Returns configured ResourceSlices with `resourceSliceCount` computed where it is unset.
pub(crate) fn with_slice_counts(configured: &[ResourceSliceSpec]) -> Vec<ResourceSliceSpec> {
    let mut slices = configured.to_vec();
    for slice in &mut slices {
        let pool_slices = configured
            .iter()
            .filter(|other| other.driver == slice.driver && other.pool.name == slice.pool.name);
        slice
            .pool
            .resource_slice_count
            .get_or_insert(pool_slices.count() as i64);
    }
    slices
}

/// Returns a resource pool's name on the reference node.
pub(crate) fn reference_pool_name(pool: &str) -> &str {
    pool.strip_suffix(NEW_NODE_SUFFIX).unwrap_or(pool)
}

/// Finds a peer's device with the same name, or otherwise the one at the same position for the driver.
fn counterpart<'a>(
    slices: &'a [ResourceSliceSpec],
    driver: &str,
    name: &str,
    position: usize,
) -> Option<&'a Device> {
    let devices = || {
        slices
            .iter()
            .filter(|slice| slice.driver == driver)
            .flat_map(|slice| &slice.devices)
    };

    let at_position = devices().nth(position);
    if at_position.is_some_and(|device| device.name == name) {
        return at_position;
    }
    devices().find(|device| device.name == name).or(at_position)
}

/// Returns an attribute's name without its domain.
pub(crate) fn attribute_id(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

/// Returns the attributes that are assumed to identify a device, because of their names or because their values never
/// repeat. The latter needs at least two nodes with devices, and [`MIN_DEVICES_TO_COMPARE`] values.
fn identifying_attributes(nodes: &[Vec<ResourceSliceSpec>]) -> BTreeSet<String> {
    // The values of each attribute, or `None` if two devices have the same value.
    let mut seen: BTreeMap<&str, Option<HashSet<&DeviceAttribute>>> = BTreeMap::new();
    let devices = nodes.iter().flatten().flat_map(|slice| &slice.devices);
    for (name, value) in devices.flat_map(|device| &device.attributes) {
        let distinct = seen
            .entry(attribute_id(name))
            .or_insert_with(|| Some(HashSet::new()));
        if let Some(values) = distinct
            && !values.insert(value)
        {
            *distinct = None;
        }
    }

    let nodes_with_devices = nodes
        .iter()
        .filter(|slices| slices.iter().any(|slice| !slice.devices.is_empty()))
        .count();

    let mut identifying = BTreeSet::new();
    for (name, distinct) in seen {
        let always_differs = distinct.is_some_and(|values| values.len() >= MIN_DEVICES_TO_COMPARE);
        if has_identifying_name(name) || (nodes_with_devices > 1 && always_differs) {
            identifying.insert(name.to_owned());
        }
    }
    identifying
}

fn has_identifying_name(attribute: &str) -> bool {
    let name = attribute.to_lowercase().replace('_', "");
    name == "mac" || IDENTIFYING.iter().any(|word| name.contains(word))
}

/// Replaces a value with one that no existing device has. Equal values remain equal, because the partitions of a device
/// share its UUID.
fn make_unique(value: &mut DeviceAttribute) {
    for text in value.string.iter_mut().chain(&mut value.strings) {
        // Keep a type prefix such as `GPU-` or `MIG-`. Encode the rest in letters that are not hexadecimal digits.
        let prefix_len = text
            .find('-')
            .filter(|end| text[..*end].bytes().all(|byte| byte.is_ascii_uppercase()))
            .map_or(0, |end| end + 1);
        let rest = text.split_off(prefix_len);
        for byte in rest.bytes() {
            text.push(char::from(b'g' + (byte >> 4)));
            text.push(char::from(b'g' + (byte & 15)));
        }
    }

    for number in value.int.iter_mut().chain(&mut value.ints) {
        *number = !*number;
    }
}
