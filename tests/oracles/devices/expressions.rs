//! Compares device selectors with Kubernetes' CEL. Each line of `expressions.txt` is evaluated on attributes of every
//! type, alone and in random combinations.

use std::collections::BTreeMap;

use belay_devices::{Catalog, Features, Inventory, Usage};
use belay_objects::{DeviceClass, ResourceSliceSpec};
use belay_oracles::allocators::Kubernetes;
use serde_json::{Value, json};

use crate::chance::chance;

/// The expression that replaces each `%` in `expressions.txt`.
const VALUE: &str = "device.attributes['gpu.example.com'].value";

/// The number of random combinations.
const COMBINATIONS: usize = 300;

fn slice() -> Value {
    let values = [
        json!(null),
        json!({"int": 0}),
        json!({"int": 1}),
        json!({"int": 2}),
        json!({"bool": true}),
        json!({"bool": false}),
        json!({"string": "A100"}),
        json!({"string": " a100 "}),
        json!({"string": "H1ö0"}),
        json!({"string": "1"}),
        json!({"string": "1.2.3"}),
        json!({"string": ""}),
        json!({"version": "1.2.3"}),
        json!({"version": "1.2.3+build"}),
        json!({"version": "1.2.3-rc.10"}),
        json!({"version": "1.10.0"}),
        json!({"ints": [1, 2]}),
        json!({"ints": [2, 2, 1]}),
        json!({"strings": ["a", "b"]}),
        json!({"versions": ["1.2.3", "2.0.0", "3.0.0", "4.0.0"]}),
    ];
    let devices = values.iter().enumerate().map(|(index, value)| {
        let mut device = json!({"name": format!("device-{index}"), "nodeName": index.to_string(),
            "attributes": {"index": {"int": index}}, "allowMultipleAllocations": index % 2 == 0});
        if !value.is_null() {
            device["attributes"]["value"] = value.clone();
            device["capacity"] =
                json!({"memory": {"value": (["40Gi", "80Gi", "1500m"][index % 3])}});
        }
        if index % 3 == 1 {
            device["attributes"]["gpu.example.com/model"] = json!({"string": "A100"});
            device["attributes"]["pci.example.com/root"] = json!({"string": "pci0"});
        }
        device
    });
    json!({"driver": "gpu.example.com", "devices": devices.collect::<Vec<_>>()})
}

/// Evaluates with Belay, in the format of [`Kubernetes::evaluate`]. Each device is on a separate node, from which one
/// device is requested.
fn evaluate_with_belay(expressions: &[String], slice: &Value) -> Vec<String> {
    let combined: ResourceSliceSpec = serde_json::from_value(slice.clone()).expect("a slice");
    let slices = combined.devices.iter().map(|device| {
        let pool = json!({"name": device.name, "resourceSliceCount": 1});
        serde_json::from_value(
            json!({"driver": combined.driver, "nodeName": device.node_name, "pool": pool, "devices": [device]}),
        )
    });
    let slices: Vec<ResourceSliceSpec> = slices.collect::<Result<_, _>>().expect("slices");
    let labels = BTreeMap::new();
    let nodes: Vec<_> = slices
        .iter()
        .map(|slice| (&*slice.node_name, &labels))
        .collect();
    let class: DeviceClass =
        serde_json::from_value(json!({"metadata": {"name": "any"}})).expect("a class");
    let mut catalog = Catalog::new(Features::default(), &[class], &[]);
    let inventory = Inventory::new(&mut catalog, &slices.iter().collect::<Vec<_>>(), &nodes);
    let usage = Usage::new(&inventory);
    let verdicts = expressions.iter().map(|expression| {
        let request = json!({"name": "one", "exactly": {"deviceClassName": "any", "selectors": [{"cel": {"expression": expression}}]}});
        let spec = catalog.intern_claim(&serde_json::from_value(json!({"devices": {"requests": [request]}})).expect("a claim"));
        if catalog.fault(spec).is_some() {
            return "invalid".to_owned();
        }
        let letters = (0..nodes.len() as u32).map(|node| match inventory.allocate(&catalog, &usage, node, &[spec]) {
            Ok(_) => 't',
            Err(refusal) if refusal.is_for_all_nodes() => 'e',
            Err(_) => 'f',
        });
        letters.collect()
    });
    verdicts.collect()
}

#[test]
fn selector_results_match_kubernetes() {
    let mut expressions: Vec<_> = include_str!("expressions.txt")
        .lines()
        .map(|line| line.replace('%', VALUE))
        .collect();
    // If Kubernetes looks for a version in a list of constants, it fails in a way that even `|| true` does not suppress.
    let joinable: Vec<_> = expressions
        .iter()
        .filter(|one| !one.contains(".value in "))
        .cloned()
        .collect();
    let mut chance = chance();
    for _ in 0..COMBINATIONS {
        let [one, second, third] = [(); 3].map(|()| &joinable[chance.below(joinable.len())]);
        expressions.push(match chance.below(4) {
            0 => format!("({one}) && ({second}) || ({third})"),
            1 => format!("({one}) || !({second})"),
            2 => format!("({one}) ? ({second}) : ({third})"),
            _ => format!("[0, 1].exists(n, n == 0 ? ({one}) : ({second}))"),
        });
    }
    let slice = slice();
    let ours = evaluate_with_belay(&expressions, &slice);
    let theirs = Kubernetes::start().evaluate(&expressions, &slice);
    let results = expressions.iter().zip(ours.iter().zip(&theirs));
    let different: Vec<_> = results
        .filter(|(_, (ours, theirs))| ours != theirs)
        .map(|(expression, (ours, theirs))| {
            format!(
                "{}\n  ours   {ours}\n  theirs {theirs}",
                expression.replace(VALUE, "%")
            )
        })
        .collect();
    assert!(
        different.is_empty(),
        "{} differ:\n{}",
        different.len(),
        different.join("\n")
    );
    let invalid = theirs
        .iter()
        .filter(|verdicts| *verdicts == "invalid")
        .count();
    println!(
        "{} expressions, of which {invalid} do not compile",
        expressions.len()
    );
    assert!((1..expressions.len() / 10).contains(&invalid), "{invalid}");
}
