use super::*;

#[test]
fn allocation_error_reports_cause() {
    let two = || slice(0, plain(2));
    let tainted = slice(
        0,
        gpus(
            2,
            |_| json!({"taints": [{"key": "hot", "value": "very", "effect": "NoSchedule"}]}),
        ),
    );
    let uncounted = |count: Value| {
        with(
            two(),
            json!({"pool": {"name": "node-0", "resourceSliceCount": count}}),
        )
    };
    let duplicate_names = slice(0, gpus(2, |_| json!({"name": "gpu"})));
    let all = || claim(json!({"allocationMode": "All"}));
    let alternatives = json!({"requests": [{"name": "main", "firstAvailable": [
        {"name": "large", "deviceClassName": "any", "count": 4}, {"name": "small", "deviceClassName": "any", "count": 3}]}]});
    let table = [
        (
            slice(0, plain(0)),
            vec![count(1)],
            "no device matches request gpu (DeviceClass any)",
        ),
        (
            two(),
            vec![count(3)],
            "2 of 2 devices are free, 3 are needed",
        ),
        (
            two(),
            vec![alternatives],
            "request main/large: 2 of 2 devices are free, 4 are needed; request main/small: 2 of",
        ),
        (
            tainted,
            vec![count(1)],
            "1 is needed (2 have untolerated taint hot=very:NoSchedule)",
        ),
        (
            uncounted(json!(0)),
            vec![count(1)],
            "is incomplete: it has 1 ResourceSlice, but resourceSliceCount is 0",
        ),
        (
            uncounted(json!(null)),
            vec![all()],
            "Mode All, but device pool node-0 of driver gpu.io is incomplete",
        ),
        (
            duplicate_names,
            vec![count(1)],
            "device pool node-0 of driver gpu.io is invalid: duplicate device name gpu",
        ),
        (
            two(),
            vec![constrained(count(2), "matchAttribute", "numa")],
            "satisfy constraint matchAttribute gpu.io/numa",
        ),
        (
            two(),
            vec![constrained(all(), "matchAttribute", "numa")],
            "gpu.io/node-0/gpu-1 does not satisfy constraint",
        ),
        (
            two(),
            vec![count(1), count(2)],
            "too few remain after accounting for the pod's other requests",
        ),
        (
            partitioned(1, 2, 0),
            vec![count(1)],
            "2 have insufficient cores in shared counter set set-0",
        ),
        (
            partitioned(8, 2, 0),
            vec![count(1)],
            "1 is needed (16 have insufficient shared counters left)",
        ),
        (
            partitioned(1, 2, 1),
            vec![count(2)],
            "too few remain after accounting for shared counters",
        ),
        (
            shared(1),
            vec![share(11)],
            "1 has insufficient memory capacity",
        ),
        (two(), vec![share(1)], "2 have no capacity named memory"),
        (
            slice(0, plain(33)),
            vec![all()],
            "matches too many devices; the limit is 32 per claim",
        ),
        (
            two(),
            vec![selecting("device.attributes['gpu.io'].model == 'a'")],
            "gpu.io/node-0/gpu-0: no such key: model",
        ),
        (
            two(),
            vec![claim(json!({"deviceClassName": "tpu"}))],
            "DeviceClass tpu not found",
        ),
        (
            two(),
            vec![selecting("device.driver ==")],
            "cannot compile a selector in request gpu: line 1, column 17",
        ),
        (
            two(),
            vec![selecting("url('a').getHost() == ''")],
            "Belay does not support the function getHost",
        ),
        (
            two(),
            vec![count(33)],
            "requests 33 devices, but the limit is 32 per claim",
        ),
    ];
    for (slice, claims, expected) in table {
        let message = World::from_slice(slice).describe_allocation(&claims);
        assert!(
            message.contains(expected),
            "{message:?} does not contain {expected:?}"
        );
    }
}

#[test]
fn error_reports_claim_and_whether_all_nodes_fail() {
    let table = [
        (count(3), false),
        (count(2), false),
        (selecting("1 / 0 == 1"), true),
        (selecting("("), true),
    ];
    for (second, is_for_all_nodes) in table {
        let (refusal, why) = World::from_slice(slice(0, plain(2)))
            .allocate(&[count(1), second])
            .unwrap_err();
        assert_eq!(
            (refusal.claim(), refusal.is_for_all_nodes()),
            (1, is_for_all_nodes),
            "{why}"
        );
    }
}

#[test]
fn device_of_two_claims_is_free_after_both_deallocate() {
    let mut world = World::from_slice(partitioned(1, 3, 2));
    let one = world.mark_allocated(&["gpu-0", "gpu-1", "unknown"], &json!({}));
    let other = world.mark_allocated(&["gpu-1", "gpu-0"], &json!({}));
    world.mark_allocated(&["gpu-2"], &json!({"adminAccess": true}));
    world.usage.release(&world.inventory, &one);
    assert!(
        world
            .describe_allocation(&[count(1)])
            .starts_with("0 of 3 devices are free")
    );
    world.usage.release(&world.inventory, &other);
    assert_eq!(world.usage, Usage::new(&world.inventory));
}

#[test]
fn share_leaves_remaining_capacity_available() {
    let mut world = World::from_slice(shared(1));
    world.mark_allocated(
        &["gpu-0"],
        &json!({"shareID": "a", "consumedCapacity": {"memory": 4}}),
    );
    let device = world.inventory.devices().next().unwrap();
    assert!(!world.usage.is_free(device));
    assert_eq!(
        world.usage.remaining_capacity(&world.inventory, device),
        read(json!({"memory": 6}))
    );
    assert_eq!(world.describe_allocation(&[share(6)]), "gpu-0");
}

#[test]
fn newer_generation_on_another_node_obsoletes_slice() {
    let newer = with(
        slice(1, plain(1)),
        json!({"pool": {"name": "node-0", "generation": 1, "resourceSliceCount": 1}}),
    );
    let mut world = World::new(2, &[read(slice(0, plain(1))), read(newer)]);
    assert_eq!(
        world.describe_allocation(&[count(1)]),
        "no device matches request gpu (DeviceClass any)"
    );
}
