mod markers;

use belay_plan::PlanOptions;
use belay_planner::savings;
use belay_scheduler::Builder;
use belay_testing::TempDir;
use serde_json::{Value, json};

use super::{Names, configuration, parse_json};
use crate::{Cluster, Progress, ReadError, Source};

fn try_read(text: &str) -> Result<Cluster, ReadError> {
    let directory = TempDir::new();
    Cluster::read_with_related(
        &[Source::from(directory.write("cluster.json", text))],
        &Progress::default(),
    )
}

fn written(cluster: &Cluster) -> String {
    let mut text = Vec::new();
    cluster.write(&mut text).unwrap();
    String::from_utf8(text).unwrap()
}

fn anonymised(items: &Value) -> String {
    written(&try_read(&items.to_string()).unwrap().anonymised().unwrap())
}

/// Returns the node counts, and each node's verdicts.
fn headline(text: &str) -> Vec<String> {
    let (cluster, mut builder) = (try_read(text).unwrap(), Builder::default());
    builder.set_context(cluster.info.context());
    let options = cluster.info.options();
    cluster
        .for_each_object(&mut |object| builder.add_object(object))
        .unwrap();
    let now = "2026-12-24T12:00:00Z".parse().unwrap();
    let savings = savings(builder, now, &options, &PlanOptions::default(), &mut || {
        true
    });
    let verdicts = savings.nodes.iter().map(|node| {
        format!(
            "{:?} {:?}",
            node.verdict,
            node.autoscaler.as_ref().map(|autoscaler| autoscaler.reason)
        )
    });
    verdicts
        .chain([format!("{:?}", savings.target.nodes)])
        .collect()
}

fn node(name: &str, metadata: &Value) -> Value {
    let resources = json!({"cpu": "4", "memory": "16Gi", "pods": "110"});
    let mut node = json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": {
        "capacity": resources, "allocatable": resources, "conditions": [{"type": "Ready", "status": "True"}]}});
    node["metadata"]["name"] = name.into();
    node
}

fn pod(name: &str, namespace: &str, node: &str, mut spec: Value) -> Value {
    spec["nodeName"] = node.into();
    json!({"apiVersion": "v1", "kind": "Pod", "spec": spec, "status": {"phase": "Running"}, "metadata": {
        "name": name, "namespace": namespace, "creationTimestamp": "2026-12-24T11:59:00Z",
        "annotations": {"cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes": "acme-tmp,acme-logs"},
        "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": name, "controller": true}]}})
}

#[test]
fn keys_keep_only_their_known_parts() {
    let table = [
        ("com.acme.k8s.runtime", "N"),
        ("acme.com/runtime", "N/N"),
        ("team", "N"),
        ("kubernetes.io/cluster/acme", "kubernetes.io/cluster/N"),
        ("node-role.kubernetes.io/acme", "node-role.kubernetes.io/N"),
        ("acme.kubernetes.io/zone", "N.kubernetes.io/zone"),
        ("acme.com/acme-not-ready", "N/N.not-ready"),
        ("acme.com/vgpu-count", "N/N.gpu"),
        ("csi.acme.com", "N.csi"),
        (
            "karpenter.k8s.aws/instance-acme",
            "karpenter.k8s.aws/instance-N",
        ),
        ("nvidia.com/mig-1g.5gb", "nvidia.com/mig-1g.5gb"),
        ("nvidia.com/mig-acme", "nvidia.com/N"),
        ("lke.linode.com/pool-id", "lke.linode.com/pool-id"),
    ];
    let pseudonym = regex::Regex::new("n[0-9]+").unwrap();
    for (key, expected) in table {
        let text = anonymised(&json!([node("a", &json!({"labels": {key: "x"}}))]));
        assert!(
            pseudonym
                .replace_all(&text, "N")
                .contains(&format!(r#"{{"{expected}":"N"}}"#)),
            "{key}: {text}"
        );
    }
}

#[test]
fn values_that_decide_an_eviction_survive() {
    let labeled = |name: &str, value: &str| {
        let mut pod = pod(name, "acme", "a", json!({}));
        pod["metadata"]["labels"] = json!({"cluster.x-k8s.io/drain": value});
        pod["metadata"]["ownerReferences"] = json!([{"apiVersion": "longhorn.io/v1beta2", "kind": "InstanceManager", "name": "acme", "controller": true}]);
        pod
    };
    let text = anonymised(&json!([
        labeled("job", "wait-completed"), labeled("typo", "acme"),
        {"apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "metadata": {"name": "acme"},
            "spec": {"terminationGracePeriod": "48h"}},
    ]));
    for value in ["wait-completed", "longhorn.io/v1beta2", "48h"] {
        assert!(text.contains(value), "{value}: {text}");
    }
    assert!(!text.contains("acme"), "{text}");
}

#[test]
fn groups_limits_and_autoscaler_verdicts_survive() {
    let labels = |labels: Value| json!({"labels": labels});
    let machine = |name: &str| json!({"annotations": {"machine.openshift.io/machine": format!("api/acme-set-{name}")}});
    let eks = labels(json!({"eks.amazonaws.com/nodegroup": "acme-web"}));
    let system = labels(json!({"agentpool": "acmesys", "kubernetes.azure.com/mode": "system"}));
    let autoscaler = json!({"containers": [{"name": "acme", "image": "acme.io/cluster-autoscaler:v1.34.0",
        "args": ["--nodes=1:3:acme-set", "--cluster-name=acme", "--scale-down-unneeded-time=5m"]}]});
    let volumes = |name: &str| json!({"volumes": [{"name": name, "emptyDir": {}}, {"name": "shm", "emptyDir": {"medium": "Memory"}}]});
    let status = "nodeGroups:\n- name: eks-acme-web-2c1f9d3b-a8e2-4f11-9c3e-8b7a6d5e4f30\n  health:\n    \
                  cloudProviderTarget: 2\n    minSize: 2\n    maxSize: 3\n  scaleUp:\n    errorMessage: acme\n";
    let items = json!([
        node("a", &eks), node("b", &eks), node("c", &machine("c")), node("d", &machine("d")), node("e", &machine("e")),
        node("f", &system), node("g", &labels(json!({"type": "virtual-kubelet"}))),
        node("h", &labels(json!({"eks.amazonaws.com/compute-type": "fargate"}))),
        pod("autoscaler", "kube-system", "c", autoscaler),
        pod("safe", "acme", "d", volumes("acme-tmp")), pod("unsafe", "acme", "e", volumes("acme-data")),
        {"apiVersion": "v1", "kind": "ConfigMap", "data": {"status": status},
            "metadata": {"name": "cluster-autoscaler-status", "namespace": "kube-system"}},
    ]);
    let (expected, text) = (headline(&items.to_string()), anonymised(&items));
    for reason in [
        "NodeGroupMinSizeReached",
        "UnmovableKubeSystemPod",
        "LocalStorageRequested",
        "Ignored",
    ] {
        assert!(
            expected.iter().any(|line| line.contains(reason)),
            "{reason}: {expected:?}"
        );
    }
    assert!(!text.contains("acme"), "{text}");
    assert_eq!(headline(&text), expected);
}

#[test]
fn quotas_and_capacities_keep_their_meaning_and_scheduler_messages_are_removed() {
    let hard = json!({"requests.cpu": "2", "count/pods": "3", "requests.nvidia.com/gpu": "4",
        "requests.acme.com/fpga": "5", "count/widgets.acme.com": "6",
        "acme-ssd.storageclass.storage.k8s.io/requests.storage": "7", "acme.deviceclass.resource.k8s.io/devices": "8"});
    let scope = json!({"scopeName": "PriorityClass", "operator": "In", "values": ["acme-high"]});
    let mut pending = pod(
        "web",
        "acme",
        "",
        json!({"schedulerName": "acme", "preemptionPolicy": "Never"}),
    );
    pending["status"]["conditions"] =
        json!([{"type": "PodScheduled", "status": "False", "message": "queue acme is full"}]);
    let metadata = json!({"name": "acme", "namespace": "acme"});
    let text = anonymised(&json!([
        pending,
        {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata, "status": {"used": hard},
            "spec": {"hard": hard, "scopes": ["NotBestEffort"], "scopeSelector": {"matchExpressions": [scope]}}},
        {"apiVersion": "v1", "kind": "LimitRange", "metadata": metadata,
            "spec": {"limits": [{"type": "Pod", "maxLimitRequestRatio": {"memory": "9"}}]}},
        {"apiVersion": "storage.k8s.io/v1", "kind": "CSIStorageCapacity", "metadata": metadata,
            "storageClassName": "acme-ssd", "capacity": "11", "maximumVolumeSize": "10"},
    ]));
    assert!(
        !text.contains("acme") && !text.contains("is full"),
        "{text}"
    );
    let preserved = [
        r#""requests.cpu":"2""#,
        r#""count/pods":"3""#,
        r#""requests.nvidia.com/gpu":"4""#,
        r#".storageclass.storage.k8s.io/requests.storage":"7""#,
        r#".deviceclass.resource.k8s.io/devices":"8""#,
        r#""memory":"9""#,
        r#""maximumVolumeSize":"10""#,
        r#""capacity":"11""#,
        r#""scopeName":"PriorityClass""#,
        "NotBestEffort",
        "Never",
    ];
    for expected in preserved {
        assert!(text.contains(expected), "{expected}: {text}");
    }
}

#[test]
fn private_conditions_and_node_classes_are_replaced() {
    let conditions = json!([{"type": "target-health.elbv2.k8s.aws/k8s-acme-web-1", "status": "True"},
        {"type": "AcmeAgent", "status": "True"}, {"type": "Ready", "status": "False", "reason": "AcmeIsDown"}]);
    let object = |version, kind, spec| json!([{"apiVersion": version, "kind": kind, "metadata": {"name": "a"}, "spec": spec, "status": {"conditions": conditions}}]);
    let pool = |group, kind| {
        object(
            "karpenter.sh/v1",
            "NodePool",
            json!({"template": {"spec": {"nodeClassRef": {"group": group, "kind": kind, "name": "acme"}}}}),
        )
    };
    let table = [
        (object("v1", "Pod", json!({})), "Ready"),
        (object("v1", "Node", json!({})), "Ready"),
        (object("karpenter.sh/v1", "NodeClaim", json!({})), "Ready"),
        (pool("nodes.acme.com", "AcmeNodeClass"), "Ready"),
        (pool("eks.amazonaws.com", "NodeClass"), "eks.amazonaws.com"),
        (pool("karpenter.k8s.aws", "EC2NodeClass"), "EC2NodeClass"),
    ];
    for (items, kept) in table {
        let text = anonymised(&items);
        assert!(
            text.contains(kept) && !text.to_lowercase().contains("acme"),
            "{text}"
        );
    }
}

#[test]
fn scope_and_enabled_methods_are_kept_for_a_forecast() {
    let methods = serde_json::json!({"restart": {"enabled": false}, "detach": {"enabled": true}});
    let text =
        serde_json::json!({"scope": {"namespaces": ["shop"]}, "evictionHold": methods}).to_string();
    let (original, mut names) = (
        crate::Configuration {
            namespace: "a".into(),
            name: "b".into(),
            text,
        },
        Names::default(),
    );
    configuration::renamed(&original, true, &mut names).unwrap();
    names.assign_pseudonyms();
    let renamed = parse_json(
        &configuration::renamed(&original, true, &mut names)
            .unwrap()
            .text,
    )
    .unwrap();
    assert_eq!(renamed["scope"]["namespaces"][0], names.name("shop"));
    assert_eq!(renamed["evictionHold"], methods);
}

#[test]
fn pinned_pods_last_is_kept_for_a_forecast() {
    let hold = json!({"pinnedPodsLast": false});
    let original = crate::Configuration {
        namespace: "a".into(),
        name: "b".into(),
        text: json!({"evictionHold": hold}).to_string(),
    };
    let mut names = Names::default();
    configuration::renamed(&original, true, &mut names).unwrap();
    names.assign_pseudonyms();

    let renamed = configuration::renamed(&original, true, &mut names).unwrap();

    assert_eq!(parse_json(&renamed.text).unwrap()["evictionHold"], hold);
}
