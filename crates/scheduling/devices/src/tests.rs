//! Tests for what the oracle in `tests/oracles/devices` does not cover: messages, limits and Belay-specific behavior.

mod catalog;
mod limits;
mod refusals;
mod sharing;

use std::collections::BTreeMap;

use belay_objects::{KubernetesVersion, ResourceSliceSpec};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;

fn read<T: DeserializeOwned>(json: Value) -> T {
    serde_json::from_value(json).unwrap()
}

/// Adds fields to a JSON object.
fn with(mut object: Value, extra_fields: Value) -> Value {
    object
        .as_object_mut()
        .unwrap()
        .extend(read::<serde_json::Map<_, _>>(extra_fields));
    object
}

/// Returns devices `gpu-0`, `gpu-1` and so on, each with an `index` and one of two `numa` values.
fn gpus(count: usize, more: impl Fn(usize) -> Value) -> Value {
    let gpu = |index| json!({"name": format!("gpu-{index}"), "attributes": {"index": {"int": index}, "numa": {"int": index % 2}}});
    (0..count)
        .map(|index| with(gpu(index), more(index)))
        .collect()
}

fn plain(count: usize) -> Value {
    gpus(count, |_| json!({}))
}

/// Returns a slice that contains a node's entire pool.
fn slice(node: usize, devices: Value) -> Value {
    let name = format!("node-{node}");
    let mut slice = json!({"driver": "gpu.io", "nodeName": name, "pool": {"name": name, "resourceSliceCount": 1}});
    slice["devices"] = devices;
    slice
}

/// Returns a claim with one request.
fn claim(more: Value) -> Value {
    json!({"requests": [{"name": "gpu", "exactly": with(json!({"deviceClassName": "any"}), more)}]})
}

fn count(count: usize) -> Value {
    claim(json!({"count": count}))
}

fn selecting(expression: &str) -> Value {
    claim(json!({"selectors": [{"cel": {"expression": expression}}]}))
}

fn constrained(claim: Value, constraint_type: &str, attribute: &str) -> Value {
    with(
        claim,
        json!({"constraints": [{constraint_type: format!("gpu.io/{attribute}")}]}),
    )
}

struct World {
    catalog: Catalog,
    inventory: Inventory,
    usage: Usage,
}

impl World {
    /// Creates a world with one node and the DeviceClass `any`.
    fn from_slice(slice: Value) -> Self {
        Self::new(1, &[read(slice)])
    }

    fn new(nodes: usize, slices: &[ResourceSliceSpec]) -> Self {
        let features = Features::for_version(KubernetesVersion::NEWEST_KNOWN);
        let mut catalog =
            Catalog::new(features, &[read(json!({"metadata": {"name": "any"}}))], &[]);
        let names = (0..nodes).map(|node| format!("node-{node}"));
        let nodes: Vec<_> = names
            .map(|name| (name.clone(), BTreeMap::from([("host".to_owned(), name)])))
            .collect();
        let nodes: Vec<_> = nodes
            .iter()
            .map(|(name, labels)| (&**name, labels))
            .collect();
        let inventory = Inventory::new(&mut catalog, &slices.iter().collect::<Vec<_>>(), &nodes);
        Self {
            catalog,
            usage: Usage::new(&inventory),
            inventory,
        }
    }

    fn spec(&mut self, claim: &Value) -> ClaimSpecId {
        self.catalog.intern_claim(&read(json!({"devices": claim})))
    }

    fn allocate(&mut self, claims: &[Value]) -> Result<Vec<Allocation>, (AllocationError, String)> {
        let specs: Vec<_> = claims.iter().map(|claim| self.spec(claim)).collect();
        let Self {
            catalog,
            inventory,
            usage,
        } = self;
        let outcome = inventory.allocate(catalog, usage, 0, &specs);
        outcome.map_err(|refusal| {
            (
                refusal,
                inventory.explain(catalog, usage, 0, &specs, refusal),
            )
        })
    }

    /// Returns the names of the devices that a pod gets on the first node, or the error message.
    fn describe_allocation(&mut self, claims: &[Value]) -> String {
        match self.allocate(claims) {
            Ok(allocations) => {
                let results = allocations.iter().flat_map(Allocation::results);
                results
                    .map(|result| self.inventory.device(result.device).name)
                    .collect::<Vec<_>>()
                    .join(" ")
            }
            Err((_, why)) => why,
        }
    }

    /// Marks devices on the first node as allocated to an existing claim.
    fn mark_allocated(&mut self, devices: &[&str], more: &Value) -> Allocation {
        let result = |device| {
            with(
                json!({"driver": "gpu.io", "pool": "node-0", "device": device}),
                more.clone(),
            )
        };
        let results: Vec<_> = devices.iter().map(result).collect();
        let allocation = self
            .inventory
            .allocation(&read(json!({"devices": {"results": results}})));
        self.usage.take(&self.inventory, &allocation);
        allocation
    }
}

/// Returns a slice with `each` partitions per counter set. Every partition consumes one unit of the counter.
fn partitioned(sets: usize, each: usize, value: usize) -> Value {
    let consumes = |index| json!({"consumesCounters": [{"counterSet": format!("set-{}", index / each), "counters": {"cores": {"value": 1}}}]});
    let all = (0..sets)
        .map(|set| json!({"name": format!("set-{set}"), "counters": {"cores": {"value": value}}}));
    with(
        slice(0, gpus(sets * each, consumes)),
        json!({"sharedCounters": all.collect::<Vec<_>>()}),
    )
}

fn shared(count: usize) -> Value {
    slice(
        0,
        gpus(
            count,
            |_| json!({"allowMultipleAllocations": true, "capacity": {"memory": {"value": 10}}}),
        ),
    )
}

fn share(memory: usize) -> Value {
    claim(json!({"capacity": {"requests": {"memory": memory}}}))
}
