use serde_json::json;

use crate::Container;

#[test]
fn only_known_flags_of_autoscalers_are_retained() {
    let env = |name: &str, value: &str| json!([{"name": "TOKEN", "value": "secret"}, {"name": name, "value": value}]);
    let table = [
        (
            json!({"image": "registry.k8s.io/autoscaling/cluster-autoscaler:v1.32.1@sha256:ab",
                "args": ["--token=secret", "--scale-down-utilization-threshold", "0.7", "--scale-down-enabled=False"]}),
            "cluster-autoscaler:1.32 --scale-down-utilization-threshold=0.7 --scale-down-enabled=false",
        ),
        (
            json!({"command": ["./cluster-autoscaler", "--nodes", "1:9:CPX51:FSN1:pool", "--nodes=$(MIN):3:a"]}),
            "cluster-autoscaler --nodes=1:9:pool --nodes=?",
        ),
        (
            json!({"name": "aws-cluster-autoscaler", "image": "private/ca:1.2", "command": ["sh", "-c",
                "exec /ca \\\n --skip-nodes-with-system-pods false --scale-down-unneeded-time='5m'"]}),
            "cluster-autoscaler --skip-nodes-with-system-pods=true --scale-down-unneeded-time=5m",
        ),
        (
            json!({"env": env("FEATURE_GATES", "NodeRepair=true, SpotToSpotConsolidation=true")}),
            "karpenter --feature-gates=SpotToSpotConsolidation=true",
        ),
        (
            json!({"env": env("FEATURE_GATES", "SpotToSpotConsolidation=$(SPOT)")}),
            "karpenter --feature-gates=?",
        ),
        (
            json!({"image": "example.com/karpenter/controller:1.8.1@sha256:ab", "env": env("PREFERENCE_POLICY", "Ignore")}),
            "karpenter:1.8 --preference-policy=Ignore",
        ),
        (json!({"args": ["grep", "SpotToSpotConsolidation"]}), ""),
        (
            json!({"env": env("PREFERENCE_POLICY", "Ignore")}),
            "karpenter --preference-policy=Ignore",
        ),
        (
            json!({"env": env("FEATURE_GATES", "Secret=true"), "args": ["--nodes=1:2:a"]}),
            "",
        ),
        (
            json!({"image": "cluster-autoscaler-operator", "args": ["restart", "deploy/cluster-autoscaler"]}),
            "",
        ),
        (
            json!({"image": null, "command": null, "args": [null], "env": [{"name": "PORT", "value": 80}, null]}),
            "",
        ),
    ];
    for (fields, expected) in table {
        let mut container = fields;
        container
            .as_object_mut()
            .unwrap()
            .entry("name")
            .or_insert("main".into());
        let container: Container = serde_json::from_value(container).unwrap();
        assert_eq!(
            format!("{} {}", container.image, container.args.join(" ")).trim(),
            expected
        );
        let restored: Container =
            serde_json::from_value(serde_json::to_value(&container).unwrap()).unwrap();
        // The digests are never serialized.
        assert_eq!(
            Container {
                services: container.services.clone(),
                ..restored
            },
            container
        );
    }
}
