use serde::de::DeserializeSeed as _;
use serde_json::{Value, json};

use super::*;

fn pod(number: usize, patch: &Value) -> Object {
    let mut pod = json!({
        "metadata": {"name": format!("web-{number}"), "namespace": "shop", "uid": format!("uid-{number}"),
            "resourceVersion": "7", "labels": {"app": "web"}, "creationTimestamp": "2026-12-24T00:00:00Z",
            "annotations": {"controller.kubernetes.io/pod-deletion-cost": number.to_string()}},
        "spec": {"nodeName": format!("node-{number}"),
            "containers": [{"name": "main", "resources": {"requests": {"cpu": "100m"}}}]},
        "status": {"phase": "Running", "startTime": "2026-12-24T00:00:01Z",
            "conditions": [{"type": "Ready", "status": "True"}]},
    });
    json_patch::merge(&mut pod, patch);
    Kind::Pod.deserialize(&pod).unwrap()
}

fn cache() -> (Objects, watch::Receiver<u64>) {
    let (changes, count) = watch::channel(0);
    (Objects::new(changes), count)
}

#[test]
fn pod_round_trips() {
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
        {"name": "scratch", "emptyDir": {}}, {"name": "logs", "hostPath": {"path": "/var/log"}}]);
    let autoscaler = json!({"name": "main", "image": "registry.k8s.io/autoscaling/cluster-autoscaler:v1.34.0",
        "args": ["--scale-down-utilization-threshold=0.7"]});
    for spec in [
        json!({"volumes": volumes}),
        json!({"containers": [autoscaler]}),
    ] {
        let pod = pod(1, &json!({"spec": spec}));
        assert_eq!(cache().0.entry(pod.clone()).object().unwrap(), pod);
    }
}

#[test]
fn workload_pods_share_json_and_unused_json_is_freed() {
    let (objects, _) = cache();
    let token =
        |number| json!({"spec": {"volumes": [{"name": format!("kube-api-access-{number}")}]}});
    objects.sink(Kind::Pod).replace(
        (0..50)
            .map(|number| objects.entry(pod(number, &token(number))))
            .collect(),
    );
    assert_eq!(
        (objects.all().len(), objects.shared_json.lock().texts.len()),
        (50, 1)
    );
    for release in 0..GC_SLACK * 4 {
        let labels = json!({"metadata": {"labels": {"release": release.to_string()}}});
        objects
            .sink(Kind::Pod)
            .apply(objects.entry(pod(0, &labels)));
    }
    assert!(objects.shared_json.lock().texts.len() < GC_SLACK * 2);
}

#[test]
fn scheduler_message_is_not_cached() {
    let conditions =
        json!([{"type": "PodScheduled", "status": "False", "message": "0/3 nodes are available"}]);
    let cached = cache()
        .0
        .entry(pod(1, &json!({"status": {"conditions": conditions}})))
        .object()
        .unwrap();
    assert!(!json!(cached).to_string().contains("nodes are available"));
}

#[test]
fn only_planner_fields_count_as_change_and_version_is_latest() {
    let ready = |status, at| json!([{"type": "Ready", "status": status, "lastTransitionTime": at}]);
    let table = [
        (
            json!({"metadata": {"annotations": {"example.com/seen": "now"}}}),
            false,
        ),
        (
            json!({"status": {"podIP": "10.0.0.1", "conditions": ready("True", "2026-12-24T01:00:00Z")}}),
            false,
        ),
        (
            json!({"status": {"conditions": ready("False", "2026-12-24T01:00:00Z")}}),
            true,
        ),
        (
            json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}}),
            true,
        ),
        (json!({"spec": {"nodeName": "another"}}), true),
    ];
    for (mut patch, is_change) in table {
        json_patch::merge(&mut patch, &json!({"metadata": {"resourceVersion": "8"}}));
        for is_listed in [false, true] {
            let (objects, count) = cache();
            let (mut sink, new) = (objects.sink(Kind::Pod), objects.entry(pod(1, &patch)));
            sink.apply(objects.entry(pod(1, &json!({}))));
            if is_listed {
                sink.replace(vec![new]);
            } else {
                sink.apply(new);
            }
            assert_eq!(*count.borrow(), 1 + u64::from(is_change), "{patch}");
            let cached = objects
                .get(Kind::Pod, "shop", "web-1")
                .unwrap()
                .object()
                .unwrap();
            assert_eq!(cached.metadata().resource_version, "8");
        }
    }
}
