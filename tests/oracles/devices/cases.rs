//! Generates small clusters with every kind of device, and pods that compete for them.
//!
//! The objects are valid. They avoid the cases in which Belay differs on purpose (`belay_devices`): admin
//! access together with shared counters, and pools for which one node's ResourceSlices disagree with the whole pool.

use belay_devices::Features;
use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

const DRIVERS: [&str; 2] = ["gpu.example.com", "nic.example.com"];

const SELECTORS: [&str; 7] = [
    "device.attributes[device.driver].model == 'a'",
    "device.attributes[device.driver].model != 'c'",
    "device.attributes[device.driver].index < 3",
    "device.attributes[device.driver].index % 2 == 1",
    "device.attributes['example.com'].?numa.orValue(0) == 0",
    "device.capacity[device.driver].memory.compareTo(quantity('8')) >= 0",
    "device.attributes[device.driver].firmware.isGreaterThan(semver('1.0.0'))",
];

/// A selector that fails on the few devices without the attribute.
const FAILING: &str = "device.attributes['example.com'].numa == 1";

const ATTRIBUTES: [&str; 7] = [
    "example.com/numa",
    "example.com/numa",
    "example.com/lanes",
    "gpu.example.com/model",
    "gpu.example.com/index",
    "gpu.example.com/firmware",
    "example.com/mixed",
];

/// A generator for one cluster. Features are enabled per cluster, so that simple clusters with few rejections also occur.
#[expect(
    clippy::struct_excessive_bools,
    reason = "each flag is drawn independently"
)]
struct Generator<'a> {
    chance: &'a mut SeededRng,
    nodes: usize,
    counters: bool,
    shares: bool,
    taints: bool,
    binding: bool,
    lists: bool,
    /// Generates many similar devices and large claims, to test the limit of 32 results.
    is_large: bool,
    slices: Vec<Value>,
    held: Vec<Value>,
}

pub(crate) fn case(chance: &mut SeededRng) -> Value {
    let all_gates_enabled = chance.one_in(2);
    let gates: serde_json::Map<_, _> = Features::GATES
        .iter()
        .map(|gate| {
            (
                (*gate).to_owned(),
                (all_gates_enabled || !chance.one_in(4)).into(),
            )
        })
        .collect();
    let [counters, shares, taints, binding, lists] =
        [3, 3, 3, 4, 3].map(|times| chance.one_in(times));
    let (nodes, is_large) = (1 + chance.below(3), chance.one_in(25));
    let mut generator = Generator {
        chance,
        nodes,
        counters,
        shares,
        taints,
        binding,
        lists,
        is_large,
        slices: Vec::new(),
        held: Vec::new(),
    };
    for pool in 0..1 + nodes + generator.chance.below(2) {
        generator.pool(pool);
    }
    let class = |name: &str, driver: &str| json!({"metadata": {"name": name}, "spec": {"selectors": [selector(&format!("device.driver == '{driver}'"))]}});
    let nodes = (0..nodes)
        .map(|node| json!({"metadata": {"name": format!("node-{node}"), "labels": {"rack": (node % 2).to_string()}}}));
    json!({
        "gates": gates,
        "nodes": nodes.collect::<Vec<_>>(),
        "classes": [class("gpu", DRIVERS[0]), class("nic", DRIVERS[1]), {"metadata": {"name": "any"}}],
        "rules": generator.several(0, if taints { 2 } else { 0 }, |generator, _| generator.rule()),
        "pods": generator.several(5, 14, |generator, _| generator.pod()),
        "slices": generator.slices,
        "held": generator.held,
    })
}

fn selector(expression: &str) -> Value {
    json!({"cel": {"expression": expression}})
}

impl Generator<'_> {
    fn several(
        &mut self,
        min: usize,
        max: usize,
        mut generate: impl FnMut(&mut Self, usize) -> Value,
    ) -> Vec<Value> {
        (0..min + self.chance.below(max - min + 1))
            .map(|index| generate(self, index))
            .collect()
    }

    /// Sets the nodes from which a ResourceSlice or a device is accessible.
    fn set_node_selection(&mut self, object: &mut Value, node: usize) {
        let (key, operator, values) = self.chance.choose(&[
            ("rack", "In", &["0"][..]),
            ("rack", "NotIn", &["0"]),
            ("rack", "Exists", &[]),
            ("rack", "Gt", &["0"]),
            ("rack", "Lt", &["1"]),
            ("zone", "DoesNotExist", &[]),
            ("metadata.name", "In", &["node-0"]),
            ("metadata.name", "NotIn", &["node-1"]),
        ]);
        let list = if key == "metadata.name" {
            "matchFields"
        } else {
            "matchExpressions"
        };
        match self.chance.below(6) {
            0 => object["allNodes"] = true.into(),
            1 => {
                object["nodeSelector"] = json!({"nodeSelectorTerms": [{list: [{"key": key, "operator": operator, "values": values}]}]});
            }
            _ => object["nodeName"] = format!("node-{}", node % self.nodes).into(),
        }
    }

    fn pool(&mut self, number: usize) {
        let driver = DRIVERS[usize::from(self.chance.one_in(4))];
        // The last pool reuses the first pool's name if its driver differs. They are still different pools.
        let reuses_name = number == self.nodes && self.slices[0]["spec"]["driver"] != driver;
        let name = format!(
            "pool-{}",
            if reuses_name {
                7
            } else {
                (number * 3 + 7) % 10
            }
        );
        let has_counters = self.counters && !self.chance.one_in(4);
        let (mut pool_spec, mut devices) = (json!({}), 0);
        self.set_node_selection(&mut pool_spec, number);
        let is_spread = self.chance.one_in(5);
        let mut specs = self.several(1, 2, |generator, slice| {
            let mut spec = if is_spread {
                json!({})
            } else {
                pool_spec.clone()
            };
            let is_per_device = is_spread && generator.chance.one_in(2);
            if is_per_device {
                spec["perDeviceNodeSelection"] = true.into();
            } else if is_spread {
                generator.set_node_selection(&mut spec, number + slice);
            }
            let (min, max) = if generator.is_large { (14, 18) } else { (1, 5) };
            spec["devices"] = generator
                .several(min, max, |generator, index| {
                    let mut device = generator.device(devices, has_counters);
                    if is_per_device {
                        generator.set_node_selection(&mut device, index);
                    }
                    generator.preallocate(driver, &name, &device);
                    devices += 1;
                    device
                })
                .into();
            spec
        });
        if has_counters {
            let sets = [0, 1].map(|set| json!({"name": format!("set-{set}"), "counters": {
                "cores": {"value": self.chance.choose(&["2", "4", "7"])}, "memory": {"value": self.chance.choose(&["4Gi", "8Gi"])}}}));
            specs.push(pool_spec.clone());
            specs.last_mut().expect("a spec was just pushed")["sharedCounters"] = json!(sets);
        }
        let mut count = specs.len();
        match self.chance.below(40) {
            0 => count = 0,
            1 => count += 1,
            2 if !is_spread && specs[0]["devices"].get(1).is_some() => {
                specs[0]["devices"][1]["name"] = "device-0".into();
            }
            3 if has_counters => {
                specs[0]["devices"][0]["consumesCounters"] =
                    json!([{"counterSet": "none", "counters": {"cores": {"value": "1"}}}]);
            }
            _ => {}
        }
        for spec in &mut specs {
            spec["pool"] = json!({"name": name, "generation": 1, "resourceSliceCount": count});
        }
        if self.chance.one_in(8) {
            pool_spec["pool"] = json!({"name": name, "generation": 0, "resourceSliceCount": 2});
            pool_spec["devices"] = json!([self.device(0, false)]);
            specs.push(pool_spec);
        }
        for mut spec in specs {
            spec["driver"] = driver.into();
            self.slices
                .push(json!({"metadata": {"name": self.chance.uid()}, "spec": spec}));
        }
    }

    fn device(&mut self, index: usize, has_counters: bool) -> Value {
        let chance = &mut *self.chance;
        let mut device = json!({
            "name": format!("device-{index}"),
            "attributes": {
                "index": {"int": index},
                "model": {"string": chance.choose(&["a", "a", "b", "c"])},
                "firmware": {"version": chance.choose(&["1.0.0", "1.2.0", "1.2.0+b"])},
                "example.com/mixed": chance.choose(&[&json!({"int": 1}), &json!({"string": "1"}), &json!({"bool": true})]),
                "example.com/lanes": {"int": chance.below(3)},
            },
            "capacity": {"memory": {"value": chance.choose(&["4", "8", "16"])}},
        });
        if !chance.one_in(10) {
            device["attributes"]["example.com/numa"] = json!({"int": chance.below(2)});
        }
        if self.lists && !chance.one_in(4) {
            device["attributes"]["example.com/lanes"] =
                json!({"ints": [chance.below(3), 2 + chance.below(4)]});
        }
        if has_counters && !chance.one_in(6) {
            let first = chance.below(2);
            let sets = (first..=first + usize::from(chance.one_in(5))).map(|set| json!({"counterSet": format!("set-{}", set % 2), "counters": {
                "cores": {"value": chance.choose(&["1", "1", "2"])}, "memory": {"value": chance.choose(&["1Gi", "1Gi", "4Gi"])}}}));
            device["consumesCounters"] = sets.collect();
        }
        if self.shares && chance.one_in(2) {
            device["allowMultipleAllocations"] = true.into();
            match chance.below(6) {
                0 => {
                    device["capacity"]["memory"]["requestPolicy"] =
                        json!({"default": "1", "validValues": ["1", "2", "4"]});
                }
                1 => {
                    device["capacity"]["memory"]["requestPolicy"] = json!({"default": "1", "validRange": {"min": "1", "step": "2", "max": "3"}});
                }
                2 => {
                    device["capacity"]["memory"]["requestPolicy"] =
                        json!({"default": "2", "validRange": {"min": "2"}});
                }
                3 => {
                    device["capacity"]["links"] = json!({"value": "3", "requestPolicy": {"default": "1", "validRange": {"min": "500m", "step": "500m"}}});
                }
                _ => {}
            }
        }
        if self.binding && chance.one_in(4) {
            device["bindingConditions"] = json!(["Attached"]);
        }
        if self.binding && chance.one_in(4) {
            device["bindsToNode"] = true.into();
        }
        if self.taints && chance.one_in(3) {
            device["taints"] = self.several(1, 2, |generator, _| generator.taint()).into();
        }
        device
    }

    /// Allocates some devices to existing ResourceClaims, and a few to more than one.
    fn preallocate(&mut self, driver: &str, pool: &str, device: &Value) {
        while self.chance.one_in(8) {
            let mut result = json!({"request": "old", "driver": driver, "pool": pool, "device": device["name"], "adminAccess": self.chance.one_in(4)});
            if self.shares
                && self
                    .chance
                    .one_in(if device["allowMultipleAllocations"] == true {
                        1
                    } else {
                        4
                    })
            {
                result["shareID"] = self.chance.uid().into();
                result["consumedCapacity"] = json!({"memory": self.chance.choose(&["1", "3"])});
            }
            self.held.push(json!({"devices": {"results": [result]}}));
        }
    }

    fn taint(&mut self) -> Value {
        let effect = self.chance.choose(&["NoSchedule", "NoExecute", "None"]);
        json!({"key": self.chance.choose(&["hot", "old"]), "value": self.chance.choose(&["", "very"]), "effect": effect})
    }

    fn rule(&mut self) -> Value {
        let selectors = [
            json!(null),
            json!({}),
            json!({"driver": DRIVERS[1]}),
            json!({"pool": "pool-7"}),
            json!({"device": "device-0"}),
            json!({"driver": DRIVERS[0], "pool": "pool-0", "device": "device-1"}),
        ];
        json!({"metadata": {}, "spec": {"deviceSelector": selectors[self.chance.below(selectors.len())], "taint": self.taint()}})
    }

    fn pod(&mut self) -> Value {
        let first = self.chance.below(self.nodes);
        let nodes: Vec<_> = (0..self.nodes)
            .map(|node| (first + node) % self.nodes)
            .collect();
        let max_claims = if self.is_large {
            1
        } else {
            self.chance.choose(&[1, 1, 2, 4])
        };
        json!({"nodes": nodes, "claims": self.several(1, max_claims, |generator, _| generator.claim())})
    }

    fn claim(&mut self) -> Value {
        let mut names = Vec::new();
        let max_requests = self.chance.choose(&[1, 2, 3]);
        let requests = self.several(1, max_requests, |generator, place| {
            let name = format!("request-{place}");
            names.push(name.clone());
            if generator.chance.one_in(5) {
                let alternatives = generator.several(2, 3, |generator, place| {
                    let mut alternative = generator.request();
                    alternative["name"] = format!("way-{place}").into();
                    names.push(format!("{name}/way-{place}"));
                    alternative
                });
                return json!({"name": name, "firstAvailable": alternatives});
            }
            let mut request = generator.request();
            if !generator.counters && generator.chance.one_in(6) {
                request["adminAccess"] = (!generator.chance.one_in(5)).into();
            }
            json!({"name": name, "exactly": request})
        });
        let max_constraints = if self.is_large {
            0
        } else {
            self.chance.choose(&[0, 1, 2])
        };
        let constraints = self.several(0, max_constraints, |generator, _| {
            let is_for_all = generator.chance.one_in(2);
            let requests: Vec<_> = names.iter().filter(|_| !is_for_all && !generator.chance.one_in(3)).collect();
            json!({"requests": requests, generator.chance.choose(&["matchAttribute", "distinctAttribute"]): generator.chance.choose(&ATTRIBUTES)})
        });
        json!({"spec": {"devices": {"requests": requests, "constraints": constraints}}})
    }

    fn request(&mut self) -> Value {
        let class = if self.chance.one_in(200) {
            "missing"
        } else {
            self.chance
                .choose(&["gpu", "gpu", "any", "any", "any", "nic"])
        };
        let mut request = json!({"deviceClassName": class, "allocationMode": "All"});
        if !self.chance.one_in(if self.is_large { 2 } else { 12 }) {
            request["allocationMode"] = "ExactCount".into();
            // Upstream tries every combination for an unsatisfiable count, so the only large count is over the limit of 32.
            request["count"] = self
                .chance
                .choose(if self.is_large {
                    &[1, 1, 2, 33]
                } else {
                    &[1, 1, 1, 1, 2, 2, 3]
                })
                .into();
        }
        if self.chance.one_in(3) {
            let draw_selector = |generator: &mut Self, _| {
                selector(if generator.chance.one_in(15) {
                    FAILING
                } else {
                    generator.chance.choose(&SELECTORS)
                })
            };
            request["selectors"] = self.several(1, 2, draw_selector).into();
        }
        if self.shares && !self.chance.one_in(3) {
            let name = self
                .chance
                .choose(&["memory", "memory", "memory", "memory", "memory", "links"]);
            request["capacity"] = json!({"requests": {name: self.chance.choose(&["1", "1", "1200m", "2", "3", "5"])}});
        }
        if self.taints && self.chance.one_in(2) {
            let toleration = |generator: &mut Self, _| {
                let chance = &mut *generator.chance;
                let (key, operator, value) = chance.choose(&[
                    ("", "Exists", ""),
                    ("hot", "Exists", ""),
                    ("hot", "Equal", "very"),
                    ("old", "Equal", ""),
                ]);
                json!({"key": key, "operator": operator, "value": value, "effect": chance.choose(&["", "NoSchedule", "NoExecute"])})
            };
            request["tolerations"] = self.several(1, 2, toleration).into();
        }
        request
    }
}
