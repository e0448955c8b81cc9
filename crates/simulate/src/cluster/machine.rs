//! The devices that a fresh node brings.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::devices::{Catalog, Inventory};
use crate::ids::NodeId;
use crate::objects::{Device, DeviceAttribute, ResourceSliceSpec};

/// Follows the names of a fresh node's pools, and what names its devices. No name of a real pool has a space, so that no
/// DeviceTaintRule is meant for these; and as a space comes before all that such a name can have, their order stays, by which
/// devices are given out.
const FRESH: &str = " (new)";

/// Attributes with one of these in their names are different on each machine, however few there are to compare.
const IDENTIFYING: [&str; 6] = ["uuid", "guid", "serial", "macaddress", "hwaddr", "wwn"];

/// Of an attribute that says nothing by its name so many devices have to have a value of their own before it counts as
/// theirs alone: two may as well be an old model and a new one.
const ENOUGH_TO_COMPARE: usize = 3;

/// The devices of a fresh node, while nobody has any.
#[derive(Debug)]
pub(crate) struct Machine {
    /// Its one node has the number [`Machine::NODE`].
    pub(crate) inventory: Inventory,
    pub(crate) slices: Vec<ResourceSliceSpec>,
    pub(crate) origin: Origin,
    /// Attributes that will have values of their own, without their domains.
    pub(crate) identifying: BTreeSet<String>,
}

/// From where it is known which devices a machine brings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// From the node of this name, beside the others of these numbers.
    Node(String, Vec<NodeId>),
    /// From the list of instance types.
    InstanceType,
    /// From nowhere: it is taken to have none.
    Unknown,
}

impl Machine {
    /// The number of the fresh node in its inventory.
    pub(crate) const NODE: u32 = 0;

    /// Like a live node, which has the first slices; the others are those of its peers.
    pub(crate) fn like(catalog: &mut Catalog, origin: Origin, nodes: &[Vec<ResourceSliceSpec>]) -> Self {
        let (mut slices, peers) =
            nodes.split_first().map_or((Vec::new(), &[][..]), |(own, peers)| (own.clone(), peers));
        let mut places: HashMap<String, usize> = HashMap::new();
        for slice in &mut slices {
            for device in &mut slice.devices {
                let place = places.entry(slice.driver.clone()).or_default();
                let others: Vec<Option<&Device>> =
                    peers.iter().map(|peer| counterpart(peer, &slice.driver, &device.name, *place)).collect();
                *place += 1;
                let shown = others.iter().flatten().find(|one| one.name == device.name && one.inferred_by.is_none());
                if let Some(shown) = shown.filter(|_| device.inferred_by.is_some()) {
                    *device = Device { inferred_by: device.inferred_by.take(), ..(*shown).clone() };
                }
                // What only some have tells of their health.
                let is_of_all = |taint: &_| others.iter().all(|one| one.is_some_and(|one| one.taints.contains(taint)));
                device.taints.retain(|taint| !others.is_empty() && is_of_all(taint));
            }
        }
        Self::new(catalog, origin, slices, identifying(nodes))
    }

    /// With the slices that somebody has written down for its type.
    pub(crate) fn of_type(catalog: &mut Catalog, given: &[ResourceSliceSpec]) -> Self {
        let slices = with_counts(given);
        let identifying = identifying(std::slice::from_ref(&slices));
        Self::new(catalog, Origin::InstanceType, slices, identifying)
    }

    fn new(
        catalog: &mut Catalog,
        origin: Origin,
        mut slices: Vec<ResourceSliceSpec>,
        identifying: BTreeSet<String>,
    ) -> Self {
        for slice in &mut slices {
            FRESH.clone_into(&mut slice.node_name);
            (slice.node_selector, slice.all_nodes, slice.per_device_node_selection) = (None, false, false);
            slice.pool.name.push_str(FRESH);
            for device in &mut slice.devices {
                (device.node_name, device.node_selector, device.all_nodes) = (String::new(), None, false);
                let own = device.attributes.iter_mut().filter(|(name, _)| identifying.contains(id(name)));
                own.for_each(|(_, value)| renew(value));
            }
        }
        let inventory = Inventory::new(catalog, &slices.iter().collect::<Vec<_>>(), &[(FRESH, &BTreeMap::new())]);
        Self { inventory, slices, origin, identifying }
    }

    /// What one of its pools is called on the fresh node of this name. Drivers name them after their nodes.
    pub(crate) fn pool_on(&self, pool: &str, node: &str) -> String {
        let pool = pool.strip_suffix(FRESH).unwrap_or(pool);
        match &self.origin {
            _ if pool.is_empty() => node.to_owned(),
            Origin::Node(model, _) if pool.contains(model) => pool.replacen(model, node, 1),
            _ => format!("{node}/{pool}"),
        }
    }
}

/// Slices that somebody has written down, with the count of their pool where that is left out.
pub(crate) fn with_counts(given: &[ResourceSliceSpec]) -> Vec<ResourceSliceSpec> {
    let mut slices = given.to_vec();
    for slice in &mut slices {
        let of_pool =
            given.iter().filter(|other| (&other.driver, &other.pool.name) == (&slice.driver, &slice.pool.name));
        slice.pool.resource_slice_count.get_or_insert(of_pool.count() as i64);
    }
    slices
}

/// A pool as it is called on the model.
pub(crate) fn pool_of_model(pool: &str) -> &str {
    pool.strip_suffix(FRESH).unwrap_or(pool)
}

/// The device of another node that has the same name, or else stands at the same place among those of its driver.
fn counterpart<'a>(slices: &'a [ResourceSliceSpec], driver: &str, name: &str, place: usize) -> Option<&'a Device> {
    let devices = || slices.iter().filter(|slice| slice.driver == driver).flat_map(|slice| &slice.devices);
    let there = devices().nth(place);
    there.filter(|device| device.name == name).or_else(|| devices().find(|device| device.name == name)).or(there)
}

/// An attribute's name without its domain.
pub(crate) fn id(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

/// The attributes that tell the devices of these nodes from all others.
fn identifying(nodes: &[Vec<ResourceSliceSpec>]) -> BTreeSet<String> {
    let mut seen: BTreeMap<&str, (usize, HashSet<&DeviceAttribute>)> = BTreeMap::new();
    let devices = nodes.iter().flatten().flat_map(|slice| &slice.devices);
    for (name, value) in devices.flat_map(|device| &device.attributes) {
        let (count, values) = seen.entry(id(name)).or_default();
        *count += 1;
        values.insert(value);
    }
    let are_several = nodes.iter().filter(|slices| slices.iter().any(|slice| !slice.devices.is_empty())).count() > 1;
    let own = seen.into_iter().filter(|(name, (count, values))| {
        let name = name.to_lowercase().replace('_', "");
        name == "mac"
            || IDENTIFYING.iter().any(|word| name.contains(word))
            || (are_several && *count >= ENOUGH_TO_COMPARE && values.len() == *count)
    });
    own.map(|(name, _)| name.to_owned()).collect()
}

/// Gives it a value that no live device has. Those that were equal stay so, as the parts of one device have its UUID.
fn renew(value: &mut DeviceAttribute) {
    for text in value.string.iter_mut().chain(&mut value.strings) {
        // What says its kind stays, as `GPU-` or `MIG-`. The rest is spelt in letters that no hexadecimal number has.
        let kind = text
            .find('-')
            .filter(|end| text[..*end].bytes().all(|byte| byte.is_ascii_uppercase()))
            .map_or(0, |end| end + 1);
        let rest = text.split_off(kind);
        text.extend(rest.bytes().flat_map(|byte| [byte >> 4, byte & 15]).map(|half| char::from(b'g' + half)));
    }
    value.int.iter_mut().chain(&mut value.ints).for_each(|number| *number = !*number);
}
