//! The messages that explain why existing nodes reject a pod.

use belay_objects::QueriedWorkload;

use super::*;

const HOST: &str = "kubernetes.io/hostname";
const ZONE: &str = "topology.kubernetes.io/zone";

/// Checks the first message for a pending pod `web-1`, for each cluster and pod, in several orders of the input.
fn check<const ROWS: usize>(table: [(Scene, Value, &str); ROWS]) {
    for (scene, overrides, expected) in table {
        let scene = scene.pending("web", 1, "1", &overrides);
        for seed in 0..3 {
            let report = scene.shuffled(seed).fit();
            assert_eq!(report.pods.last().unwrap().because[0].message, expected);
        }
    }
}

fn labeled(labels: &Value) -> Value {
    json!({"metadata": {"labels": labels}})
}

#[test]
fn node_affinity_message_has_label_and_both_values() {
    let ssd = || fixed(&["a"]).change("a", &labeled(&json!({"disk": "ssd"})));
    let selector = |labels: Value| spec(json!({"nodeSelector": labels}));
    let terms = |terms: Value| {
        let required =
            json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}});
        spec(json!({"affinity": {"nodeAffinity": required}}))
    };
    let fast = json!({"key": "disk", "operator": "In", "values": ["nvme", "SSD"]});
    let has_gpu = json!({"key": "gpu", "operator": "Exists"});
    let by_name = json!({"key": "metadata.name", "operator": "In", "values": ["b"]});
    check([
        (
            ssd(),
            selector(json!({"disk": "SSD"})),
            "nodeSelector disk=SSD does not match: a has disk=ssd",
        ),
        (
            ssd(),
            selector(json!({"disk": "hdd", "team": "x"})),
            "nodeSelector disk=hdd, team=x does not match: a has disk=ssd and no label team",
        ),
        (
            fixed(&["a", "b"]).change("b", &labeled(&json!({"disk": "ssd"}))),
            selector(json!({"disk": "SSD"})),
            "nodeSelector disk=SSD does not match: b has disk=ssd (2 nodes fail this check)",
        ),
        (
            ssd(),
            terms(json!([{"matchExpressions": [has_gpu, fast]}, {"matchExpressions": [fast]}])),
            "nodeAffinity disk In [SSD, nvme] does not match: a has disk=ssd",
        ),
        (
            ssd(),
            terms(json!([{"matchExpressions": [has_gpu]}])),
            "nodeAffinity gpu Exists does not match: a has no label gpu",
        ),
        (
            ssd(),
            terms(json!([{"matchFields": [by_name]}])),
            "nodeAffinity metadata.name=b does not match: a has metadata.name=a",
        ),
    ]);
}

#[test]
fn resource_message_has_every_resource_that_is_short() {
    let requests = |requests: Value| {
        spec(json!({"containers": [{"name": "main", "resources": {"requests": requests}}]}))
    };
    let allocatable = |amounts: Value| json!({"status": {"allocatable": amounts}});
    let one_slot = || {
        fixed(&["a"])
            .change("a", &allocatable(json!({"pods": "1"})))
            .pod("db-1", "a", "1", &json!({}))
    };
    let gpu = || json!({"example.com/gpu": "1"});
    check([
        (
            fixed(&["a"]),
            requests(json!({"cpu": "8", "memory": "32Gi"})),
            "the pod requests 8 cpu and 32768Mi memory, but a has only 4 cpu and 16384Mi memory free",
        ),
        (
            fixed(&["a", "b"])
                .pod("db-1", "a", "4", &json!({}))
                .change("b", &allocatable(json!({"memory": "1Gi"}))),
            requests(json!({"cpu": "1", "memory": "2Gi"})),
            "the pod requests 1 cpu, but a has only 0 free; the pod requests 2048Mi memory, but b has only 1024Mi free",
        ),
        (
            fixed(&["a", "b"]).change("b", &allocatable(gpu())).pod(
                "db-1",
                "b",
                "0",
                &requests(gpu()),
            ),
            requests(gpu()),
            "the pod requests 1 example.com/gpu, but b has only 0 free (the most among 2 nodes)",
        ),
        (
            one_slot(),
            json!({}),
            "too many pods: a runs 1 of at most 1",
        ),
        (
            one_slot(),
            requests(json!({"cpu": "4"})),
            "the pod requests 4 cpu, but a has only 3 free; too many pods: a runs 1 of at most 1",
        ),
    ]);
}

#[test]
fn inter_pod_message_has_rule_and_conflicting_pod() {
    let with_db = || fixed(&["a"]).pod("db-1", "a", "1", &json!({}));
    let cordon = spec(json!({"unschedulable": true}));
    // The other pod runs on the cordoned node `c`. The reason for `a` and `b` is more common, so it is listed first.
    let elsewhere = |pod: &str, zone: &str| {
        let scene = fixed(&["a", "b", "c"])
            .change("c", &cordon)
            .change("c", &labeled(&json!({ZONE: zone})));
        scene.pod(pod, "c", "1", &json!({}))
    };
    let port = spec(
        json!({"containers": [{"name": "main", "ports": [{"containerPort": 80, "hostPort": 80}]}]}),
    );
    let apart = |app: &str, key: &str| required_affinity(app, "podAntiAffinity", key);
    let together = |app: &str, key: &str| required_affinity(app, "podAffinity", key);
    let spread = |key: &str| {
        spec(
            json!({"topologySpreadConstraints": [{"topologyKey": key, "maxSkew": 1, "minDomains": 2,
            "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": {"app": "web"}}}]}),
        )
    };
    check([
        (
            with_db().change("db-1", &port),
            port.clone(),
            "host port 80/TCP is in use by shop/db-1 on a",
        ),
        (
            with_db(),
            apart("db", HOST),
            "podAntiAffinity (app=db, per kubernetes.io/hostname) conflicts with shop/db-1 on a",
        ),
        (
            fixed(&["a"]).pending("db", 1, "1", &json!({})),
            apart("db", HOST),
            "podAntiAffinity (app=db, per kubernetes.io/hostname) conflicts with shop/db-1 on a",
        ),
        (
            elsewhere("db-1", "a"),
            apart("db", ZONE),
            "podAntiAffinity (app=db, per topology.kubernetes.io/zone) conflicts with shop/db-1 in a, the domain of a \
             (2 nodes fail this check)",
        ),
        (
            with_db().change("db-1", &apart("web", HOST)),
            json!({}),
            "the pod matches the podAntiAffinity (app=web, per kubernetes.io/hostname) of shop/db-1 on a",
        ),
        (
            with_db(),
            together("cache", HOST),
            "podAffinity (app=cache, per kubernetes.io/hostname) matches no pod in namespace shop",
        ),
        (
            elsewhere("db-1", "b"),
            together("db", HOST),
            "podAffinity (app=db, per kubernetes.io/hostname) matches no pod on a (2 nodes fail this check)",
        ),
        (
            fixed(&["a"]).pod("web-0", "a", "1", &json!({})),
            spread(HOST),
            "topologySpreadConstraint (app=web, per kubernetes.io/hostname, minDomains 2) allows maxSkew 1, but the \
             skew would be 2: the minimum per domain is 0, and 1 matching pod runs on a",
        ),
        (
            with_db(),
            spread("rack"),
            "topologySpreadConstraint (app=web, per rack, minDomains 2) excludes a, which has no label rack",
        ),
    ]);
}

#[test]
fn conflicting_pod_from_a_manifest_has_its_real_name() {
    let apart = required_affinity("db", "podAntiAffinity", HOST);
    let mut pods = vec![
        manifest("db-1", &apart["spec"]),
        manifest("db-2", &apart["spec"]),
    ];
    for pod in &mut pods {
        pod.metadata
            .labels
            .insert("app".to_owned(), "db".to_owned());
    }
    let workload = QueriedWorkload {
        kind: "StatefulSet".to_owned(),
        namespace: "shop".to_owned(),
        name: "db".to_owned(),
        pods: (0..2)
            .map(|ordinal| (format!("db-{}", ordinal + 1), Some(format!("db-{ordinal}"))))
            .collect(),
        ..QueriedWorkload::default()
    };
    let report = fixed(&["a"]).fit_query(FitQuery {
        workloads: vec![workload],
        ..manifest_query(pods)
    });
    let message = &report.pods[1].because[0].message;
    assert!(
        message.ends_with("conflicts with shop/db-0 on a"),
        "{message}"
    );
}

#[test]
fn attachment_limit_message_has_driver_and_limit() {
    let volume = |name: &str| {
        spec(json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]}))
    };
    let driver = json!({"name": "disk.example.com", "allocatable": {"count": 1}});
    let mut scene = fixed(&["a"])
        .with(json!({"kind": "CSINode", "metadata": {"name": "a"}, "spec": {"drivers": [driver]}}))
        .pod("db-1", "a", "1", &volume("one"));
    for name in ["one", "two"] {
        scene = scene
            .with(json!({"kind": "PersistentVolumeClaim", "metadata": {"name": name, "namespace": "shop"},
                "spec": {"volumeName": name}, "status": {"phase": "Bound"}}))
            .with(json!({"kind": "PersistentVolume", "metadata": {"name": name},
                "spec": {"csi": {"driver": "disk.example.com", "volumeHandle": name}}}));
    }
    check([(
        scene,
        volume("two"),
        "too many volumes: a has 1 of at most 1 attachments of CSI driver disk.example.com",
    )]);
}
