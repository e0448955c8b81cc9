use belay_objects::DeviceClass;

use super::*;

#[test]
fn gate_defaults_follow_kubernetes_version() {
    for (version, expected) in [
        ("1.33", [false; 3]),
        ("1.35", [true, false, false]),
        ("1.36", [true, true, false]),
        ("1.38", [true; 3]),
    ] {
        let features = Features::for_version(version.parse().unwrap());
        assert_eq!(
            [
                features.admin_access,
                features.extended_resources,
                features.device_taint_rules
            ],
            expected,
            "{version}"
        );
    }
    assert!(!Features::default().set("DRAUnheardOf", true));
}

#[test]
fn extended_resource_uses_newest_class_then_first_by_name() {
    let classes = [("c", 2026), ("b", 2026), ("a", 2025)].map(|(name, year)| {
        let metadata =
            json!({"name": name, "creationTimestamp": format!("{year}-01-01T00:00:00Z")});
        read::<DeviceClass>(
            json!({"metadata": metadata, "spec": {"extendedResourceName": "gpu.io/gpu"}}),
        )
    });
    let table = [
        ("1.36", "gpu.io/gpu", Some("b")),
        ("1.36", "deviceclass.resource.kubernetes.io/a", Some("a")),
        ("1.36", "deviceclass.resource.kubernetes.io/d", None),
        ("1.35", "gpu.io/gpu", None),
    ];
    for (version, resource, class) in table {
        let catalog = Catalog::new(
            Features::for_version(version.parse().unwrap()),
            &classes,
            &[],
        );
        assert_eq!(
            catalog.extended_resource(resource),
            class,
            "{resource} in {version}"
        );
    }
}

#[test]
fn selector_cache_ignores_unread_attributes() {
    let device = |node: usize| json!({"attributes": {"uuid": {"int": node}, "model": {"string": if node < 300 { "a" } else { "b" }}}});
    let slices: Vec<_> = (0..1000)
        .map(|node| read(slice(node, gpus(1, |_| device(node)))))
        .collect();
    let mut world = World::new(1000, &slices);
    let spec = world.spec(&selecting(
        "cel.bind(gpu, device.attributes['gpu.io'], 'model' in gpu && gpu.model == 'a')",
    ));
    assert_eq!(
        world.inventory.selected(&world.catalog, spec)[0]
            .devices
            .len(),
        300
    );
    assert_eq!(world.catalog.evaluations(), 2);
}

#[test]
fn inventory_can_be_built_after_selectors_are_cached() {
    let mut world = World::from_slice(slice(0, plain(1)));
    let claim = selecting("device.attributes['gpu.io'].index == 2");
    assert!(world.allocate(std::slice::from_ref(&claim)).is_err());
    world.inventory = Inventory::new(
        &mut world.catalog,
        &[&read(slice(0, plain(3)))],
        &[("node-0", &BTreeMap::new())],
    );
    world.usage = Usage::new(&world.inventory);
    assert_eq!(world.describe_allocation(&[claim]), "gpu-2");
}

#[test]
fn inferred_device_matches_known_selectors_and_never_fails() {
    let (known, other) = (
        "device.attributes['gpu.io'].model == 'a'",
        "device.attributes['gpu.io'].model == 'b'",
    );
    let mut slice: ResourceSliceSpec = read(slice(0, plain(1)));
    slice.devices[0].inferred_by = Some([known.to_owned()].into());
    let mut world = World::new(1, &[slice]);
    assert_eq!(world.describe_allocation(&[selecting(known)]), "gpu-0");
    assert_eq!(
        world.describe_allocation(&[selecting("device.driver == 'gpu.io'")]),
        "gpu-0"
    );
    assert_eq!(
        world.describe_allocation(&[selecting(other)]),
        "no device matches request gpu (DeviceClass any)"
    );
}

#[test]
fn allocation_works_from_multiple_threads() {
    let mut world = World::from_slice(slice(0, plain(2)));
    let spec = world.spec(&selecting("device.attributes['gpu.io'].index == 1"));
    let ask = || {
        world
            .inventory
            .allocate(&world.catalog, &world.usage, 0, &[spec])
            .unwrap()
    };
    std::thread::scope(|scope| assert_eq!(scope.spawn(ask).join().unwrap(), ask()));
}
