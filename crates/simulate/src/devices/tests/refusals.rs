use super::*;

#[test]
fn a_refusal_names_its_cause() {
    let two = || slice(0, plain(2));
    let tainted = slice(0, gpus(2, |_| json!({"taints": [{"key": "hot", "value": "very", "effect": "NoSchedule"}]})));
    let uncounted = |count: Value| with(two(), json!({"pool": {"name": "node-0", "resourceSliceCount": count}}));
    let twins = slice(0, gpus(2, |_| json!({"name": "gpu"})));
    let all = || claim(json!({"allocationMode": "All"}));
    let alternatives = json!({"requests": [{"name": "main", "firstAvailable": [
        {"name": "large", "deviceClassName": "any", "count": 4}, {"name": "small", "deviceClassName": "any", "count": 3}]}]});
    let table = [
        (slice(0, plain(0)), vec![count(1)], "no device matches the request gpu (class any)"),
        (two(), vec![count(3)], "2 of 2 devices are free, 3 are needed"),
        (
            two(),
            vec![alternatives],
            "request main/large: 2 of 2 devices are free, 4 are needed; request main/small: 2 of",
        ),
        (tainted, vec![count(1)], "1 is needed (2 have the taint hot=very:NoSchedule, which is not tolerated)"),
        (uncounted(json!(0)), vec![count(1)], "is incomplete: it has 1 ResourceSlice, and its resourceSliceCount is 0"),
        (uncounted(json!(null)), vec![all()], "is for all devices, and the pool node-0 of gpu.io is incomplete"),
        (twins, vec![count(1)], "the pool node-0 of gpu.io is invalid: it has two devices called gpu"),
        (
            two(),
            vec![constrained(count(2), "matchAttribute", "numa")],
            "keep the constraint matchAttribute gpu.io/numa",
        ),
        (two(), vec![constrained(all(), "matchAttribute", "numa")], "gpu.io/node-0/gpu-1 does not keep the constraint"),
        (two(), vec![count(1), count(2)], "too few remain given what the pod's other requests need"),
        (partitioned(1, 2, 0), vec![count(1)], "2 have too little of the shared counter cores of set-0 left"),
        (partitioned(1, 2, 1), vec![count(2)], "too few remain given their shared counters"),
        (shared(1), vec![share(11)], "1 has too little of the capacity memory left"),
        (two(), vec![share(1)], "2 have no capacity memory"),
        (slice(0, plain(33)), vec![all()], "more than the 32 that a claim can have"),
        (two(), vec![selecting("device.attributes['gpu.io'].model == 'a'")], "gpu.io/node-0/gpu-0: no such key: model"),
        (two(), vec![claim(json!({"deviceClassName": "tpu"}))], "there is no DeviceClass tpu"),
        (two(), vec![selecting("device.driver ==")], "a selector of the request gpu cannot be used: line 1, column 17"),
        (two(), vec![selecting("url('a').getHost() == ''")], "Belay does not know the function getHost"),
        (two(), vec![count(33)], "it asks for 33 devices, and a claim can have at most 32"),
    ];
    for (slice, claims, expected) in table {
        let said = World::of(slice).ask(&claims);
        assert!(said.contains(expected), "{said:?} does not say {expected:?}");
    }
}

#[test]
fn a_refusal_says_whose_it_is_and_whether_another_node_may_do() {
    let table = [(count(3), false), (count(2), false), (selecting("1 / 0 == 1"), true), (selecting("("), true)];
    for (second, is_for_all_nodes) in table {
        let (refusal, why) = World::of(slice(0, plain(2))).allocate(&[count(1), second]).unwrap_err();
        assert_eq!((refusal.claim(), refusal.is_for_all_nodes()), (1, is_for_all_nodes), "{why}");
    }
}

#[test]
fn a_device_that_two_claims_hold_is_free_when_both_are_gone() {
    let mut world = World::of(partitioned(1, 3, 2));
    let one = world.hold(&["gpu-0", "gpu-1", "unknown"], &json!({}));
    let other = world.hold(&["gpu-1", "gpu-0"], &json!({}));
    world.hold(&["gpu-2"], &json!({"adminAccess": true}));
    world.usage.release(&world.inventory, &one);
    assert!(world.ask(&[count(1)]).starts_with("0 of 3 devices are free"));
    world.usage.release(&world.inventory, &other);
    assert_eq!(world.usage, Usage::new(&world.inventory));
}

#[test]
fn a_share_leaves_the_rest() {
    let mut world = World::of(shared(1));
    world.hold(&["gpu-0"], &json!({"shareID": "a", "consumedCapacity": {"memory": 4}}));
    let device = world.inventory.devices().next().unwrap();
    assert!(!world.usage.is_free(device));
    assert_eq!(world.usage.left(&world.inventory, device), read(json!({"memory": 6})));
    assert_eq!(world.ask(&[share(6)]), "gpu-0");
}

#[test]
fn a_newer_generation_on_another_node_makes_a_slice_obsolete() {
    let newer = with(slice(1, plain(1)), json!({"pool": {"name": "node-0", "generation": 1, "resourceSliceCount": 1}}));
    let mut world = World::new(2, &[read(slice(0, plain(1))), read(newer)]);
    assert_eq!(world.ask(&[count(1)]), "no device matches the request gpu (class any)");
}
