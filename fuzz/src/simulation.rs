//! The values that the simulation parses from flags and from the fields of objects.

use std::collections::BTreeMap;

use belay_devices::{Catalog, Features, Inventory, Usage};
use belay_input::InputInfo;
use belay_objects::{
    AutoscalerGroup, KubernetesVersion, NodePoolBudget, PodSpec, Quantity, ResourceSliceSpec,
    quantity, sizes,
};
use belay_scheduler::drain::check_selector;
use belay_scheduler::node_budget::next_window_boundary;
use jiff::{SignedDuration, Timestamp};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{split_first_line, text};

/// Checks the invariants of a parser. Returns `None` if the parser rejects the text.
type Check = fn(&str) -> Option<()>;

/// The parsers by name.
pub const PARSERS: [(&str, Check); 10] = [
    ("selector", label_selector),
    ("schedule", schedule),
    ("duration", duration),
    ("quantity", quantity),
    ("version", version),
    ("type", instance_type),
    ("status", autoscaler_status),
    ("flags", autoscaler_flags),
    ("priorities", priorities),
    ("device", device_selector),
];

/// Runs the parser that the first line selects. Returns its name if it accepts the input.
pub fn check(data: &[u8]) -> Option<&'static str> {
    let (selected, bytes) = split_first_line(data)?;
    let (name, check) = PARSERS.into_iter().find(|(name, _)| *name == selected)?;
    check(text(bytes)?).map(|()| name)
}

fn from_json<T: DeserializeOwned>(json: Value) -> T {
    serde_json::from_value(json).expect("the object is valid")
}

/// Checks that other requirements and whitespace do not change whether a selector is valid.
fn label_selector(text: &str) -> Option<()> {
    let result = check_selector(text).ok();
    assert_eq!(
        check_selector(&format!("a in (b,c), {text} ,!d")).ok(),
        result
    );
    result
}

/// Reads a cron schedule and a duration on two lines. Checks that the next boundary is in the future, and does not move
/// until it is reached.
fn schedule(text: &str) -> Option<()> {
    let (schedule, duration) = text.split_once('\n')?;
    let budget = NodePoolBudget {
        schedule: Some(schedule.into()),
        duration: Some(duration.into()),
        ..NodePoolBudget::default()
    };
    let now = Timestamp::constant(1_800_000_030, 0);
    let boundary = next_window_boundary(&budget, now)?;
    assert!(boundary > now, "{boundary}");
    // The NodePool CRD rejects a negative duration.
    if !duration.starts_with('-') {
        assert_eq!(
            next_window_boundary(&budget, boundary - SignedDuration::from_nanos(1)),
            Some(boundary)
        );
    }
    Some(())
}

fn duration(text: &str) -> Option<()> {
    let parsed = belay_kube_rules::duration::parse(text)?;
    assert_eq!(
        belay_kube_rules::duration::parse(&format!("{}ns", parsed.as_nanos())),
        Some(parsed)
    );
    Some(())
}

fn quantity(text: &str) -> Option<()> {
    let parsed = Quantity::parse(text).ok()?;
    for resource in ["cpu", "memory"] {
        assert_eq!(
            Quantity::parse(&quantity::format_amount(resource, parsed)),
            Ok(parsed)
        );
    }
    Some(())
}

fn version(text: &str) -> Option<()> {
    let parsed: KubernetesVersion = text.parse().ok()?;
    assert_eq!(parsed.to_string().parse(), Ok(parsed));
    Some(())
}

/// Checks that a type with a known size has CPUs, memory and an architecture.
fn instance_type(name: &str) -> Option<()> {
    let has_architecture = sizes::architecture(name).is_some();
    assert!(
        has_architecture
            || (
                sizes::aws_cpu_manufacturer(name),
                sizes::aws_hypervisor(name)
            ) == (None, None)
    );
    let resources = sizes::Size::from_name(name)?.resources();
    assert!(
        has_architecture && resources.contains_key("cpu") && resources.contains_key("memory"),
        "{resources:?}"
    );
    Some(())
}

/// Checks that node groups round-trip, except for their error messages.
fn autoscaler_status(text: &str) -> Option<()> {
    let mut groups = AutoscalerGroup::from_status(text);
    groups
        .iter_mut()
        .filter_map(|group| group.backoff.as_mut())
        .for_each(String::clear);
    assert_eq!(
        AutoscalerGroup::from_status(&AutoscalerGroup::to_status(&groups)),
        groups
    );
    groups.first().map(|_| ())
}

/// Reads an image and one argument per line. Checks that the retained flags round-trip.
fn autoscaler_flags(text: &str) -> Option<()> {
    let (image, args) = text.split_once('\n')?;
    let container = json!({"name": "a", "image": image, "args": args.lines().collect::<Vec<_>>()});
    let retained = json!(from_json::<PodSpec>(json!({"containers": [container]})));
    assert_eq!(json!(from_json::<PodSpec>(retained.clone())), retained);
    retained.pointer("/containers/0/args/0").map(|_| ())
}

/// Checks that only existing node groups get a priority.
fn priorities(text: &str) -> Option<()> {
    let names = ["eks-spot-1", "eks-main-1"];
    let groups = names.map(|name| AutoscalerGroup {
        name: name.to_owned(),
        ..AutoscalerGroup::default()
    });
    let info = InputInfo {
        autoscaler_status: Some(AutoscalerGroup::to_status(&groups)),
        autoscaler_priorities: Some(text.to_owned()),
        ..InputInfo::default()
    };
    let priorities = info.context().group_priorities?;
    assert!(
        priorities.keys().all(|name| names.contains(&name.as_str())),
        "{priorities:?}"
    );
    (!priorities.is_empty()).then_some(())
}

/// Checks that cached results do not change which devices a CEL selector matches, by evaluating them in both orders.
fn device_selector(expression: &str) -> Option<()> {
    let values = [
        json!({"int": 1}),
        json!({"int": i64::MIN}),
        json!({"bool": true}),
        json!({"string": "A100"}),
        json!({"string": "H1ö0"}),
        json!({"version": "1.2.3-rc.1"}),
        json!({"ints": [1, 2]}),
        json!({"strings": ["a", "b"]}),
    ];
    let devices = values.iter().enumerate().map(|(index, value)| {
        json!({"name": format!("gpu-{index}"), "attributes": {"value": value, "index": {"int": index % 2}},
            "capacity": {"memory": {"value": format!("{}Gi", 40 << (index % 3))}}})
    });
    let matches = matching_devices(expression, &devices.clone().collect())?;
    assert_eq!(
        matching_devices(expression, &devices.rev().collect()).as_ref(),
        Some(&matches)
    );
    (!matches.is_empty()).then_some(())
}

/// Returns the sorted names of the matching devices, or `None` if the selector does not compile. Checks that only a
/// matching device is allocated.
fn matching_devices(expression: &str, devices: &Value) -> Option<Vec<String>> {
    let mut catalog = Catalog::new(
        Features::default(),
        &[from_json(json!({"metadata": {"name": "any"}}))],
        &[],
    );
    let request =
        json!({"deviceClassName": "any", "selectors": [{"cel": {"expression": expression}}]});
    let claim = catalog.intern_claim(&from_json(
        json!({"devices": {"requests": [{"name": "a", "exactly": request}]}}),
    ));
    if catalog.fault(claim).is_some() {
        return None;
    }
    let slice: ResourceSliceSpec =
        from_json(json!({"driver": "gpu.example.com", "nodeName": "node",
        "pool": {"name": "node", "resourceSliceCount": 1}, "devices": devices}));
    let inventory = Inventory::new(&mut catalog, &[&slice], &[("node", &BTreeMap::new())]);
    let (selected, usage) = (
        inventory.selected(&catalog, claim).pop()?.devices,
        Usage::new(&inventory),
    );
    match inventory.allocate(&catalog, &usage, 0, &[claim]) {
        Ok(allocations) => {
            for result in allocations[0].results() {
                assert!(selected.contains(&result.device));
            }
        }
        Err(error) => assert!(
            !inventory
                .explain(&catalog, &usage, 0, &[claim], error)
                .is_empty()
        ),
    }
    let mut names: Vec<_> = selected
        .iter()
        .map(|id| inventory.device(*id).name.to_owned())
        .collect();
    names.sort();
    Some(names)
}
