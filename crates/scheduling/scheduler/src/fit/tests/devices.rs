//! Pods with ResourceClaims.

use super::*;
use crate::testing::devices::{gpus, own, request, selecting, shared};

/// Creates a node group whose only node has no free GPU.
fn used_up(count: usize) -> Scene {
    Scene::with_classes().gpu_node("a", count).taken("a", count)
}

fn unpredictable_reasons(report: &FitReport) -> Vec<(&str, Reason)> {
    report
        .unpredictable
        .iter()
        .map(|one| (one.pod.as_deref().unwrap_or("-"), one.reason))
        .collect()
}

fn devices(pod: &PodFit) -> Vec<String> {
    pod.devices
        .iter()
        .map(|one| format!("{} {} {}/{}", one.claim, one.request, one.pool, one.device))
        .collect()
}

#[test]
fn missing_daemon_pod_uses_a_gpu_on_each_new_node() {
    let pending = |scene: Scene| scene.pending("train", 2, "1", &spec(own("one"))).fit();
    assert_eq!(fresh(&pending(used_up(2))), [("gpu", 1)]);
    let report = pending(used_up(2).daemon_set("monitor", "100m", &own("one")));
    assert_eq!(fresh(&report), [("gpu", 2)]);
    assert_eq!(devices(&report.pods[1]), ["one gpu gpu (new 2)/gpu-1"]);
}

#[test]
fn running_daemon_pods_use_devices_on_each_new_node() {
    let scene = ["log", "monitor"].into_iter().zip(0..).fold(
        used_up(3).without(&["ResourceClaim"]),
        |scene, (set, number)| {
            let scene =
                scene
                    .daemon_set(set, "0", &own("one"))
                    .daemon_pod(set, "a", "0", &json!({}));
            scene.holding(&format!("{set}-a"), "a", &format!("gpu-{number}"))
        },
    );
    let scene =
        scene
            .allocated("other", "a", "gpu-2", 1)
            .pending("train", 3, "1", &spec(own("one")));
    assert_eq!(fresh(&scene.fit()), [("gpu", 3)]);
    assert_eq!(
        fresh(&scene.without(&["DaemonSet", "ResourceClaimTemplate"]).fit()),
        [("gpu", 3)]
    );
}

#[test]
fn mixed_local_and_global_claim_affects_only_its_pod() {
    let mixed = |scene: Scene| {
        let scene = scene
            .fabric(1)
            .claim_template("mixed", &[request("gpu", 1), request("nic", 1)]);
        scene
            .group_node("plain", "plain", &json!({}))
            .pending("mixed", 1, "1", &spec(own("mixed")))
            .pending("train", 1, "1", &spec(own("one")))
    };
    let report = mixed(used_up(1)).fit();
    assert_eq!(places(&report), ["-", "gpu (new 1)"]);
    assert_eq!(
        unpredictable_reasons(&report),
        [("shop/mixed-1", Reason::NonLocalDevice)]
    );
    assert_eq!(report.unpredictable[0].claim.as_deref(), Some("mixed"));
    // On an existing node, the pod gets both devices.
    let report = mixed(Scene::with_classes().gpu_node("a", 2)).fit();
    assert_eq!(
        devices(&report.pods[0]),
        ["mixed gpu a/gpu-0", "mixed nic fabric/nic-0"]
    );
    assert_eq!(unpredictable_reasons(&report), []);
}

#[test]
fn daemon_set_with_non_local_claim_is_reported_and_uses_cpu() {
    let scene = used_up(4)
        .fabric(1)
        .claim_template("net", &[request("nic", 1)])
        .daemon_set("agent", "2", &own("net"));
    let report = scene.pending("train", 2, "2", &spec(own("one"))).fit();
    assert_eq!(fresh(&report), [("gpu", 2)]);
    assert_eq!(
        unpredictable_reasons(&report),
        [("shop/agent", Reason::NonLocalDevice)]
    );
}

#[test]
fn instance_type_pool_is_incomplete_if_slice_count_is_wrong() {
    for (count, fits) in [
        (json!(0), false),
        (json!(2), false),
        (json!(1), true),
        (Value::Null, true),
    ] {
        let slice = json!({"driver": "gpu.example.com", "pool": {"resourceSliceCount": count}, "devices": [{"name": "gpu-0"}]});
        let scene = Scene::with_classes()
            .pool("gpu", &json!({}))
            .offer("m4", 4, 0.1, &["a"])
            .offer("g4", 4, 1.0, &["a"]);
        let report = scene
            .with_type_slice(slice)
            .pending("train", 1, "1", &spec(own("one")))
            .fit();
        if fits {
            assert_eq!(report.fresh_nodes[0].instance_types, ["g4"], "{count}");
            assert_eq!(devices(&report.pods[0]), ["one gpu gpu (new 1)/gpu-0"]);
        } else {
            assert_eq!(
                unpredictable_reasons(&report),
                [
                    ("-", Reason::IncompletePool),
                    ("shop/train-1", Reason::IncompletePool)
                ],
                "{count}"
            );
            assert!(
                report.pods[0].because[0].message.contains("incomplete"),
                "{:?}",
                report.pods
            );
        }
    }
}

#[test]
fn unpredictable_selector_affects_only_its_pod() {
    let table = [
        (
            "device.attributes['gpu.example.com'].uuid == 'GPU-a-0'",
            Some(Reason::PinnedDevice),
            "-",
        ),
        (
            "device.attributes['gpu.example.com'].uuid != 'GPU-a-0'",
            None,
            "gpu (new 1)",
        ),
        (
            "device.attributes['gpu.example.com'].uuid.startsWith('GPU-')",
            None,
            "gpu (new 1)",
        ),
        (
            "device.attributes['gpu.example.com'].uuid.startsWith('GPU-a-')",
            Some(Reason::PinnedDevice),
            "-",
        ),
        (
            "device.attributes['gpu.example.com'].model == 'h100'",
            None,
            "-",
        ),
        (
            "device.attributes['gpu.example.com'].unknown == 1",
            None,
            "-",
        ),
        ("device.attributes[", Some(Reason::InvalidSelector), "-"),
    ];
    for (expression, uncertainty, place) in table {
        let scene = used_up(2)
            .claim_template("odd", &[selecting(expression)])
            .pending("odd", 1, "1", &spec(own("odd")));
        let report = scene.pending("train", 1, "1", &spec(own("one"))).fit();
        assert_eq!(places(&report), [place, "gpu (new 1)"], "{expression}");
        assert_eq!(
            unpredictable_reasons(&report),
            Vec::from_iter(uncertainty.map(|reason| ("shop/odd-1", reason))),
            "{expression}"
        );
    }
}

#[test]
fn attribute_unique_across_nodes_pins_a_device() {
    let numbered = |node: &str| {
        spec(
            json!({"devices": (0..2).map(|number| json!({"name": format!("gpu-{number}"),
        "attributes": {"board": {"string": format!("{node}{number}")}, "index": {"int": number}}})).collect::<Vec<_>>()}),
        )
    };
    let scene = used_up(2)
        .gpu_node("b", 2)
        .taken("b", 2)
        .change("a-gpus", &numbered("a"))
        .change("b-gpus", &numbered("b"));
    let fit_with_selector = |expression: &str| {
        let template = [selecting(&format!(
            "device.attributes['gpu.example.com'].{expression}"
        ))];
        scene
            .clone()
            .claim_template("odd", &template)
            .pending("odd", 1, "1", &spec(own("odd")))
            .fit()
    };
    assert_eq!(
        unpredictable_reasons(&fit_with_selector("board == 'a1'")),
        [("shop/odd-1", Reason::PinnedDevice)]
    );
    assert_eq!(
        unpredictable_reasons(&fit_with_selector("board == 'b1'")),
        [("shop/odd-1", Reason::PinnedDevice)]
    );
    assert_eq!(places(&fit_with_selector("index == 1")), ["gpu (new 1)"]);
}

#[test]
fn selector_error_on_one_node_rejects_all_nodes() {
    let no_attributes = spec(json!({"devices": [{"name": "gpu-0"}]}));
    let template = [selecting(
        "device.attributes['gpu.example.com'].model == 'a100'",
    )];
    for failing in ["a-gpus", "b-gpus"] {
        let scene = Scene::with_classes()
            .gpu_node("a", 1)
            .gpu_node("b", 1)
            .change(failing, &no_attributes);
        let report = scene
            .claim_template("odd", &template)
            .pending("odd", 1, "1", &spec(own("odd")))
            .fit();
        assert_eq!(because(&report)[0], "Devices 2", "{failing}");
        assert!(
            report.pods[0].because[0].message.contains("model"),
            "{:?}",
            report.pods
        );
    }
}

#[test]
fn example_node_for_too_few_devices_has_devices() {
    let scene = Scene::with_classes()
        .group_node("a", "", &json!({}))
        .group_node("b", "", &json!({}))
        .gpus("b", 2)
        .taken("b", 1);
    let report = scene
        .claim_template("two", &[request("gpu", 2)])
        .pending("train", 1, "1", &spec(own("two")))
        .fit();
    let because = &report.pods[0].because[0];
    assert_eq!(
        (because.nodes, because.example.as_deref()),
        (Some(2), Some("b"))
    );
    assert_eq!(
        because.message,
        "claim two: 1 of 2 devices is free, 2 are needed"
    );
}

#[test]
fn pods_sharing_a_claim_follow_the_first_allocation() {
    let sharing = |scene: Scene| {
        scene
            .claim("team", "gpu")
            .pending("train", 3, "2", &spec(shared("team")))
            .fit()
    };
    assert_eq!(
        places(&sharing(
            Scene::with_classes().gpu_node("a", 2).gpu_node("b", 2)
        )),
        ["a", "a", "-"]
    );
    let report = sharing(used_up(2));
    assert_eq!(places(&report), ["gpu (new 1)", "gpu (new 1)", "-"]);
    assert_eq!(devices(&report.pods[1]), ["team gpu gpu (new 1)/gpu-0"]);
    assert_eq!(because(&report), ["Devices 1", "Devices gpu"]);
}

#[test]
fn shared_global_claim_accepts_pods_up_to_reservation_limit() {
    let scene = |reserved| {
        used_up(1)
            .fabric(1)
            .allocated("net", "fabric", "nic-0", reserved)
    };
    let report = scene(254)
        .pending("web", 3, "3", &spec(shared("net")))
        .fit();
    assert_eq!(places(&report), ["a", "gpu (new 1)", "-"]);
    assert!(
        report.pods[2].because[1].message.contains("256"),
        "{:?}",
        report.pods[2]
    );
    let report = scene(254)
        .daemon_set("agent", "0", &shared("net"))
        .pending("web", 3, "3", &json!({}))
        .fit();
    assert_eq!(
        unpredictable_reasons(&report),
        [("shop/agent", Reason::SharedClaim)]
    );
    assert_eq!(
        unpredictable_reasons(
            &scene(253)
                .daemon_set("agent", "0", &shared("net"))
                .pending("web", 3, "3", &json!({}))
                .fit()
        ),
        []
    );
}

#[test]
fn daemon_set_with_admin_access_uses_no_devices() {
    let all = json!({"name": "all", "exactly": {"deviceClassName": "gpu", "allocationMode": "All", "adminAccess": true}});
    let scene = Scene::with_classes()
        .gpu_node("a", 2)
        .claim_template("all", &[all])
        .daemon_set("monitor", "0", &own("all"));
    assert_eq!(
        places(&scene.pending("train", 4, "1", &spec(own("one"))).fit()),
        ["a", "a", "gpu (new 1)", "gpu (new 1)"]
    );
}

#[test]
fn chosen_subrequest_is_reported() {
    let subrequest =
        |name: &str, count: i64| json!({"name": name, "deviceClassName": "gpu", "count": count});
    let either = json!({"name": "main", "firstAvailable": [subrequest("large", 4), subrequest("medium", 1)]});
    let scene = Scene::with_classes()
        .gpu_node("a", 2)
        .claim_template("any", &[either]);
    assert_eq!(
        devices(&scene.pending("train", 1, "1", &spec(own("any"))).fit().pods[0]),
        ["any main/medium a/gpu-0"]
    );
}

#[test]
fn extended_resource_uses_device_plugin_before_device_class() {
    let gpu_request = spec(
        json!({"containers": [{"name": "main", "resources": {"requests": {"example.com/gpu": "1"}}}]}),
    );
    let mut scene = Scene::with_classes()
        .change(
            "gpu",
            &spec(json!({"extendedResourceName": "example.com/gpu"})),
        )
        .gpu_node("a", 1)
        .group_node(
            "b",
            "",
            &json!({"status": {"allocatable": {"example.com/gpu": "1"}}}),
        )
        .pending("train", 4, "0", &gpu_request);
    let report = scene.fit();
    assert_eq!(places(&report), ["a", "b", "gpu (new 1)", "gpu (new 2)"]);
    assert_eq!(
        report
            .pods
            .iter()
            .map(|pod| pod.devices.len())
            .collect::<Vec<_>>(),
        [1, 0, 1, 1]
    );
    scene.options.kubernetes_version = "1.35".parse().ok();
    assert_eq!(places(&scene.fit())[0], "a");
    scene
        .options
        .feature_gates
        .push(("DRAExtendedResource".to_owned(), false));
    assert_eq!(places(&scene.fit()), ["b", "-", "-", "-"]);
    scene
        .options
        .feature_gates
        .push(("DRAExtendedResource".to_owned(), true));
    assert_eq!(places(&scene.fit())[0], "a");
}

#[test]
fn pool_is_unpredictable_only_if_its_devices_are_unknown() {
    let scene = Scene::with_classes()
        .pool("gpu", &json!({}))
        .offer("m4", 4, 0.1, &["a"])
        .pending("train", 1, "1", &spec(own("one")));
    assert_eq!(
        unpredictable_reasons(&scene.fit()),
        [("shop/train-1", Reason::UnknownDevices)]
    );
    let known = scene
        .clone()
        .node("a", "gpu", &json!({}))
        .fabric(1)
        .offer("m8", 8, 0.2, &["a"])
        .fit();
    assert_eq!(
        (unpredictable_reasons(&known), because(&known)),
        (
            vec![],
            vec!["Devices 1".to_owned(), "Devices gpu".to_owned()]
        )
    );
    assert_eq!(
        fresh(&scene.with_type_slice(gpus("", 1)).fit()),
        [("gpu", 1)]
    );
}

#[test]
fn device_hidden_while_allocated_exists_on_new_node() {
    let template = [selecting(
        "device.attributes['gpu.example.com'].model == 'a100'",
    )];
    let scene = Scene::with_classes()
        .gpu_node("a", 0)
        .taken("a", 1)
        .change("a-0", &spec(json!({"devices": {"requests": template}})));
    let scene =
        scene
            .claim_template("a100", &template)
            .pending("train", 2, "1", &spec(own("a100")));
    assert_eq!(fresh(&scene.fit()), [("gpu", 2)]);
    assert_eq!(
        fresh(&scene.without(&["ResourceSlice"]).fit()),
        [("gpu", 2)]
    );
}

#[test]
fn uninitialized_node_gets_devices_of_its_instance_type() {
    let starting = json!({"metadata": {"labels": {"karpenter.sh/initialized": "false"}}});
    let scene = Scene::with_classes()
        .pool("gpu", &json!({}))
        .node("b", "gpu", &starting)
        .pending("train", 2, "1", &spec(own("one")));
    assert_eq!(
        places(
            &scene
                .clone()
                .node("a", "gpu", &json!({}))
                .gpus("a", 2)
                .taken("a", 2)
                .fit()
        ),
        ["b", "b"]
    );
    assert_eq!(
        places(
            &scene
                .offer("m4", 4, 0.1, &["a"])
                .with_type_slice(gpus("", 2))
                .fit()
        ),
        ["b", "b"]
    );
}

#[test]
fn new_node_has_devices_missing_on_reference_node() {
    let young = used_up(1).group_node(
        "b",
        "gpu",
        &json!({"metadata": {"creationTimestamp": "2026-12-24T11:00:00Z"}}),
    );
    let report = young.pending("train", 1, "1", &spec(own("one"))).fit();
    assert_eq!(devices(&report.pods[0]), ["one gpu gpu (new 1)/gpu-0"]);
    let unhealthy = json!({"status": {"capacity": {"example.com/gpu": "4"}, "allocatable": {"example.com/gpu": "3"}}});
    let gpu_request = spec(
        json!({"containers": [{"name": "main", "resources": {"requests": {"example.com/gpu": "4"}}}]}),
    );
    assert_eq!(
        places(
            &Scene::default()
                .group_node("a", "gpu", &unhealthy)
                .pending("train", 1, "0", &gpu_request)
                .fit()
        ),
        ["gpu (new 1)"]
    );
}

#[test]
fn other_gpu_type_gets_daemon_sets_selecting_gpu_label() {
    let mut daemon_spec = own("one");
    daemon_spec["nodeSelector"] = json!({"nvidia.com/gpu.present": "true"});
    let labelled = json!({"metadata": {"labels": {"nvidia.com/gpu.present": "true"}}});
    let scene = Scene::with_classes()
        .pool("gpu", &json!({}))
        .node("a", "gpu", &labelled)
        .gpus("a", 1)
        .daemon_set("agent", "0", &daemon_spec);
    let scene = scene
        .offer("g2", 4, 0.2, &["a"])
        .with_type_slice(gpus("", 2))
        .offer("g4", 4, 0.4, &["a"])
        .with_type_slice(gpus("", 4));
    let report = scene
        .claim_template("two", &[request("gpu", 2)])
        .pending("train", 1, "1", &spec(own("two")))
        .fit();
    assert_eq!(report.fresh_nodes[0].instance_types, ["g4"]);
}

#[test]
fn pending_pod_is_not_blocked_by_its_own_allocation() {
    let mut reserved = vec![json!({"resource": "pods", "name": "other"}); 255];
    reserved.push(json!({"resource": "pods", "name": "web-1"}));
    let scene = used_up(1)
        .fabric(1)
        .allocated("net", "fabric", "nic-0", 0)
        .change("net", &json!({"status": {"reservedFor": reserved}}));
    assert_eq!(
        places(&scene.pending("web", 2, "1", &spec(shared("net"))).fit()),
        ["a", "-"]
    );
    let gpu_request = json!({"spec": {"containers": [{"name": "main", "resources": {"requests": {"example.com/gpu": "1"}}}]},
        "status": {"extendedResourceClaimStatus": {"resourceClaimName": "a-0"}}});
    let scene = used_up(1).change(
        "gpu",
        &spec(json!({"extendedResourceName": "example.com/gpu"})),
    );
    assert_eq!(
        places(&scene.pending("train", 1, "0", &gpu_request).fit()),
        ["a"]
    );
}
