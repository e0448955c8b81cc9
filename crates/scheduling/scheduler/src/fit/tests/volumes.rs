//! Static volumes, storage capacity and the PersistentVolume controller.

use belay_kube_rules::labels::{HOSTNAME, ZONE};
use belay_messages::WarningReason;
use belay_objects::{FitQuery, Kind, Options};
use serde_json::{Value, json};

use crate::fit::{FitReport, fit};
use crate::testing::{Scene, merge, now, object_of};

const DRIVER: &str = "disk.example.com";
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
const STORAGE_KINDS: [Kind; 4] = [
    Kind::PersistentVolumeClaim,
    Kind::PersistentVolume,
    Kind::StorageClass,
    Kind::CsiStorageCapacity,
];

fn with(mut object: Value, overrides: &Value) -> Value {
    merge(&mut object, overrides);
    object
}

fn with_spec(object: Value, field: &str, value: impl Into<Value>) -> Value {
    let value: Value = value.into();
    with(object, &json!({"spec": {field: value}}))
}

/// Returns the class `ssd`, with `WaitForFirstConsumer` binding.
fn class(provisioner: &str) -> Value {
    json!({"kind": "StorageClass", "metadata": {"name": "ssd"}, "provisioner": provisioner,
        "volumeBindingMode": "WaitForFirstConsumer"})
}

fn immediate(provisioner: &str) -> Value {
    with(
        class(provisioner),
        &json!({"volumeBindingMode": "Immediate"}),
    )
}

/// Returns a volume that all nodes can access.
fn volume(name: &str, size: &str) -> Value {
    json!({"kind": "PersistentVolume", "metadata": {"name": name},
        "spec": {"storageClassName": "ssd", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": size}}})
}

fn volume_at(name: &str, size: &str, key: &str, value: &str) -> Value {
    let term = json!({"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]});
    with_spec(
        volume(name, size),
        "nodeAffinity",
        json!({"required": {"nodeSelectorTerms": [term]}}),
    )
}

fn local(name: &str, size: &str, node: &str) -> Value {
    volume_at(name, size, HOSTNAME, node)
}

fn claim(name: &str, size: &str) -> Value {
    json!({"kind": "PersistentVolumeClaim", "metadata": {"name": name, "namespace": "shop"},
        "spec": {"storageClassName": "ssd", "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": size}}}})
}

fn tracking_driver() -> Value {
    json!({"kind": "CSIDriver", "metadata": {"name": DRIVER}, "spec": {"storageCapacity": true}})
}

fn capacity(key: &str, value: &str, size: &str) -> Value {
    json!({"kind": "CSIStorageCapacity", "metadata": {"name": value, "namespace": "kube-system"},
        "storageClassName": "ssd", "capacity": size, "nodeTopology": {"matchLabels": {key: value}}})
}

fn mounting(claims: &str) -> Value {
    let mount = |claim: &str| json!({"name": claim, "persistentVolumeClaim": {"claimName": claim}});
    json!({"spec": {"volumes": claims.split(' ').map(mount).collect::<Vec<_>>()}})
}

/// Returns `n1` in zone `a` and `n2` in zone `b`. If `group` is empty, no node can be added.
fn two_nodes(group: &str) -> Scene {
    let in_zone_b = json!({"metadata": {"labels": {ZONE: "b"}}});
    Scene::default()
        .group_node("n1", group, &json!({}))
        .group_node("n2", group, &in_zone_b)
}

/// Adds one pending pod for each list of claims.
fn with_pods(scene: Scene, cpu: &str, pods: &[&str]) -> Scene {
    let add = |scene: Scene, (number, claims): (usize, &&str)| {
        scene.pending(&format!("db{number}"), 1, cpu, &mounting(claims))
    };
    pods.iter().enumerate().fold(scene, add)
}

/// Runs `fit`. Claims are added as manifests, and the other objects exist already.
fn run(scene: &Scene, objects: &[Value], read_kinds: &[Kind]) -> FitReport {
    let mut builder = scene.builder();
    for kind in read_kinds {
        builder.mark_read(*kind);
    }
    for object in objects {
        if object["kind"] == "PersistentVolumeClaim" {
            builder.add_new_object(object_of(object));
        } else {
            builder.add_object(object_of(object));
        }
    }
    fit(builder, now(), Options::default(), FitQuery::default()).unwrap()
}

/// Returns each pod's node, or `-` if the pod does not fit.
fn places(report: &FitReport) -> String {
    report
        .pods
        .iter()
        .map(|pod| pod.on.as_deref().unwrap_or("-"))
        .collect::<Vec<_>>()
        .join(", ")
}

/// The storage objects, the claims of each pod, the node of each pod, and a part of the last pod's messages.
type Case = (
    Vec<Value>,
    &'static [&'static str],
    &'static str,
    &'static str,
);

fn check(scene: &Scene, cpu: &str, common: &[Value], table: Vec<Case>) {
    for (objects, pods, expected, message) in table {
        let objects = [common, objects.as_slice()].concat();
        let report = run(
            &with_pods(scene.clone(), cpu, pods),
            &objects,
            &STORAGE_KINDS,
        );
        let messages: Vec<&str> = report
            .pods
            .last()
            .unwrap()
            .because
            .iter()
            .map(|why| &*why.message)
            .collect();
        let objects = Value::from(objects);
        assert_eq!(places(&report), expected, "{objects}: {messages:?}");
        assert!(
            messages.join("\n").contains(message),
            "{objects}: {messages:?} lacks {message:?}"
        );
    }
}

#[test]
fn each_claim_takes_the_smallest_free_static_volume() {
    let claims = [
        class(NO_PROVISIONER),
        claim("x", "10Gi"),
        claim("y", "10Gi"),
        claim("large", "50Gi"),
    ];
    let table: Vec<Case> = vec![
        (
            vec![],
            &["x"],
            "-",
            "x (class ssd, 10Gi) cannot be bound: no PersistentVolume of that class is available",
        ),
        (
            vec![local("pv1", "10Gi", "n2")],
            &["x", "y"],
            "n2, -",
            "other claims take all matching PersistentVolumes",
        ),
        (
            vec![local("pv1", "10Gi", "n1"), local("pv2", "10Gi", "n2")],
            &["x", "y"],
            "n1, n2",
            "",
        ),
        (
            vec![local("pv1", "50Gi", "n1"), local("pv2", "20Gi", "n1")],
            &["x", "large"],
            "n1, n1",
            "",
        ),
        (
            vec![local("pv1", "50Gi", "n1"), local("pv2", "20Gi", "n1")],
            &["large x"],
            "n1",
            "",
        ),
        (
            vec![local("pv1", "10Gi", "n1"), local("pv2", "10Gi", "n2")],
            &["x y"],
            "-",
            "PersistentVolume pv2 requires",
        ),
        (vec![local("pv1", "10Gi", "n1")], &["x x"], "n1", ""),
        (
            vec![local("pv1", "10Gi", "n2")],
            &["x", "x", "y"],
            "n2, n2, -",
            "",
        ),
        (
            vec![volume("pv1", "20Gi")],
            &["large"],
            "-",
            "pv1 has only 20Gi",
        ),
        (
            vec![volume_at("pv1", "10Gi", ZONE, "c")],
            &["x"],
            "-",
            "zone=c, but n1 has topology.kubernetes.io/zone=a",
        ),
        (
            vec![class(DRIVER), local("pv1", "10Gi", "n1")],
            &["x", "y"],
            "n1, n1",
            "",
        ),
    ];
    check(&two_nodes(""), "1", &claims, table);
}

#[test]
fn scheduler_and_controller_bind_only_matching_volumes() {
    let selecting = || {
        with_spec(
            claim("x", "10Gi"),
            "selector",
            json!({"matchLabels": {"tier": "gold"}}),
        )
    };
    let labelled = |tier: &str| {
        with(
            volume("pv1", "10Gi"),
            &json!({"metadata": {"labels": {"tier": tier}}}),
        )
    };
    let changed = |field: &str, value: Value| with_spec(volume("pv1", "10Gi"), field, value);
    let reserved = |name: &str, uid: &str| {
        changed(
            "claimRef",
            json!({"namespace": "shop", "name": name, "uid": uid}),
        )
    };
    let naming = |size: &str| with_spec(claim("x", size), "volumeName", "pv1");
    for class in [
        vec![class(NO_PROVISIONER)],
        vec![immediate(NO_PROVISIONER)],
        vec![],
    ] {
        let table: Vec<Case> = vec![
            (vec![volume("pv1", "10Gi")], &["x"], "n1", ""),
            (vec![local("pv1", "10Gi", "n2")], &["x"], "n2", ""),
            (
                vec![volume("pv1", "10Gi"), claim("y", "1Gi")],
                &["x", "y"],
                "n1, -",
                "other claims take",
            ),
            (
                vec![changed("volumeMode", json!("Filesystem"))],
                &["x"],
                "n1",
                "",
            ),
            (
                vec![changed("volumeMode", json!("Block"))],
                &["x"],
                "-",
                "pv1 has volumeMode \"Block\"",
            ),
            (
                vec![changed("accessModes", json!(["ReadOnlyMany"]))],
                &["x"],
                "-",
                "lacks access mode ReadWriteOnce",
            ),
            (
                vec![changed("volumeAttributesClassName", json!("fast"))],
                &["x"],
                "-",
                "volumeAttributesClassName",
            ),
            (
                vec![changed("storageClassName", json!("hdd"))],
                &["x"],
                "-",
                "no PersistentVolume of that class",
            ),
            (
                vec![with(
                    volume("pv1", "10Gi"),
                    &json!({"status": {"phase": "Failed"}}),
                )],
                &["x"],
                "-",
                "",
            ),
            (vec![selecting(), labelled("gold")], &["x"], "n1", ""),
            (
                vec![selecting(), labelled("iron")],
                &["x"],
                "-",
                "pv1 lacks the labels in the claim's selector",
            ),
            (
                vec![with_spec(reserved("x", ""), "storageClassName", "hdd")],
                &["x"],
                "n1",
                "",
            ),
            (
                vec![
                    with_spec(
                        local("pv2", "50Gi", "n2"),
                        "claimRef",
                        json!({"namespace": "shop", "name": "x"}),
                    ),
                    volume("pv1", "10Gi"),
                ],
                &["x"],
                "n2",
                "",
            ),
            (vec![reserved("other", "")], &["x"], "-", ""),
            (vec![reserved("x", "deleted")], &["x"], "-", ""),
            (
                vec![naming("10Gi"), volume("pv1", "10Gi"), claim("a", "1Gi")],
                &["a", "x"],
                "-, n1",
                "",
            ),
            (
                vec![naming("20Gi"), volume("pv1", "10Gi")],
                &["x"],
                "-",
                "PersistentVolume pv1 has only 10Gi",
            ),
            (
                vec![naming("10Gi"), reserved("other", "")],
                &["x"],
                "-",
                "belongs to PersistentVolumeClaim shop/other",
            ),
            (
                vec![naming("10Gi"), reserved("x", "deleted")],
                &["x"],
                "-",
                "remove its spec.claimRef.uid",
            ),
            (
                vec![naming("10Gi")],
                &["x"],
                "-",
                "PersistentVolume pv1 does not exist",
            ),
        ];
        check(
            &two_nodes(""),
            "1",
            &[class, vec![claim("x", "10Gi")]].concat(),
            table,
        );
    }
}

#[test]
fn controller_prefers_existing_volumes_and_applies_the_default_class() {
    let is_default = json!({"metadata": {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}});
    let default = || with(immediate(DRIVER), &is_default);
    let of_class = |class: Value| with_spec(claim("x", "10Gi"), "storageClassName", class);
    let classless = || with_spec(local("pv1", "10Gi", "n2"), "storageClassName", "");
    let versatile = with_spec(
        local("pv1", "10Gi", "n1"),
        "accessModes",
        json!(["ReadWriteOnce", "ReadOnlyMany"]),
    );
    let table: Vec<Case> = vec![
        (
            vec![claim("x", "10Gi")],
            &["x"],
            "-",
            "and StorageClass ssd does not exist",
        ),
        (
            vec![claim("x", "10Gi"), immediate(NO_PROVISIONER)],
            &["x"],
            "-",
            "StorageClass ssd has no provisioner",
        ),
        (
            vec![
                claim("x", "10Gi"),
                immediate(DRIVER),
                local("pv1", "10Gi", "n2"),
            ],
            &["x"],
            "n2",
            "",
        ),
        (
            vec![claim("x", "10Gi"), versatile, local("pv2", "50Gi", "n2")],
            &["x"],
            "n2",
            "",
        ),
        (vec![of_class(Value::Null), classless()], &["x"], "n2", ""),
        (
            vec![of_class(Value::Null), classless(), default()],
            &["x"],
            "n1",
            "",
        ),
        (
            vec![of_class(json!("")), classless(), default()],
            &["x"],
            "n2",
            "",
        ),
        (
            vec![of_class(json!("")), default()],
            &["x"],
            "-",
            "x (no class, 10Gi) cannot be bound",
        ),
    ];
    check(&two_nodes(""), "1", &[], table);
}

#[test]
fn provisioning_needs_enough_reported_capacity() {
    let on = |node: &str, size: &str| capacity(HOSTNAME, node, size);
    let untracked = with_spec(tracking_driver(), "storageCapacity", false);
    let in_zone_a =
        json!({"allowedTopologies": [{"matchLabelExpressions": [{"key": ZONE, "values": ["a"]}]}]});
    let selected =
        json!({"metadata": {"annotations": {"volume.kubernetes.io/selected-node": "n2"}}});
    let mut everywhere = on("n2", "10Gi");
    everywhere["nodeTopology"] = json!({});
    let table: Vec<Case> = vec![
        (
            vec![on("n1", "5Gi")],
            &["x"],
            "-",
            "not enough free storage for n1 (CSIStorageCapacity allows 5Gi)",
        ),
        (
            vec![],
            &["x"],
            "-",
            "no CSIStorageCapacity reports free storage for n1",
        ),
        (vec![on("n1", "5Gi"), on("n2", "10Gi")], &["x"], "n2", ""),
        (vec![on("n1", "5Gi"), untracked], &["x"], "n1", ""),
        (vec![on("n1", "5Gi"), immediate(DRIVER)], &["x"], "n1", ""),
        (
            vec![on("n1", "5Gi"), local("pv1", "10Gi", "n1")],
            &["x"],
            "n1",
            "",
        ),
        (
            vec![with(on("n1", "50Gi"), &json!({"maximumVolumeSize": "5Gi"}))],
            &["x"],
            "-",
            "allows 5Gi",
        ),
        (
            vec![with(on("n1", "5Gi"), &json!({"maximumVolumeSize": "50Gi"}))],
            &["x"],
            "n1",
            "",
        ),
        (
            vec![with(on("n1", "50Gi"), &json!({"nodeTopology": null}))],
            &["x"],
            "-",
            "",
        ),
        (
            vec![with(on("n1", "50Gi"), &json!({"storageClassName": "hdd"}))],
            &["x"],
            "-",
            "",
        ),
        (vec![everywhere.clone()], &["x"], "n1", ""),
        (
            vec![everywhere, with(claim("x", "10Gi"), &selected)],
            &["x"],
            "n2",
            "",
        ),
        (
            vec![on("n2", "10Gi"), with(class(DRIVER), &in_zone_a)],
            &["x"],
            "-",
            "",
        ),
    ];
    check(
        &two_nodes(""),
        "1",
        &[class(DRIVER), tracking_driver(), claim("x", "10Gi")],
        table,
    );
}

#[test]
fn shared_claim_pins_its_pods_unless_many_nodes_can_mount_it() {
    let with_mode = |mode: &str| with_spec(claim("x", "10Gi"), "accessModes", json!([mode]));
    let table: Vec<Case> = vec![
        (
            vec![with_mode("ReadWriteOnce")],
            &["x", "x"],
            "n1, -",
            "another pod uses it on n1",
        ),
        (vec![with_mode("ReadWriteMany")], &["x", "x"], "n1, n2", ""),
        (
            vec![with_mode("ReadWriteOncePod")],
            &["x", "x"],
            "n1, -",
            "ReadWriteOncePod, and pod shop/db0-1 uses it",
        ),
        (
            vec![
                claim("x", "10Gi"),
                local("pv1", "10Gi", "n1"),
                local("pv2", "10Gi", "n2"),
            ],
            &["x", "x"],
            "n1, -",
            "uses PersistentVolume pv1, which requires kubernetes.io/hostname=n1, but n2 has kubernetes.io/hostname=n2",
        ),
    ];
    check(&two_nodes(""), "3", &[class(DRIVER)], table);
}

#[test]
fn bound_claim_names_its_volume_both_zones_and_its_exclusive_user() {
    let bound = with(
        claim("x", "10Gi"),
        &json!({"spec": {"volumeName": "pv1"}, "status": {"phase": "Bound"}}),
    );
    let labelled = with(
        volume("pv1", "10Gi"),
        &json!({"metadata": {"labels": {ZONE: "c"}}}),
    );
    let in_other_zone = "PersistentVolumeClaim x (class ssd, 10Gi) uses PersistentVolume pv1, which requires \
        topology.kubernetes.io/zone=c, but n1 has topology.kubernetes.io/zone=a";
    let table: Vec<Case> = vec![
        (
            vec![bound.clone(), volume_at("pv1", "10Gi", ZONE, "c")],
            &["x"],
            "-",
            in_other_zone,
        ),
        (vec![bound.clone(), labelled], &["x"], "-", in_other_zone),
    ];
    check(&two_nodes(""), "1", &[], table);
    let exclusive = vec![
        with_spec(bound, "accessModes", json!(["ReadWriteOncePod"])),
        volume("pv1", "10Gi"),
    ];
    let table: Vec<Case> = vec![(exclusive, &["x"], "-", "pod shop/running uses it")];
    check(
        &two_nodes("").pod("running", "n2", "1", &mounting("x")),
        "1",
        &[],
        table,
    );
}

#[test]
fn new_nodes_get_only_storage_that_is_not_node_local() {
    let full = two_nodes("general")
        .pod("web-1", "n1", "4", &json!({}))
        .pod("web-2", "n2", "4", &json!({}));
    let tracked = |capacity: Value| vec![class(DRIVER), tracking_driver(), capacity];
    let zonal = |name: &str, zone: &str| volume_at(name, "10Gi", ZONE, zone);
    let table: Vec<Case> = vec![
        (
            vec![local("pv1", "10Gi", "n1")],
            &["x"],
            "-",
            "a new node cannot use the pod's volumes",
        ),
        (
            vec![volume("pv1", "10Gi")],
            &["x", "y"],
            "general (new 1), -",
            "other claims take",
        ),
        (
            vec![volume("pv1", "10Gi")],
            &["x y"],
            "-",
            "other claims take",
        ),
        (
            vec![zonal("pv1", "a"), zonal("pv2", "b")],
            &["x", "y", "x"],
            "general (new 1), general (new 2), general (new 1)",
            "",
        ),
        (
            vec![zonal("pv1", "a"), zonal("pv2", "b")],
            &["x y"],
            "-",
            "",
        ),
        (
            vec![class(DRIVER)],
            &["x", "x", "x", "y"],
            "general (new 1), general (new 1), -, general (new 2)",
            "",
        ),
        (
            tracked(capacity(HOSTNAME, "n1", "50Gi")),
            &["x"],
            "-",
            "no CSIStorageCapacity reports free storage for a new",
        ),
        (
            tracked(capacity(ZONE, "b", "50Gi")),
            &["x"],
            "general (new 1)",
            "",
        ),
        (
            tracked(capacity(ZONE, "b", "5Gi")),
            &["x"],
            "-",
            "not enough free storage for a new node",
        ),
    ];
    check(
        &full,
        "2",
        &[
            class(NO_PROVISIONER),
            claim("x", "10Gi"),
            claim("y", "10Gi"),
        ],
        table,
    );
}

#[test]
fn verdict_is_unknown_if_the_input_cannot_show_the_storage() {
    let karpenter = Scene::default()
        .pool("a", &json!({}))
        .node("n1", "a", &json!({}))
        .offer("m4", 4, 0.1, &["a"]);
    let small_disk = vec![
        class(DRIVER),
        tracking_driver(),
        capacity(HOSTNAME, "n1", "5Gi"),
    ];
    let table: [(Scene, Vec<Value>, &[Kind], &str); 6] = [
        (
            two_nodes(""),
            vec![class(NO_PROVISIONER)],
            &STORAGE_KINDS,
            "DoesNotFit",
        ),
        (two_nodes(""), vec![class(NO_PROVISIONER)], &[], "Unknown"),
        (two_nodes(""), vec![], &[Kind::PersistentVolume], "Unknown"),
        (
            two_nodes(""),
            vec![class(DRIVER), tracking_driver()],
            &[],
            "Fits",
        ),
        (
            two_nodes(""),
            small_disk.clone(),
            &STORAGE_KINDS,
            "DoesNotFit",
        ),
        (karpenter, small_disk, &STORAGE_KINDS, "Unknown"),
    ];
    for (scene, mut objects, read_kinds, verdict) in table {
        objects.push(claim("x", "10Gi"));
        let report =
            serde_json::to_value(run(&with_pods(scene, "1", &["x"]), &objects, read_kinds))
                .unwrap();
        assert_eq!(report["pods"][0]["verdict"], verdict, "{report:#}");
    }
}

#[test]
fn unknown_or_oversubscribed_capacity_is_a_warning() {
    let table = [
        (
            None,
            Some("StorageClass ssd is assumed to have enough free storage"),
        ),
        (
            Some("15Gi"),
            Some("2 PersistentVolumeClaims of StorageClass ssd request 20Gi"),
        ),
        (Some("20Gi"), None),
    ];
    for (free, expected) in table {
        let mut objects = vec![
            class(DRIVER),
            tracking_driver(),
            claim("x", "10Gi"),
            claim("y", "10Gi"),
        ];
        objects.extend(free.map(|size| capacity(HOSTNAME, "n1", size)));
        let report = run(&with_pods(two_nodes(""), "1", &["x", "y"]), &objects, &[]);
        assert_eq!(places(&report), "n1, n1");
        let warning = report
            .warnings
            .iter()
            .find(|warning| warning.reason == WarningReason::StorageCapacity);
        assert_eq!(
            warning.is_some(),
            expected.is_some(),
            "{free:?}: {warning:?}"
        );
        assert!(
            warning
                .zip(expected)
                .is_none_or(|(warning, text)| warning.message.contains(text)),
            "{warning:?}"
        );
    }
}
