//! Devices on new nodes.

use super::*;
use crate::testing::devices::{gpus, own, request, shared};

/// Returns each device with the pods that use it.
fn devices(template: &NodeTemplate) -> Vec<String> {
    let summarize = |device: &TemplateDevice| {
        format!(
            "{} {}",
            device.device,
            if device.free {
                "free".to_owned()
            } else {
                device.taken_by.join(" ")
            }
        )
    };
    template.devices.iter().map(summarize).collect()
}

fn unpredictable_reasons(scene: &Scene) -> Vec<(Option<String>, Reason)> {
    scene
        .templates()
        .unpredictable
        .into_iter()
        .map(|one| (one.pod, one.reason))
        .collect()
}

fn tainted(node: &str) -> Value {
    let mut slice = gpus(node, 2);
    slice["devices"][0]["taints"] = json!([{"key": "ecc", "effect": "NoSchedule"}]);
    spec(slice)
}

#[test]
fn daemon_claims_are_recreated_and_other_claims_dropped() {
    let scene = Scene::with_classes()
        .gpu_node("a", 3)
        .taken("a", 1)
        .claim_template("two", &[request("gpu", 2)]);
    let scene = scene
        .daemon_set("monitor", "0", &own("two"))
        .daemon_pod("monitor", "a", "0", &json!({}))
        .holding("monitor-a", "a", "gpu-2");
    let template = template(&scene);
    assert_eq!(
        devices(&template),
        ["gpu-0 shop/monitor", "gpu-1 shop/monitor", "gpu-2 free"]
    );
    assert!(
        template
            .devices
            .iter()
            .all(|device| device.pool == "gpu (new 1)")
    );
}

#[test]
fn device_pools_are_distinct_per_driver_and_ordered() {
    let slice = |name: &str, driver: &str, pool: &str| {
        let mut spec = gpus("a", 1);
        (spec["driver"], spec["pool"]["name"]) = (driver.into(), pool.into());
        json!({"kind": "ResourceSlice", "metadata": {"name": name}, "spec": spec})
    };
    let scene = Scene::with_classes()
        .gpu_node("a", 1)
        .with(slice("x", "nic.example.com", "a"))
        .with(slice("y", "gpu.example.com", "a-2"));
    let template = template(&scene.daemon_set("monitor", "0", &own("one")));
    let summaries: Vec<_> = template
        .devices
        .iter()
        .map(|one| (&one.driver[..3], &*one.pool, one.free))
        .collect();
    assert_eq!(
        summaries,
        [
            ("gpu", "gpu (new 1)", false),
            ("gpu", "gpu (new 1)-2", true),
            ("nic", "gpu (new 1)", true)
        ]
    );
}

#[test]
fn device_taint_is_copied_only_if_common_or_from_global_rule() {
    let rule = |selector: Value| {
        json!({"kind": "DeviceTaintRule", "metadata": {"name": "r"},
            "spec": {"deviceSelector": selector, "taint": {"key": "ecc", "effect": "NoSchedule"}}})
    };
    let one_node = Scene::with_classes()
        .gpu_node("a", 2)
        .daemon_set("monitor", "0", &own("one"));
    let two_nodes = one_node
        .clone()
        .gpu_node("b", 2)
        .change("a-gpus", &tainted("a"));
    let table = [
        (one_node.clone().change("a-gpus", &tainted("a")), false),
        (two_nodes.clone(), false),
        (two_nodes.change("b-gpus", &tainted("b")), true),
        (
            one_node
                .clone()
                .with(rule(json!({"pool": "a", "device": "gpu-0"}))),
            false,
        ),
        (
            one_node.with(rule(
                json!({"driver": "gpu.example.com", "device": "gpu-0"}),
            )),
            true,
        ),
    ];
    for (number, (scene, is_tainted)) in table.into_iter().enumerate() {
        let template = template(&scene);
        assert_eq!(
            template.devices[0].taints.len(),
            usize::from(is_tainted),
            "{number}"
        );
        assert_eq!(
            template.pods[0].devices[0].device,
            if is_tainted { "gpu-1" } else { "gpu-0" },
            "{number}"
        );
    }
}

#[test]
fn shared_device_reports_remaining_capacity() {
    let device = json!({"name": "gpu-0", "allowMultipleAllocations": true, "capacity": {"memory": {"value": "80Gi"}}});
    let share = json!({"name": "gpu", "exactly": {"deviceClassName": "gpu", "capacity": {"requests": {"memory": "30Gi"}}}});
    let scene = Scene::with_classes()
        .gpu_node("a", 0)
        .change("a-gpus", &spec(json!({"devices": [device]})));
    let template = template(&scene.claim_template("share", &[share]).daemon_set(
        "cache",
        "0",
        &own("share"),
    ));
    let device = &template.devices[0];
    assert_eq!(
        (device.free, &*device.left["memory"], &*device.taken_by[0]),
        (true, "50Gi", "shop/cache")
    );
}

#[test]
fn a_hidden_device_is_inferred_and_marked() {
    let scene = Scene::with_classes()
        .gpu_node("a", 1)
        .allocated("other", "a", "gpu-7", 1);
    let summaries: Vec<_> = template(&scene)
        .devices
        .into_iter()
        .map(|one| (one.device, one.inferred, one.free))
        .collect();
    assert_eq!(
        summaries,
        [
            ("gpu-0".to_owned(), false, true),
            ("gpu-7".to_owned(), true, true)
        ]
    );
}

#[test]
fn multi_node_pool_copies_only_reference_node_devices() {
    let devices_of_two =
        json!([{"name": "gpu-a", "nodeName": "a"}, {"name": "gpu-b", "nodeName": "b"}]);
    let across = spec(
        json!({"nodeName": null, "perDeviceNodeSelection": true, "pool": {"name": "rack"}, "devices": devices_of_two}),
    );
    let scene = Scene::with_classes()
        .gpu_node("a", 0)
        .change("a-gpus", &across);
    assert_eq!(
        (devices(&template(&scene)), unpredictable_reasons(&scene)),
        (vec!["gpu-a free".to_owned()], vec![])
    );
}

#[test]
fn shared_claim_is_reused_unless_bound_to_another_node() {
    let scene =
        Scene::with_classes()
            .gpu_node("a", 1)
            .fabric(1)
            .daemon_set("agent", "1", &shared("team"));
    let reused = template(&scene.clone().allocated("team", "fabric", "nic-0", 1));
    assert_eq!(
        (&*reused.pods[0].devices[0].pool, &*reused.free["cpu"]),
        ("fabric", "3")
    );
    for scene in [
        scene.clone().allocated("team", "a", "gpu-0", 1),
        scene.clone().allocated("team", "fabric", "nic-0", 256),
    ] {
        let template = template(&scene);
        assert_eq!(
            (pods(&template), &*template.free["cpu"]),
            (vec![("shop/agent", true, Some(Reason::Devices))], "4")
        );
    }
    assert_eq!(
        unpredictable_reasons(&scene.claim("team", "gpu")),
        [(Some("shop/agent".to_owned()), Reason::SharedClaim)]
    );
}

#[test]
fn unpredictable_pod_uses_cpu_and_affects_no_other_pod() {
    let mirror = json!({"metadata": {"annotations": {"kubernetes.io/config.mirror": "x"}}, "spec": own("one")});
    let base = Scene::with_classes()
        .gpu_node("a", 2)
        .daemon_set("monitor", "0", &own("one"));
    let mixed = base
        .clone()
        .fabric(1)
        .claim_template("mixed", &[request("gpu", 1), request("nic", 1)]);
    let table = [
        (
            mixed.daemon_set("agent", "1", &own("mixed")),
            Reason::NonLocalDevice,
        ),
        (
            base.clone().daemon_set("agent", "1", &own("gone")),
            Reason::ClaimNotFound,
        ),
        (
            base.pod("agent-a", "a", "1", &mirror),
            Reason::StaticPodClaim,
        ),
    ];
    for (scene, reason) in table {
        let template = template(&scene);
        assert_eq!(
            unpredictable_reasons(&scene),
            [(Some("shop/agent".to_owned()), reason)]
        );
        assert_eq!(
            devices(&template),
            ["gpu-0 shop/monitor", "gpu-1 free"],
            "{reason:?}"
        );
        assert!(
            template.pods[0].devices.is_empty() && template.free["cpu"] == "3",
            "{reason:?}"
        );
    }
}

#[test]
fn incomplete_pool_is_reported_and_others_are_unaffected() {
    let scene = Scene::with_classes()
        .gpu_node("a", 1)
        .group_node("b", "other", &json!({}))
        .gpus("b", 1);
    let report = scene
        .change("a-gpus", &spec(json!({"pool": {"resourceSliceCount": 2}})))
        .templates();
    let [uncertainty] = &*report.unpredictable else {
        panic!("{report:?}")
    };
    assert_eq!(
        (uncertainty.reason, uncertainty.node_pool.as_deref()),
        (Reason::IncompletePool, Some("gpu"))
    );
    assert_eq!(
        report
            .templates
            .iter()
            .map(|one| one.devices[0].free)
            .collect::<Vec<_>>(),
        [false, true]
    );
}

#[test]
fn differences_list_devices_but_not_unique_attributes() {
    let mut other = gpus("c", 2);
    other["devices"][1]["attributes"]["model"]["string"] = "h100".into();
    let scene = Scene::with_classes()
        .gpu_node("a", 2)
        .gpu_node("b", 1)
        .gpu_node("c", 2)
        .change("c-gpus", &spec(other));
    let expected = [
        "devices of gpu.example.com: 2 on a, 1 on b",
        "attribute model of gpu.example.com: a100 on a, a100 and h100 on c",
    ];
    assert_eq!(template(&scene).differences, expected);
}

#[test]
fn empty_pool_uses_type_with_devices_for_daemon_sets() {
    let scene =
        Scene::with_classes()
            .pool("gpu", &json!({}))
            .daemon_set("monitor", "0", &own("one"));
    let scene = scene
        .offer("m4", 4, 0.1, &["a"])
        .offer("g4", 4, 1.0, &["a"])
        .with_type_slice(gpus("", 1));
    assert_eq!(template(&scene).instance_type.as_deref(), Some("g4"));
}

#[test]
fn claim_is_unpredictable_without_classes_or_slices() {
    let scene = Scene::with_classes()
        .gpu_node("a", 1)
        .daemon_set("agent", "1", &own("one"));
    for kind in ["DeviceClass", "ResourceSlice"] {
        assert_eq!(
            unpredictable_reasons(&scene.clone().without(&[kind])),
            [(Some("shop/agent".to_owned()), Reason::UnknownDevices)],
            "{kind}"
        );
    }
}
