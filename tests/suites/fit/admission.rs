//! Compares the verdict `Rejected` with what the API server does with the same manifests.

use std::collections::BTreeSet;

use anyhow::ensure;
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::{Namespace, merge, test_alone};
use serde_json::{Value, json};

use crate::fit::scene::{SOON, belay_json, claim_template, documents, items, text};

/// Objects that exist in a namespace, and the manifests that are created there in order.
struct Case {
    namespace: &'static str,
    existing: Vec<Value>,
    manifests: Vec<Value>,
}

fn core(kind: &str, name: &str, spec: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

fn pod(name: &str, resources: &Value, overrides: &Value) -> Value {
    let mut spec =
        json!({"containers": [{"name": "main", "image": IDLE_IMAGE, "resources": resources}]});
    merge(&mut spec, overrides);
    core("Pod", name, &spec)
}

fn cpu_pod(name: &str, request: &str, limit: &str) -> Value {
    pod(
        name,
        &json!({"requests": {"cpu": request}, "limits": {"cpu": limit}}),
        &json!({}),
    )
}

/// Returns a PersistentVolumeClaim and a pod that uses it. Both have this name.
fn with_volume(name: &str, class: &str, size: &str) -> [Value; 2] {
    let spec = json!({"storageClassName": class, "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": size}}});
    let volumes =
        json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]});
    [
        core("PersistentVolumeClaim", name, &spec),
        pod(name, &json!({}), &volumes),
    ]
}

/// Returns a ResourceClaim and a pod that uses it. Both have this name.
fn with_devices(name: &str, request: &Value) -> [Value; 2] {
    let mut claim = claim_template(name, request);
    claim["kind"] = "ResourceClaim".into();
    claim["spec"] = claim["spec"]["spec"].take();
    [
        claim,
        pod(
            name,
            &json!({}),
            &json!({"resourceClaims": [{"name": "gpu", "resourceClaimName": name}]}),
        ),
    ]
}

fn validation() -> Case {
    let none = json!({});
    let mut manifests = vec![
        cpu_pod("valid", "1", "2"),
        cpu_pod("negative", "-1", "1"),
        cpu_pod("above-limit", "2", "1"),
        pod(
            "gpu-limit",
            &json!({"limits": {"example.com/gpu": 1}}),
            &none,
        ),
        pod(
            "gpu-request",
            &json!({"requests": {"example.com/gpu": 1}}),
            &none,
        ),
        pod(
            "gpu-unequal",
            &json!({"requests": {"example.com/gpu": 1}, "limits": {"example.com/gpu": 2}}),
            &none,
        ),
        pod(
            "gpu-fraction",
            &json!({"limits": {"example.com/gpu": "500m"}}),
            &none,
        ),
        pod("no-domain", &json!({"limits": {"gpu": 1}}), &none),
        pod(
            "only-huge-pages",
            &json!({"limits": {"hugepages-2Mi": "2Mi"}}),
            &none,
        ),
        pod(
            "no-runtime-class",
            &none,
            &json!({"runtimeClassName": "missing"}),
        ),
        pod(
            "no-priority-class",
            &none,
            &json!({"priorityClassName": "missing"}),
        ),
        pod(
            "system-class",
            &none,
            &json!({"priorityClassName": "system-cluster-critical"}),
        ),
        pod("own-priority", &none, &json!({"priority": 5})),
        pod("own-overhead", &none, &json!({"overhead": {"cpu": "1"}})),
    ];
    manifests.extend(with_devices("admin", &json!({"adminAccess": true})));
    Case {
        namespace: "validation",
        existing: Vec::new(),
        manifests,
    }
}

fn limit_ranges() -> Case {
    let limits = json!([
        {"type": "Container", "min": {"cpu": "100m"}, "max": {"cpu": "2"}, "default": {"cpu": "500m"},
            "maxLimitRequestRatio": {"cpu": "4"}},
        {"type": "Pod", "max": {"cpu": "2200m"}},
        {"type": "PersistentVolumeClaim", "min": {"storage": "1Gi"}, "max": {"storage": "2Gi"}},
    ]);
    let (none, large) = (json!({}), json!({"limits": {"cpu": "2"}}));
    let init = |policy: Value| json!({"initContainers": [{"name": "init", "image": IDLE_IMAGE, "restartPolicy": policy}]});
    let mut manifests = vec![
        pod("defaults", &none, &none),
        pod("above-default", &json!({"requests": {"cpu": "1"}}), &none),
        cpu_pod("too-small", "50m", "100m"),
        cpu_pod("too-large", "1", "2100m"),
        cpu_pod("at-ratio", "250m", "1"),
        cpu_pod("above-ratio", "200m", "1"),
        pod("init", &large, &init(Value::Null)),
        pod("sidecar", &large, &init("Always".into())),
    ];
    for (name, size) in [
        ("small-volume", "1Mi"),
        ("volume", "2Gi"),
        ("large-volume", "3Gi"),
    ] {
        manifests.extend(with_volume(name, "ssd", size));
    }
    Case {
        namespace: "ranges",
        existing: vec![core("LimitRange", "range", &json!({"limits": limits}))],
        manifests,
    }
}

fn compute_quotas() -> Case {
    let by_class = json!({"scopeName": "PriorityClass", "operator": "In", "values": ["system-cluster-critical"]});
    let quotas = [
        (
            "burstable",
            json!({"hard": {"requests.cpu": "2", "limits.cpu": "4"}, "scopes": ["NotBestEffort"]}),
        ),
        (
            "jobs",
            json!({"hard": {"pods": "1"}, "scopes": ["Terminating"]}),
        ),
        (
            "critical",
            json!({"hard": {"pods": "0"}, "scopeSelector": {"matchExpressions": [by_class]}}),
        ),
        ("gpus", json!({"hard": {"requests.example.com/gpu": "1"}})),
    ];
    let (none, job, gpu) = (
        json!({}),
        json!({"activeDeadlineSeconds": 3600}),
        json!({"limits": {"example.com/gpu": 1}}),
    );
    let manifests = vec![
        cpu_pod("first", "1", "2"),
        cpu_pod("requests", "1500m", "2"),
        cpu_pod("limits", "1", "3"),
        pod("unspecified", &json!({"requests": {"cpu": "100m"}}), &none),
        cpu_pod("exact", "1", "2"),
        pod("best-effort", &none, &none),
        pod("job-1", &none, &job),
        pod("job-2", &none, &job),
        pod(
            "critical",
            &none,
            &json!({"priorityClassName": "system-cluster-critical"}),
        ),
        pod("gpu-1", &gpu, &none),
        pod("gpu-2", &gpu, &none),
    ];
    Case {
        namespace: "compute",
        existing: quotas
            .map(|(name, spec)| core("ResourceQuota", name, &spec))
            .into(),
        manifests,
    }
}

fn claim_quotas() -> Case {
    let hard = json!({"requests.storage": "5Gi", "ssd.storageclass.storage.k8s.io/persistentvolumeclaims": "1",
        "gpu.deviceclass.resource.k8s.io/devices": "3"});
    let manifests = [
        with_volume("ssd-1", "ssd", "1Gi"),
        with_volume("ssd-2", "ssd", "1Gi"),
        with_volume("hdd-large", "hdd", "5Gi"),
        with_volume("hdd", "hdd", "4Gi"),
        with_devices("all", &json!({"allocationMode": "All"})),
        with_devices("two", &json!({"count": 2})),
        with_devices("two-more", &json!({"count": 2})),
        with_devices("one", &json!({})),
    ];
    let existing = vec![core("ResourceQuota", "claims", &json!({"hard": hard}))];
    Case {
        namespace: "claims",
        existing,
        manifests: manifests.into_iter().flatten().collect(),
    }
}

/// Creates the namespace and its objects, and waits until the API server can admit pods there.
async fn set_up(
    ns: &Namespace,
    Case {
        namespace,
        existing,
        ..
    }: &Case,
) -> anyhow::Result<()> {
    let cluster = ns.cluster();
    cluster
        .kubectl(["create", "namespace", *namespace])
        .ok()
        .await?;
    if !existing.is_empty() {
        cluster
            .kubectl(["create", "-n", *namespace, "-f", "-"])
            .stdin(&documents(existing))
            .ok()
            .await?;
    }
    ns.eventually(
        &format!("namespace {namespace} has its ServiceAccount and quota status"),
        SOON,
        async || {
            cluster
                .kubectl(["get", "-n", *namespace, "serviceaccount", "default"])
                .ok()
                .await?;
            let quotas = cluster
                .kubectl(["get", "-n", *namespace, "resourcequotas", "-o", "json"])
                .output()
                .await?;
            let quotas: Value = serde_json::from_str(&quotas.stdout())?;
            let length = |amounts: &Value| amounts.as_object().map(serde_json::Map::len);
            let is_counted =
                |quota: &Value| length(&quota["status"]["used"]) == length(&quota["spec"]["hard"]);
            ensure!(items(&quotas["items"]).all(is_counted), "{quotas}");
            Ok(())
        },
    )
    .await
}

#[test]
fn rejected_pods_are_those_that_the_api_server_rejects() {
    test_alone("admission", async |ns: &Namespace| {
        let cases = [
            validation(),
            limit_ranges(),
            compute_quotas(),
            claim_quotas(),
        ];
        for case in &cases {
            set_up(ns, case).await?;
        }
        for Case {
            namespace,
            manifests,
            ..
        } in &cases
        {
            let input = documents(manifests);
            let fit = belay_json(ns, &["fit", "-n", *namespace, "-f", "-"], &input).await?;
            let rejected = items(&fit["pods"]).filter(|pod| pod["verdict"] == "Rejected");
            let predicted: BTreeSet<String> =
                rejected.map(|pod| text(&pod["pod"]).to_owned()).collect();

            // kubectl continues after an error, and prints the name of each object that it creates.
            let create = ns
                .cluster()
                .kubectl(["create", "-n", *namespace, "-f", "-", "-o", "name"]);
            let exit = create.stdin(&input).output().await?;
            let created = exit.stdout();
            let mut actual = BTreeSet::new();
            for object in manifests {
                let (kind, name) = (
                    text(&object["kind"]).to_lowercase(),
                    text(&object["metadata"]["name"]),
                );
                if !created
                    .lines()
                    .any(|line| line.starts_with(&kind) && line.ends_with(&format!("/{name}")))
                {
                    actual.insert(format!("{namespace}/{name}"));
                }
            }
            ensure!(
                predicted == actual,
                "predicted {predicted:?}\nactual {actual:?}\n{exit}\n{fit:#}"
            );
            ensure!(
                (1..items(&fit["pods"]).count()).contains(&actual.len()),
                "all pods have the same result: {exit}"
            );
        }
        Ok(())
    });
}
