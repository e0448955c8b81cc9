//! What the oracle in `tests/oracles/devices` does not see: words, limits, and what Kubernetes has no counterpart of.

mod catalog;
mod limits;
mod refusals;

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;
use crate::objects::ResourceSliceSpec;
use crate::version::KubernetesVersion;

fn read<T: DeserializeOwned>(json: Value) -> T {
    serde_json::from_value(json).unwrap()
}

/// An object with more fields.
fn with(mut object: Value, more: Value) -> Value {
    object.as_object_mut().unwrap().extend(read::<serde_json::Map<_, _>>(more));
    object
}

/// `gpu-0` and so on, each with its `index` and on one of two `numa` nodes.
fn gpus(count: usize, more: impl Fn(usize) -> Value) -> Value {
    let gpu = |index| json!({"name": format!("gpu-{index}"), "attributes": {"index": {"int": index}, "numa": {"int": index % 2}}});
    (0..count).map(|index| with(gpu(index), more(index))).collect()
}

fn plain(count: usize) -> Value {
    gpus(count, |_| json!({}))
}

/// The whole pool of a node.
fn slice(node: usize, devices: Value) -> Value {
    let name = format!("node-{node}");
    let mut slice = json!({"driver": "gpu.io", "nodeName": name, "pool": {"name": name, "resourceSliceCount": 1}});
    slice["devices"] = devices;
    slice
}

/// A claim of one request.
fn claim(more: Value) -> Value {
    json!({"requests": [{"name": "gpu", "exactly": with(json!({"deviceClassName": "any"}), more)}]})
}

fn count(count: usize) -> Value {
    claim(json!({"count": count}))
}

fn selecting(expression: &str) -> Value {
    claim(json!({"selectors": [{"cel": {"expression": expression}}]}))
}

fn constrained(claim: Value, how: &str, attribute: &str) -> Value {
    with(claim, json!({"constraints": [{how: format!("gpu.io/{attribute}")}]}))
}

struct World {
    catalog: Catalog,
    inventory: Inventory,
    usage: Usage,
}

impl World {
    /// With the class `any`, and one node.
    fn of(slice: Value) -> Self {
        Self::new(1, &[read(slice)])
    }

    fn new(nodes: usize, slices: &[ResourceSliceSpec]) -> Self {
        let features = Features::of(KubernetesVersion::NEWEST_KNOWN);
        let mut catalog = Catalog::new(features, &[read(json!({"metadata": {"name": "any"}}))], &[]);
        let names = (0..nodes).map(|node| format!("node-{node}"));
        let nodes: Vec<_> = names.map(|name| (name.clone(), BTreeMap::from([("host".to_owned(), name)]))).collect();
        let nodes: Vec<_> = nodes.iter().map(|(name, labels)| (&**name, labels)).collect();
        let inventory = Inventory::new(&mut catalog, &slices.iter().collect::<Vec<_>>(), &nodes);
        Self { catalog, usage: Usage::new(&inventory), inventory }
    }

    fn spec(&mut self, claim: &Value) -> Spec {
        self.catalog.claim(&read(json!({"devices": claim})))
    }

    fn allocate(&mut self, claims: &[Value]) -> Result<Vec<Allocation>, (Refusal, String)> {
        let specs: Vec<_> = claims.iter().map(|claim| self.spec(claim)).collect();
        let Self { catalog, inventory, usage } = self;
        let outcome = inventory.allocate(catalog, usage, 0, &specs);
        outcome.map_err(|refusal| (refusal, inventory.explain(catalog, usage, 0, &specs, refusal)))
    }

    /// The devices that a pod gets on the first node, or why none.
    fn ask(&mut self, claims: &[Value]) -> String {
        match self.allocate(claims) {
            Ok(allocations) => {
                let results = allocations.iter().flat_map(Allocation::results);
                results.map(|result| self.inventory.device(result.device).name).collect::<Vec<_>>().join(" ")
            }
            Err((_, why)) => why,
        }
    }

    /// A live claim holds these devices of the first node.
    fn hold(&mut self, devices: &[&str], more: &Value) -> Allocation {
        let result = |device| with(json!({"driver": "gpu.io", "pool": "node-0", "device": device}), more.clone());
        let results: Vec<_> = devices.iter().map(result).collect();
        let allocation = self.inventory.allocation(&read(json!({"devices": {"results": results}})));
        self.usage.take(&self.inventory, &allocation);
        allocation
    }
}

/// Partitions that each take one of a counter, so many to a set.
fn partitioned(sets: usize, each: usize, value: usize) -> Value {
    let consumes = |index| json!({"consumesCounters": [{"counterSet": format!("set-{}", index / each), "counters": {"cores": {"value": 1}}}]});
    let all = (0..sets).map(|set| json!({"name": format!("set-{set}"), "counters": {"cores": {"value": value}}}));
    with(slice(0, gpus(sets * each, consumes)), json!({"sharedCounters": all.collect::<Vec<_>>()}))
}

fn shared(count: usize) -> Value {
    slice(0, gpus(count, |_| json!({"allowMultipleAllocations": true, "capacity": {"memory": {"value": 10}}})))
}

fn share(memory: usize) -> Value {
    claim(json!({"capacity": {"requests": {"memory": memory}}}))
}
