use belay_objects::ResourceSlice;
use serde_json::{Value, json};

use super::*;

fn slice(name: &str, devices: usize, model: &str) -> Object {
    let device = |index: usize| {
        json!({"name": format!("gpu-{index}"), "capacity": {"memory": {"value": "10Gi"}},
            "attributes": {"model": {"string": model}, "driverVersion": {"version": "580.65.6"}}})
    };
    let spec = json!({"driver": "gpu.example.com", "devices": (0..devices).map(device).collect::<Value>()});
    serde_json::from_value::<ResourceSlice>(json!({"metadata": {"name": name}, "spec": spec}))
        .unwrap()
        .into()
}

fn store_of(objects: &[Object]) -> Store {
    let (mut store, mut replicas) = (Store::default(), ReplicaEncoder::default());
    for object in objects {
        store
            .add(Entry::from_object(object.clone(), &mut replicas).unwrap())
            .unwrap();
    }
    store
}

#[test]
fn large_slice_is_compressed_and_returned_unchanged() {
    for (devices, is_compressed) in [(1, false), (64, true)] {
        let objects = [slice("a", devices, "H100")];
        let (store, json) = (
            store_of(&objects),
            serde_json::to_string(&objects[0]).unwrap(),
        );
        assert_eq!(
            store.bytes < json.len() / 4,
            is_compressed,
            "{} of {} bytes",
            store.bytes,
            json.len()
        );
        assert_eq!(
            store.names(Kind::ResourceSlice).collect::<Vec<_>>(),
            [("", "a")]
        );
        assert_eq!(store.lines().next().unwrap().unwrap().1, json);
        assert_eq!(store.select(|_, _, _| true).unwrap(), objects);
    }
}

fn pod(name: &str, app: &str, priority: i32) -> Object {
    let spec = json!({"nodeName": name, "priority": priority, "volumes": [{"name": format!("kube-api-access-{name}")}]});
    Kind::Pod
        .read_json(
            &json!({"metadata": {"name": name, "labels": {"app": app}}, "spec": spec}).to_string(),
        )
        .unwrap()
}

#[test]
fn replicas_share_their_spec_and_are_returned_unchanged() {
    let pods = [
        pod("a", "web", 1),
        pod("b", "web", 1),
        pod("c", "web", 2),
        pod("d", "api", 2),
        pod("e", "web", 1),
    ];
    let store = store_of(&pods);
    let users: Vec<_> = store
        .entries
        .iter()
        .map(|entry| Arc::strong_count(entry.common.as_ref().unwrap()))
        .collect();
    assert_eq!(users, [2, 2, 1, 1, 1]);
    let lines: Vec<_> = store.lines().map(|line| line.unwrap().1).collect();
    assert_eq!(lines, pods.each_ref().map(|pod| pod.to_json().unwrap()));
    let mut visited = Vec::new();
    store
        .visit(&mut |object| visited.push(object.into_owned()))
        .unwrap();
    assert_eq!(visited, pods);
}

#[test]
fn pods_conflict_if_only_their_common_fields_differ() {
    for (app, conflicts) in [("web", false), ("api", true)] {
        let mut store = store_of(&[pod("a", "web", 1), pod("b", "db", 1), pod("a", app, 1)]);
        assert_eq!(store.sort_and_dedup().is_some(), conflicts, "{app}");
    }
}

#[test]
fn compressed_slices_conflict_only_if_they_differ() {
    for (model, conflicts) in [("H100", false), ("A100", true)] {
        let mut store = store_of(&[slice("a", 64, "H100"), slice("a", 64, model)]);
        assert_eq!(store.sort_and_dedup().is_some(), conflicts, "{model}");
    }
}

#[test]
fn device_beyond_the_limit_rejects_all_input() {
    let entry = |devices| {
        Entry::from_object(slice("a", devices, "H100"), &mut ReplicaEncoder::default()).unwrap()
    };
    let mut store = Store::default();
    store
        .add(Entry {
            devices: limits::MAX_DEVICES - 2,
            ..entry(0)
        })
        .unwrap();
    store.add(entry(2)).unwrap();
    let cause = store.add(entry(1)).unwrap_err();
    assert!(cause.rejects_all_input() && !cause.is_recoverable());
    assert!(
        cause
            .to_string()
            .starts_with("ResourceSlices exceed the limit of 2000000 devices"),
        "{cause}"
    );
    // The devices of a file that is skipped do not count.
    store.truncate(1);
    store.add(entry(2)).unwrap();
}
