//! Checks that the Go oracle `scheduler-filters` behaves as the tests of kube-scheduler's plugins expect
//! (`pkg/scheduler/framework/plugins/*/*_test.go` of Kubernetes 1.37).

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::scheduler::{Scheduler, Step, Verdict};
use belay_oracles::snapshots::Snapshot;

/// Returns two nodes in two zones with one pod each. The tests reschedule `web-0`, which runs on `node-a`.
fn cluster() -> Snapshot {
    let mut snapshot = Snapshot::empty();
    for (number, node, zone) in [(0, "node-a", "zone-a"), (1, "node-b", "zone-b")] {
        snapshot.add_node(node, "general", "m.4", zone);
        snapshot.add_pod("web", number, node, 500);
    }
    snapshot
}

fn web(snapshot: &mut Snapshot) -> &mut Value {
    snapshot.object_mut("Pod", "web-0")
}

fn node(snapshot: &mut Snapshot) -> &mut Value {
    snapshot.object_mut("Node", "node-b")
}

/// Mounts the same volume in each of these pods.
fn mount_volume(snapshot: &mut Snapshot, pods: &[&str], mode: &str, source: &Value) {
    for pod in pods {
        snapshot.object_mut("Pod", pod)["spec"]["volumes"] =
            json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    }
    snapshot.add(json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {
            "name": "data",
            "namespace": "shop",
            "uid": "data",
            "annotations": {"pv.kubernetes.io/bind-completed": "yes"},
        },
        "spec": {"volumeName": "data", "accessModes": [mode], "storageClassName": ""},
        "status": {"phase": "Bound"},
    }));
    let mut spec = json!({
        "accessModes": [mode],
        "claimRef": {"kind": "PersistentVolumeClaim", "namespace": "shop", "name": "data", "uid": "data"},
    });
    spec.as_object_mut()
        .expect("a spec")
        .extend(source.as_object().expect("fields").clone());
    snapshot.add(json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "data"}, "spec": spec}));
}

fn affinity_terms(topology_key: &str) -> Value {
    json!([{"labelSelector": {"matchLabels": {"app": "web"}}, "topologyKey": topology_key}])
}

/// A label, a change to the cluster, and the plugins that reject `node-a` and `node-b`. `Err` is a plugin that rejects
/// the pod before any node is checked.
type Case = (
    &'static str,
    fn(&mut Snapshot),
    Result<[&'static str; 2], &'static str>,
);

const CASES: &[Case] = &[
    ("no change", |_| {}, Ok(["", ""])),
    (
        "a cordon",
        |s| node(s)["spec"]["unschedulable"] = true.into(),
        Ok(["", "NodeUnschedulable"]),
    ),
    (
        "a taint",
        |s| node(s)["spec"]["taints"] = json!([{"key": "team", "effect": "NoSchedule"}]),
        Ok(["", "TaintToleration"]),
    ),
    (
        "a PreferNoSchedule taint",
        |s| node(s)["spec"]["taints"] = json!([{"key": "team", "effect": "PreferNoSchedule"}]),
        Ok(["", ""]),
    ),
    (
        "a node selector",
        |s| web(s)["spec"]["nodeSelector"] = json!({"topology.kubernetes.io/zone": "zone-b"}),
        Ok(["NodeAffinity", ""]),
    ),
    (
        "a DaemonSet pod that selects its node by name",
        |s| {
            let field = json!({"key": "metadata.name", "operator": "In", "values": ["node-b"]});
            web(s)["spec"]["affinity"] = json!({"nodeAffinity": {
                "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{"matchFields": [field]}]},
            }});
        },
        Ok(["NodeAffinity", ""]),
    ),
    (
        "a host port conflict",
        |s| {
            for pod in s.of_kind_mut("Pod") {
                pod["spec"]["containers"][0]["ports"] =
                    json!([{"containerPort": 80, "hostPort": 80}]);
            }
        },
        Ok(["", "NodePorts"]),
    ),
    (
        "insufficient CPU",
        |s| web(s)["spec"]["containers"][0]["resources"]["requests"]["cpu"] = "3500m".into(),
        Ok(["", "NodeResourcesFit"]),
    ),
    (
        "a taint and insufficient CPU",
        |s| {
            web(s)["spec"]["containers"][0]["resources"]["requests"]["cpu"] = "5".into();
            node(s)["spec"]["taints"] = json!([{"key": "team", "effect": "NoExecute"}]);
        },
        Ok(["NodeResourcesFit", "TaintToleration"]),
    ),
    (
        "the pod's anti-affinity",
        |s| {
            web(s)["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                affinity_terms("kubernetes.io/hostname");
        },
        Ok(["", "InterPodAffinity"]),
    ),
    (
        "another pod's anti-affinity",
        |s| {
            s.object_mut("Pod", "web-1")["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                affinity_terms("kubernetes.io/hostname");
        },
        Ok(["", "InterPodAffinity"]),
    ),
    (
        "pod affinity",
        |s| {
            web(s)["spec"]["affinity"]["podAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                affinity_terms("topology.kubernetes.io/zone");
        },
        Ok(["InterPodAffinity", ""]),
    ),
    (
        "a topology spread constraint",
        |s| {
            web(s)["spec"]["topologySpreadConstraints"] = json!([{
                "topologyKey": "topology.kubernetes.io/zone",
                "maxSkew": 1,
                "whenUnsatisfiable": "DoNotSchedule",
                "labelSelector": {"matchLabels": {"app": "web"}},
            }]);
        },
        Ok(["", "PodTopologySpread"]),
    ),
    (
        "a local volume",
        |s| {
            let reachable =
                json!({"key": "kubernetes.io/hostname", "operator": "In", "values": ["node-a"]});
            let affinity =
                json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [reachable]}]}});
            mount_volume(
                s,
                &["web-0"],
                "ReadWriteOnce",
                &json!({"local": {"path": "/data"}, "nodeAffinity": affinity}),
            );
        },
        Ok(["", "VolumeBinding"]),
    ),
    (
        "a node at its volume limit",
        |s| {
            mount_volume(
                s,
                &["web-0"],
                "ReadWriteOnce",
                &json!({"csi": {"driver": "disk", "volumeHandle": "data"}}),
            );
            s.add(json!({
                "apiVersion": "storage.k8s.io/v1",
                "kind": "CSINode",
                "metadata": {"name": "node-b"},
                "spec": {"drivers": [{"name": "disk", "nodeID": "b", "allocatable": {"count": 0}}]},
            }));
        },
        Ok(["", "NodeVolumeLimits"]),
    ),
    (
        "a ReadWriteOncePod volume in use",
        |s| {
            let disk = json!({"csi": {"driver": "disk", "volumeHandle": "data"}});
            mount_volume(s, &["web-0", "web-1"], "ReadWriteOncePod", &disk);
        },
        Ok(["VolumeRestrictions", "VolumeRestrictions"]),
    ),
    (
        "a missing PersistentVolumeClaim",
        |s| {
            web(s)["spec"]["volumes"] =
                json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
        },
        // The first plugin that reads the claim rejects the pod, before VolumeBinding runs.
        Err("VolumeRestrictions"),
    ),
    (
        "a scheduling gate",
        |s| web(s)["spec"]["schedulingGates"] = json!([{"name": "quota"}]),
        Err("SchedulingGates"),
    ),
];

fn step(pod: &str, to: Option<&str>) -> Step {
    Step {
        pod: format!("shop/{pod}"),
        to: to.map(str::to_owned),
    }
}

fn refused(plugins_by_node: &[(&str, &str)]) -> Verdict {
    let refused = plugins_by_node
        .iter()
        .filter(|(_, plugin)| !plugin.is_empty());
    let refused: BTreeMap<String, String> = refused
        .map(|&(node, plugin)| (node.into(), plugin.into()))
        .collect();
    Verdict {
        refused,
        unschedulable: None,
    }
}

#[test]
fn oracle_matches_scheduler_plugin_test_cases() {
    let mut scheduler = Scheduler::start();
    let mut mismatches = Vec::new();
    for (label, change, expected) in CASES {
        let mut snapshot = cluster();
        change(&mut snapshot);
        let expected = match expected {
            Ok([a, b]) => refused(&[("node-a", a), ("node-b", b)]),
            Err(plugin) => Verdict {
                refused: BTreeMap::new(),
                unschedulable: Some((*plugin).to_owned()),
            },
        };
        let actual = scheduler.place(&snapshot.objects, &[], &[step("web-0", None)]);
        if actual != [expected.clone()] {
            mismatches.push(format!("{label}: {actual:?}, not {expected:?}"));
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[test]
fn later_steps_see_placed_pods_and_removed_nodes() {
    let mut snapshot = cluster();
    for pod in snapshot.of_kind_mut("Pod") {
        pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] = "2".into();
    }
    let steps = [step("web-0", Some("node-b")), step("web-1", Some("node-b"))];
    let verdicts = Scheduler::start().place(&snapshot.objects, &["node-a".to_owned()], &steps);
    assert_eq!(
        verdicts,
        [refused(&[]), refused(&[("node-b", "NodeResourcesFit")])]
    );
}
