use super::*;

#[test]
fn selector_error_reports_exceeded_limit() {
    let doubled = |first: &str, twice: &str, end: &str| {
        format!(
            "cel.bind(a, {first}, {}{end}{}",
            format!("cel.bind(a, {twice}, ").repeat(40),
            ")".repeat(41)
        )
    };
    let steps = "exceeds the limit of 20000 steps";
    let table = [
        (
            format!("{}true", " ".repeat(10_240)),
            "bytes exceeds the limit of 10240",
        ),
        (
            format!("{}true{}", "(".repeat(5000), ")".repeat(5000)),
            "nesting exceeds the limit of 64",
        ),
        (
            format!("{}1 > 0", "1+".repeat(5000)),
            "nesting exceeds the limit of 64",
        ),
        (
            format!("device{}", ".a".repeat(5000)),
            "nesting exceeds the limit of 64",
        ),
        (
            format!(
                "{}true{}",
                "[1, 2, 3, 4].all(a, ".repeat(12),
                ")".repeat(12)
            ),
            steps,
        ),
        (
            format!(
                "{}true{} || true",
                "device.attributes['gpu.io'].all(a, ".repeat(20),
                ")".repeat(20)
            ),
            steps,
        ),
        (
            "lists.range(9223372036854775807).size() > 0".to_owned(),
            steps,
        ),
        (doubled("'text'", "a + a", "a != ''"), steps),
        (doubled("'text'", "a.replace('', a)", "a != ''"), steps),
        (doubled("[1]", "[a, a]", "a == a"), steps),
        (doubled("[1]", "[a, a]", "a.flatten(99) == []"), steps),
        (
            "'a'.matches('((a{999}){999}){999}')".to_owned(),
            "the limit of 256 KiB",
        ),
        (
            vec!["'a'.matches('a')"; 65].join(" && "),
            "exceeds the limit of 64 regular expressions",
        ),
    ];
    for (expression, expected) in table {
        let message =
            World::from_slice(slice(0, plain(1))).describe_allocation(&[selecting(&expression)]);
        assert!(message.contains(expected), "{expression:.60}: {message}");
    }
}

#[test]
fn long_serial_number_list_is_within_limits() {
    let comparisons: Vec<_> = (1..200)
        .map(|index| format!("device.attributes['gpu.io'].index == {index}"))
        .collect();
    assert_eq!(
        World::from_slice(slice(0, plain(2)))
            .describe_allocation(&[selecting(&comparisons.join(" || "))]),
        "gpu-1"
    );
}

#[test]
fn pruning_rejects_typical_pods_within_step_limit() {
    let aligned = |devices| constrained(count(devices), "matchAttribute", "numa");
    let pairs = slice(
        0,
        gpus(
            60,
            |index| json!({"attributes": {"pair": {"int": index / 2}}}),
        ),
    );
    let first = selecting("device.attributes['gpu.io'].index == 0");
    let table = [
        (
            "7 of 8 devices must share a NUMA node",
            slice(0, plain(8)),
            vec![aligned(7)],
        ),
        (
            "32 of 62 devices must share a NUMA node",
            slice(0, plain(62)),
            vec![aligned(32)],
        ),
        (
            "32 claims on 31 devices",
            slice(0, plain(31)),
            vec![count(1); 32],
        ),
        (
            "21 claims for 3 aligned devices, with 32 per NUMA node",
            slice(0, plain(64)),
            vec![aligned(3); 21],
        ),
        (
            "31 distinct values, but only 30 exist",
            pairs,
            vec![constrained(count(31), "distinctAttribute", "pair")],
        ),
        (
            "25 partitions from 8 counter sets that each allow 3",
            partitioned(8, 8, 3),
            vec![count(25)],
        ),
        (
            "25 claims for one partition each, but only 24 fit",
            partitioned(8, 8, 3),
            vec![count(1); 25],
        ),
        (
            "25 shares of 8 devices that each allow 3",
            shared(8),
            vec![share(3); 25],
        ),
        (
            "any 30 devices, then the same device twice",
            slice(0, plain(64)),
            vec![count(30), first.clone(), first],
        ),
    ];
    for (case, slice, claims) in table {
        let (refusal, why) = World::from_slice(slice).allocate(&claims).unwrap_err();
        assert!(!refusal.is_limit_reached(), "{case}: {why}");
    }
}

#[test]
fn backtracking_frees_device_needed_by_last_claim() {
    let mut claims = vec![count(1); 31];
    claims.push(selecting("device.attributes['gpu.io'].index == 0"));
    let devices = World::from_slice(slice(0, plain(32))).describe_allocation(&claims);
    assert!(
        devices.starts_with("gpu-1 gpu-2 ") && devices.ends_with(" gpu-31 gpu-0"),
        "{devices}"
    );
}

#[test]
fn unprunable_search_stops_at_step_limit() {
    // Each NUMA node has one of 21 devices left over, which counting misses. The index makes every device unique.
    let mut world = World::from_slice(slice(0, plain(42)));
    let constraints = json!({"constraints": [{"matchAttribute": "gpu.io/numa"}, {"distinctAttribute": "gpu.io/index"}]});
    let (refusal, why) = world
        .allocate(&vec![with(count(2), constraints); 21])
        .unwrap_err();
    assert!(
        refusal.is_limit_reached() && why.contains("limit of 2000000 steps"),
        "{why}"
    );
}

#[test]
fn pod_is_limited_to_512_devices() {
    let mut world = World::from_slice(slice(0, plain(600)));
    assert_eq!(world.allocate(&vec![count(1); 512]).unwrap().len(), 512);
    for claims in [vec![count(1); 5000], vec![count(32); 17]] {
        let (refusal, why) = world.allocate(&claims).unwrap_err();
        assert!(
            refusal.is_limit_reached() && why.contains("limit of 512 devices"),
            "{why}"
        );
    }
}

#[test]
fn per_node_memory_does_not_grow_with_slice_count() {
    const NODES: usize = 3000;
    let slices = (0..NODES).flat_map(|node| {
        let host = json!({"key": "host", "operator": "In", "values": [format!("node-{node}")]});
        let node_local = json!({"nodeName": null, "nodeSelector": {"nodeSelectorTerms": [{"matchExpressions": [host]}]}});
        let common = json!({"nodeName": null, "allNodes": true, "driver": "fabric.io", "pool": {"name": "all", "resourceSliceCount": NODES}});
        let link = json!([{"name": format!("link-{node}")}]);
        [with(slice(node, plain(1)), node_local), with(slice(node, link), common)]
    });
    let mut world = World::new(NODES, &slices.map(read).collect::<Vec<_>>());
    assert!(
        world
            .inventory
            .nodes
            .iter()
            .all(|view| view.runs.len() <= 2)
    );
    assert_eq!(
        world.describe_allocation(&[selecting("device.driver == 'gpu.io'"), count(1)]),
        "gpu-0 link-0"
    );
}
