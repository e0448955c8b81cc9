//! Builds the Kubernetes objects of a workload.

use belay_e2e::node_agent::{FILE_LOCK, IDLE_IMAGE, MAX_READY, NEEDS, READY_AFTER};
use belay_e2e::world::{Namespace, merge};
use k8s_openapi::api::core::v1::PodSpec;
use serde_json::{Value, json};

use super::case::{DATABASE, Trait, Workload};

pub(super) const ZONE: &str = "topology.kubernetes.io/zone";
const HOSTNAME: &str = "kubernetes.io/hostname";

/// The node label that every pod selects. Until the nodes have it, only the test places pods.
pub(super) const OPEN: &str = "test.belay.dev/open";

/// The extended resource of [`Trait::Slots`]. Unlike CPU, it does not affect the scheduler's scores.
pub(super) const SLOTS: &str = "example.com/slots";

/// Returns the Deployment or StatefulSet.
pub(super) fn controller(ns: &Namespace, nodes: &[String], workload: &Workload) -> Value {
    let mut template = template(ns, nodes, workload);
    for &it in &workload.traits {
        add_trait(&mut template, ns, workload, it);
    }
    let mut spec = json!({"replicas": workload.nodes.len(), "selector": selector(workload), "template": template});
    if workload.has(Trait::Recreate) {
        spec["strategy"] = json!({"type": "Recreate"});
    }
    let kind = if workload.has(Trait::Pinned) {
        "StatefulSet"
    } else {
        "Deployment"
    };
    object("apps/v1", kind, &workload.name, json!({"spec": spec}))
}

fn template(ns: &Namespace, nodes: &[String], workload: &Workload) -> Value {
    // The scheduler breaks ties randomly. A preference for each node makes it choose the same one in both namespaces.
    let ranked = nodes
        .iter()
        .cycle()
        .skip(workload.nodes[0])
        .take(nodes.len())
        .enumerate();
    let preferred: Value = ranked
        .map(|(rank, node)| json!({"weight": 100 - 15 * rank, "preference": on_node(node)}))
        .collect();
    let mut pinned = PodSpec::default();
    ns.pin(&mut pinned);
    let mut spec = json!(pinned);
    let lifecycle = json!({"preStop": {"sleep": {"seconds": workload.shutdown}}});
    let fields = json!({
        "nodeSelector": {OPEN: "true"},
        "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}},
        "terminationGracePeriodSeconds": workload.shutdown + 30,
        "containers": [{"name": "main", "image": IDLE_IMAGE, "lifecycle": lifecycle}],
    });
    merge(&mut spec, &fields);
    let annotations = json!({READY_AFTER: format!("{}s", workload.startup)});
    json!({"metadata": {"labels": {"app": workload.name}, "annotations": annotations}, "spec": spec})
}

fn add_trait(template: &mut Value, ns: &Namespace, workload: &Workload, added: Trait) {
    let annotation = |key: &str, value: &str| json!({"metadata": {"annotations": {key: value}}});
    let spread = |key: &str| {
        let constraint = json!({"maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": "DoNotSchedule",
            "labelSelector": selector(workload)});
        json!({"spec": {"topologySpreadConstraints": [constraint]}})
    };
    let affinity = |kind: &str, selector: Value| {
        let terms = json!([{"topologyKey": HOSTNAME, "labelSelector": selector}]);
        json!({"spec": {"affinity": {kind: {"requiredDuringSchedulingIgnoredDuringExecution": terms}}}})
    };
    let container = &mut template["spec"]["containers"][0];
    let patch = match added {
        Trait::HostPort => {
            return container["ports"] = json!([{"containerPort": 8090, "hostPort": 8090}]);
        }
        Trait::Slots(count) => {
            return container["resources"] = json!({"limits": {SLOTS: count.to_string()}});
        }
        Trait::Pinned => {
            container["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
            json!({"spec": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": workload.name}}]}})
        }
        Trait::NeedsDatabaseToStart => {
            template["spec"]["initContainers"] = json!([{"name": "wait", "image": IDLE_IMAGE}]);
            annotation(NEEDS, DATABASE)
        }
        Trait::NeedsDatabaseToBeReady => annotation(NEEDS, DATABASE),
        Trait::MaxReady(count) => annotation(MAX_READY, &count.to_string()),
        Trait::FileLock => annotation(FILE_LOCK, "true"),
        Trait::PodAffinity => {
            template["metadata"]["labels"]["group"] = json!("together");
            affinity("podAffinity", json!({"matchLabels": {"group": "together"}}))
        }
        Trait::AntiAffinity => affinity("podAntiAffinity", selector(workload)),
        Trait::HostSpread => spread(HOSTNAME),
        Trait::ZoneSpread => spread(ZONE),
        Trait::Gated => json!({"spec": {"schedulingGates": [{"name": "example.com/queue"}]}}),
        Trait::Quota | Trait::HighPriority => {
            json!({"spec": {"priorityClassName": global_name(ns, workload)}})
        }
        _ => return,
    };
    merge(template, &patch);
}

/// Returns the objects that must exist before the workload's pods.
pub(super) fn prerequisites(ns: &Namespace, nodes: &[String], workload: &Workload) -> Vec<Value> {
    let global_name = global_name(ns, workload);
    let priority = |value: u32| {
        object(
            "scheduling.k8s.io/v1",
            "PriorityClass",
            &global_name,
            json!({"value": value}),
        )
    };
    let objects = workload.traits.iter().flat_map(|it| match it {
        Trait::Pinned => local_volume(ns, &nodes[workload.nodes[0]], workload),
        Trait::HighPriority => vec![priority(1000)],
        // The class limits the quota to this workload.
        Trait::Quota => vec![priority(0)],
        _ => Vec::new(),
    });
    objects.collect()
}

fn local_volume(ns: &Namespace, node: &str, workload: &Workload) -> Vec<Value> {
    let (name, size) = (global_name(ns, workload), json!({"storage": "1Gi"}));
    let volume = json!({"accessModes": ["ReadWriteOnce"], "capacity": size, "local": {"path": "/mnt/data"},
        "claimRef": {"namespace": ns.name(), "name": workload.name},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node(node)]}}});
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": size}, "storageClassName": "",
        "volumeName": name});
    vec![
        object("v1", "PersistentVolume", &name, json!({"spec": volume})),
        object(
            "v1",
            "PersistentVolumeClaim",
            &workload.name,
            json!({"spec": claim}),
        ),
    ]
}

/// Returns the budgets, quotas and autoscalers of a workload.
pub(super) fn limits(ns: &Namespace, workload: &Workload) -> Vec<Value> {
    let (name, replicas) = (&workload.name, workload.nodes.len());
    let with_spec =
        |version: &str, kind: &str, spec: Value| object(version, kind, name, json!({"spec": spec}));
    let budget = |field: &str, value: Value| {
        with_spec(
            "policy/v1",
            "PodDisruptionBudget",
            json!({"selector": selector(workload), field: value}),
        )
    };
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": name});
    let objects = workload.traits.iter().filter_map(|it| match it {
        Trait::MaxUnavailable(count) => Some(budget("maxUnavailable", json!(count))),
        Trait::HalfAvailable => Some(budget("minAvailable", json!("50%"))),
        Trait::Quota => {
            let scope = json!({"scopeName": "PriorityClass", "operator": "In", "values": [global_name(ns, workload)]});
            let spec = json!({"hard": {"pods": replicas.to_string()}, "scopeSelector": {"matchExpressions": [scope]}});
            Some(with_spec("v1", "ResourceQuota", spec))
        }
        Trait::Autoscaler => {
            let spec = json!({"scaleTargetRef": target, "minReplicas": replicas, "maxReplicas": replicas + 3});
            Some(with_spec("autoscaling/v2", "HorizontalPodAutoscaler", spec))
        }
        Trait::BrokenScaledObject => {
            let spec = json!({"scaleTargetRef": target, "minReplicaCount": replicas, "maxReplicaCount": replicas + 3,
                "triggers": [{"type": "prometheus", "metadata": {}}]});
            Some(with_spec("keda.sh/v1alpha1", "ScaledObject", spec))
        }
        _ => None,
    });
    objects.collect()
}

pub(super) fn policy(workload: &Workload) -> Value {
    let spec = json!({"targetRef": {"name": workload.name}, "handover": "Auto"});
    object(
        "belay.dev/v1alpha1",
        "HandoverPolicy",
        &workload.name,
        json!({"spec": spec}),
    )
}

pub(super) fn object(api_version: &str, kind: &str, name: &str, mut fields: Value) -> Value {
    merge(
        &mut fields,
        &json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}}),
    );
    fields
}

/// Returns the name of a workload's cluster-scoped objects.
pub(super) fn global_name(ns: &Namespace, workload: &Workload) -> String {
    format!("{}-{}", ns.name(), workload.name)
}

pub(super) fn selector(workload: &Workload) -> Value {
    json!({"matchLabels": {"app": workload.name}})
}

fn on_node(node: &str) -> Value {
    json!({"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": [node]}]})
}
