use serde_json::{Value, json};

use crate::model::Cluster;
use crate::testing::{Scene, merge};

/// Adds a node without a group or an instance type.
fn with_node(scene: Scene, name: &str, overrides: &Value) -> Scene {
    let mut scene = scene.group_node(name, "", &json!({}));
    let node = scene.objects.last_mut().unwrap();
    node["metadata"]["labels"] = json!({"kubernetes.io/hostname": name});
    merge(node, overrides);
    scene
}

fn labels(labels: &Value) -> Value {
    json!({"metadata": {"labels": labels}})
}

fn annotations(annotations: &Value) -> Value {
    json!({"metadata": {"annotations": annotations}})
}

fn group_of_first_node(cluster: &Cluster) -> Option<&str> {
    cluster
        .nodes
        .iter()
        .next()?
        .pool
        .map(|pool| cluster.pool_name(pool))
}

#[test]
fn group_comes_from_provider_keys_or_instance_type_or_size() {
    let table = [
        (
            labels(&json!({"doks.digitalocean.com/node-pool": "web"})),
            "web",
        ),
        (labels(&json!({"hcloud/node-group": "web"})), "web"),
        (labels(&json!({"k8s.scaleway.com/pool-name": "web"})), "web"),
        (labels(&json!({"lke.linode.com/pool-id": "39949"})), "39949"),
        (labels(&json!({"worker.gardener.cloud/pool": "web"})), "web"),
        (
            labels(&json!({"agentpool": "web", "kubernetes.azure.com/agentpool": ""})),
            "web",
        ),
        (
            annotations(&json!({"oci.oraclecloud.com/node-pool-id": "ocid1.nodepool.x"})),
            "ocid1.nodepool.x",
        ),
        (
            annotations(&json!({"cluster.x-k8s.io/owner-name": "md-0-7f9c"})),
            "md-0-7f9c",
        ),
        (
            annotations(
                &json!({"machine.openshift.io/machine": "openshift-machine-api/c-web-a-x7k2p"}),
            ),
            "c-web-a",
        ),
        (
            labels(&json!({"node.kubernetes.io/instance-type": "m4", "karpenter.sh/nodepool": ""})),
            "m4",
        ),
        (
            labels(
                &json!({"node.kubernetes.io/instance-type": "k3s", "eks.amazonaws.com/nodegroup": ""}),
            ),
            "4cpu-16gi",
        ),
        (
            json!({"status": {"capacity": {"memory": "8125432Ki"}}}),
            "4cpu-8gi",
        ),
        (json!({"status": null}), "workers"),
    ];
    for (node, expected) in table {
        assert_eq!(
            group_of_first_node(&with_node(Scene::default(), "a", &node).cluster()),
            Some(expected),
            "{node}"
        );
    }
}

#[test]
fn groups_are_only_inferred_if_workers_have_no_pools() {
    let unlabeled = || with_node(Scene::default(), "a", &json!({}));
    let control_plane = labels(&json!({"node-role.kubernetes.io/control-plane": ""}));
    let table = [
        (unlabeled().pool("k", &json!({})), None),
        (unlabeled().group_node("b", "g", &json!({})), None),
        (
            unlabeled().group_node("b", "masters", &control_plane),
            Some("4cpu-16gi"),
        ),
    ];
    for (scene, expected) in table {
        assert_eq!(group_of_first_node(&scene.cluster()), expected);
    }
}

#[test]
fn inferred_group_has_a_template_but_adds_no_node() {
    for (node, adds_node) in [
        (json!({}), false),
        (labels(&json!({"hcloud/node-group": "web"})), true),
    ] {
        let scene = with_node(Scene::default(), "a", &node).pod("db-1", "a", "3", &json!({}));
        let scene = scene.pending("web", 1, "2", &json!({}));
        assert_eq!(scene.templates().templates.len(), 1);
        assert_eq!(scene.fit().pods[0].fits, adds_node, "{node}");
    }
}

#[test]
fn min_sizes_come_from_system_pools_and_annotations() {
    let table = [
        (
            labels(&json!({"kubernetes.azure.com/mode": "system"})),
            vec![(2, 1)],
        ),
        (
            labels(&json!({"kubernetes.azure.com/mode": "user"})),
            vec![],
        ),
        (
            annotations(
                &json!({"cluster.x-k8s.io/cluster-api-autoscaler-node-group-min-size": "2"}),
            ),
            vec![(2, 2)],
        ),
    ];
    for (node, expected) in table {
        let scene = ["a", "b", "c"]
            .into_iter()
            .fold(Scene::default(), |scene, name| {
                scene.group_node(name, "g", &node)
            });
        let cluster = scene
            .change(
                "c",
                &json!({"metadata": {"deletionTimestamp": crate::testing::NOW}}),
            )
            .cluster();
        let sizes: Vec<_> = cluster
            .min_sizes
            .iter()
            .map(|size| (size.nodes.len(), size.min))
            .collect();
        assert_eq!(sizes, expected, "{node}");
    }
}
